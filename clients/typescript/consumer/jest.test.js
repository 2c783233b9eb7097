// Runs under Jest's default configuration, which loads only CommonJS and gives the test its own copies of the globals.
const { Context, KindredError, Value } = require('kindred-db-client');
const { startTestServer } = require('kindred-db-client/test-server');

jest.setTimeout(120_000);
let server;

beforeAll(async () => {
  server = await startTestServer({ timeoutMs: 60_000 });
});

afterAll(() => server?.stop());

test('a typed bucket resolves siblings, and its values expire', async () => {
  const scores = server.client.bucket('default', { resolver: (values) => Math.max(...values) });
  await server.createSiblings('default', 'ann', Value.json(7), Value.json(3));
  expect(await scores.get('ann')).toBe(7);
  await scores.put('ann', 8, { ttlMs: 3_600_000 });
  await server.advanceClock(3_600_000);
  expect(await scores.get('ann')).toBeUndefined();
});

test("the client accepts the test's buffers, dates and contexts", async () => {
  const { client } = server;
  const { context } = await client.put('default', Buffer.from('key'), new TextEncoder().encode('first'));
  const options = { context: Context.parse(`${context}`), expireTime: new Date(Date.now() + 86_400_000) };
  await client.put('default', 'key', Uint8Array.of(104, 105), options);
  expect((await client.get('default', 'key')).value.text()).toBe('hi');
  await expect(client.get('missing', 'key')).rejects.toBeInstanceOf(KindredError);
});

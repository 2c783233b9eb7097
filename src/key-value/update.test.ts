import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { type Clients, clientsOf, failureOf, startClientPort } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';
import { key, text } from '../../test/support/services/key-value.ts';
import { systemEnv } from '../env/system-env.ts';
import type { Change } from '../gen/kindred/v1/kv.ts';

let clients: Clients;

beforeEach(async () => {
  ({ clients } = await portForTest());
});

type Action = NonNullable<Change['change']>;
const bytes = (...words: string[]): Buffer[] => words.map((word) => Buffer.from(word));
const change = (action: Action, ...path: string[]): Change => ({ path, change: action });
const count = (value: string, ...path: string[]): Change => change({ $case: 'count', value }, ...path);

test('a byte order mark is part of a field name', async () => {
  const changes = [count('1', 'id'), count('2', '\ufeffid')];
  const { value } = await clients.keyValue.update({ key, changes });
  expect(value?.fields).toMatchObject({ id: { count: '1' }, '\ufeffid': { count: '2' } });
});

test('an update returns the new value, and Get returns the same value', async () => {
  const { keyValue } = clients;
  const changes = [
    count('3', 'pages', 'home'),
    change({ $case: 'countUp', value: '2' }),
    change({ $case: 'atLeast', value: '-9223372036854775808' }, 'low'),
    change({ $case: 'atMost', value: '9223372036854775807' }, 'high'),
    change({ $case: 'flag', value: false }, 'on'),
    change(
      { $case: 'assign', value: { data: Buffer.from('x'), contentType: 'text/plain', metadata: {} } },
      'on',
    ),
    change({ $case: 'set', value: { add: bytes('b', 'a'), remove: [] } }, 'tags'),
    change({ $case: 'onceSet', value: { add: bytes('c', 'd'), remove: bytes('d') } }, '__proto__'),
  ];
  const { value, context, report } = await keyValue.update({ key, changes });
  expect(report).toMatchObject({ acked: 3, replayed: false });
  expect(value).toMatchObject({
    countUp: '2',
    fields: {
      pages: { fields: { home: { count: '3' } } },
      low: { atLeast: '-9223372036854775808' },
      high: { atMost: '9223372036854775807' },
      on: { flag: false, assign: { data: Buffer.from('x'), contentType: 'text/plain' } },
      tags: { set: { members: bytes('a', 'b') } },
    },
  });
  const got = await keyValue.get({ key, options: { minContext: context } });
  expect(got).toMatchObject({
    state: 1,
    versions: [{ body: { $case: 'merged', value: { countUp: '2' } }, dot: undefined }],
  });
  expect(got.versions[0]?.writtenAt).toBeDefined();
  const without = await keyValue.get({ key, options: { omitData: true } });
  expect(without.versions[0]?.body).toMatchObject({
    $case: 'merged',
    value: { countUp: undefined, fields: {} },
  });
});

test('delete, touch and put on a CRDT value', async () => {
  const { keyValue } = clients;
  await keyValue.update({ key, changes: [count('3')], ttl: { seconds: 60, nanos: 0 } });
  expect((await keyValue.get({ key })).versions[0]?.expireTime).toBeDefined();
  const touched = await keyValue.touch({ key, expiry: { $case: 'never', value: true } });
  expect(touched.applied).toBe(true);
  expect((await keyValue.get({ key })).versions[0]).toMatchObject({
    expireTime: undefined,
    body: { value: { count: '3' } },
  });
  const put = await failureOf((options) => keyValue.put({ key, value: text('x') }, options));
  expect(put).toMatchObject({ code: 9, detail: { reason: 8, writeOutcome: 1 } });
  expect(put.detail?.context.length).toBeGreaterThan(0);
  await keyValue.delete({ key });
  expect((await keyValue.get({ key })).state).toBe(3);
  expect((await keyValue.update({ key, changes: [count('1')] })).value).toMatchObject({ count: '1' });
  await keyValue.delete({ key });
  await keyValue.put({ key, value: text('x') });
  const update = await failureOf((options) => keyValue.update({ key, changes: [count('1')] }, options));
  expect(update).toMatchObject({ code: 9, detail: { reason: 8 } });
});

test('a retry is applied once, and a request ID cannot be reused for another update', async () => {
  const { keyValue } = clients;
  const options = { requestId: Buffer.alloc(16, 1), retry: true };
  expect((await keyValue.update({ key, changes: [count('1')], options })).value?.count).toBe('1');
  const again = await keyValue.update({ key, changes: [count('1')], options });
  expect([again.value?.count, again.report?.replayed]).toEqual(['1', true]);
  const other = await failureOf((call) => keyValue.update({ key, changes: [count('2')], options }, call));
  expect(other).toMatchObject({ code: 3, detail: { reason: 9, field: 'options.request_id' } });
});

test('updates work in batches and pipelines', async () => {
  const { keyValue } = clients;
  const op = { $case: 'update' as const, value: { key, changes: [count('1')] } };
  const mutations = [{ op }, { op }];
  const responses = [];
  for await (const response of keyValue.batchWrite({ mutations })) responses.push(response.result?.$case);
  expect(responses).toEqual(['update', 'update']);
  async function* operations(): AsyncIterable<object> {
    yield { operations: [{ id: 1, op }] };
  }
  for await (const { results } of keyValue.pipeline(operations())) {
    expect(results).toMatchObject([{ id: 1, result: { $case: 'update', value: { value: { count: '3' } } } }]);
  }
});

const long = 'x'.repeat(255);
const member = (length: number): Change =>
  change({ $case: 'set', value: { add: [Buffer.alloc(length, 1)], remove: [] } });

test.each([
  [
    'changes',
    [],
    Array.from({ length: 101 }, () => count('1')),
    Array.from({ length: 100 }, () => count('1')),
  ],
  ['changes[0].path', undefined, [count('1', ...'abcdefghi')], [count('1', ...'abcdefgh')]],
  ['changes[0].path[0]', [count('1', '')], [count('1', `${long}x`)], [count('1', long)]],
  ['changes[0].set.add[0]', [member(0)], [member(1025)], [member(1024)]],
  [
    'changes[0].path',
    [change({ $case: 'remove', value: true })],
    undefined,
    [change({ $case: 'remove', value: true }, 'a')],
  ],
  ['changes[0].remove', [change({ $case: 'remove', value: false }, 'a')], undefined, undefined],
  ['changes[0]', [{ path: [], change: undefined }], undefined, undefined],
] as const)('enforces the limits on %s', async (field, wrong, tooLarge, right) => {
  const { keyValue } = clients;
  const send = (changes: readonly object[]) =>
    failureOf((call) => keyValue.update({ key, changes: changes as Change[] }, call));
  if (wrong !== undefined)
    expect(await send(wrong)).toMatchObject({ code: 3, detail: { reason: 21, field } });
  if (tooLarge !== undefined)
    expect(await send(tooLarge)).toMatchObject({ code: 3, detail: { reason: 10, field } });
  if (right !== undefined) await keyValue.update({ key, changes: right as unknown as Change[] });
});

test('exceeding the member limit is a resource error', async () => {
  const set = (...add: string[]): Change =>
    change({ $case: 'set', value: { add: bytes(...add), remove: [] } });
  await clients.keyValue.update({ key, changes: [set(...'abcdefghijklmnopqrs')] });
  const failure = await failureOf((call) => clients.keyValue.update({ key, changes: [set('t')] }, call));
  expect(failure).toMatchObject({ code: 8, detail: { reason: 10, field: 'record' } });
});

test('omits a value larger than 64 KiB from the response', async () => {
  const assign = (length: number): Change =>
    change({ $case: 'assign', value: { data: Buffer.alloc(length), contentType: '', metadata: {} } });
  expect((await clients.keyValue.update({ key, changes: [assign(65_000)] })).value?.assign?.data.length).toBe(
    65_000,
  );
  expect((await clients.keyValue.update({ key, changes: [assign(65_536)] })).value).toBeUndefined();
});

test('an update returns its result even if the value expires before the response is sent', async () => {
  const env = systemEnv();
  // The clock advances by a second at each reading, so the value is alive for only one of them.
  let nowMicros = env.clock.wallMicros();
  const wallMicros = vi.spyOn(env.clock, 'wallMicros').mockImplementation(() => {
    nowMicros += 1_000_000;
    return nowMicros;
  });
  const hurried = await startClientPort({ env });
  const { keyValue, channel } = clientsOf(hurried.address);
  onTestFinished(async () => {
    wallMicros.mockRestore();
    channel.close();
    await hurried.stop();
  });
  const changes = [count('1'), change({ $case: 'set', value: { add: bytes('a'), remove: [] } })];
  const { value } = await keyValue.update({ key, changes, ttl: { seconds: 1, nanos: 0 } });
  expect(value).toMatchObject({ count: '1', set: { members: bytes('a') } });
});

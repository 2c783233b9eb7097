import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import { DirectWriter, readChunks } from './direct-socket.ts';

const patiently = { timeout: 20_000, interval: 1 };

async function socketPair(): Promise<{ client: Socket; accepted: Socket }> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[accepted]] = await Promise.all([once(server, 'connection'), once(client, 'connect')]);
  onTestFinished(() => {
    client.destroy();
    accepted.destroy();
    server.close();
  });
  return { client, accepted };
}

test('chunks bypass the stream once its buffer is empty, stay intact, and are followed by the end', async () => {
  const { client, accepted } = await socketPair();
  accepted.unshift('b');
  accepted.unshift('a');
  const chunks: Buffer[] = [];
  let streamed = '';
  readChunks(accepted, (chunk) => chunks.push(chunk));
  accepted.on('data', (chunk) => (streamed += chunk));
  for (const text of ['c', 'd', 'e']) {
    await vi.waitUntil(() => chunks.length > 0, patiently);
    client.write(text);
    await vi.waitUntil(() => chunks.join('').endsWith(text), patiently);
  }
  client.end();
  await once(accepted, 'end');
  expect(chunks.join('')).toBe('abcde');
  // If this fails after a Node upgrade, the private fields have changed and every read is slower.
  expect(streamed).toBe('ab');
});

test.skipIf(process.platform === 'win32')(
  'writes stay in order when the kernel buffer fills up',
  async () => {
    const { client, accepted } = await socketPair();
    const writer = new DirectWriter(client);
    const sent: Buffer[] = [];
    const block = randomBytes(100_001);
    for (let written = -1; written !== 0; ) {
      written = writer.write(block, block.length);
      sent.push(block.subarray(0, written));
    }
    expect(sent.length).toBeGreaterThan(1);
    expect(client.destroyed).toBe(false);
    const chunks: Buffer[] = [];
    readChunks(accepted, (chunk) => chunks.push(chunk));
    // The corked bytes stay in the stream's queue while the kernel buffer drains.
    client.cork();
    client.write(block);
    await vi.waitUntil(() => accepted.bytesRead === Buffer.concat(sent).length, patiently);
    expect(writer.write(block, 1)).toBe(0);
    client.end();
    await once(accepted, 'end');
    expect(Buffer.concat(chunks).equals(Buffer.concat([...sent, block]))).toBe(true);
  },
);

test.skipIf(process.platform === 'win32')('a write error destroys the socket', async () => {
  const { client, accepted } = await socketPair();
  const writer = new DirectWriter(client);
  const failed = once(client, 'error');
  accepted.resetAndDestroy();
  // The event loop doesn't run during this loop, so only a write can notice the reset.
  while (!client.destroyed) writer.write(Buffer.of(1), 1);
  expect((await failed)[0]).toMatchObject({
    syscall: 'write',
    code: expect.stringMatching(/ECONNRESET|EPIPE/),
  });
});

test("a destroyed socket's descriptor is not written to after another socket reuses it", async () => {
  const { client } = await socketPair();
  const writer = new DirectWriter(client);
  writer.write(Buffer.of(1), 1);
  client.destroy();
  await socketPair();
  expect(writer.write(Buffer.of(1), 1)).toBe(0);
});

/** Long-lived streams use their own connections, and spread over the nodes. */

import { once } from 'node:events';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { type CallContext, Status } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { stopClock } from '../../../test/support/fakes/process-clock.ts';
import { reject } from '../../../test/support/grpc/scripted-server.ts';
import type { Endpoint } from '../src/endpoints.ts';
import { ScanResponse } from '../src/gen/kindred/v1/kv.ts';
import { ErrorReason } from '../src/gen/kindred/v1/types.ts';
import { WatchResponse } from '../src/gen/kindred/v1/watch.ts';
import type { Client } from '../src/index.ts';
import { Monitor } from '../src/monitor.ts';
import { StartQueue } from '../src/start-queue.ts';
import { type FakeNode, found } from './support/fake-node.ts';
import { clientOf, node } from './support/fixtures.ts';

/** Starts a node that records the client address of each call, which identifies its connection. */
async function watchedNode(
  watchesMax = 1000,
): Promise<{ fake: FakeNode; watches: string[]; gets: string[] }> {
  const watches: string[] = [];
  const gets: string[] = [];
  const fake = await node({
    get: (_, { peer }) => {
      gets.push(peer);
      return found('v');
    },
    watch: async function* (_, call: CallContext) {
      if (watches.length >= watchesMax) {
        reject(call, Status.RESOURCE_EXHAUSTED, 'too many streams', {
          reason: ErrorReason.ERROR_REASON_NODE_OVERLOADED,
          safeToRetry: true,
          retryAfter: { seconds: 3600, nanos: 0 },
        });
      }
      watches.push(call.peer);
      yield WatchResponse.fromPartial({ synced: true });
      await once(call.signal, 'abort');
    },
  });
  return { fake, watches, gets };
}

async function startWatches(client: Client, count: number): Promise<void> {
  const watches = Array.from({ length: count }, () => client.watch('b', { key: 'k' }));
  await Promise.all(watches.map((watch) => watch[Symbol.asyncIterator]().next()));
}

test('watches use separate connections with at most 90 streams each, which close with the client', async () => {
  const { fake, watches, gets } = await watchedNode();
  const client = clientOf([fake], { timeoutMs: 60_000 });
  await startWatches(client, 101);
  await client.get('b', 'k');
  expect([...Map.groupBy(watches, (peer) => peer).values()].map(({ length }) => length).sort()).toEqual([
    11, 90,
  ]);
  expect(watches).not.toContain(gets[0]);
  client.close();
  await expect.poll(() => fake.sockets).toBe(0);
});

test('watches spread evenly, and move away from full nodes', async () => {
  stopClock();
  const nodes = await Promise.all([watchedNode(4), watchedNode(4), watchedNode()]);
  const client = clientOf(
    nodes.map(({ fake }) => fake),
    { timeoutMs: 60_000 },
  );
  await expect
    .poll(() => client.get('b', 'k').then(() => nodes.every(({ gets }) => gets.length > 0)))
    .toBe(true);
  await startWatches(client, 9);
  expect(nodes.map(({ watches }) => watches.length)).toEqual([3, 3, 3]);
  await startWatches(client, 9);
  expect(nodes.map(({ watches }) => watches.length)).toEqual([4, 4, 10]);
});

test('clients with one watch each use all nodes', async () => {
  stopClock();
  const nodes = await Promise.all([watchedNode(), watchedNode()]);
  const fakes = nodes.map(({ fake }) => fake);
  for (let count = 0; count < 40 && nodes.some(({ watches }) => watches.length === 0); count++)
    await startWatches(clientOf(fakes, { timeoutMs: 60_000 }), 1);
  for (const { watches } of nodes) expect(watches).not.toEqual([]);
});

test('only 32 watches start at once, and a canceled one leaves the queue', async () => {
  const queue = new StartQueue();
  const [canceled, kept] = [new AbortController(), new AbortController()];
  const leaves = await Promise.all(
    Array.from({ length: 32 }, () => queue.enter(new AbortController().signal)),
  );
  const order: string[] = [];
  const next = queue.enter(kept.signal).finally(() => order.push('kept'));
  const gone = queue.enter(canceled.signal).finally(() => order.push('canceled'));
  canceled.abort();
  (await gone)();
  expect(order).toEqual(['canceled']);
  for (const leave of leaves) leave();
  (await next)();
  expect(order).toEqual(['canceled', 'kept']);
});

test("a pipeline that a proxy rejects as too large names nginx's setting", async () => {
  const proxy = createServer((_, response) => response.writeHead(413).end()).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  onTestFinished(() => void proxy.close());
  const client = clientOf([`127.0.0.1:${(proxy.address() as AddressInfo).port}`], { timeoutMs: 60_000 });
  await expect(client.pipeline().put('b', 'k', 'v')).rejects.toThrow('client_max_body_size');
});

test.each(['watch', 'scan'] as const)(
  'an aborted %s leaves no stream and no probing behind',
  async (kind) => {
    stopClock();
    let open = 0;
    const serving = <Message>(first: Message) =>
      async function* (_: unknown, { signal }: CallContext) {
        open += 1;
        const ended = once(signal, 'abort').then(() => open--);
        yield first;
        await ended;
      };
    const methods = {
      watch: serving(WatchResponse.fromPartial({ synced: true })),
      scan: serving(ScanResponse.fromPartial({ rows: [{ key: { key: Buffer.from('k') } }] })),
    };
    const addresses = [(await node(methods)).address, (await node(methods)).address];
    const client = clientOf(addresses, { timeoutMs: 60_000 });
    using begin = vi.spyOn(Monitor.prototype, 'begin');
    using end = vi.spyOn(Monitor.prototype, 'end');
    const abort = new AbortController();
    const options = { signal: abort.signal };
    const stream = kind === 'watch' ? client.watch('b', options) : client.scan('b', options);
    await stream[Symbol.asyncIterator]().next();
    expect(open).toBe(1);
    abort.abort();
    await expect.poll(() => open).toBe(0);
    // The spies also see the clients of other tests in this process.
    const last = begin.mock.calls.findLastIndex(([one]) => addresses.includes((one as Endpoint).address));
    expect(last).not.toBe(-1);
    expect(end).toHaveBeenCalledWith(begin.mock.results[last]?.value);
  },
);

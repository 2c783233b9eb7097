/** Large requests and answers between a client and a node that are 200 ms apart, there and back. */

import { afterEach, expect, test } from 'vitest';
import { DistantProxy } from '../support/clusters/distant-proxy.ts';
import { type ClientPort, type Clients, clientsOf, startClientPort } from '../support/grpc/client-port.ts';

const oneWayMs = 100;
const key = { key: Buffer.from('large') };
const value = { data: Buffer.alloc(1_000_000, 'not the same everywhere') };

let port: ClientPort;
let proxy: DistantProxy;
const opened: Clients[] = [];

/** Clients with a connection of their own. */
function connected(): Clients {
  // By itself grpc-js takes no more than 64 KiB of an answer in a round trip.
  const clients = clientsOf(proxy.address, { 'grpc-node.flow_control_window': 4 * 1024 * 1024 });
  opened.push(clients);
  return clients;
}

async function timed(call: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await call();
  return performance.now() - startedMs;
}

async function all(responses: AsyncIterable<unknown>): Promise<number> {
  let count = 0;
  for await (const _ of responses) count++;
  return count;
}

afterEach(async () => {
  for (const { channel } of opened.splice(0)) channel.close();
  await proxy.close();
  await port.stop();
});

// In pieces of 64 KiB a megabyte would take 16 round trips. Each is tried again, because a busy machine takes its time too.
test.each(['own', 'node'] as const)(
  'HTTP/2 by %s: a megabyte takes a few round trips each way, and a full batch is in time',
  { retry: 3 },
  async (http2) => {
    port = await startClientPort({ http2 });
    proxy = await DistantProxy.listen(port.server.port, oneWayMs);
    expect(await timed(() => connected().keyValue.put({ key, value }))).toBeLessThan(2_000);
    expect(await timed(() => connected().keyValue.get({ key }))).toBeLessThan(2_000);
    const mutations = ['a', 'b', 'c', 'd'].map((name) => {
      const put = { key: { key: Buffer.from(name) }, value };
      return { op: { $case: 'put', value: put } as const };
    });
    // The default deadline is 5 s, and each megabyte of the store's own work takes its part of it.
    expect(await timed(() => all(connected().keyValue.batchWrite({ mutations })))).toBeLessThan(5_000);
    expect(port.coordination.writes).toBe(5);
  },
);

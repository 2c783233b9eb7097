import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { expect, type MockInstance, onTestFinished, test, vi } from 'vitest';
import { stopClock } from '../../../test/support/fakes/process-clock.ts';
import { Endpoints } from '../src/endpoints.ts';
import { GetPlacementResponse } from '../src/gen/kindred/v1/topology.ts';
import type { Client } from '../src/index.ts';
import { found } from './support/fake-node.ts';
import { clientOf, node, unreachable } from './support/fixtures.ts';

function warnings(): MockInstance {
  const spy = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => spy.mockRestore());
  return spy;
}

/** Returns a default client that has fetched a table with one member. */
async function clientOffered(
  identity: number | undefined,
  more: Partial<GetPlacementResponse> = {},
): Promise<Client> {
  const nodes = [{ id: 'n1', address: unreachable, identity }];
  const table = GetPlacementResponse.fromPartial({
    hash: 'xxh64',
    replication: 1,
    homes: [0],
    nodes,
    ...more,
  });
  const client = clientOf([await node({ get: () => found('v'), getPlacement: async () => table })]);
  await client.locate('b', 'k');
  return client;
}

test.each([
  [{ discoveryOffReason: 'a stale endpoint', discoveryWarning: true }, /^a stale endpoint$/, 1],
  [{ discoveryOffReason: 'a proxy' }, /^a proxy$/, 0],
  [{}, /^the cluster offers no members$/, 0],
])('reports why the cluster offers no members, and warns at most once: %j', async (off, problem, count) => {
  const warn = warnings();
  const client = await clientOffered(undefined, off);
  await client.locate('other', 'k');
  expect(client.discoveryProblem).toMatch(problem);
  expect(warn).toHaveBeenCalledTimes(count);
});

test('warns once if no member is reachable for three seconds', async () => {
  const [clock, warn] = [stopClock(), warnings()];
  const client = await clientOffered(7);
  await client.get('b', 'k');
  expect(client.discoveryProblem).toBeUndefined();
  clock.advance(3000);
  await client.get('b', 'k');
  await client.get('b', 'k');
  expect(warn).toHaveBeenCalledExactlyOnceWith(
    expect.stringContaining(`such as ${unreachable}`),
    'KindredWarning',
  );
});

test.each([
  ['plaintext', undefined],
  ['TLS', {}],
])('closing ends a %s connection attempt that gets no response', async (_, tls) => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const endpoints = new Endpoints([unreachable], tls);
  endpoints.at(`127.0.0.1:${(server.address() as AddressInfo).port}`, 7).connect();
  const [socket] = (await once(server, 'connection')) as [Socket];
  onTestFinished(() => void socket.destroy());
  await once(socket, 'data');
  endpoints.close();
  await once(socket, 'close');
  expect(socket.readableEnded).toBe(true);
});

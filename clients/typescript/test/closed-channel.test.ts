/** A closed client finishes its operations, and then never connects again. */

import net from 'node:net';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connectivityState } from '@grpc/grpc-js';
import type { Channel } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Endpoint, Endpoints } from '../src/endpoints.ts';
import { PipelineResponse } from '../src/gen/kindred/v1/kv.ts';
import { receivedBytes, whenResolved, withAbortedAttempts } from '../src/pending-connections.ts';
import { stored } from './support/fake-node.ts';
import { clientOf, failureOf, node } from './support/fixtures.ts';

function endpointsOf(address: string): Endpoints {
  const endpoints = new Endpoints([address], undefined);
  onTestFinished(() => endpoints.close());
  return endpoints;
}

/**
 * gRPC resolves an IP address and opens its socket within one event-loop iteration. The spies in this file check the address, because
 * they also see the clients of other tests in this process.
 */
async function expectToStayClosed({ address, channel }: Endpoint): Promise<void> {
  using connect = vi.spyOn(net, 'connect');
  for (let count = 0; count < 3; count++) await nextIteration();
  const ports = connect.mock.calls.map(([options]) => (options as unknown as net.TcpNetConnectOpts).port);
  expect(ports).not.toContain(Number(address.split(':')[1]));
  expect(channel.getConnectivityState(false)).toBe(connectivityState.SHUTDOWN);
}

/** Returns a function that counts how often the endpoint at this address has been closed. */
function countDisconnects(address: string): () => number {
  const close = vi.spyOn(Endpoint.prototype, 'close');
  onTestFinished(() => close.mockRestore());
  return () => close.mock.contexts.filter((endpoint) => (endpoint as Endpoint).address === address).length;
}

test('looking for a connection does not reopen a closed channel', async () => {
  const { address } = await node({});
  const endpoints = endpointsOf(address);
  endpoints.close();
  endpoints.next();
  await expectToStayClosed(endpoints.at(address));
});

test('a pending name resolution does not reopen a closed channel', async () => {
  const { address } = await node({});
  const endpoints = endpointsOf(address);
  endpoints.next();
  endpoints.close();
  await expectToStayClosed(endpoints.at(address));
});

test('a pending reconnect does not open a socket for a closed channel', async () => {
  const fake = await node({});
  await fake.close();
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const endpoints = endpointsOf(fake.address);
  expect(await endpoints.connected(endpoints.closing)).toBe('unreachable');
  endpoints.close();
  await nextIteration();
  vi.runOnlyPendingTimers();
  await expectToStayClosed(endpoints.at(fake.address));
});

test('a closed client does not connect to a newly discovered node', async () => {
  const [listed, discovered] = await Promise.all([node({}), node({})]);
  const endpoints = endpointsOf(listed.address);
  endpoints.close();
  const endpoint = endpoints.at(discovered.address, 7);
  endpoint.connect();
  await expectToStayClosed(endpoint);
});

test.each(['connecting', 'connected'])('a %s client finishes a write before it closes', async (state) => {
  const fake = await node({ put: stored });
  const client = clientOf([fake]);
  if (state === 'connected') await client.put('b', 'k', 'v');
  const disconnects = countDisconnects(fake.address);
  const written = client.put('b', 'k', 'v');
  client.close();
  expect(await failureOf(client.put('b', 'k', 'v'))).toMatchObject({ outcome: 'NOT_APPLIED' });
  await written;
  expect(disconnects()).toBe(1);
});

test('a write that is interrupted after the client closes is retried', async () => {
  let attempts = 0;
  const fake = await node({
    put: () => {
      client.close();
      if (++attempts === 1) fake.cut();
      return stored();
    },
  });
  const client = clientOf([fake]);
  await client.put('b', 'k', 'v');
  expect(attempts).toBe(2);
});

test('a pipeline finishes its writes before the client closes', async () => {
  const fake = await node({
    pipeline: async function* (requests) {
      for await (const { operations } of requests)
        yield PipelineResponse.fromPartial({
          results: operations.map(({ id }) => ({ id, result: { $case: 'put', value: stored() } })),
        });
    },
  });
  const client = clientOf([fake]);
  const written = client.pipeline().put('b', 'k', 'v');
  client.close();
  await expect(written).resolves.toBeDefined();
});

test('a pending lookup of the placement does not keep a closed client connected', async () => {
  const fake = await node({ put: stored, getPlacement: () => new Promise(() => {}) });
  const client = clientOf([fake], { directRouting: true });
  await client.put('b', 'k', 'v');
  const disconnects = countDisconnects(fake.address);
  client.close();
  await expect.poll(disconnects).toBe(1);
});

test.each([undefined, {}, { subchannelPool: {}, resolvingLoadBalancer: {} }])(
  'a channel still closes if the internals of grpc-js are %j',
  (internalChannel) => {
    const close = vi.fn();
    const onResolved = vi.fn();
    const channel = withAbortedAttempts({ internalChannel, close } as unknown as Channel);
    whenResolved(channel, onResolved);
    expect(onResolved).toHaveBeenCalledOnce();
    expect(receivedBytes(channel)).toBe(0);
    channel.close();
    expect(close).toHaveBeenCalledOnce();
  },
);

test.each([{}, { connector: {} }])('the unfamiliar subchannel %j is left unchanged', (subchannel) => {
  const subchannelPool = { getOrCreateSubchannel: () => structuredClone(subchannel) };
  withAbortedAttempts({ internalChannel: { subchannelPool }, close: vi.fn() } as unknown as Channel);
  expect(subchannelPool.getOrCreateSubchannel()).toEqual(subchannel);
});

test.each([undefined, {}, { session: {} }])(
  'the unfamiliar transport %j still connects',
  async (transport) => {
    const subchannel = {
      connector: { connect: async () => transport },
      addConnectivityStateListener: vi.fn(),
    };
    const subchannelPool = { getOrCreateSubchannel: () => subchannel };
    const channel = withAbortedAttempts({
      internalChannel: { subchannelPool },
      close: vi.fn(),
    } as unknown as Channel);
    expect(await subchannelPool.getOrCreateSubchannel().connector.connect()).toBe(transport);
    expect(receivedBytes(channel)).toBe(0);
  },
);

import { expect, test } from 'vitest';
import { memberOf } from '../../../test/support/cluster-maps.ts';
import { adoptMap, wiredNode } from '../../../test/support/services/wired-node.ts';
import type { MapMember } from '../../core/cluster-map/cluster-map.ts';
import { shardsOf } from '../../core/cluster-map/shards.ts';
import { baseFormat, newestFormat } from '../../core/format-numbers.ts';
import { systemEnv } from '../../env/system-env.ts';
import { GrpcNetwork } from '../../peer-link/grpc-network.ts';
import { oldestPeerRelease } from '../../previous-release/oldest-peer.ts';
import { JoinError, type WaitToJoinOptions, waitToJoin } from './wait-to-join.ts';

const env = systemEnv();
const never = new Promise<never>(() => {});
const member = (id: string, peerPort: number) => memberOf(id, { peerPort });

/** Starts member n1 on a free port. */
async function startMember(clusterId = 'shop') {
  const network = new GrpcNetwork({ env });
  const {
    layout,
    store,
    waitingNodes: waiting,
  } = await wiredNode({
    network,
    settings: { 'cluster.id': clusterId },
  });
  const { port } = await network.listen({ host: '127.0.0.1', port: 0 }, (_, stream) =>
    waiting.accept(stream),
  );
  const adopt = (members: readonly MapMember[], number = layout.version + 1): void =>
    adoptMap({ layout }, { number, present: { ...layout.map.present, members } });
  adopt([member('n1', port)]);
  return { network, waiting, layout, store, adopt, port };
}

function join(network: GrpcNetwork, port: number, more: Partial<WaitToJoinOptions> = {}) {
  const waitingFor: string[] = [];
  const map = waitToJoin(
    { env, network },
    {
      self: member('n4', 999),
      seeds: [{ host: '127.0.0.1', port }],
      softwareVersion: '1',
      diskFree: 5,
      onWaiting: ({ clusterId }) => waitingFor.push(clusterId),
      onUnreachable: () => {},
      ...more,
    },
    never,
  ).then((joined) => joined.map);
  return { map, waitingFor };
}

test('a node waits until the map includes it, and members list it as waiting', async () => {
  const { network, waiting, layout, adopt, port } = await startMember();
  const joining = join(network, port);
  await expect.poll(() => waiting.list).toMatchObject([{ id: 'n4', peerPort: 999, diskFree: 5 }]);
  await expect.poll(() => joining.waitingFor).toEqual(['shop']);
  adopt([...layout.map.present.members, member('n4', 999)]);
  expect(await joining.map).toEqual(layout.map);
  await expect.poll(() => waiting.list).toEqual([]);
  await network.close();
});

test('a node of the previous release cannot be added once the cluster has the newest format', async () => {
  const { network, waiting, store, port } = await startMember();
  await store.identity.saveFormat(baseFormat);
  const previous = { softwareVersion: oldestPeerRelease };
  join(network, port, previous).map.catch(() => {});
  await expect.poll(() => waiting.list).toHaveLength(1);
  expect(await waiting.addressProblem(['n4'])).toBeUndefined();

  await store.identity.saveFormat(newestFormat);
  expect(await waiting.addressProblem(['n4'])).toContain('n4 runs release 0.8.0');
  const late = join(network, port, previous);
  await expect(late.map).rejects.toThrow('Start it with the release of the members');
  await network.close();
});

test('rejects a node whose name is taken or that expects another cluster', async () => {
  const { network, adopt, layout, port } = await startMember();
  await expect(join(network, port, { clusterId: 'other' }).map).rejects.toThrow(
    'the cluster is called "shop"',
  );
  const { map: taken, waitingFor } = join(network, port);
  await expect.poll(() => waitingFor).toEqual(['shop']);
  adopt([...layout.map.present.members, member('n4', 998)]);
  await expect(taken).rejects.toThrow(JoinError);
  await expect(taken).rejects.toThrow('n4 is already a member at 127.0.0.1:998');
  await network.close();
});

test.each([
  [2, 3, 'b has 2 shards, but in this configuration, b has 3 shards'],
  [2, undefined, 'b has 2 shards, but in this configuration, b is a node without shards'],
  [undefined, 2, 'b is a node without shards, but in this configuration, b has 2 shards'],
])('rejects a member that had %s shards and returns with %s', async (before, after, message) => {
  const { network, adopt, layout, port } = await startMember();
  adopt([...layout.map.present.members, ...shardsOf({ ...member('b', 999), shards: before })]);
  const self = shardsOf({ ...member('b', 999), shards: after }).at(-1) as MapMember;
  await expect(join(network, port, { self }).map).rejects.toThrow(message);
  await network.close();
});

test('rejects a node with data from another cluster before it can be added', async () => {
  const { network, adopt, layout, port } = await startMember();
  const unfit = 'the directory holds other data';
  const rejected = join(network, port, { unfit });
  await expect(rejected.map).rejects.toThrow(new JoinError(unfit));
  expect(rejected.waitingFor).toEqual([]);
  // An existing member is expected to have data.
  adopt([...layout.map.present.members, member('n4', 999)]);
  expect(await join(network, port, { unfit }).map).toEqual(layout.map);
  await network.close();
});

test("ignores another cluster that has taken over a dead member's address", async () => {
  const { network, adopt, layout, port } = await startMember();
  const other = await startMember('other');
  other.adopt([...other.layout.members, member('n4', 999)], 10);
  adopt([...layout.map.present.members, member('n2', other.port)]);
  const warned = Promise.withResolvers<string>();
  const { map } = join(network, port, { onUnreachable: (_, reason) => warned.resolve(reason) });
  expect(await Promise.race([map, warned.promise])).toBe('the cluster is called "other", not "shop"');
  adopt([...layout.map.present.members, member('n4', 999)]);
  expect(await map).toEqual(layout.map);
  await network.close();
  await other.network.close();
});

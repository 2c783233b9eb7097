import { expect, test } from 'vitest';
import { adoptMap, bucketOf, replace, wiredNode } from '../../test/support/services/wired-node.ts';
import type { VotingStore } from '../core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId, replicaId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';

const [self, other, third] = ['n1', 'n2', 'n3'].map((id) => nodeId(id)) as [NodeId, NodeId, NodeId];

/** On n1, store 11 has replaced store 1. `stores` are the current stores of the other two nodes. */
async function storeCatchUp(
  voters: readonly VotingStore[],
  stores: readonly number[],
  lost: readonly number[] = [],
  replication = 3,
) {
  const buckets = [
    bucketOf('default', 3),
    bucketOf('locks', replication, { conflictPolicy: 'linearizable' }),
  ];
  const node = await wiredNode({ members: [self, other, third], buckets });
  replace(node.store.identity, { replicaId: replicaId(11) });
  replace(node.peers, { link: (peer) => ({ peer: { replicaId: stores[[other, third].indexOf(peer)] } }) });
  adoptMap(node, { number: 5, voters, lost });
  return node.storeCatchUp;
}

const replaced = { node: self, store: 1, next: 11 };
const intact = [
  { node: other, store: 2 },
  { node: third, store: 3 },
];

test('a new store is in sync after anti-entropy with all peers under the map that lists it', async () => {
  const level = await storeCatchUp([replaced, ...intact], [2, 3]);
  expect(level.isLevel).toBe(false);
  level.compared(other, stableOwnerClass(3), 4);
  level.compared(third, stableOwnerClass(3), 5);
  expect(level.isLevel).toBe(false);
  expect(level.uncompared).toEqual([other]);
  level.compared(other, stableOwnerClass(3), 5);
  expect(level.isLevel).toBe(true);
});

test('if two of three stores are lost, an operator has to accept the loss', async () => {
  const isInSync = async (voters: readonly VotingStore[], lost?: readonly number[]): Promise<boolean> => {
    const level = await storeCatchUp(voters, [12, 3], lost);
    for (const peer of [other, third]) level.compared(peer, stableOwnerClass(3), 5);
    return level.isLevel;
  };
  const forgotten = { node: other, store: 2, next: 12 };
  expect(await isInSync([replaced, forgotten, ...intact.slice(1)])).toBe(false);
  // The map doesn't yet record that the peer also has a new store.
  expect(await isInSync([replaced, ...intact])).toBe(false);
  const givenUp = [replaced, forgotten].map((voter) => ({ ...voter, isGivenUp: true as const }));
  expect(await isInSync([...givenUp, ...intact.slice(1)])).toBe(true);
  expect(await isInSync([replaced, forgotten, ...intact.slice(1)], [1, 2])).toBe(true);
});

test('needs no anti-entropy if no key has another acceptor', async () => {
  // The peers share only keys of other buckets, which don't matter here.
  const level = await storeCatchUp([replaced, ...intact], [], [], 1);
  expect(level.isLevel).toBe(true);
});

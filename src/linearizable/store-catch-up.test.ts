import { expect, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { ClusterMap, VotingStore } from '../core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId, partitionId, replicaId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { StoreCatchUp } from './store-catch-up.ts';

const [self, other, third] = ['n1', 'n2', 'n3'].map((id) => nodeId(id)) as [NodeId, NodeId, NodeId];
const buckets = [{ conflictPolicy: 'linearizable', replication: 3 } as Bucket];

/** Returns a layout with one partition. */
function layoutOf(map: Partial<ClusterMap>, coordinatingReplicas: readonly NodeId[]): ClusterLayout {
  return partial({ map, heldPartitions: () => [partitionId(0)], ownersOf: () => ({ coordinatingReplicas }) });
}

/** On n1, store 11 has replaced store 1. `stores` are the current stores of the other two nodes. */
function storeCatchUp(
  voters: readonly VotingStore[],
  stores: readonly number[],
  lost: readonly number[] = [],
) {
  const map = { number: 5, present: { members: [], buckets }, voters, lost };
  return new StoreCatchUp({
    self,
    store: partial({ identity: { replicaId: replicaId(11) } }),
    layout: layoutOf(map, [self, other, third]),
    pairs: () => [other, third].map((peer) => ({ peer, replication: stableOwnerClass(3), partitions: 1 })),
    peers: partial({ link: (node) => ({ peer: { replicaId: stores[[other, third].indexOf(node)] } }) }),
  });
}

const replaced = { node: self, store: 1, next: 11 };
const intact = [
  { node: other, store: 2 },
  { node: third, store: 3 },
];

test('a new store is in sync after anti-entropy with all peers under the map that lists it', () => {
  const level = storeCatchUp([replaced, ...intact], [2, 3]);
  expect(level.isLevel).toBe(false);
  level.compared(other, stableOwnerClass(3), 4);
  level.compared(third, stableOwnerClass(3), 5);
  expect(level.isLevel).toBe(false);
  expect(level.uncompared).toEqual([other]);
  level.compared(other, stableOwnerClass(3), 5);
  expect(level.isLevel).toBe(true);
});

test('if two of three stores are lost, an operator has to accept the loss', () => {
  const isInSync = (voters: readonly VotingStore[], lost?: readonly number[]): boolean => {
    const level = storeCatchUp(voters, [12, 3], lost);
    for (const peer of [other, third]) level.compared(peer, stableOwnerClass(3), 5);
    return level.isLevel;
  };
  const forgotten = { node: other, store: 2, next: 12 };
  expect(isInSync([replaced, forgotten, ...intact.slice(1)])).toBe(false);
  // The map doesn't yet record that the peer also has a new store.
  expect(isInSync([replaced, ...intact])).toBe(false);
  const givenUp = [replaced, forgotten].map((voter) => ({ ...voter, isGivenUp: true as const }));
  expect(isInSync([...givenUp, ...intact.slice(1)])).toBe(true);
  expect(isInSync([replaced, forgotten, ...intact.slice(1)], [1, 2])).toBe(true);
});

test('needs no anti-entropy if no key has another acceptor', () => {
  const map = {
    ...{ number: 5, voters: [replaced, ...intact], lost: [] },
    present: { members: [], buckets: [{ conflictPolicy: 'linearizable', replication: 1 } as Bucket] },
  };
  const level = new StoreCatchUp({
    self,
    store: partial({ identity: { replicaId: replicaId(11) } }),
    layout: layoutOf(map, [self]),
    peers: partial({ link: () => ({}) }),
    // This peer shares only keys of other buckets, which don't matter here.
    pairs: () => [{ peer: other, replication: stableOwnerClass(3), partitions: 1 }],
  });
  expect(level.isLevel).toBe(true);
});

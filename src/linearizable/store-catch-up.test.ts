import { expect, test } from 'vitest';
import type { VotingStore } from '../core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { StoreCatchUp } from './store-catch-up.ts';

const [self, other, third] = ['n1', 'n2', 'n3'].map((id) => nodeId(id)) as [NodeId, NodeId, NodeId];
const buckets = [{ conflictPolicy: 'linearizable', replication: 3 } as Bucket];

/** n1 has store 11 in place of store 1. `stores`: what the other two have now. */
function storeCatchUp(
  voters: readonly VotingStore[],
  stores: readonly number[],
  lost: readonly number[] = [],
) {
  const map = { number: 5, present: { members: [], buckets }, voters, lost };
  return new StoreCatchUp({
    self,
    store: 11,
    map: () => map,
    pairs: () => [other, third].map((peer) => ({ peer, replication: 3 })),
    ownersOf: () => [[self, other, third]],
    storeOf: (node) => stores[[other, third].indexOf(node)],
  });
}

const replaced = { node: self, store: 1, next: 11 };
const intact = [
  { node: other, store: 2 },
  { node: third, store: 3 },
];

test('a new store is level once it was compared with all others under the map that names it', () => {
  const level = storeCatchUp([replaced, ...intact], [2, 3]);
  expect(level.isLevel).toBe(false);
  level.compared(other, 3, 4);
  level.compared(third, 3, 5);
  expect(level.isLevel).toBe(false);
  expect(level.uncompared).toEqual([other]);
  level.compared(other, 3, 5);
  expect(level.isLevel).toBe(true);
});

test('where two of three stores are lost, somebody has to accept it', () => {
  const isInSync = (voters: readonly VotingStore[], lost?: readonly number[]): boolean => {
    const level = storeCatchUp(voters, [12, 3], lost);
    for (const peer of [other, third]) level.compared(peer, 3, 5);
    return level.isLevel;
  };
  const forgotten = { node: other, store: 2, next: 12 };
  expect(isInSync([replaced, forgotten, ...intact.slice(1)])).toBe(false);
  // The map does not say yet that the other one has a new store, too.
  expect(isInSync([replaced, ...intact])).toBe(false);
  const givenUp = [replaced, forgotten].map((voter) => ({ ...voter, isGivenUp: true as const }));
  expect(isInSync([...givenUp, ...intact.slice(1)])).toBe(true);
  expect(isInSync([replaced, forgotten, ...intact.slice(1)], [1, 2])).toBe(true);
});

test('where no key has another owner there is nothing to compare', () => {
  const map = {
    ...{ number: 5, voters: [replaced, ...intact], lost: [] },
    present: { members: [], buckets: [{ conflictPolicy: 'linearizable', replication: 1 } as Bucket] },
  };
  const level = new StoreCatchUp({
    ...{ self, store: 11, map: () => map, storeOf: () => undefined },
    // Keys of other buckets are compared, and do not matter here.
    pairs: () => [{ peer: other, replication: 3 }],
    ownersOf: () => [[self]],
  });
  expect(level.isLevel).toBe(true);
});

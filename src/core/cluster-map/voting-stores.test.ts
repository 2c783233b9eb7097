import { expect, test } from 'vitest';
import { nodeId } from '../identity.ts';
import type { Bucket } from '../layout/bucket.ts';
import type { ClusterMap, MapMember, VotingStore } from './cluster-map.ts';
import { roundsFromOf, votersOf, votingGroups } from './voting-stores.ts';

const [n1, n2, n3] = ['n1', 'n2', 'n3'].map((id) => nodeId(id)) as [
  MapMember['id'],
  MapMember['id'],
  MapMember['id'],
];
const buckets = [{ conflictPolicy: 'linearizable', replication: 3 } as Bucket];
const members = [n1, n2, n3].map((id) => ({ id }) as MapMember);
const present: ClusterMap['present'] = { members, buckets };
const map = { present, change: undefined, lost: [] as readonly number[] };
const voters: readonly VotingStore[] = [
  { node: n1, store: 1 },
  { node: n2, store: 2 },
  { node: n3, store: 3 },
];

/** Returns the next voting stores, given the current stores and those that are in sync. */
function next(
  before: readonly VotingStore[] | undefined,
  stores: readonly (number | undefined)[],
  level: readonly number[] = [],
): readonly VotingStore[] | undefined {
  const storeOf = (node: MapMember['id']): number | undefined => stores[[n1, n2, n3].indexOf(node)];
  const draft = { ...map, ...(before && { voters: before }) };
  return votersOf(draft, { storeOf, isLevel: (store) => level.includes(store) });
}

test('voting stores are first named by the first map with a linearizable bucket', () => {
  expect(next(undefined, [1, 2, 3])).toEqual(voters);
  const ordinary = { ...map, present: { ...present, buckets: [] } };
  expect(votersOf(ordinary, { storeOf: () => 1, isLevel: () => true })).toBeUndefined();
});

test('a new store votes jointly with the lost one until it is in sync, and then replaces it', () => {
  const both = next(voters, [1, 2, 7]);
  expect(both?.[2]).toEqual({ node: n3, store: 3, next: 7 });
  const byNode = new Map(both?.map((voter) => [voter.node, voter]));
  expect(votingGroups([[n3, n1, n2]], byNode)).toEqual([
    [3, 1, 2],
    [7, 1, 2],
  ]);
  expect(next(both, [1, 2, 7])).toEqual(both);
  expect(next(both, [1, 2, 7], [7])?.[2]).toEqual({ node: n3, store: 7 });
  // The old disk comes back, or the new one is replaced again.
  expect(next(both, [1, 2, 3])).toEqual(voters);
  expect(next(both, [1, 2, 8], [7])?.[2]).toEqual({ node: n3, store: 3, next: 8 });
});

test('an abandoned store stays marked while its node is down and until a replacement votes', () => {
  const givenUp = [...voters.slice(0, 2), { node: n3, store: 3, isGivenUp: true } as const];
  expect(next(givenUp, [1, 2, undefined])).toEqual(givenUp);
  expect(next(givenUp, [1, 2, 7])?.[2]).toEqual({ node: n3, store: 3, isGivenUp: true, next: 7 });
  expect(next(givenUp, [1, 2, 3])).toEqual(voters);
});

test('skips ballots once each time that a majority of the replicas may have lost their stores', () => {
  const one = [...voters.slice(0, 2), { node: n3, store: 3, next: 7 }];
  const two = [{ node: n1, store: 1 }, { node: n2, store: 2, next: 8 }, ...one.slice(2)];
  expect(roundsFromOf({ ...map, voters }, { ...map, voters: one })).toBeUndefined();
  expect(roundsFromOf({ ...map, voters: one }, { ...map, voters: two })).toBe(2 ** 18);
  expect(roundsFromOf({ ...map, voters: two, roundsFrom: 2 ** 18 }, { ...map, voters: two })).toBe(2 ** 18);
  // The stores are declared lost along with their nodes.
  const lost = { ...map, lost: [2, 3], voters };
  expect(roundsFromOf({ ...map, voters, roundsFrom: 2 ** 18 }, lost)).toBe(2 ** 19);
});

test('skips ballots when a store without promises gets to vote immediately', () => {
  const alone = { ...map, present: { ...present, members: members.slice(0, 1) } };
  const before = { ...alone, voters: voters.slice(0, 1), roundsFrom: 5 };
  const replaced = votersOf(before, { storeOf: () => 7, isLevel: () => false });
  expect(replaced).toEqual([{ node: n1, store: 7 }]);
  const after = { ...alone, ...(replaced && { voters: replaced }) };
  expect(roundsFromOf(before, after)).toBe(2 ** 18 + 5);
  expect(roundsFromOf({ ...after, roundsFrom: 9 }, after)).toBe(9);
  // An in-sync replacement already knows all ballots.
  const level = [...voters.slice(0, 2), { node: n3, store: 7 }];
  const both = [...voters.slice(0, 2), { node: n3, store: 3, next: 7 }];
  expect(roundsFromOf({ ...map, voters: both }, { ...map, voters: level })).toBeUndefined();
});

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

/** Voters when these stores are there now. `level`: those that hold what the others hold. */
function next(
  before: readonly VotingStore[] | undefined,
  stores: readonly (number | undefined)[],
  level: readonly number[] = [],
): readonly VotingStore[] | undefined {
  const storeOf = (node: MapMember['id']): number | undefined => stores[[n1, n2, n3].indexOf(node)];
  const draft = { ...map, ...(before && { voters: before }) };
  return votersOf(draft, { storeOf, isLevel: (store) => level.includes(store) });
}

test('the first map with a linearizable bucket names the stores that vote, and no map without one does', () => {
  expect(next(undefined, [1, 2, 3])).toEqual(voters);
  const ordinary = { ...map, present: { ...present, buckets: [] } };
  expect(votersOf(ordinary, { storeOf: () => 1, isLevel: () => true })).toBeUndefined();
});

test('a new disk votes beside the lost one until it is level, and then alone', () => {
  const both = next(voters, [1, 2, 7]);
  expect(both?.[2]).toEqual({ node: n3, store: 3, next: 7 });
  const byNode = new Map(both?.map((voter) => [voter.node, voter]));
  expect(votingGroups([[n3, n1, n2]], byNode)).toEqual([
    [3, 1, 2],
    [7, 1, 2],
  ]);
  expect(next(both, [1, 2, 7])).toEqual(both);
  expect(next(both, [1, 2, 7], [7])?.[2]).toEqual({ node: n3, store: 7 });
  // The disk was found again, or yet another one was put in.
  expect(next(both, [1, 2, 3])).toEqual(voters);
  expect(next(both, [1, 2, 8], [7])?.[2]).toEqual({ node: n3, store: 3, next: 8 });
});

test('that a store was given up is remembered while its node is away, and until another one votes', () => {
  const givenUp = [...voters.slice(0, 2), { node: n3, store: 3, isGivenUp: true } as const];
  expect(next(givenUp, [1, 2, undefined])).toEqual(givenUp);
  expect(next(givenUp, [1, 2, 7])?.[2]).toEqual({ node: n3, store: 3, isGivenUp: true, next: 7 });
  expect(next(givenUp, [1, 2, 3])).toEqual(voters);
});

test('rounds are left out when a majority of the owners may have lost their stores, once for each such loss', () => {
  const one = [...voters.slice(0, 2), { node: n3, store: 3, next: 7 }];
  const two = [{ node: n1, store: 1 }, { node: n2, store: 2, next: 8 }, ...one.slice(2)];
  expect(roundsFromOf({ ...map, voters }, { ...map, voters: one })).toBeUndefined();
  expect(roundsFromOf({ ...map, voters: one }, { ...map, voters: two })).toBe(2 ** 18);
  expect(roundsFromOf({ ...map, voters: two, roundsFrom: 2 ** 18 }, { ...map, voters: two })).toBe(2 ** 18);
  // Declared lost, with their nodes.
  const lost = { ...map, lost: [2, 3], voters };
  expect(roundsFromOf({ ...map, voters, roundsFrom: 2 ** 18 }, lost)).toBe(2 ** 19);
});

test('rounds are left out when a store votes at once that has promised nothing', () => {
  const alone = { ...map, present: { ...present, members: members.slice(0, 1) } };
  const before = { ...alone, voters: voters.slice(0, 1), roundsFrom: 5 };
  const replaced = votersOf(before, { storeOf: () => 7, isLevel: () => false });
  expect(replaced).toEqual([{ node: n1, store: 7 }]);
  const after = { ...alone, ...(replaced && { voters: replaced }) };
  expect(roundsFromOf(before, after)).toBe(2 ** 18 + 5);
  expect(roundsFromOf({ ...after, roundsFrom: 9 }, after)).toBe(9);
  // A store that was level takes the place of the lost one, and knows all rounds.
  const level = [...voters.slice(0, 2), { node: n3, store: 7 }];
  const both = [...voters.slice(0, 2), { node: n3, store: 3, next: 7 }];
  expect(roundsFromOf({ ...map, voters: both }, { ...map, voters: level })).toBeUndefined();
});

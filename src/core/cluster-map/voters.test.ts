import { expect, test } from 'vitest';
import { memberOf } from '../../../test/support/cluster-maps.ts';
import { ballotAbove } from '../../reconfiguration/core/paxos/ballot.ts';
import { nodeId } from '../identity.ts';
import type { MapMember, VoterEntry } from './cluster-map.ts';
import { chooseVoters, electorateOf, mayVote } from './voters.ts';

/** `n1a` means node n1 in zone a. */
const membersOf = (text: string): MapMember[] =>
  text.split(' ').map((name) => memberOf(name.slice(0, 2), { zone: name.slice(2) }));
const storeOf = (node: string): number => Number(node.slice(1));
const voter = (node: string, store = storeOf(node)): VoterEntry => ({ node: nodeId(node), store });

test.each([
  ['n1a', 'n1'],
  ['n1a n2b', 'n1'],
  ['n1a n2b n3c n4d', 'n1 n2 n3'],
  ['n1a n2a n3a n4b n5c', 'n1 n2 n3 n4 n5'],
  ['n1a n2a n3b n4c', 'n1 n3 n4'],
  ['n1a n2a n3a n4b', 'n1 n2 n4'],
])('members %s get the voters %s', (members, voters) => {
  const chosen = chooseVoters({ members: membersOf(members), before: [], storeOf, lost: [] });
  expect(chosen.map(({ node }) => node).join(' ')).toBe(voters);
});

test('chooses an odd number of voters even if few stores are known', () => {
  const known = (node: string): number | undefined => (node > 'n3' ? storeOf(node) : undefined);
  const members = membersOf('n1a n2b n3c n4d n5e');
  const chosen = chooseVoters({ members, before: [], storeOf: known, lost: [] });
  expect(chosen).toEqual([voter('n4')]);
});

test('keeps the previous voters unless their stores are lost or replaced', () => {
  const members = membersOf('n1a n2b n3c n4d');
  const before = [voter('n2'), voter('n3'), voter('n4')];
  const chosen = (changes: Partial<Parameters<typeof chooseVoters>[0]>): readonly VoterEntry[] =>
    chooseVoters({ members, before, storeOf, lost: [], ...changes });
  expect(chosen({})).toEqual(before);
  expect(chosen({ storeOf: () => undefined })).toEqual(before);
  expect(chosen({ lost: [3] })).toEqual([voter('n1'), voter('n2'), voter('n4')]);
  const replaced = chosen({ storeOf: (node) => (node === 'n3' ? 33 : storeOf(node)) });
  expect(replaced).toEqual([voter('n1'), voter('n2'), voter('n4')]);
});

test('all members vote on map 2, and only the named stores vote on later maps', () => {
  const present = { members: membersOf('n1a n2b n3c'), buckets: [] };
  const first = electorateOf({ present, change: undefined, deciders: [] });
  expect(first.needed).toBe(3);
  expect(mayVote(first, nodeId('n1'), 77)).toBe(true);
  expect(mayVote(first, nodeId('n4'), 4)).toBe(false);
  const later = electorateOf({
    present,
    change: undefined,
    deciders: [voter('n1'), voter('n2'), voter('n3')],
  });
  expect(later.needed).toBe(2);
  expect([1, 77].map((store) => mayVote(later, nodeId('n1'), store))).toEqual([true, false]);
  const alone = { present: { ...present, members: membersOf('n1a') }, change: undefined };
  expect(mayVote(electorateOf({ ...alone, deciders: [voter('n1')] }), nodeId('n1'), 77)).toBe(true);
});

test('ballots are unique across stores and always increase', () => {
  const members = membersOf('n1a n2b n3c');
  const ballots = new Set<number>();
  let greatest = 0;
  for (let round = 0; round < 3; round++) {
    const before = greatest;
    for (const { id } of members) {
      for (const store of [storeOf(id), 100 + storeOf(id)]) {
        const ballot = ballotAbove(before, { node: id, store }, members);
        expect(ballot).toBeGreaterThan(before);
        ballots.add(ballot);
        greatest = Math.max(greatest, ballot);
      }
    }
  }
  expect(ballots.size).toBe(18);
});

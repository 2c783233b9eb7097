import { expect, test } from 'vitest';
import { absentSince, type LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { areMajority, readJointly } from './joint-read.ts';
import type { ShownState } from './key-agreement.ts';

const absent = (floor: number): ShownState => ({ acceptor: 1, stamp: 0, floor, record: undefined });
const found = (stamp: number, floor = 0): ShownState => ({
  ...absent(floor),
  stamp,
  record: { ...absentSince(stamp), stamp },
});

/** Reads two keys, and returns their revisions and the number of steps. */
function read(responses: readonly (readonly ShownState[])[], needsLeader = (_steps: number) => false) {
  let steps = 0;
  const reading = readJointly(2, () => needsLeader(steps));
  let next = reading.next();
  while (next.done !== true) next = reading.next(responses[steps++] ?? []);
  return { revisions: next.value?.map(({ revision }: LinearizableRecord) => revision), steps };
}

const own = [found(5), absent(2)];

test.each([
  ['all steps agree', [own, own, own], [5, 2], 3],
  ['the peer has a higher floor', [own, [found(5), absent(3)], own], [5, 3], 3],
  ['the floor of a present key rises', [own, own, [found(5, 4), absent(2)]], [5, 2], 3],
  ['the own store fails', [[]], undefined, 1],
  ['the peer has a newer record', [own, [found(6), absent(2)]], undefined, 2],
  ['the peer lacks a record', [own, [absent(2), absent(2)]], undefined, 2],
  ['the peer reports only the first key', [own, [found(5)]], undefined, 2],
  ['the own store changes during the call', [own, own, [found(5), found(7)]], undefined, 3],
  ['a key is written and collected during the call', [own, own, [found(5), absent(8)]], undefined, 3],
  ['the cluster map changes during the call', [own, own, []], undefined, 3],
])('%s', (_, responses, revisions, steps) => {
  expect(read(responses)).toEqual({ revisions, steps });
});

test('a key that needs its leader saves the call to the peer', () => {
  expect(read([own, own, own], () => true)).toEqual({ revisions: undefined, steps: 1 });
});

test('a value that expires during the call is not returned', () => {
  expect(read([own, own, own], (steps) => steps > 1).revisions).toBeUndefined();
});

test.each([
  ['123', true],
  ['12', true],
  ['123 124', true],
  ['123 134', false],
  ['234', false],
  ['1234', false],
  ['1', false],
  ['2', false],
])('whether stores 1 and 2 can read jointly if the acceptors are %s', (text, expected) => {
  const groups = text.split(' ').map((group) => [...group].map(Number));
  expect(areMajority(groups, 1, 2)).toBe(expected);
});

/** Long lists of versions and clock entries are searched instead of scanned, which must give the same results. */

import { expect, test } from 'vitest';
import { replicaId } from '../identity.ts';
import { allWrites, counterOf, type Dot } from './clocks.ts';
import { distinctVersions, mergeRecords, type Version, type VersionedRecord } from './record.ts';

const dotOf = (replica: number, epoch = 1, counter = 1): Dot => ({
  replica: replicaId(replica),
  epoch,
  counter,
});
const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at);

function versionOf(replica: number, request?: number, value = 0): Version {
  const requestId = request === undefined ? undefined : new Uint8Array(16).fill(request);
  return {
    dot: dotOf(replica),
    clock: [],
    value: Uint8Array.of(value),
    writtenAt: 1,
    expiresAt: undefined,
    requestId,
  };
}

const replicasOf = (versions: readonly Version[]): number[] => versions.map(({ dot }) => dot.replica);

test('a long clock has the counters of a short one', () => {
  const short = [dotOf(2, 3, allWrites), dotOf(2, 5, 7), dotOf(4, 2, 9)];
  const long = [...short, ...range(10, 60).map((replica) => dotOf(replica))];
  const actors = [...range(1, 6), 99].flatMap((replica) => range(1, 7).map((epoch) => dotOf(replica, epoch)));
  expect(actors.map((actor) => counterOf(long, actor))).toEqual(
    actors.map((actor) => counterOf(short, actor)),
  );
});

test('of many versions, only the duplicates of a request are hidden', () => {
  const others = range(10, 40).map((replica) => versionOf(replica, replica % 2 === 0 ? replica : undefined));
  const versions = [versionOf(1, 1), versionOf(2, 1), versionOf(3, 1, 1), ...others];
  expect(replicasOf(distinctVersions({ versions }))).toEqual([1, 3, ...range(10, 40)]);
});

test('a merge of many versions drops only those that one side has superseded', () => {
  const recordOf = (seen: number[], held: number[]): VersionedRecord => ({
    clock: seen.map((replica) => dotOf(replica)),
    versions: held.map((replica) => versionOf(replica)),
  });
  const [a, b] = [recordOf(range(1, 50), range(1, 50)), recordOf(range(10, 80), range(20, 80))];
  for (const merged of [mergeRecords(a, b, 'siblings'), mergeRecords(b, a, 'siblings')])
    expect(replicasOf(merged.versions)).toEqual([...range(1, 10), ...range(20, 80)]);
});

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { quorumOf } from '../../src/core/consistency-level.ts';
import { type NodeId, nodeId } from '../../src/core/identity.ts';
import { skippedMajority } from '../../src/repair/core/barrier-scope.ts';
import { closestHashes } from '../../src/repair/core/exchange.ts';
import {
  carriedProofs,
  isPartitionSynced,
  type Proofs,
  provenSince,
  unproven,
} from '../../src/repair/core/region-proofs.ts';

const nodes = (region: string, count: number): NodeId[] =>
  Array.from({ length: count }, (_, at) => nodeId(`${region}${at + 1}`));
const proofsOf = (times: Readonly<Record<string, number>>): Proofs =>
  new Map(Object.entries(times).map(([node, atMs]) => [nodeId(node), atMs]));

function majoritiesOf(replicas: readonly NodeId[]): readonly (readonly NodeId[])[] {
  const subsets = Array.from({ length: 2 ** replicas.length }, (_, bits) =>
    replicas.filter((_node, at) => (bits >> at) & 1),
  );
  return subsets.filter(({ length }) => length >= quorumOf(replicas.length));
}

test('a write that any majority held at the proven time has arrived, and no later time is proven', () => {
  const proof = fc.oneof(fc.constant(undefined), fc.constant(unproven), fc.integer({ min: 0, max: 9 }));
  fc.assert(
    fc.property(fc.array(proof, { minLength: 1, maxLength: 7 }), (times) => {
      const replicas = nodes('e', times.length);
      const proofs = new Map(
        replicas.flatMap((node, at) => (times[at] === undefined ? [] : [[node, times[at]] as const])),
      );
      const isCovered = (atMs: number): boolean =>
        majoritiesOf(replicas).every((holders) =>
          holders.some((node) => (proofs.get(node) ?? unproven) >= atMs),
        );
      const sinceMs = provenSince(replicas, proofs);
      for (let atMs = 0; atMs <= 10; atMs++) expect(isCovered(atMs)).toBe(atMs <= sinceMs);
    }),
  );
});

test('a barrier may skip members exactly if every majority of each region has another member', () => {
  const size = fc.integer({ min: 1, max: 5 });
  fc.assert(
    fc.property(size, size, fc.subarray([...nodes('e', 5), ...nodes('u', 5)]), (inEu, inUs, without) => {
      const regions = [nodes('e', inEu), nodes('u', inUs)];
      const isSafe = regions
        .flatMap(majoritiesOf)
        .every((holders) => holders.some((node) => !without.includes(node)));
      expect(skippedMajority(regions.flat(), without, (node) => node[0]) === undefined).toBe(isSafe);
    }),
  );
});

test('a hash matches the peer exactly if one of the two local readings does', () => {
  const reading = fc.array(fc.integer({ min: 0, max: 2 }), { minLength: 6, maxLength: 6 });
  const bytesOf = (hashes: readonly number[]): Uint8Array =>
    Uint8Array.from(hashes.flatMap((hash) => [hash % 2, 0, 0, 0, 0, 0, 0, hash >> 1]));
  fc.assert(
    fc.property(reading, reading, reading, (earlier, later, theirs) => {
      const expected = later.map((hash, at) => (earlier[at] === theirs[at] ? (earlier[at] as number) : hash));
      expect(closestHashes(bytesOf(earlier), bytesOf(later), bytesOf(theirs))).toEqual(bytesOf(expected));
    }),
  );
});

test.each([
  ['nothing', {}, false],
  ['a serving majority of its own region', { u2: 1, u3: 1 }, true],
  ['a serving majority of another region', { e1: 1, e3: 1 }, true],
  ['one serving replica in each region', { e1: 1, u2: 1 }, false],
  ['the rest of an empty region', { u2: unproven, u3: unproven, e1: 1 }, false],
  [
    'all replicas of a new cluster',
    { u2: unproven, u3: unproven, e1: unproven, e2: unproven, e3: unproven },
    true,
  ],
])('an empty store that has synced with %s', (_, times, isSynced) => {
  const replicas = new Map([
    ['eu', nodes('e', 3)],
    ['us', nodes('u', 3)],
  ]);
  expect(isPartitionSynced(replicas, nodeId('u1'), proofsOf(times))).toBe(isSynced);
});

const placed = (buckets: Readonly<Record<string, readonly [number, string]>>) =>
  new Map(Object.entries(buckets).map(([name, [ownerClass, replicas]]) => [name, { ownerClass, replicas }]));

test.each([
  ['keeps them for unchanged replicas', { a: [1, 'x'] }, { e1: 5, e2: 3 }],
  ['drops them if the replicas change', { a: [1, 'z'] }, {}],
  ['lets them follow a bucket into a new class', { b: [1, 'y'] }, { e1: 2, e3: 9 }],
  ['counts every exchange for a new bucket', { c: [1, 'z'] }, { e1: 5, e2: 3, e3: 9 }],
  ['keeps only what holds for all buckets of a class', { c: [1, 'y'], b: [1, 'y'] }, { e1: 2, e3: 9 }],
] as const)('a new map %s', (_, after, expected) => {
  const proofs = new Map([
    [1, proofsOf({ e1: 5, e2: 3 })],
    [2, proofsOf({ e1: 2, e3: 9 })],
  ]);
  const before = placed({ a: [1, 'x'], b: [2, 'y'] });
  expect(carriedProofs(proofs, before, placed(after)).get(1)).toEqual(proofsOf(expected));
});

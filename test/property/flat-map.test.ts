/** Checks `FlatMap`, and the record cache that is built on it, against references that use a `Map`. */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { hashOfWords, noEntry } from '../../src/core/flat-index.ts';
import { FlatMap } from '../../src/core/flat-map.ts';
import { partitionId } from '../../src/core/identity.ts';
import { bytesOfName, nameOf } from '../../src/env/key-name.ts';
import type { PendingChange } from '../../src/replica/record-cache.ts';
import { recordCacheOf } from '../support/services/record-cache.ts';

/** Returns one of many 8-byte keys with the same hash. Its second word cancels the first word's effect on MurmurHash3. */
function collidingKey(first: number): Uint8Array {
  const rotated = (word: number, bits: number): number => (word << bits) | (word >>> (32 - bits));
  const mixed = Math.imul(rotated(Math.imul(first, 0xcc9e_2d51), 15), 0x1b87_3593);
  const state = (Math.imul(rotated(8 ^ mixed, 13), 5) + 0xe654_6b64) | 0;
  const second = Math.imul(rotated(Math.imul(state, 0x56ed_309b), 17), 0xdee1_3bb1);
  return new Uint8Array(Int32Array.of(first, second).buffer);
}

const keys: readonly Uint8Array[] = [
  ...Array.from({ length: 40 }, (_, at) => collidingKey(at)),
  // These keys differ only in their length, which the zero padding must not hide.
  ...Array.from({ length: 10 }, (_, length) => new Uint8Array(length)),
  ...Array.from({ length: 30 }, (_, at) => Buffer.from(`key-${at}`.repeat(1 + at))),
];
const anyKey = fc.constantFrom(...keys);

function filled(length: number, seed: number): Uint8Array {
  return new Uint8Array(length).fill(seed).fill(seed + 1, length >> 1);
}

test('the colliding keys have the same hash', () => {
  const hashes = keys.slice(0, 40).map((key) => hashOfWords(new Int32Array(key.buffer), 2, key.length));
  expect(new Set(hashes).size).toBe(1);
});

test('a flat map behaves like a Map, including its order, even if keys collide', { tags: 'gate' }, () => {
  const step = fc.record({
    kind: fc.constantFrom('set', 'set', 'set', 'set', 'delete', 'move', 'shift'),
    key: anyKey,
    length: fc.oneof({ weight: 30, arbitrary: fc.nat(60) }, fc.constantFrom(600, 70_000)),
  });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 400, size: 'max' }), (steps) => {
      const flat = new FlatMap({ numbers: 1, chunkBytes: 512, nameOf });
      const reference = new Map<string, readonly [number, string]>();
      const read = (entry: number): readonly [number, string] | undefined =>
        entry === noEntry ? undefined : [flat.number(entry, 0), nameOf(flat.value(entry))];
      for (const [at, { kind, key, length }] of steps.entries()) {
        const name = kind === 'shift' ? (reference.keys().next().value ?? '') : nameOf(key);
        // Where the key is split must make no difference.
        let entry =
          kind === 'shift' ? flat.oldest() : flat.find(key.subarray(0, at % 5), key.subarray(at % 5));
        const known = reference.get(name);
        expect(read(entry)).toEqual(known);
        const value = filled(length, at);
        const isInPlace = kind === 'set' && entry !== noEntry && flat.setValue(entry, value);
        if (known !== undefined && !isInPlace) {
          reference.delete(name);
          if (kind === 'move') {
            flat.moveToEnd(entry);
            reference.set(name, known);
          } else flat.delete(entry);
        }
        if (kind !== 'set') continue;
        if (!isInPlace) entry = flat.add(key, undefined, value);
        flat.setNumber(entry, 0, 2 ** 52 + at);
        reference.set(name, [2 ** 52 + at, nameOf(value)]);
      }
      expect(flat.size).toBe(reference.size);
      for (const [name, known] of reference) {
        const entry = flat.oldest();
        expect([flat.find(bytesOfName(name)), read(entry)]).toEqual([entry, known]);
        flat.delete(entry);
      }
      expect(flat.oldest()).toBe(noEntry);
      // Only a spare chunk and the smallest index remain.
      expect(flat.bytes).toBeLessThanOrEqual(512 + 640 + 128);
    }),
    { numRuns: 60 },
  );
});

test('the record cache returns the latest change or record or nothing, and stays within its limit', {
  tags: 'gate',
}, () => {
  const step = fc.record({
    kind: fc.constantFrom('write', 'write', 'write', 'begin', 'get', 'get', 'get', 'evict'),
    key: fc.oneof(anyKey, fc.constantFrom(...keys.slice(0, 3))),
    length: fc.oneof(fc.nat(200), fc.integer({ min: 3_900, max: 5_000 })),
  });
  const limits = fc.constantFrom(0, 20_000, 100_000, 180_000);
  fc.assert(
    fc.property(fc.array(step, { maxLength: 500, size: 'max' }), limits, (steps, bytesMax) => {
      const cache = recordCacheOf(bytesMax);
      const reference = new Map<string, PendingChange | string>();
      const returned: [Uint8Array, unknown][] = [];
      for (const [at, { kind, key, length }] of steps.entries()) {
        const name = nameOf(key);
        const expected = reference.get(name);
        if (kind === 'get') {
          const held = cache.get(key);
          if (held?.kind === 'found') returned.push([held.record, expected]);
          else expect(held).toBe(typeof expected === 'string' ? undefined : expected);
        } else if (kind === 'evict') {
          cache.evict(key);
          if (typeof expected === 'string') reference.delete(name);
        } else {
          const bytes = filled(length, at);
          const place = { recordKey: key, partition: partitionId(0) };
          const change = { kind: 'pending', name, place, bytes, stored: Promise.resolve() } as const;
          cache.begin(change);
          if (kind === 'write') cache.end(change, bytes);
          reference.set(name, kind === 'write' ? nameOf(bytes) : change);
        }
        expect(cache.bytes).toBeLessThanOrEqual(bytesMax);
      }
      // Compare at the end, because later writes must not change a record that the cache has returned.
      for (const [record, expected] of returned) expect(nameOf(record)).toBe(expected);
    }),
    { numRuns: 60 },
  );
});

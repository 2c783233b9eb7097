// @module-tag gate

/** The shards, the digest table, the generations and the fills of the record cache. */

import { describe, expect, test } from 'vitest';
import { encodedRecordOf, recordCacheOf } from '../../test/support/services/record-cache.ts';
import { partitionId } from '../core/identity.ts';
import { nameOf } from '../env/key-name.ts';
import { hash64 } from '../env/xxhash.ts';
import { CacheShard } from './cache-shard.ts';
import type { PendingChange, RecordCache } from './record-cache.ts';

const [kib, mib] = [2 ** 10, 2 ** 20];
const [p1, p2] = [partitionId(1), partitionId(2)];
const [a, b] = [Buffer.from('a'), Buffer.from('b')];
const [older, newer] = [encodedRecordOf(1), encodedRecordOf(2)];
const keysOf = (length: number): Buffer[] => Array.from({ length }, (_, at) => Buffer.from(`key-${at}`));

/** Returns a cache that keeps digests. The key `a` is in partition 1, and all others are in partition 2. */
function cacheWithDigests(): RecordCache {
  const partitionOf = (key: Uint8Array) => (a.equals(key) ? p1 : p2);
  const cache = recordCacheOf(64 * kib, { digestBytes: 64 * kib, partitionOf });
  for (const key of keysOf(100)) cache.set(key, encodedRecordOf(1, { valueBytes: 1_000 }));
  cache.resize({ recordBytes: mib, digestBytes: 64 * kib });
  return cache;
}

function begin(cache: RecordCache, recordKey: Uint8Array, bytes: Uint8Array | undefined): PendingChange {
  const place = { recordKey, partition: p1 };
  const change = {
    kind: 'pending',
    name: nameOf(recordKey),
    place,
    bytes,
    stored: Promise.resolve(),
  } as const;
  cache.begin(change);
  return change;
}

const entriesOf = (cache: RecordCache, key: Uint8Array) => [cache.peek(key), cache.peekDigest(key)];
const both = (record: Uint8Array) => [record, hash64(record)];
const neither = [undefined, undefined];

describe('shards', () => {
  test('use most of the limit together, never exceed it, and shrink with it', () => {
    const cache = recordCacheOf(128 * mib);
    const keys = keysOf(40_000);
    const record = new Uint8Array(4_000);
    let bytesMost = 0;
    for (const key of keys) {
      cache.set(key, record);
      bytesMost = Math.max(bytesMost, cache.bytes);
    }
    expect(bytesMost).toBeLessThanOrEqual(128 * mib);
    expect(keys.slice(-30_000).filter((key) => !cache.has(key))).toEqual([]);
    cache.resize({ recordBytes: 8 * mib, digestBytes: 0 });
    expect(cache.bytes).toBeLessThanOrEqual(8 * mib);
    expect(keys.slice(-1_000).filter((key) => !cache.has(key))).toEqual([]);
  });

  test('grow their indexes at different times', () => {
    const cache = recordCacheOf(1_024 * mib);
    const record = new Uint8Array(8);
    const addedBytes = Array.from({ length: 50 }, (_, step) => {
      const before = cache.bytes;
      for (let at = 0; at < 6_000; at++) cache.set(Buffer.from(`key-${step}-${at}`), record);
      return cache.bytes - before;
    });
    // With equal shards, all 16 indexes would grow by 256 KiB within two steps.
    expect(Math.max(...addedBytes)).toBeLessThan(1.5 * mib);
  });

  test('still accept large records while the limit is lowered', () => {
    const cache = recordCacheOf(4_096 * mib);
    cache.resize({ recordBytes: 64 * mib, digestBytes: 0 });
    cache.set(a, new Uint8Array(300 * kib));
    expect(cache.has(a)).toBe(true);
  });

  test('copy medium records once the cache has many objects, but never large ones', () => {
    // As one of 4,096 shards, this one may keep two objects.
    const shard = new CacheShard(4 * mib, 4_096);
    const suffix = new Uint8Array(4);
    const records = [5_000, 5_000, 5_000, 30 * kib, 30 * kib + 1].map((length, at) => ({
      key: Buffer.from(`key-${at}`),
      bytes: new Uint8Array(length).fill(at + 1),
    }));
    for (const { key, bytes } of records) shard.set(key, suffix, bytes);
    const found = records.map(({ key }) => shard.get(key, suffix, 1, false)?.record);
    expect(records.map(({ bytes }, at) => found[at] === bytes)).toEqual([true, true, false, false, true]);
    expect(found.map((bytes) => bytes && hash64(bytes))).toEqual(records.map(({ bytes }) => hash64(bytes)));
  });
});

describe('digests', () => {
  test('are kept only once a record has been evicted, and then outlive their records', () => {
    const cache = recordCacheOf(64 * kib, { digestBytes: 64 * kib });
    cache.set(a, older);
    expect([cache.digest(a), cache.digestBytes]).toEqual([undefined, 0]);
    const overflow = (): void => {
      for (const key of keysOf(100)) cache.set(key, encodedRecordOf(1, { valueBytes: 1_000 }));
    };
    overflow();
    cache.set(b, older);
    overflow();
    overflow();
    expect([cache.has(b), cache.digest(b)]).toEqual([false, hash64(older)]);
    expect(cache.counts).toEqual({ lookups: 1, hits: 1, misses: 0, bypasses: 0 });
  });

  test.each([
    ['a write', newer, false, hash64(newer)],
    ['a background write', newer, true, hash64(newer)],
    ['a write with a TTL', encodedRecordOf(2, { expiresAt: 5 }), false, undefined],
    ['a malformed record', Uint8Array.of(1, 9), false, undefined],
    ['a removal', undefined, false, undefined],
  ])('are hidden while %s is pending, and follow it afterward', (_, bytes, unread, digest) => {
    const cache = cacheWithDigests();
    cache.refresh(a, older);
    expect(entriesOf(cache, a)).toEqual([undefined, hash64(older)]);
    const change = begin(cache, a, bytes);
    expect(cache.digest(a)).toBeUndefined();
    cache.end(change, bytes, unread);
    expect([cache.digest(a), cache.has(a)]).toEqual([digest, bytes !== undefined && !unread]);
  });
});

describe('a range removal', () => {
  test('drops the entries of its partition only, and caches none of them until the last removal ends', async () => {
    const cache = cacheWithDigests();
    for (const key of [a, b]) cache.set(key, older);
    await cache.whileRemoving(p1, async () => {
      await cache.whileRemoving(p1, async () => {});
      cache.set(a, older);
      cache.refresh(a, older);
      expect(entriesOf(cache, a)).toEqual(neither);
    });
    expect([entriesOf(cache, a), entriesOf(cache, b)]).toEqual([neither, both(older)]);
    cache.set(a, newer);
    expect(entriesOf(cache, a)).toEqual(both(newer));
  });

  test('that fails still drops the entries, and lets the cache resume', async () => {
    const cache = cacheWithDigests();
    cache.set(a, older);
    await expect(cache.whileRemoving(p1, () => Promise.reject(new Error('no space')))).rejects.toThrow();
    expect(entriesOf(cache, a)).toEqual(neither);
    cache.set(a, older);
    expect(entriesOf(cache, a)).toEqual(both(older));
  });
});

describe.each(['addRecord', 'addDigest'] as const)('a fill with %s', (add) => {
  test('adds an unchanged key, although another key has changed', async () => {
    const cache = cacheWithDigests();
    await cache.fill(async (fill) => {
      cache.end(begin(cache, b, newer), newer);
      expect(fill[add](a, older)).toBe(true);
    });
    expect(entriesOf(cache, a)).toEqual([add === 'addRecord' ? older : undefined, hash64(older)]);
  });

  test.each<[string, (cache: RecordCache) => unknown]>([
    ['a background write', (cache) => cache.end(begin(cache, a, newer), newer, true)],
    ['a removal', (cache) => cache.end(begin(cache, a, undefined), undefined)],
    ['a report of corruption', (cache) => cache.evict(a)],
    ['a range removal', (cache) => cache.whileRemoving(p1, async () => {})],
    ['the start of another fill', (cache) => cache.fill(async () => {})],
    ['more changes than it can track', (cache) => keysOf(100_001).map((key) => cache.evict(key))],
  ])('ignores a record that it read before %s', async (_, change) => {
    const cache = cacheWithDigests();
    await cache.fill(async (fill) => {
      await change(cache);
      expect(fill[add](a, older)).toBe(true);
    });
    expect(cache.has(a)).toBe(false);
    expect(cache.digest(a)).not.toEqual(hash64(older));
  });
});

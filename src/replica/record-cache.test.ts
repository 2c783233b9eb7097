import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { recordCacheOf } from '../../test/support/services/record-cache.ts';
import { MalformedError } from '../core/binary.ts';
import type { Version, VersionedRecord } from '../core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../core/causality/record-codec.ts';
import { updateState } from '../core/crdt/typed-state.ts';
import { partitionId, replicaId } from '../core/identity.ts';
import { EngineError } from '../storage/engine.ts';
import type { StoredRead } from '../storage/stores/record-store.ts';
import { CachedRecord } from './cached-record.ts';
import { PendingRecords, type Records } from './pending-records.ts';

const p1 = partitionId(1);

function recordOf(counter: number): VersionedRecord {
  const dot = { replica: replicaId(7), epoch: 1, counter };
  const value = Uint8Array.of(counter);
  const version = { dot, clock: [], value, writtenAt: 1, expiresAt: undefined, requestId: undefined };
  return { clock: [dot], versions: [version] };
}

/** A fake disk that applies and acknowledges writes in order, on demand. Writes are visible once they are applied. */
class Disk implements Records {
  failure: EngineError | undefined = undefined;
  readonly #stored = new Map<string, Uint8Array>();
  readonly #queue: {
    readonly apply: () => void;
    readonly resolve: () => void;
    readonly reject: (error: EngineError) => void;
  }[] = [];
  #applied = 0;
  reads = 0;
  isCorrupt = false;
  isWalked = false;

  read(_partition: number, key: Uint8Array): StoredRead {
    this.reads++;
    if (this.failure !== undefined) throw this.failure;
    if (this.isCorrupt) return { kind: 'corrupt' };
    const record = this.#stored.get(String(key));
    return record === undefined ? { kind: 'absent' } : { kind: 'found', record: new Uint8Array(record) };
  }

  /** Returns the value on disk. */
  counterOf(key: string): number {
    const record = this.#stored.get(key);
    return record === undefined ? 0 : (decodeRecord(record, crc32).clock[0]?.counter ?? -1);
  }

  lose(key: string): void {
    this.#stored.delete(key);
  }

  write(_partition: number, key: Uint8Array, record: Uint8Array): Promise<void> {
    return this.#enqueue(() => this.#stored.set(String(key), new Uint8Array(record)));
  }

  remove(_partition: number, key: Uint8Array): Promise<void> {
    return this.#enqueue(() => this.#stored.delete(String(key)));
  }

  #enqueue(apply: () => void): Promise<void> {
    return new Promise((resolve, reject) => this.#queue.push({ apply, resolve, reject }));
  }

  apply(): void {
    this.#queue[this.#applied]?.apply();
    if (this.#applied < this.#queue.length) this.#applied++;
  }

  async confirm(): Promise<void> {
    if (this.#applied === 0) this.apply();
    this.#applied = Math.max(0, this.#applied - 1);
    this.#queue.shift()?.resolve();
    await new Promise((resolve) => setImmediate(resolve));
  }

  async fail(): Promise<void> {
    this.failure = new EngineError('io-error', 'no space');
    for (const { reject } of this.#queue.splice(0)) reject(this.failure);
    await new Promise((resolve) => setImmediate(resolve));
  }
}

function pendingOf(disk: Disk, cache = recordCacheOf(2 ** 20)): PendingRecords {
  return new PendingRecords(disk, { changed: () => undefined, isWalked: () => disk.isWalked }, cache);
}

function put(pending: PendingRecords, key: string, counter: number): Promise<void> {
  const recordKey = Buffer.from(key);
  const current = pending.current(p1, recordKey);
  const bytes = encodeRecord(recordOf(counter), crc32);
  return pending.write({ recordKey, partition: p1 }, current, bytes, { sync: true });
}

function counterOf(pending: PendingRecords, key: string): number {
  const read = pending.read(p1, Buffer.from(key));
  return read.kind === 'found' ? (read.decoded.clock[0]?.counter ?? -1) : 0;
}

test('reads an unchanged key from disk once, and a freshly stored key not at all', async () => {
  const disk = new Disk();
  const pending = pendingOf(disk);
  void put(pending, 'a', 1);
  await disk.confirm();
  const before = disk.reads;
  expect([counterOf(pending, 'a'), counterOf(pending, 'a'), disk.reads - before]).toEqual([1, 1, 0]);
  // Simulate a restart with an empty cache.
  const again = pendingOf(disk);
  expect([counterOf(again, 'a'), counterOf(again, 'a'), disk.reads - before]).toEqual([1, 1, 1]);
});

test('reads are monotonic and match the disk under concurrent writes', async () => {
  const key = fc.constantFrom('a', 'b');
  const step = fc.oneof(
    {
      weight: 3,
      arbitrary: fc.record({ kind: fc.constantFrom('put', 'read', 'read', 'remove', 'drop'), key }),
    },
    { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom('apply', 'confirm'), key }) },
  );
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 60, size: 'max' }), async (steps) => {
      const disk = new Disk();
      const cache = recordCacheOf(2 ** 20);
      const pending = pendingOf(disk, cache);
      const seen: Record<string, number> = {};
      let counter = 0;
      for (const { kind, key: name } of steps) {
        const recordKey = Buffer.from(name);
        if (kind === 'put') void put(pending, name, ++counter);
        else if (kind === 'remove') {
          const removed = pending.remove({ recordKey, partition: p1 }, () => true);
          if (removed.kind === 'removed') seen[name] = 0;
        } else if (kind === 'apply') disk.apply();
        else if (kind === 'confirm') await disk.confirm();
        else if (kind === 'drop') cache.evict(recordKey);
        else {
          const now = counterOf(pending, name);
          if (now !== 0) {
            expect(now).toBeGreaterThanOrEqual(seen[name] ?? 0);
            seen[name] = now;
          }
          expect(now).toBe(disk.counterOf(name));
        }
      }
    }),
    { numRuns: 300 },
  );
});

test('after a failed write, cached reads fail too and the unstored record is not cached', async () => {
  const disk = new Disk();
  const cache = recordCacheOf(2 ** 20);
  const pending = pendingOf(disk, cache);
  for (const key of ['a', 'b']) {
    void put(pending, key, 1);
    await disk.confirm();
  }
  put(pending, 'a', 2).catch(() => undefined);
  await disk.fail();
  const { reads } = disk;
  for (const key of ['a', 'b']) expect(() => counterOf(pending, key)).toThrow('no space');
  expect([disk.reads, cache.get(Buffer.from('a')), cache.get(Buffer.from('b'))]).toEqual([
    reads,
    undefined,
    expect.anything(),
  ]);
});

test('bypasses the cache for anti-entropy and for writes during a partition scan', async () => {
  const disk = new Disk();
  const pending = pendingOf(disk);
  void put(pending, 'a', 1);
  await disk.confirm();
  const recordKey = Buffer.from('a');
  expect(counterOf(pending, 'a')).toBe(1);
  disk.lose('a');
  expect(counterOf(pending, 'a')).toBe(1);
  expect(pending.readDisk(p1, recordKey)).toEqual({ kind: 'absent' });
  // The next write doesn't see the lost record either.
  expect(pending.current(p1, recordKey)).toEqual({ kind: 'absent' });

  void put(pending, 'a', 2);
  await disk.confirm();
  disk.isCorrupt = true;
  expect(pending.current(p1, recordKey).kind).toBe('found');
  disk.isWalked = true;
  expect(pending.current(p1, recordKey)).toEqual({ kind: 'corrupt' });
});

test('removes a corrupt record only while it is still corrupt on disk', async () => {
  const disk = new Disk();
  const pending = pendingOf(disk);
  void put(pending, 'a', 1);
  await disk.confirm();
  const place = { recordKey: Buffer.from('a'), partition: p1 };
  expect(pending.removeCorrupt(place)).toBe(false);
  disk.isCorrupt = true;
  expect(pending.removeCorrupt(place)).toBe(true);
  // The removal is already pending.
  expect(pending.removeCorrupt(place)).toBe(false);
  disk.isCorrupt = false;
  await disk.confirm();
  expect(pending.read(p1, place.recordKey)).toEqual({ kind: 'absent' });
});

test('does not cache decoded siblings, which take many times their encoded size', () => {
  const one = new CachedRecord(encodeRecord(recordOf(1), crc32));
  expect(one.decoded).toBe(one.decoded);
  const dots = [1, 2].map((id) => ({ replica: replicaId(id), epoch: 1, counter: 1 }));
  const versions = dots.map((dot) => ({ ...(recordOf(1).versions[0] as Version), dot }));
  const two = new CachedRecord(encodeRecord({ clock: dots, versions }, crc32));
  expect(two.decoded.versions).toHaveLength(2);
  expect(two.decoded).not.toBe(two.decoded);
});

test('checks the disk before a removal and keeps a corrupt record', async () => {
  const disk = new Disk();
  const pending = pendingOf(disk);
  void put(pending, 'a', 1);
  await disk.confirm();
  expect(counterOf(pending, 'a')).toBe(1);
  disk.isCorrupt = true;
  const place = { recordKey: Buffer.from('a'), partition: p1 };
  expect(pending.remove(place, () => true)).toEqual({ kind: 'kept' });
  expect(pending.read(p1, place.recordKey)).toEqual({ kind: 'corrupt' });
});

test('a cached record is unaffected by later changes to its frame', async () => {
  const disk = new Disk();
  const pending = pendingOf(disk);
  const frame = encodeRecord(recordOf(3), crc32);
  const recordKey = Buffer.from('a');
  const place = { recordKey, partition: p1 };
  void pending.write(place, { kind: 'absent' }, frame, { sync: true });
  await disk.confirm();
  frame.fill(0);
  expect(counterOf(pending, 'a')).toBe(3);
});

test.each([0, 64 * 1024])('a cache of %i bytes never evicts a pending change', async (bytesMax) => {
  const disk = new Disk();
  const cache = recordCacheOf(bytesMax);
  const pending = pendingOf(disk, cache);
  void put(pending, 'a', 1);
  for (let i = 0; i < 1_000; i++) cache.set(Buffer.from(`key-${i}`), new Uint8Array(100));
  expect(pending.current(p1, Buffer.from('a'))).toMatchObject({ kind: 'found', record: recordOf(1) });
  void put(pending, 'a', 2);
  expect([...pending.changesIn(p1)]).toMatchObject([{ bytes: encodeRecord(recordOf(2), crc32) }]);
  await disk.confirm();
  expect([pending.size, counterOf(pending, 'a')]).toEqual([1, 1]);
  await disk.confirm();
  expect([pending.size, counterOf(pending, 'a')]).toEqual([0, 2]);
  expect([...pending.changesIn(p1)]).toEqual([]);
  expect(cache.bytes).toBeLessThanOrEqual(bytesMax);
});

test('keeps recently used records, stays within its limit and skips large records', () => {
  const cache = recordCacheOf(64 * 1024);
  cache.set(Buffer.from('asked for'), new Uint8Array(100));
  for (let i = 0; i < 1_000; i++) {
    cache.set(Buffer.from(`key-${i}`), new Uint8Array(100));
    expect(cache.get(Buffer.from('asked for'))).toBeDefined();
    expect(cache.bytes).toBeLessThanOrEqual(64 * 1024);
  }
  expect(cache.get(Buffer.from('key-1'))).toBeUndefined();
  expect(cache.get(Buffer.from('key-999'))).toBeDefined();
  cache.set(Buffer.from('large'), new Uint8Array(10_000));
  expect(cache.get(Buffer.from('large'))).toBeUndefined();
  const off = recordCacheOf(0);
  off.set(Buffer.from('a'), new Uint8Array(1));
  expect([off.get(Buffer.from('a')), off.bytes]).toEqual([undefined, 0]);
  expect(() => new CachedRecord(Uint8Array.of(1, 2, 3)).decoded).toThrow(MalformedError);
});

test('all lookups of pending changes see bulk-written records', async () => {
  const key = fc.constantFrom('a', 'b', 'c', 'd', 'e');
  const kinds = ['new', 'new', 'put', 'remove', 'look', 'has', 'changes', 'confirm'] as const;
  const step = fc.record({ kind: fc.constantFrom(...kinds), key });
  const others = partitionId(2);
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 60, size: 'max' }), async (steps) => {
      const disk = new Disk();
      const pending = pendingOf(disk);
      /** The latest value of each key, or 0 if it was removed. */
      const newest = new Map<string, number>();
      const underWay: string[] = [];
      for (const [at, { kind, key: name }] of steps.entries()) {
        const recordKey = Buffer.from(name);
        const place = { recordKey, partition: name === 'e' ? others : p1 };
        const bytes = encodeRecord(recordOf(at + 1), crc32);
        if (kind === 'new' && !newest.has(name)) {
          void pending.writeNew(place, bytes);
        } else if (kind === 'new' || kind === 'put') {
          void pending.write(place, pending.current(place.partition, recordKey), bytes, { sync: true });
        } else if (kind === 'remove') {
          const isWritten = underWay.includes(name);
          const removed = pending.remove(place, () => true).kind;
          expect(removed).toBe(isWritten ? 'kept' : newest.get(name) ? 'removed' : 'absent');
          if (removed !== 'removed') continue;
        } else {
          if (kind === 'confirm') {
            await disk.confirm();
            underWay.shift();
          }
          if (kind === 'has') expect(pending.has(recordKey)).toBe(underWay.includes(name));
          if (kind === 'changes') {
            const changes = [...pending.changesIn(p1)].map((change) => String(change.place.recordKey));
            expect(changes.sort()).toEqual([...new Set(underWay)].filter((one) => one !== 'e').sort());
          }
          if (kind === 'look') {
            const current = pending.current(place.partition, recordKey);
            const counter = current.kind === 'found' ? current.record.clock[0]?.counter : 0;
            expect(counter).toBe(newest.get(name) ?? 0);
          }
          expect(pending.size).toBe(new Set(underWay).size);
          continue;
        }
        underWay.push(name);
        newest.set(name, kind === 'remove' ? 0 : at + 1);
      }
    }),
    { numRuns: 300 },
  );
});

test.each([
  [3, true],
  [1_000, false],
])('caches a set of %i members in decoded form: %s', (members, isKept) => {
  const dot = { replica: replicaId(7), epoch: 1, counter: 1 };
  const add = Array.from({ length: members }, (_, index) => Buffer.from(String(index)));
  const update = {
    changes: [{ path: [], type: 'set', change: { add, remove: [] } }],
    setsExpiry: false,
  } as const;
  const more = { expiresAt: undefined, requestId: undefined, fingerprint: 0 };
  const state = updateState(undefined, { ...update, ...more }, { dot, writtenAt: 1, hasSeen: () => true }, 1);
  const cached = new CachedRecord(encodeRecord({ clock: [dot], versions: [], state }, crc32));
  const [first, second] = [cached.decoded, cached.decoded];
  expect(first).toEqual(second);
  expect(first === second).toBe(isKept);
});

test('a record with a 100-byte value takes less than 300 bytes', () => {
  const cache = recordCacheOf(4 * 2 ** 20);
  const keys = Array.from({ length: 20_000 }, (_, at) => Buffer.from(`users\0${String(at).padStart(16)}`));
  for (const key of keys) cache.set(key, new Uint8Array(184));
  expect(cache.bytes).toBeLessThanOrEqual(4 * 2 ** 20);
  expect(keys.filter((key) => cache.get(key) !== undefined).length).toBeGreaterThan((4 * 2 ** 20) / 300);
});

test('keeps hot and large records as objects until they are overwritten', () => {
  const cache = recordCacheOf(2 ** 20);
  const [hot, large] = [Buffer.from('hot'), Buffer.from('large')];
  cache.set(hot, Uint8Array.of(1));
  cache.set(large, new Uint8Array(10_000));
  expect(cache.get(hot)).not.toBe(cache.get(hot));
  for (const key of [hot, large]) {
    expect(cache.get(key)).toBe(cache.get(key));
    cache.set(key, Uint8Array.of(2));
    expect(cache.get(key)).toMatchObject({ record: Uint8Array.of(2) });
  }
});

test('overwriting one key does not evict the others', () => {
  const cache = recordCacheOf(64 * 1024);
  cache.set(Buffer.from('other'), new Uint8Array(100));
  for (let i = 0; i < 5_000; i++) cache.set(Buffer.from('busy'), new Uint8Array(100 - (i % 20)));
  expect(cache.get(Buffer.from('other'))).toBeDefined();
});

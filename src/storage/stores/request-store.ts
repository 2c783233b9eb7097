/**
 * This store's request history for linearizable keys (core/linearizable/request-history.ts). Entries are written to the current
 * generation and read from the last two, so old entries can be deleted without an index.
 *
 * The layout must not change. A "key" is the bucket name, 0x00, the partition (4 bytes) and the record key's digest (8 bytes).
 *
 *   0x09                                     -> the current generation, its start time, and 1
 *   0x09, generation (4 bytes), key          -> `after`, `upTo` and the time of each of the key's gaps
 *   0x09, generation (4 bytes), key, ID hash -> the request's body checksum, version number and optional `keptAt`
 *
 * Numbers are big-endian in engine keys and varints in values. Times are measured in the store's total
 * uptime. The keys with generation 0 and an empty bucket name hold the history of the other buckets (attempt-store.ts).
 */

import { ByteReader, ByteWriter, varintLength } from '../../core/binary.ts';
import type { AskedKey } from '../../core/cluster-map/voting-stores.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { idLength } from '../../core/linearizable/applied-requests.ts';
import {
  type HistoryChange,
  type HistoryEntry,
  type HistoryGap,
  type HistoryLookup,
  overlap,
  retryWindowMs,
  unreadableHistory,
} from '../../core/linearizable/request-history.ts';
import { SharedWait } from '../../core/shared-wait.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { KeyRange } from '../engine.ts';
import { openValue, sealValue } from '../value-envelope.ts';
import type { SharedStorage } from './store-dependencies.ts';

export interface RequestStoreDependencies extends SharedStorage {
  readonly running: { now(): number };
}

type Place = Pick<AskedKey, 'recordKey' | 'partition'>;
type StoredGap = readonly [after: number, upTo: number, atMs: number];

interface QueuedEntry {
  readonly name: string;
  readonly numbers: readonly number[];
}

const prefix = 0x09;
const stateKey = Buffer.of(prefix);
const allEntries = { from: generationStart(0), to: Uint8Array.of(prefix + 1) };
const bucketOffset = 5;
const noId = new Uint8Array(0);
/** The maximum number of gaps per key. If a key has more, two of them are merged. */
const gapsMax = 32;
const pageEntries = 1_024;

/** Rejects with EngineError. */
export async function openRequestStore(deps: RequestStoreDependencies): Promise<RequestStore> {
  // Derive the current generation from the entries, because the saved state may be corrupt.
  let generation: number | undefined;
  for await (const [key] of deps.engine.entries({ ...allEntries, reverse: true, limit: 1, keysOnly: true }))
    generation = Buffer.from(key).readUInt32BE(1);
  return new RequestStore(deps, generation);
}

export class RequestStore {
  readonly #deps: RequestStoreDependencies;
  /** The entries that are queued but haven't been written to the engine yet. */
  readonly #queued = new Map<string, QueuedEntry>();
  // A failed write needs no handling here, because the store then rejects all further operations.
  readonly #writes = new SharedWait<QueuedEntry>((entry) => {
    if (this.#queued.get(entry.name) === entry) this.#queued.delete(entry.name);
  });
  readonly #closing = new AbortController();
  #generation: number;
  #startedMs: number;
  /** The newest generation that has entries. */
  #written: number;
  #lastWrite: Promise<void> | undefined;
  #cleanup: Promise<void> = Promise.resolve();

  /** Use `openRequestStore`. */
  constructor(deps: RequestStoreDependencies, generation: number | undefined) {
    this.#deps = deps;
    this.#generation = generation ?? 0;
    this.#written = generation ?? Number.NEGATIVE_INFINITY;
    const saved = this.#read(stateKey);
    const [, startedMs] = saved !== 'corrupt' && saved?.[0] === generation ? (saved ?? []) : [];
    this.#startedMs = startedMs ?? deps.running.now();
  }

  /**
   * Ends the current generation if it is older than the retry window, and deletes the one before it. Call this regularly. After a
   * failure, the next generation's cleanup deletes what is left.
   */
  trim(onError: (error: unknown) => void): void {
    const nowMs = this.#deps.running.now();
    if (this.#written < this.#generation - 1) this.#startedMs = nowMs;
    if (nowMs - this.#startedMs <= retryWindowMs) return;
    const old = { from: allEntries.from, to: generationStart(this.#generation) };
    this.#generation++;
    this.#startedMs = nowMs;
    this.#cleanup = this.#cleanup
      .then(() => this.#remove(old, () => true, this.#closing.signal))
      .catch(onError);
  }

  /** Returns true if the history has an entry for the request, even a corrupt one. Throws EngineError. */
  has(place: Place, id: Uint8Array): boolean {
    return this.#find(place, id) !== undefined;
  }

  /**
   * Looks up a request in the key's history. `stamp` is the key's current version number. Throws EngineError.
   */
  lookUp(place: Place, id: Uint8Array, stamp: number): HistoryLookup {
    const entry = this.#find(place, id);
    if (entry === 'corrupt') return unreadableHistory;
    return { found: entry && requestOf(entry), gaps: this.gaps(place, stamp) };
  }

  /**
   * Returns the gaps in the key's history. If the stored list is corrupt, it is replaced with a single gap
   * that ends at `stamp`, the key's current version number. That gap then expires like any other. Throws
   * EngineError.
   */
  gaps(place: Place, stamp: number): HistoryGap[] {
    const nowMs = this.#deps.running.now();
    let gaps = this.#gapsOf(place);
    if (gaps === 'corrupt') {
      gaps = [[0, stamp, nowMs]];
      this.#putGaps(place, gaps);
    }
    return gaps.map(([after, upTo, atMs]) => ({ after, upTo, isExpired: atMs < nowMs - retryWindowMs }));
  }

  /**
   * Lists a key's requests. For the first page, `after` is empty. For later pages, it is the previous page's
   * `next`. A corrupt entry has version number 0.
   */
  async page(place: Place, after: Uint8Array): Promise<{ entries: HistoryEntry[]; next?: Uint8Array }> {
    await this.#lastWrite;
    const entries: HistoryEntry[] = [];
    for (let generation = Math.max(0, this.#generation - 1); generation <= this.#generation; generation++) {
      const start = entryKey(generation, place, noId);
      const from = Uint8Array.of(...(start.compare(after) > 0 ? start : after), 0);
      const to = entryKey(generation, place, new Uint8Array(idLength + 1).fill(0xff));
      if (to.compare(from) <= 0) continue;
      for await (const [key, value] of this.#deps.engine.entries({ from, to, limit: pageEntries })) {
        const numbers = this.#decode(key, value);
        entries.push({
          id: key.subarray(start.length),
          ...requestOf(numbers === 'corrupt' ? [0, 0] : numbers),
        });
        if (entries.length === pageEntries) return { entries, next: key };
      }
    }
    return { entries };
  }

  /**
   * Stores another acceptor's entries, except where the local entry is at least as recent. Resolves when the
   * entries are durable.
   */
  async adopt(place: Place, entries: readonly HistoryEntry[]): Promise<void> {
    for (const { id, body, stamp, keptAt } of entries) {
      const numbers = this.#find(place, id);
      const own = numbers === undefined || numbers === 'corrupt' ? undefined : requestOf(numbers);
      if (own !== undefined && (own.keptAt ?? own.stamp) >= (keptAt ?? stamp)) continue;
      if (own === undefined || own.stamp <= stamp)
        this.#append(place, id, keptAt === undefined ? [body, stamp] : [body, stamp, keptAt]);
    }
    await this.#lastWrite;
  }

  /** Shrinks the `filled` gaps to their overlap with `uncovered`. Call this after `adopt`. Throws EngineError. */
  narrow(place: Place, filled: readonly HistoryGap[], uncovered: readonly HistoryGap[]): void {
    const gaps = this.#gapsOf(place);
    if (gaps === 'corrupt') return;
    const left = gaps.flatMap(([after, upTo, atMs]): StoredGap[] => {
      const gap = filled.find((each) => each.after === after && each.upTo === upTo);
      if (gap === undefined) return [[after, upTo, atMs]];
      return uncovered.flatMap((other) => overlap(gap, other)).map((part) => [part.after, part.upTo, atMs]);
    });
    // Keep one empty gap as a marker, because entries before that point may still have been discarded.
    const end = Math.max(0, ...filled.map(({ upTo }) => upTo), ...left.map(([, upTo]) => upTo));
    this.#putGaps(place, [...distinctGaps(left), [end, end, 0]]);
  }

  /** Queues a change. Call this before queueing the record, so that the change is durable first. Throws EngineError. */
  add(place: Place, { evicted, gap }: HistoryChange): void {
    if (gap !== undefined) this.#putGaps(place, this.#withGap(place, gap));
    for (const { id, body, stamp } of evicted) this.#append(place, id, [body, stamp]);
  }

  /** Deletes the history of keys that this node no longer stores. The deletion is not fsynced. Rejects with EngineError. */
  forget(isGone: (bucket: string, partition: PartitionId) => boolean, signal?: AbortSignal): Promise<void> {
    const matches = (key: Uint8Array): boolean => {
      const bucket = bucketNameOf(key.subarray(bucketOffset));
      return isGone(bucket, partitionId(Buffer.from(key).readUInt32BE(bucketOffset + bucket.length + 1)));
    };
    return this.#remove(allEntries, matches, signal);
  }

  /**
   * Like `forget`, but for a deleted bucket. A new bucket with the same name must not treat the old bucket's
   * requests as already applied.
   */
  async forgetBucket(bucket: string, signal?: AbortSignal): Promise<void> {
    for (const generation of new Set([Math.max(0, this.#generation - 1), this.#generation])) {
      const bound = (end: number): Uint8Array =>
        Uint8Array.of(...generationKey(generation), ...Buffer.from(bucket), end);
      await this.#remove({ from: bound(0), to: bound(1) }, () => true, signal);
    }
  }

  /** Stops deleting old generations. */
  close(): Promise<void> {
    this.#closing.abort();
    return this.#cleanup;
  }

  #gapsOf(place: Place): StoredGap[] | 'corrupt' {
    const numbers = this.#find(place, noId) ?? [];
    if (numbers === 'corrupt') return numbers;
    const gaps: StoredGap[] = [];
    for (let at = 0; at < numbers.length; at += 3)
      gaps.push(numbers.slice(at, at + 3) as [number, number, number]);
    return gaps;
  }

  #withGap(place: Place, { after, upTo }: HistoryGap): StoredGap[] {
    const nowMs = this.#deps.running.now();
    const gaps = this.#gapsOf(place);
    return gaps === 'corrupt' ? [[0, upTo, nowMs]] : [...gaps, [after, upTo, nowMs]];
  }

  #putGaps(place: Place, gaps: StoredGap[]): void {
    while (gaps.length > gapsMax) {
      const at = cheapestMerge(gaps, this.#deps.running.now() - retryWindowMs);
      const [one, other] = gaps.slice(at) as [StoredGap, StoredGap];
      gaps.splice(at, 2, [
        Math.min(one[0], other[0]),
        Math.max(one[1], other[1]),
        Math.max(one[2], other[2]),
      ]);
    }
    this.#append(place, noId, gaps.flat());
  }

  #find(place: Place, id: Uint8Array): readonly number[] | 'corrupt' | undefined {
    const current = this.#read(entryKey(this.#generation, place, id));
    if (current !== undefined || this.#generation === 0) return current;
    return this.#read(entryKey(this.#generation - 1, place, id));
  }

  #append(place: Place, id: Uint8Array, numbers: readonly number[]): void {
    this.#write(entryKey(this.#generation, place, id), numbers);
    if (this.#written === this.#generation) return;
    this.#written = this.#generation;
    this.#write(stateKey, [this.#generation, this.#startedMs, 1]);
  }

  #read(key: Buffer): readonly number[] | 'corrupt' | undefined {
    const queued = this.#queued.get(key.toString('latin1'));
    if (queued !== undefined) return queued.numbers;
    const value = this.#deps.engine.get(key);
    return value && this.#decode(key, value);
  }

  #decode(key: Uint8Array, value: Uint8Array): readonly number[] | 'corrupt' {
    const payload = openValue(this.#deps.crc32, key, value);
    if (payload === undefined) return 'corrupt';
    const reader = new ByteReader(payload);
    const numbers: number[] = [];
    while (reader.remaining > 0) numbers.push(reader.varint());
    return numbers;
  }

  #write(key: Buffer, numbers: readonly number[]): void {
    const { commit, crc32 } = this.#deps;
    const writer = new ByteWriter(numbers.reduce((sum, number) => sum + varintLength(number), 0));
    for (const number of numbers) writer.varint(number);
    const entry = { name: key.toString('latin1'), numbers };
    this.#queued.set(entry.name, entry);
    const value = sealValue(crc32, key, writer.bytes);
    this.#lastWrite = commit.write({ kind: 'put', key, value }, { sync: true });
    this.#writes.add(this.#lastWrite, entry);
  }

  /**
   * Deletes the matching entries one page at a time, to avoid delaying other writes or keeping an iterator
   * open.
   */
  async #remove(range: KeyRange, matches: (key: Uint8Array) => boolean, signal?: AbortSignal): Promise<void> {
    const { engine, commit } = this.#deps;
    let { from } = range;
    while (signal?.aborted !== true) {
      const page = engine.entries({ from, to: range.to, limit: pageEntries, keysOnly: true });
      const keys: Uint8Array[] = [];
      for await (const [key] of page) keys.push(key);
      await Promise.all(
        keys.filter(matches).map((key) => commit.write({ kind: 'delete', key }, { sync: false })),
      );
      if (keys.length < pageEntries) return;
      from = Uint8Array.of(...(keys.at(-1) as Uint8Array), 0);
    }
  }
}

/**
 * Returns the position of the gap to merge with the next one. A merge gives up the writes in between, so it takes two expired gaps, or
 * else the closest ones. A slow acceptor thus still covers the period in which another was down.
 */
function cheapestMerge(gaps: readonly StoredGap[], expiredBeforeMs: number): number {
  const costs = gaps.slice(1).map(([after, , atMs], at) => {
    const [, upTo, earlierMs] = gaps[at] as StoredGap;
    if (Math.max(earlierMs, atMs) < expiredBeforeMs) return -1;
    return Math.min(earlierMs, atMs) < expiredBeforeMs ? Number.POSITIVE_INFINITY : Math.abs(after - upTo);
  });
  return costs.indexOf(Math.min(...costs));
}

/**
 * Drops empty and redundant gaps. A gap is redundant if another gap contains it and lasts at least as long.
 */
function distinctGaps(gaps: readonly StoredGap[]): StoredGap[] {
  const covers = ([after, upTo, atMs]: StoredGap, other: StoredGap): boolean =>
    after <= other[0] && upTo >= other[1] && atMs >= other[2];
  let kept: StoredGap[] = [];
  for (const gap of gaps) {
    if (gap[0] === gap[1] || kept.some((other) => covers(other, gap))) continue;
    kept = [...kept.filter((other) => !covers(gap, other)), gap];
  }
  return kept;
}

function requestOf([body, stamp, keptAt]: readonly number[]): Omit<HistoryEntry, 'id'> {
  return { body: body as number, stamp: stamp as number, keptAt };
}

function generationKey(generation: number): Uint8Array {
  return Uint8Array.of(prefix, generation >>> 24, generation >>> 16, generation >>> 8, generation);
}

/** Returns a bound below all of a generation's entries, but above the empty bucket name. */
function generationStart(generation: number): Uint8Array {
  return Uint8Array.of(...generationKey(generation), 1);
}

function entryKey(generation: number, { recordKey, partition }: Place, id: Uint8Array): Buffer {
  const bucket = bucketNameOf(recordKey);
  const at = bucketOffset + bucket.length + 1;
  // Uninitialized pooled memory is safe here, because every byte is written below.
  const key = Buffer.allocUnsafe(at + 12 + id.length);
  key.set(generationKey(generation));
  key.write(`${bucket}\0`, bucketOffset, 'latin1');
  key.writeUInt32BE(partition, at);
  key.set(digest64(recordKey), at + 4);
  key.set(id, at + 12);
  return key;
}

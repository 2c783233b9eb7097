/**
 * `cache-matches-disk`: every record and digest that a node's cache would return equals the record on its disk.
 *
 * A key is checked as soon as a change to it has completed, or a read or the cache warmer has added an entry for it. The keys that a
 * disk has ever held are also checked in rotation, in case an entry becomes wrong in another way.
 *
 * A cache can't know that the disk has corrupted or lost a record, so it may keep exactly the record that was there before. Once the
 * node has read the corrupt record, the cache must hold nothing for the key. Earlier releases aren't checked.
 */

import { crc32 } from 'node:zlib';
import { mapKeyOf } from '../../../src/core/bytes.ts';
import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import { hash64 } from '../../../src/env/xxhash.ts';
import type { RecordCache } from '../../../src/replica/record-cache.ts';
import type { RecordStore } from '../../../src/storage/stores/record-store.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import type { Violation } from '../../checkers/history.ts';
import { textOfKey } from '../../workload/key-text.ts';
import type { Scheduler } from '../kernel/scheduler.ts';
import { keyPrefix, type SimulatedDisk } from './simulated-disk.ts';

/** The parts of one run of a node's process. */
export interface CachingNode {
  readonly recordCache: Pick<RecordCache, 'change' | 'fill' | 'peek' | 'peekDigest' | 'set'>;
  readonly store: { readonly records: Pick<RecordStore, 'onCorrupt'> };
}

export interface CachingMachine {
  readonly id: string;
  readonly disk: Pick<SimulatedDisk, 'onStored' | 'onRecordRemoved' | 'entryNow' | 'intactNow'>;
  /** Absent unless this release is serving. */
  readonly parts: CachingNode | undefined;
}

interface Watched {
  readonly machine: CachingMachine;
  /** Indexed by record key. */
  readonly keys: Map<string, WatchedKey>;
  parts: CachingNode | undefined;
}

interface WatchedKey {
  readonly watched: Watched;
  readonly engineKey: Uint8Array;
  readonly recordKey: Uint8Array;
  /** The value on the disk that the node last reported as corrupt. */
  corruptValue: Uint8Array | undefined;
  hasFailed: boolean;
  /** The last value that the disk returned. Each key is checked thousands of times, but its checksum and hash don't change. */
  stored?: StoredRecord;
}

interface StoredRecord {
  readonly value: Uint8Array;
  readonly record: Uint8Array;
  readonly digest: ReturnType<typeof hash64>;
}

/** The length of the header before the record key in an engine key. */
const recordHeaderLength = 3;
/** Checking a key after every event would take a fifth of a seed's CPU time. */
export const eventsPerTurn = 16;

export class CacheObserver {
  readonly violations: Violation[] = [];
  readonly #scheduler: Pick<Scheduler, 'nowMicros'>;
  readonly #machines: Watched[] = [];
  readonly #keys: WatchedKey[] = [];
  /** The keys that have changed on a disk or in a cache, and haven't been checked since. */
  readonly #changed = new Set<WatchedKey>();
  #events = 0;

  constructor(scheduler: Pick<Scheduler, 'nowMicros' | 'betweenEvents'>) {
    this.#scheduler = scheduler;
    scheduler.betweenEvents(() => this.#checkSome());
  }

  watch(machine: CachingMachine): void {
    const watched: Watched = { machine, keys: new Map(), parts: undefined };
    this.#machines.push(watched);
    const onChanged = (engineKey: Uint8Array): void => {
      if (engineKey[0] !== keyPrefix.record) return;
      const recordKey = engineKey.subarray(recordHeaderLength);
      const name = mapKeyOf(recordKey);
      let key = watched.keys.get(name);
      if (key === undefined) {
        key = { watched, engineKey, recordKey, corruptValue: undefined, hasFailed: false };
        watched.keys.set(name, key);
        this.#keys.push(key);
      }
      this.#changed.add(key);
    };
    machine.disk.onStored(onChanged);
    machine.disk.onRecordRemoved(onChanged);
  }

  #checkSome(): void {
    // Following every machine would dominate the run time of a large cluster without data.
    if (this.#keys.length === 0) return;
    for (const watched of this.#machines) this.#follow(watched);
    for (const key of this.#changed) if (this.#check(key)) this.#changed.delete(key);
    if (++this.#events % eventsPerTurn !== 0) return;
    const next = this.#keys[(this.#events / eventsPerTurn) % this.#keys.length];
    if (next !== undefined) this.#check(next);
  }

  /** Returns false if a pending change hides the key's entries. */
  #check(key: WatchedKey): boolean {
    const cache = key.watched.parts?.recordCache;
    if (cache === undefined || key.hasFailed) return true;
    if (cache.change(key.recordKey) !== undefined) return false;
    const problem = problemOf(key, cache);
    if (problem === undefined) return true;
    key.hasFailed = true;
    const name = splitRecordKey(key.recordKey);
    this.violations.push({
      checker: 'cache-matches-disk',
      message: `${key.watched.machine.id} ${problem}`,
      bucket: name.bucket,
      key: textOfKey(name),
      attempts: [],
      atMs: this.#scheduler.nowMicros / 1_000,
    });
    return true;
  }

  /** Subscribes to the additions and corruption reports of each new process. */
  #follow(watched: Watched): void {
    const { parts, disk } = watched.machine;
    if (parts === watched.parts) return;
    watched.parts = parts;
    if (parts === undefined) return;
    for (const key of watched.keys.values()) this.#changed.add(key);
    onAdded(parts.recordCache, (recordKey) => {
      const key = watched.keys.get(mapKeyOf(recordKey));
      if (key !== undefined) this.#changed.add(key);
    });
    parts.store.records.onCorrupt((recordKey) => {
      const key = watched.keys.get(mapKeyOf(recordKey));
      // If the corrupt value belongs to a pending write, the cache gets that write's record afterward.
      if (key === undefined || parts.recordCache.change(recordKey) !== undefined) return;
      const value = disk.entryNow(key.engineKey);
      // An iterator on an old snapshot can report a record that has been repaired since.
      if (value === undefined || openValue(crc32, key.engineKey, value) !== undefined) return;
      key.corruptValue = value;
      this.#changed.add(key);
    });
  }
}

/** Wraps the two methods that add an entry for a key that hasn't changed on disk. */
function onAdded(cache: CachingNode['recordCache'], listener: (recordKey: Uint8Array) => void): void {
  const [set, fill] = [cache.set.bind(cache), cache.fill.bind(cache)];
  cache.set = (recordKey, bytes) => {
    listener(recordKey);
    set(recordKey, bytes);
  };
  cache.fill = (read) =>
    fill(({ addRecord, addDigest }) =>
      read({
        addRecord,
        addDigest: (recordKey, bytes) => {
          listener(recordKey);
          return addDigest(recordKey, bytes);
        },
      }),
    );
}

function problemOf(key: WatchedKey, cache: CachingNode['recordCache']): string | undefined {
  const { watched, engineKey, recordKey } = key;
  const [record, digest] = [cache.peek(recordKey), cache.peekDigest(recordKey)];
  if (record === undefined && digest === undefined) return undefined;
  const entry = record === undefined ? 'a digest' : 'a record';
  const { disk } = watched.machine;
  const expected = storedRecord(key);
  if (expected === undefined) return `caches ${entry}, but its disk has no record`;
  if (key.corruptValue !== undefined && key.corruptValue === disk.entryNow(engineKey))
    return `still caches ${entry} after it found the record corrupt`;
  if (record !== undefined && Buffer.compare(record, expected.record) !== 0)
    return 'caches a record that differs from the one on its disk';
  if (digest === undefined) return undefined;
  const { high, low } = expected.digest;
  if (digest.high === high && digest.low === low) return undefined;
  return 'caches a digest that differs from that of the record on its disk';
}

function storedRecord(key: WatchedKey): StoredRecord | undefined {
  const value = key.watched.machine.disk.intactNow(key.engineKey);
  if (value === undefined) return undefined;
  if (value === key.stored?.value) return key.stored;
  const record = openValue(crc32, key.engineKey, value);
  if (record === undefined) return undefined;
  key.stored = { value, record, digest: hash64(record) };
  return key.stored;
}

/**
 * Lists this store's record keys in byte order, across all partitions. Each entry (core/index-entry.ts) is written in the same batch
 * as its record. An overwrite may rely on an earlier batch for its entry, because a crash loses only the newest batches.
 *
 * Engine keys: 0x0c and the record key. The key 0x0c alone holds the position of the build, which is empty once the index is complete.
 */

import { allocateBytes } from '../../core/byte-slab.ts';
import type { PartitionId } from '../../core/identity.ts';
import type { RecordRange } from '../../core/layout/key-range.ts';
import { isStatusKey } from '../../core/linearizable/status-key.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import { uncachedNameOf } from '../../env/key-name.ts';
import {
  decodeIndexEntry,
  encodeIndexEntry,
  type IndexEntry,
  indexEntryOf,
  keepsEntry,
  otherEntry,
  type PlacedEntry,
} from '../core/index-entry.ts';
import { EngineError, type EngineOperation } from '../engine.ts';
import { openValue, sealValue } from '../value-envelope.ts';
import { entryBlocks } from './entry-blocks.ts';
import type { IndexWriter, StoredPage } from './record-store.ts';
import type { StoreDependencies } from './store-dependencies.ts';

export const keyIndexPrefix = 0x0c;

export interface IndexedKey {
  readonly recordKey: Uint8Array;
  readonly entry: PlacedEntry;
}

export interface KeyIndexDependencies extends Required<StoreDependencies> {
  /** Returns false while the previous release may still open the store. It would change the records without the index. */
  readonly isEnabled: () => boolean;
}

/** Entries that were removed, and the record keys between which they were. */
export interface RemovedEntries {
  count: number;
  first: string;
  last: string;
}

const positionKey = Uint8Array.of(keyIndexPrefix);
const noBytes = new Uint8Array(0);
const unsynced = { sync: false } as const;

export class KeyIndex implements IndexWriter {
  readonly #deps: KeyIndexDependencies;
  /** The `StoredPage.next` at which the build continues, or `undefined` if it hasn't begun. */
  #position: Uint8Array | undefined;
  #isComplete: boolean;
  /** The keys that have changed since the current step of the build began. */
  #changed: Set<string> | undefined;
  #removed: RemovedEntries | undefined;

  /** Throws EngineError. */
  constructor(dependencies: KeyIndexDependencies) {
    const { engine, crc32, isEnabled } = dependencies;
    this.#deps = dependencies;
    const stored = engine.get(positionKey);
    this.#position = stored && openValue(crc32, positionKey, stored);
    this.#isComplete = this.#position?.length === 0;
    if (stored !== undefined && !isEnabled()) this.#restartBuild();
  }

  /** True if every record has its entry. Only a complete index may be read. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  get needsBuild(): boolean {
    return !this.#isComplete && this.#deps.isEnabled();
  }

  writing(
    partition: PartitionId,
    recordKey: Uint8Array,
    record: Uint8Array,
    before: Uint8Array | undefined,
  ): EngineOperation | undefined {
    if (!this.#noteChange(recordKey)) return undefined;
    const entry = indexEntryOf(record);
    if (this.#isComplete && before !== undefined && keepsEntry(indexEntryOf(before), entry)) return undefined;
    return this.#put(partition, recordKey, entry);
  }

  removing(recordKey: Uint8Array): EngineOperation | undefined {
    if (!this.#noteChange(recordKey)) return undefined;
    const name = uncachedNameOf(recordKey);
    this.#removed ??= { count: 0, first: name, last: name };
    this.#removed.count++;
    if (name < this.#removed.first) this.#removed.first = name;
    if (name > this.#removed.last) this.#removed.last = name;
    return { kind: 'delete', key: indexKeyOf(recordKey) };
  }

  /** The removals since the last call of `forgetRemoved`. */
  get removed(): Readonly<RemovedEntries> | undefined {
    return this.#removed;
  }

  forgetRemoved(): void {
    this.#removed = undefined;
  }

  /** Returns whether the key has an entry. Scans skip status records, so these have none. */
  #noteChange(recordKey: Uint8Array): boolean {
    if (!this.#deps.isEnabled()) {
      // An empty store returns to an older format if it enters a cluster that hasn't been upgraded.
      if (this.#position !== undefined) this.#restartBuild();
      return false;
    }
    this.#changed?.add(uncachedNameOf(recordKey));
    return !isStatusKey(recordKey);
  }

  #put(partition: PartitionId, recordKey: Uint8Array, entry: IndexEntry): EngineOperation {
    const key = indexKeyOf(recordKey);
    return { kind: 'put', key, value: sealValue(this.#deps.crc32, key, encodeIndexEntry(partition, entry)) };
  }

  /** Indexes the next page of records, and returns that page. Calls must not overlap. Rejects with EngineError. */
  async buildStep(
    read: (from: Uint8Array | undefined) => Promise<StoredPage>,
    partitionOf: (recordKey: Uint8Array) => PartitionId,
  ): Promise<StoredPage> {
    const { commit, crc32, isEnabled } = this.#deps;
    const changed = new Set<string>();
    this.#changed = changed;
    // Every write is now either in the page or in `changed`, in which case it has written its own entry.
    await commit.written();
    const page = await read(this.#position);
    if (this.#changed !== changed || !isEnabled()) return page;
    const operations = page.entries
      .filter(([recordKey]) => !changed.has(uncachedNameOf(recordKey)) && !isStatusKey(recordKey))
      .map(([recordKey, stored]) => {
        const entry = stored.kind === 'found' ? indexEntryOf(stored.record) : otherEntry;
        return this.#put(partitionOf(recordKey), recordKey, entry);
      });
    this.#position = page.next ?? noBytes;
    operations.push({ kind: 'put', key: positionKey, value: sealValue(crc32, positionKey, this.#position) });
    await Promise.all(new Set(operations.map((operation) => commit.write(operation, unsynced))));
    if (this.#changed === changed) this.#isComplete = page.next === undefined;
    this.#changed = undefined;
    return page;
  }

  /**
   * Reads a range in blocks, from a snapshot taken at the first `next()`. `expected` estimates how many keys the caller will consume.
   * Rejects with EngineError. A corrupt entry also restarts the build, because the corruption may be in its key.
   */
  async *blocks(range: RecordRange, expected: number): AsyncIterable<readonly IndexedKey[]> {
    const { engine, commit, crc32, env } = this.#deps;
    const keys = {
      from: indexKeyOf(range.from),
      to: indexKeyOf(range.to),
      reverse: range.reverse === true,
      isDense: true,
    };
    for await (const blocks of entryBlocks(engine, [keys], expected)) {
      if (commit.failure !== undefined) throw commit.failure;
      for (const { entries } of blocks)
        yield entries.map(([key, value]) => {
          const payload = openValue(crc32, key, value);
          if (payload !== undefined) return { recordKey: key.subarray(1), entry: decodeIndexEntry(payload) };
          this.#restartBuild({ kind: 'delete', key });
          throw new EngineError('damaged', 'an entry of the key index is corrupt, so the index is rebuilt');
        });
      await yieldToEventLoop(env.timers);
    }
  }

  #restartBuild(paired?: EngineOperation): void {
    this.#position = undefined;
    this.#isComplete = false;
    this.#changed = undefined;
    // A failed write stops the store, which reports it.
    this.#deps.commit.write({ kind: 'delete', key: positionKey }, unsynced, paired).catch(() => undefined);
  }
}

export function indexKeyOf(recordKey: Uint8Array): Uint8Array {
  const key = allocateBytes(1 + recordKey.length);
  key[0] = keyIndexPrefix;
  key.set(recordKey, 1);
  return key;
}

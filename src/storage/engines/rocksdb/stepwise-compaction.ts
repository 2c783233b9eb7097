/**
 * Compacts a RocksDB store on a disk that has no room for a copy of it. RocksDB would rewrite every table that a newer table overlaps
 * in one step, however small the requested range is. This class moves the newer tables down one at a time, and starts a step only if
 * its output fits.
 *
 * The binding can't limit a table's width. To split a wide table, this class deletes a table's worth of keys that never existed at one
 * position, so that RocksDB has to end a table there. This padding is invisible to reads, and disappears in the last level.
 */

import { createCipheriv } from 'node:crypto';
import type { RocksDatabase } from '@harperfast/rocksdb-js';
import { compactionRoomBytes } from '../../../core/disk-reserve.ts';
import {
  largestCompactionBytes,
  lastLevel,
  planSplits,
  type Table,
  tableBytesMax,
  tablesBelow,
  totalBytes,
} from '../../../core/table-layout.ts';
import { sleep } from '../../../env/async.ts';
import type { Timers } from '../../../env/env.ts';
import type { MeasureSpace } from '../../data-directory/disk-space.ts';
import type { CompactionOutcome, KeyRange, StorageEngine, TableCompaction } from '../../engine.ts';
import { liveTables } from './live-tables.ts';
import { beyondKeys } from './rocksdb-binding.ts';

export interface StepwiseCompactionDependencies {
  readonly database: Pick<RocksDatabase, 'getDBProperty' | 'getDBIntProperty' | 'isOpen'>;
  readonly engine: Pick<StorageEngine, 'write' | 'entries'>;
  readonly timers: Pick<Timers, 'every'>;
  readonly measure: MeasureSpace;
  /** Writes the write buffer to a table. */
  readonly flush: () => Promise<void>;
  /** Compacts the tables that cover `key`, from the first level that has an entry for it down to the last level. */
  readonly compactAt: (key: Uint8Array) => Promise<void>;
  readonly releaseSnapshot: () => Promise<void>;
}

/** This is longer than any real key, and within the binding's limit. */
const paddingKeyBytes = 4_000;
const paddingKeysPerBatch = 64;
/** Sorts before all real keys. */
const beforeKeys = new Uint8Array(paddingKeyBytes);
/** An upper bound for what a table adds to each key and value. */
const entryOverheadBytes = 24;
/** RocksDB compacts a level that weighs 256 MiB. The rest of that weight is left for data and padding. */
const deleteWeightBytesMax = 64 * 2 ** 20;
const pollMs = 50;
const done: CompactionOutcome = { kind: 'done' };

export class StepwiseCompaction implements TableCompaction {
  readonly #deps: StepwiseCompactionDependencies;

  constructor(dependencies: StepwiseCompactionDependencies) {
    this.#deps = dependencies;
  }

  tableBytes(): number {
    return this.#number('live-sst-files-size');
  }

  /** RocksDB weighs a delete as two average values, so a small table of deletes can start a compaction of the whole store. */
  hasDeleteBacklog(): boolean {
    if (this.#number('base-level') !== lastLevel - 1) return false;
    const totals = this.#deps.database.getDBProperty('rocksdb.aggregated-table-properties') ?? '';
    const total = (name: string): number => Number(new RegExp(`${name}=(\\d+)`).exec(totals)?.[1] ?? 0);
    const valueBytes = total('raw value size') / Math.max(1, total('# entries') - total('# deletions'));
    const buffered =
      this.#number('num-deletes-active-mem-table') + this.#number('num-deletes-imm-mem-tables');
    return 2 * valueBytes * (total('# deletions') + buffered) >= deleteWeightBytesMax;
  }

  async compactInSteps(signal: AbortSignal): Promise<CompactionOutcome> {
    // With more levels, one call to RocksDB runs several compactions, and the later ones can't be predicted.
    if (this.#number('base-level') < lastLevel - 1)
      return { kind: 'no-room', neededBytes: largestCompactionBytes(this.tableBytes()) };
    const merged = await this.#mergeNewTables(signal);
    if (merged.kind !== 'done') return merged;
    // Moving the narrow tables first frees space for the wide ones.
    await this.#moveDown(this.#upperTables(), Number.POSITIVE_INFINITY, signal);
    for (const { first, last } of this.#upperTables()) {
      const outcome = await this.#splitAndMoveDown({ first, last }, signal);
      if (outcome.kind !== 'done') return outcome;
    }
    return signal.aborted ? { kind: 'aborted' } : done;
  }

  /** Merges the write buffer and level 0 into the next level, and no further. */
  async #mergeNewTables(signal: AbortSignal): Promise<CompactionOutcome> {
    const { flush, compactAt, releaseSnapshot } = this.#deps;
    await flush();
    if (!(await this.#untilIdle(signal))) return { kind: 'aborted' };
    const baseLevel = this.#number('base-level');
    const inputBytes = totalBytes(this.#tables().filter(({ level }) => level <= baseLevel));
    // Deletes take up space in every level but the last.
    const fits =
      baseLevel === lastLevel
        ? await this.#fits(inputBytes, { from: beforeKeys, to: beyondKeys })
        : inputBytes <= (await this.#roomBytes());
    if (!fits) return { kind: 'no-room', neededBytes: inputBytes };
    // The merge drops these two deletes, so no table of the next level covers `beyondKeys`, and the compaction ends there. They are
    // flushed twice, because RocksDB would move a single table down unchanged.
    for (let round = 0; round < 2; round++) {
      await this.#delete([beforeKeys, beyondKeys]);
      await flush();
    }
    // An older snapshot would keep the two deletes, as well as the garbage.
    const newest = Math.max(0, ...this.#tables().map(({ sequence }) => sequence));
    await releaseSnapshot();
    const isReleased = (): boolean =>
      this.#number('num-snapshots') === 0 || this.#number('oldest-snapshot-sequence') >= newest;
    if (!(await this.#until(isReleased, signal)) || !(await this.#untilIdle(signal)))
      return { kind: 'aborted' };
    await compactAt(beyondKeys);
    return done;
  }

  async #splitAndMoveDown(
    range: Pick<Table, 'first' | 'last'>,
    signal: AbortSignal,
  ): Promise<CompactionOutcome> {
    if (!(await this.#untilIdle(signal))) return { kind: 'aborted' };
    const tablesInRange = (): readonly Table[] =>
      this.#upperTables().filter(({ first, last }) => first <= range.last && last >= range.first);
    const dataBytes = totalBytes(tablesInRange());
    if (dataBytes === 0) return done;
    const below = tablesBelow({ ...range, level: lastLevel - 1 }, this.#tables());
    const splits = planSplits(below, (await this.#roomBytes()) - dataBytes);
    if (splits === undefined) return { kind: 'no-room', neededBytes: dataBytes + totalBytes(below) };
    for (const { first } of splits) await this.#pad(Buffer.from(first, 'hex'), signal);
    const merged = await this.#mergeNewTables(signal);
    return merged.kind === 'done' ? await this.#moveDown(tablesInRange(), dataBytes, signal) : merged;
  }

  async #pad(after: Uint8Array, signal: AbortSignal): Promise<void> {
    const prefix = Buffer.concat([after, Uint8Array.of(0)]);
    // The rest of each key comes from a keystream, because padding must not compress.
    const noise = createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16));
    const noiseBytes = paddingKeyBytes - prefix.length;
    const newKey = (): Uint8Array => Buffer.concat([prefix, noise.update(Buffer.alloc(noiseBytes))]);
    for (let bytes = 0; bytes <= tableBytesMax && !signal.aborted; bytes += paddingKeysPerBatch * noiseBytes)
      await this.#delete(Array.from({ length: paddingKeysPerBatch }, newKey));
  }

  /** Moves each table to the last level if its output fits. Apart from padding, no table holds more than `dataBytesMax`. */
  async #moveDown(
    tables: readonly Table[],
    dataBytesMax: number,
    signal: AbortSignal,
  ): Promise<CompactionOutcome> {
    let outcome = done;
    for (const table of tables) {
      if (!(await this.#untilIdle(signal))) return { kind: 'aborted' };
      const current = this.#tables();
      if (!current.some(({ number, level }) => number === table.number && level === table.level)) continue;
      const below = tablesBelow(table, current);
      const neededBytes = Math.min(table.bytes, dataBytesMax) + totalBytes(below);
      const bounds = [table, ...below].flatMap(({ first, last }) => [first, last]).sort();
      const range = {
        from: Buffer.from(bounds[0] ?? '', 'hex'),
        to: Buffer.from(bounds.at(-1) ?? '', 'hex'),
      };
      if (await this.#fits(neededBytes, range)) await this.#deps.compactAt(quietKeyOf(table));
      else outcome = { kind: 'no-room', neededBytes };
    }
    return outcome;
  }

  /** Whether a compaction into the last level fits. If its input is too large, this measures the live entries of its range. */
  async #fits(inputBytes: number, range: KeyRange): Promise<boolean> {
    const roomBytes = await this.#roomBytes();
    if (inputBytes <= roomBytes) return true;
    let liveBytes = 0;
    for await (const [key, value] of this.#deps.engine.entries(range)) {
      liveBytes += key.length + value.length + entryOverheadBytes;
      if (liveBytes > roomBytes) return false;
    }
    return true;
  }

  async #roomBytes(): Promise<number> {
    return compactionRoomBytes((await this.#deps.measure())?.free ?? Number.POSITIVE_INFINITY);
  }

  #delete(keys: readonly Uint8Array[]): Promise<void> {
    return this.#deps.engine.write(
      keys.map((key) => ({ kind: 'delete', key })),
      { sync: false },
    );
  }

  /** Waits for RocksDB's own compactions, which change the tables and need room too. */
  #untilIdle(signal: AbortSignal): Promise<boolean> {
    return this.#until(() => this.#number('num-running-compactions') === 0, signal);
  }

  /** Returns false if `signal` was aborted. */
  async #until(condition: () => boolean, signal: AbortSignal): Promise<boolean> {
    const { timers } = this.#deps;
    while (!signal.aborted && !condition())
      await sleep({ after: (delayMs, wake) => timers.every(delayMs, wake) }, pollMs, signal);
    return !signal.aborted;
  }

  #upperTables(): readonly Table[] {
    return this.#tables().filter(({ level }) => level === lastLevel - 1);
  }

  #tables(): readonly Table[] {
    const { database } = this.#deps;
    return database.isOpen() ? liveTables(database) : [];
  }

  #number(property: string): number {
    const { database } = this.#deps;
    return database.isOpen() ? (database.getDBIntProperty(`rocksdb.${property}`) ?? 0) : 0;
  }
}

/**
 * Returns a key of the table that is unlikely to have been written since the merge, because RocksDB would then repeat the merge.
 * Padding is never written again. Of the other keys, it prefers a record (prefix 1) to the node's frequently written state.
 */
function quietKeyOf({ first, last }: Table): Uint8Array {
  const keys = [first, last].map((key) => Buffer.from(key, 'hex'));
  const quiet = keys.find(({ length }) => length === paddingKeyBytes) ?? keys.find((key) => key[0] === 1);
  return quiet ?? Buffer.from(last, 'hex');
}

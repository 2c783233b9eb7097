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
  readonly countTableFiles: () => Promise<number>;
  /** Writes the write buffer to a table. */
  readonly flush: () => Promise<void>;
  /** Compacts the tables that cover `key`, from the first level that has an entry for it down to the last level. */
  readonly compactAt: (key: Uint8Array) => Promise<void>;
  readonly releaseSnapshot: () => Promise<void>;
}

interface MoveOptions {
  /** See `handlesFor`. */
  readonly handles: readonly string[];
  /** No table holds more than this, apart from padding. */
  readonly dataBytesMax?: number;
  /** Reads the entries of a compaction whose input is too large, to see if its output fits. This is slow. */
  readonly measuresLiveData?: boolean;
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
const tinyTableBytes = 4_096;
const mergeAttemptsMax = 4;
const pollMs = 50;
const done: CompactionOutcome = { kind: 'done' };
const interrupted: CompactionOutcome = { kind: 'interrupted' };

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
    let outcome = await this.#mergeNewTables(signal);
    if (outcome.kind !== 'done' || this.#upperTables().length === 0) return outcome;
    const handles = handlesFor(this.#upperTables(), this.#tables());
    await this.#delete(handles.map((handle) => Buffer.from(handle, 'hex')));
    outcome = await this.#mergeNewTables(signal);
    if (outcome.kind !== 'done') return outcome;
    // Moving the narrow tables first frees space for the wide ones.
    for (const table of await this.#moveDown(this.#upperTables(), { handles }, signal)) {
      outcome = await this.#splitAndMoveDown(table, handles, signal);
      if (outcome.kind !== 'done') return outcome;
    }
    return signal.aborted ? interrupted : done;
  }

  /** Merges the write buffer and level 0 into the next level, and no further. */
  async #mergeNewTables(signal: AbortSignal): Promise<CompactionOutcome> {
    // A flush that doesn't fit would stop the engine.
    const flushBytes = this.#number('cur-size-all-mem-tables');
    if (flushBytes > (await this.#roomBytes())) return { kind: 'no-room', neededBytes: flushBytes };
    await this.#deps.flush();
    if (!(await this.#untilIdle(signal))) return interrupted;
    const baseLevel = this.#number('base-level');
    const inputBytes = totalBytes(this.#tables().filter(({ level }) => level <= baseLevel));
    // Deletes take up space in every level but the last.
    const fits =
      baseLevel === lastLevel
        ? await this.#fits(inputBytes, { from: beforeKeys, to: beyondKeys }, signal)
        : inputBytes <= (await this.#roomBytes());
    if (!fits) return { kind: 'no-room', neededBytes: inputBytes };
    for (let attempt = 0; attempt < mergeAttemptsMax; attempt++) {
      const end = await this.#markEnd(signal);
      if (end === undefined) break;
      const covering = this.#tables().filter(({ last }) => last === end.toString('hex'));
      // One of RocksDB's own compactions may have taken a marker first. If it kept the marker, compacting there would go too far.
      if (covering.length === 0) return done;
      if (covering.length === 1 || covering.some(({ level }) => level > 0)) continue;
      await this.#deps.compactAt(end);
      return done;
    }
    return interrupted;
  }

  /**
   * Deletes a key before all tables and a key beyond them, and returns the latter, or `undefined` if `signal` is aborted. A compaction
   * at that key takes all of level 0. It drops both deletes, so it finds no table to continue with in the next level.
   */
  async #markEnd(signal: AbortSignal): Promise<Buffer | undefined> {
    const { flush, releaseSnapshot } = this.#deps;
    const lastKeys = [Buffer.from(beyondKeys).toString('hex'), ...this.#tables().map(({ last }) => last)];
    const end = Buffer.from(`${lastKeys.sort().at(-1)}00`, 'hex');
    // RocksDB would move a single table down unchanged, so the deletes go into two.
    for (let round = 0; round < 2; round++) {
      await this.#delete([beforeKeys, end]);
      await flush();
    }
    // An older snapshot would keep the deletes, as well as the garbage.
    const newest = Math.max(0, ...this.#tables().map(({ sequence }) => sequence));
    await releaseSnapshot();
    const isReleased = (): boolean =>
      this.#number('num-snapshots') === 0 || this.#number('oldest-snapshot-sequence') >= newest;
    return (await this.#until(isReleased, signal)) && (await this.#untilIdle(signal)) ? end : undefined;
  }

  async #splitAndMoveDown(
    wide: Table,
    handles: readonly string[],
    signal: AbortSignal,
  ): Promise<CompactionOutcome> {
    if (!(await this.#untilIdle(signal))) return interrupted;
    const parts = (): readonly Table[] =>
      this.#upperTables().filter(({ first, last }) => first <= wide.last && last >= wide.first);
    const dataBytesMax = totalBytes(parts());
    if (dataBytesMax === 0) return done;
    const below = tablesBelow(wide, this.#tables());
    const noRoom = { kind: 'no-room', neededBytes: dataBytesMax + totalBytes(below) } as const;
    const splits = planSplits(below, (await this.#roomBytes()) - dataBytesMax);
    if (splits !== undefined) {
      for (const { first } of splits) await this.#pad(Buffer.from(first, 'hex'), signal);
      const merged = await this.#mergeNewTables(signal);
      if (merged.kind !== 'done') return merged;
    }
    // Each part that moves frees its padding, so the others may fit on the second try.
    const left = await this.#moveDown(parts(), { handles, dataBytesMax }, signal);
    const stuck = await this.#moveDown(left, { handles, dataBytesMax, measuresLiveData: true }, signal);
    return stuck.length === 0 ? done : noRoom;
  }

  async #pad(after: Uint8Array, signal: AbortSignal): Promise<void> {
    // A table can start with padding, whose keys have no room for a suffix.
    const prefix = Buffer.concat([after.subarray(0, paddingKeyBytes / 2), Uint8Array.of(0)]);
    // The rest of each key comes from a keystream, because padding must not compress.
    const noise = createCipheriv('aes-128-ctr', Buffer.alloc(16), Buffer.alloc(16));
    const noiseBytes = paddingKeyBytes - prefix.length;
    const newKey = (): Uint8Array => Buffer.concat([prefix, noise.update(Buffer.alloc(noiseBytes))]);
    for (let bytes = 0; bytes <= tableBytesMax && !signal.aborted; bytes += paddingKeysPerBatch * noiseBytes)
      await this.#delete(Array.from({ length: paddingKeysPerBatch }, newKey));
  }

  /** Moves tables to the last level, and returns those that don't fit. A table without a handle or padding stays where it is. */
  async #moveDown(
    tables: readonly Table[],
    options: MoveOptions,
    signal: AbortSignal,
  ): Promise<readonly Table[]> {
    const { handles, dataBytesMax = Number.POSITIVE_INFINITY, measuresLiveData = false } = options;
    const left: Table[] = [];
    for (const table of tables) {
      if (!(await this.#untilIdle(signal))) break;
      const { first, last } = table;
      const key = [first, last, ...handles].find(
        (each) => each.length === 2 * paddingKeyBytes && each >= first && each <= last,
      );
      if (key === undefined || !this.#isCurrent(table)) continue;
      const below = tablesBelow(table, this.#tables());
      const bounds = [table, ...below].flatMap((each) => [each.first, each.last]).sort();
      const range = {
        from: Buffer.from(bounds[0] ?? first, 'hex'),
        to: Buffer.from(`${bounds.at(-1)}00`, 'hex'),
      };
      const inputBytes = Math.min(table.bytes, dataBytesMax) + totalBytes(below);
      const fits = await this.#fits(inputBytes, measuresLiveData ? range : undefined, signal);
      if (!fits) left.push(table);
      else if (this.#isCurrent(table)) await this.#deps.compactAt(Buffer.from(key, 'hex'));
    }
    return left;
  }

  #isCurrent({ number }: Table): boolean {
    return this.#upperTables().some((table) => table.number === number);
  }

  /** Whether a compaction into the last level fits. If its input is too large, this measures the live entries in `range`. */
  async #fits(inputBytes: number, range: KeyRange | undefined, signal: AbortSignal): Promise<boolean> {
    const roomBytes = await this.#roomBytes();
    if (inputBytes <= roomBytes || range === undefined) return inputBytes <= roomBytes;
    let liveBytes = 0;
    for await (const [key, value] of this.#deps.engine.entries(range)) {
      liveBytes += key.length + value.length + entryOverheadBytes;
      if (liveBytes > roomBytes || signal.aborted) return false;
    }
    return liveBytes <= (await this.#roomBytes());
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

  /** Waits for RocksDB's own compactions, which change the tables and need room too, and until replaced tables have been deleted. */
  #untilIdle(signal: AbortSignal): Promise<boolean> {
    const isIdle = async (): Promise<boolean> =>
      (await this.#deps.countTableFiles()) <= this.#tables().length &&
      this.#number('num-running-compactions') + this.#number('compaction-pending') === 0;
    return this.#until(isIdle, signal);
  }

  /** Returns false if `signal` was aborted. */
  async #until(condition: () => boolean | Promise<boolean>, signal: AbortSignal): Promise<boolean> {
    const { timers } = this.#deps;
    while (!signal.aborted && !(await condition()))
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
 * Returns keys that never existed, in hexadecimal: one wherever an upper table starts to overlap a table below it. Once their deletes
 * are merged, each selects exactly one table for compaction. A real key wouldn't, because RocksDB would first merge any newer entry.
 */
function handlesFor(upper: readonly Table[], tables: readonly Table[]): readonly string[] {
  return upper.flatMap((table) => {
    const below = tablesBelow(table, tables);
    // A tiny table frees almost nothing, and a narrow one is safe to leave to RocksDB.
    if (table.bytes < tinyTableBytes && below.length === 1) return [];
    return below.map(({ first }) =>
      ([first, table.first].sort()[1] ?? first).padEnd(2 * paddingKeyBytes, '0'),
    );
  });
}

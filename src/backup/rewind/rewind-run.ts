/**
 * Rewinds a range of keys in two phases. The first compares each saved key with the live one. The second, which only `deleteNew`
 * needs, scans the live keys for those that the backup doesn't have. Keys that didn't fit are then tried again, because the other writes
 * may have made room. Memory doesn't grow with the size of the bucket.
 */

import { OperationError } from '../../core/failure.ts';
import { isInRange, type RecordRange, recordRangeOf } from '../../core/layout/key-range.ts';
import { groupedRecordKeyOf, recordKeyOf } from '../../core/layout/record-key.ts';
import { forEachConcurrently } from '../../env/async.ts';
import { hash64 } from '../../env/xxhash.ts';
import { ExportedRecord } from '../../gen/kindred/v1/export.ts';
import { ScanRequest } from '../../gen/kindred/v1/kv.ts';
import type { Key, KeyRange } from '../../gen/kindred/v1/types.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { recordOfExport } from '../../transfer/exported-record.ts';
import { HashWindow } from '../core/hash-window.ts';
import type { SavedRecord } from '../saved-backup.ts';
import type { KeyCalls } from './key-calls.ts';
import { type KeyOutcome, KeyRewind, type KeyRewindOptions, type SavedKey } from './key-rewind.ts';
import { savedStateOf } from './key-state.ts';

/** The saved records of the bucket. `read` must throw instead of ending early, or the rest of the keys would count as new. */
export interface SavedRecords {
  readonly count: number;
  read(): AsyncIterable<readonly SavedRecord[]>;
}

export interface RewindOptions extends KeyRewindOptions {
  readonly range: KeyRange;
  /** True to select only the key that equals the range's prefix. */
  readonly isOneKey: boolean;
  /** Stops the rewind after the keys that it has started. */
  readonly signal: AbortSignal;
  readonly onKey: (key: Key, outcome: KeyOutcome) => Promise<void> | void;
  /** Each phase has its own `fraction`. */
  readonly onProgress: (phase: string, fraction: number) => void;
  /** The number of key hashes to hold at once. A larger range takes more than one pass. Default: 128 MiB of them. */
  readonly hashesMax?: number;
}

export type RewindTotals = Record<KeyOutcome['kind'], number>;

const batchKeysMax = 500;
const batchBytesMax = 4 * 1024 * 1024;
const concurrency = 32;
const postponedMax = 2 ** 20;

export class RewindRun {
  readonly totals: RewindTotals = {
    created: 0,
    replaced: 0,
    deleted: 0,
    unchanged: 0,
    kept: 0,
    skipped: 0,
    raced: 0,
    failed: 0,
  };
  /** In a dry run, the number of keys that fit only if the deletions free enough space. The totals count them as written. */
  needingRoom = 0;
  readonly #calls: KeyCalls;
  readonly #saved: SavedRecords;
  readonly #options: RewindOptions;
  readonly #range: RecordRange;
  readonly #keys: KeyRewind;
  /** The hashes of the keys that didn't fit at first. */
  readonly #postponed = new Set<number>();

  constructor(calls: KeyCalls, saved: SavedRecords, options: RewindOptions) {
    this.#calls = calls;
    this.#saved = saved;
    this.#options = options;
    this.#range = recordRangeOf(options.range.bucket, options.range);
    this.#keys = new KeyRewind(calls, options);
  }

  /** See `KeyRewind.denial`. */
  get denial(): string | undefined {
    return this.#keys.denial;
  }

  /** Throws CallFailure and UsageError. */
  async run(): Promise<void> {
    await this.#compareAndDelete();
    if (this.#postponed.size === 0) return;
    for await (const batch of this.#savedBatches('retrying the keys that did not fit')) {
      const postponed = batch.filter(({ key }) => this.#postponed.has(hashOf(key)));
      await this.#rewind(postponed, true);
    }
  }

  async #compareAndDelete(): Promise<void> {
    const { deleteNew, signal, hashesMax = 2 ** 24 } = this.#options;
    for (let pass = 1, from = 0; Number.isFinite(from); pass++) {
      const hashes = new HashWindow(from, hashesMax);
      const suffix = pass === 1 ? '' : `, pass ${pass}`;
      for await (const batch of this.#savedBatches(
        pass === 1 ? 'comparing' : `reading the backup${suffix}`,
      )) {
        if (deleteNew) for (const { key } of batch) hashes.add(hashOf(key));
        if (pass === 1) await this.#rewind(await this.#withoutSettled(batch));
      }
      if (!deleteNew || signal.aborted) return;
      await this.#deleteNew(hashes, `looking for new keys${suffix}`);
      from = hashes.to;
    }
  }

  async *#savedBatches(phase: string): AsyncGenerator<readonly SavedKey[], void, undefined> {
    const { signal, onProgress, deleteNew, nowMicros } = this.#options;
    let batch: SavedKey[] = [];
    let [bytes, count] = [0, 0];
    for await (const records of this.#saved.read()) {
      for (const saved of records) {
        if (signal.aborted) return;
        onProgress(phase, count++ / this.#saved.count);
        const one = this.#savedKeyOf(saved);
        if (one === undefined) continue;
        if (!deleteNew && savedStateOf(one.record, nowMicros()).contents.length === 0) continue;
        batch.push(one);
        bytes += saved.bytes.length;
        if (batch.length < batchKeysMax && bytes < batchBytesMax) continue;
        yield batch;
        [batch, bytes] = [[], 0];
      }
    }
    if (batch.length > 0) yield batch;
  }

  /** Returns undefined if the key isn't selected. */
  #savedKeyOf(saved: SavedRecord): SavedKey | undefined {
    // Copy the bytes, because a view would keep the whole chunk of the backup in memory.
    const exported = ExportedRecord.decode(Buffer.from(saved.bytes));
    const { key } = exported;
    if (key === undefined) throw new UsageError(`${saved.place} has no key`);
    if (!this.#isSelected(key)) return undefined;
    try {
      return { key, record: recordOfExport(exported) };
    } catch (error) {
      if (!(error instanceof OperationError)) throw error;
      throw new UsageError(`${saved.place} is invalid: ${error.message}`, { cause: error });
    }
  }

  #isSelected(key: Key): boolean {
    const recordKey = recordKeyOfName(key);
    const isLonger = this.#options.isOneKey && recordKey.length > this.#range.from.length;
    return !isLonger && isInRange(this.#range, recordKey);
  }

  /** Counts the keys that need no write, and returns the others. Most keys are unchanged, and a batch reads them cheaply. */
  async #withoutSettled(batch: readonly SavedKey[]): Promise<Iterable<SavedKey>> {
    const open = new Set(batch);
    const request = { keys: batch.map(({ key }) => key), options: this.#keys.readOptions };
    try {
      for await (const { index, result } of this.#calls.batchGet(request)) {
        const saved = batch[index] as SavedKey;
        const kind = result && this.#keys.decide(saved, result).kind;
        if ((kind === 'unchanged' || kind === 'kept') && open.delete(saved)) this.totals[kind]++;
      }
    } catch (error) {
      // The remaining keys are read one by one, which retries, fails over and reports a lasting failure.
      if (!(error instanceof CallFailure)) throw error;
    }
    return open;
  }

  async #deleteNew(saved: HashWindow, phase: string): Promise<void> {
    const { range, onProgress } = this.#options;
    const request = ScanRequest.create({ range, options: this.#keys.readOptions });
    for await (const { rows, progress } of this.#calls.scan(request)) {
      const keys = rows.map(({ key }) => key as Key);
      const added = keys.filter((key) => this.#isSelected(key) && saved.lacks(hashOf(key)));
      await this.#rewind(added.map((key) => ({ key, record: undefined })));
      onProgress(phase, progress?.fraction ?? 0);
    }
  }

  #rewind(keys: Iterable<SavedKey>, isLastAttempt = false): Promise<void> {
    const { signal, onKey, dryRun } = this.#options;
    const rewindOne = async (saved: SavedKey): Promise<void> => {
      let outcome = await this.#keys.run(saved);
      if (outcome.kind === 'failed' && outcome.withRoom !== undefined && saved.record !== undefined) {
        if (!isLastAttempt && this.#postponed.size < postponedMax) {
          this.#postponed.add(hashOf(saved.key));
          return;
        }
        if (dryRun && this.totals.deleted > 0) {
          this.needingRoom++;
          outcome = { kind: outcome.withRoom };
        }
      }
      this.totals[outcome.kind]++;
      await onKey(saved.key, outcome);
    };
    return forEachConcurrently(keys, concurrency, rewindOne, signal);
  }
}

function recordKeyOfName({ bucket, key, group, groupKey }: Key): Uint8Array {
  return group?.length ? groupedRecordKeyOf(bucket, group, groupKey ?? key) : recordKeyOf(bucket, key);
}

/** Returns a 53-bit hash. A collision can only make a new key survive, and never deletes a saved one. */
function hashOf(key: Key): number {
  const { high, low } = hash64(recordKeyOfName(key));
  return high * 2 ** 21 + (low >>> 11);
}

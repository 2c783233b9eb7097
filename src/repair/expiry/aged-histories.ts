/**
 * Drops the entries that have aged out of the histories of keys that are no longer written. Readers already don't see them. The periodic
 * rebuild of the Merkle trees reads every record anyway, so there is no index to maintain.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { MalformedError } from '../../core/binary.ts';
import { encodeRecord } from '../../core/causality/record-codec.ts';
import { type HistorySettings, trimmedHistory } from '../../core/history/history-limits.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { trimmedHistoryOf } from '../../core/linearizable/record-history.ts';
import { decodeShownRecord, historyOfEncoded } from '../../core/linearizable/shown-record.ts';
import { crc32 } from '../../env/crc32.ts';
import type { PlacedRecords } from '../../replica/placed-records.ts';
import type { PlacedKey, Replica } from '../../replica/replica.ts';

export interface AgedHistoriesDependencies extends Pick<NodeContext, 'layout'> {
  readonly replica: Pick<Replica, 'pending' | 'store'>;
  readonly records: Pick<PlacedRecords, 'place'>;
  /** Returns the time that a majority of the clocks has reached, or `undefined` if that is unknown. */
  readonly confirmedMicros: () => number | undefined;
  /** Rewrites a linearizable key if this node leads it. See `KeyCollection.rewriteHistory`. */
  readonly rewrite: (
    place: PlacedKey,
    trim: (state: LinearizableRecord) => Uint8Array | undefined,
  ) => Promise<void>;
  readonly onError: (error: unknown) => void;
}

/** The next rebuild finds the keys that didn't fit. */
const waitingMax = 20_000;
const concurrency = 16;

export class AgedHistories {
  readonly #deps: AgedHistoriesDependencies;
  readonly #waiting: Uint8Array[] = [];
  #running = 0;

  constructor(dependencies: AgedHistoriesDependencies) {
    this.#deps = dependencies;
  }

  /** Call this for each record that a rebuild reads. */
  reread(recordKey: Uint8Array, bytes: Uint8Array): void {
    if (this.#waiting.length >= waitingMax || !this.#hasAgedEntries(recordKey, bytes)) return;
    this.#waiting.push(new Uint8Array(recordKey));
    if (this.#running < concurrency) void this.#work();
  }

  #hasAgedEntries(recordKey: Uint8Array, bytes: Uint8Array): boolean {
    try {
      if (historyOfEncoded(bytes) === undefined) return false;
      const limits = this.#limitsOf(recordKey);
      const record = decodeShownRecord(bytes);
      return limits !== undefined && trimmedHistory(record, ...limits) !== record.history;
    } catch (error) {
      // A read of the record reports the corruption. The rebuild must continue, because anti-entropy needs complete trees.
      if (error instanceof MalformedError) return false;
      throw error;
    }
  }

  async #work(): Promise<void> {
    this.#running++;
    for (let key = this.#waiting.pop(); key !== undefined; key = this.#waiting.pop())
      await this.#trim(key).catch((error) => {
        this.#waiting.length = 0;
        this.#deps.onError(error);
      });
    this.#running--;
  }

  /** Rejects with EngineError. */
  async #trim(recordKey: Uint8Array): Promise<void> {
    const { records, replica, rewrite } = this.#deps;
    const limits = this.#limitsOf(recordKey);
    if (limits === undefined) return;
    const place = records.place(recordKey);
    if (place.bucket.conflictPolicy === 'linearizable')
      return await rewrite(place, (state) => trimmedHistoryOf(state, ...limits));
    const current = replica.pending.current(place.partition, recordKey, true);
    if (current.kind !== 'found') return;
    const record = { ...current.record, history: trimmedHistory(current.record, ...limits) };
    if (record.history === current.record.history) return;
    await replica.store(place, current, record, encodeRecord(record, crc32), { sync: false, unread: true });
  }

  /** Nothing is dropped during a membership change, which may be moving or removing the record. */
  #limitsOf(recordKey: Uint8Array): [bucket: HistorySettings, nowMicros: number] | undefined {
    const { layout, confirmedMicros } = this.#deps;
    const [bucket, nowMicros] = [layout.bucketOf(recordKey), confirmedMicros()];
    return bucket === undefined || nowMicros === undefined || layout.step !== undefined
      ? undefined
      : [bucket, nowMicros];
  }
}

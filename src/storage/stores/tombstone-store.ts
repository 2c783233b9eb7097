/**
 * The tombstone index, which records when each tombstone or expiring record arrived. Arrival times are measured in this store's
 * total uptime. The index also tracks garbage collection for each partition. These formats must not change:
 *   0x05, partition (2 bytes, big-endian), record key -> arrival time (8 bytes), record digest (8 bytes), and from storage format 16
 *     on, the age that a linearizable value had when it arrived (8 bytes, optional)
 *   0x06, partition -> watermark below which hints are rejected (8 bytes), `diedMicros` (8 bytes, optional)
 *
 * An index entry is queued before its record. However, the two may be written to different log files, so a power failure can lose
 * either one and keep the other. An entry is ignored unless its digest matches the record. This prevents a new tombstone from
 * inheriting the arrival time of an older one.
 */

import { equalBytes } from '../../core/bytes.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import { number64, readNumber64 } from '../number64.ts';
import { openValue, sealValue } from '../value-envelope.ts';
import type { StoreDependencies } from './store-dependencies.ts';

export interface Arrival {
  readonly arrivedAtMs: number;
  /** The age of a linearizable value when it arrived. */
  readonly priorAgeMs?: number | undefined;
}

export interface TombstoneEntry extends Arrival {
  readonly partition: PartitionId;
  readonly recordKey: Uint8Array;
  readonly digest: Uint8Array;
}

const indexPrefix = 0x05;
const markPrefix = 0x06;
const headerLength = 3;
const digestLength = 8;
const entriesPerPage = 512;
const payloadLength = 8 + digestLength;

export async function openTombstoneStore(deps: Required<StoreDependencies>): Promise<TombstoneStore> {
  const collected = new Map<PartitionId, Collected>();
  const range = { from: Uint8Array.of(markPrefix), to: Uint8Array.of(markPrefix + 1) };
  for await (const [key, value] of deps.engine.entries(range)) {
    const payload = key.length === headerLength ? openValue(deps.crc32, key, value) : undefined;
    const mark = payload === undefined ? undefined : readNumber64(payload.subarray(0, 8));
    const diedMicros = payload?.length === 16 ? readNumber64(payload.subarray(8)) : undefined;
    // If the entry is corrupt, stale hints can't be recognized, so the partition rejects all hints.
    if (key.length === headerLength)
      collected.set(partitionOfKey(key), { mark: mark ?? unknown, diedMicros: diedMicros ?? unknown });
  }
  return new TombstoneStore(deps, collected);
}

/** The progress of garbage collection in a partition. */
export interface Collected {
  /** The minimum watermark for hints. A hint with a lower watermark may predate records that have been garbage-collected. */
  readonly mark: number;
  /** An upper bound on the hybrid time at which the collected records were deleted or expired. */
  readonly diedMicros: number;
}

const nothingCollected: Collected = { mark: 0, diedMicros: 0 };
const unknown = Number.MAX_SAFE_INTEGER;

export class TombstoneStore {
  readonly #deps: Required<StoreDependencies>;
  readonly #collected: Map<PartitionId, Collected>;
  #changes = new Map<PartitionId, number>();

  /** Use `openTombstoneStore`. */
  constructor(deps: Required<StoreDependencies>, collected: Map<PartitionId, Collected>) {
    this.#deps = deps;
    this.#collected = collected;
  }

  /** Queues an entry, which is stored before any write that is queued later. Rejects with EngineError. */
  put({ partition, recordKey, arrivedAtMs, priorAgeMs, digest }: TombstoneEntry): Promise<void> {
    this.#changed(partition);
    const key = keyOf(indexPrefix, partition, recordKey);
    const payload = new Uint8Array(payloadLength + (priorAgeMs === undefined ? 0 : 8));
    payload.set(number64(arrivedAtMs));
    payload.set(digest, 8);
    if (priorAgeMs !== undefined) payload.set(number64(priorAgeMs), payloadLength);
    const value = sealValue(this.#deps.crc32, key, payload);
    return this.#deps.commit.write({ kind: 'put', key, value }, { sync: false });
  }

  remove(partition: PartitionId, recordKey: Uint8Array): Promise<void> {
    this.#changed(partition);
    const key = keyOf(indexPrefix, partition, recordKey);
    return this.#deps.commit.write({ kind: 'delete', key }, { sync: false });
  }

  /** Returns the number of puts and removals in each partition since the last call, once `page` sees them. Rejects with EngineError. */
  async takeChanges(): Promise<ReadonlyMap<PartitionId, number>> {
    const changes = this.#changes;
    this.#changes = new Map();
    if (changes.size > 0) await this.#deps.commit.written();
    return changes;
  }

  #changed(partition: PartitionId): void {
    this.#changes.set(partition, (this.#changes.get(partition) ?? 0) + 1);
  }

  /** Returns the partitions that have entries, with one seek for each. Rejects with EngineError. */
  async partitions(): Promise<readonly PartitionId[]> {
    const partitions: PartitionId[] = [];
    for (let after: Uint8Array | undefined; ; ) {
      const [first] = (await this.page(after, 1)).entries;
      if (first === undefined || first.partition === partitions.at(-1)) return partitions;
      partitions.push(first.partition);
      after = endOf(first.partition);
    }
  }

  /**
   * Removes the entries that match `isGone`. It scans the whole index once instead of seeking to each partition, because most
   * partitions have no entries. Must be called before the records are removed. Rejects with EngineError.
   */
  async forget(isGone: (recordKey: Uint8Array) => boolean, signal?: AbortSignal): Promise<void> {
    let after: Uint8Array | undefined;
    do {
      const { entries, last } = await this.page(after, entriesPerPage);
      const gone = entries.filter(({ recordKey }) => isGone(recordKey));
      await Promise.all(gone.map(({ recordKey, partition }) => this.remove(partition, recordKey)));
      after = last;
    } while (after !== undefined && !signal?.aborted);
  }

  /** Returns the arrival of the record with this digest, or `undefined` if it has no entry. Throws EngineError. */
  arrivalOf(partition: PartitionId, recordKey: Uint8Array, digest: Uint8Array): Arrival | undefined {
    const key = keyOf(indexPrefix, partition, recordKey);
    const value = this.#deps.engine.get(key);
    const entry = value === undefined ? undefined : this.#open(key, value);
    return entry !== undefined && equalBytes(entry.digest, digest) ? entry : undefined;
  }

  /**
   * Returns up to `limit` entries after `after`, or from the start if it is `undefined`. `last` is the cursor for the next page, or
   * `undefined` at the end. If `partition` is given, only its entries are returned. Rejects with EngineError.
   */
  async page(
    after: Uint8Array | undefined,
    limit: number,
    partition?: PartitionId,
  ): Promise<{ readonly entries: readonly IndexedTombstone[]; readonly last: Uint8Array | undefined }> {
    const [start, to] =
      partition === undefined
        ? [Uint8Array.of(indexPrefix), Uint8Array.of(indexPrefix + 1)]
        : [keyOf(indexPrefix, partition, new Uint8Array()), endOf(partition)];
    const from = after === undefined ? start : Uint8Array.of(...after, 0);
    const entries: IndexedTombstone[] = [];
    let last: Uint8Array | undefined;
    const range = { from, to, limit };
    for await (const [key, value] of this.#deps.engine.entries(range)) {
      last = key;
      if (key.length <= headerLength) continue;
      const entry = this.#open(key, value);
      entries.push({
        partition: partitionOfKey(key),
        recordKey: key.subarray(headerLength),
        arrivedAtMs: entry?.arrivedAtMs,
      });
      if (entries.length >= limit) return { entries, last };
    }
    return { entries, last: undefined };
  }

  /** Returns zeros if nothing has been collected in the partition. */
  collected(partition: PartitionId): Collected {
    return this.#collected.get(partition) ?? nothingCollected;
  }

  /**
   * Raises a partition's `Collected` values. The new values take effect immediately, and are stored before any removal that is
   * queued later. Rejects with EngineError.
   */
  raiseCollected(partition: PartitionId, { mark, diedMicros }: Collected): Promise<void> {
    const before = this.collected(partition);
    if (mark <= before.mark && diedMicros <= before.diedMicros) return Promise.resolve();
    const raised = { mark: Math.max(mark, before.mark), diedMicros: Math.max(diedMicros, before.diedMicros) };
    this.#collected.set(partition, raised);
    const key = keyOf(markPrefix, partition, new Uint8Array());
    const payload = new Uint8Array(16);
    payload.set(number64(raised.mark));
    payload.set(number64(raised.diedMicros), 8);
    const value = sealValue(this.#deps.crc32, key, payload);
    return this.#deps.commit.write({ kind: 'put', key, value }, { sync: true });
  }

  #open(key: Uint8Array, value: Uint8Array): (Arrival & { digest: Uint8Array }) | undefined {
    const payload = openValue(this.#deps.crc32, key, value);
    if (payload?.length !== payloadLength && payload?.length !== payloadLength + 8) return undefined;
    const arrivedAtMs = readNumber64(payload.subarray(0, 8));
    const priorAgeMs =
      payload.length > payloadLength ? readNumber64(payload.subarray(payloadLength)) : undefined;
    return arrivedAtMs === undefined
      ? undefined
      : { arrivedAtMs, priorAgeMs, digest: payload.slice(8, payloadLength) };
  }
}

export interface IndexedTombstone {
  readonly partition: PartitionId;
  readonly recordKey: Uint8Array;
  /** `undefined` if the entry is corrupt. */
  readonly arrivedAtMs: number | undefined;
}

function keyOf(prefix: number, partition: PartitionId, recordKey: Uint8Array): Uint8Array {
  const key = new Uint8Array(headerLength + recordKey.length);
  key[0] = prefix;
  key[1] = partition >> 8;
  key[2] = partition & 0xff;
  key.set(recordKey, headerLength);
  return key;
}

/** Returns a key that follows all of a partition's entries, because record keys start with an ASCII bucket name. */
function endOf(partition: PartitionId): Uint8Array {
  return keyOf(indexPrefix, partition, Uint8Array.of(0xff));
}

function partitionOfKey(key: Uint8Array): PartitionId {
  return partitionId(((key[1] as number) << 8) | (key[2] as number));
}

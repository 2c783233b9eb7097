/**
 * The index of tombstones: when each perishable record arrived here, in running time of this store. Engine key: 0x05, partition
 * as two bytes big-endian, record key. Value: running time as eight bytes, then the digest of the record (8 bytes). For each
 * partition in which something was collected, there is also the mark before which hints are refused. Engine key: 0x06, partition.
 * Value: the mark as eight bytes, then a time after which no collected record died, as eight bytes (missing in stores from before
 * 0.1.0). These bytes may not change.
 *
 * The digest binds an entry to its record. The entry is queued before the record, but a power failure may keep one without the
 * other (an engine's log may be cut between two files), and the time of an older tombstone must never count for a newer one. An
 * entry whose digest does not match counts as missing.
 */

import { equalBytes } from '../../core/bytes.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import { number64, readNumber64 } from '../number64.ts';
import { openValue, sealValue } from '../value-envelope.ts';
import type { StoreDependencies } from './store-dependencies.ts';

/** One entry of the index. */
export interface TombstoneEntry {
  readonly partition: PartitionId;
  readonly recordKey: Uint8Array;
  readonly arrivedAtMs: number;
  /** The digest of its record. */
  readonly digest: Uint8Array;
}

const indexPrefix = 0x05;
const markPrefix = 0x06;
const headerLength = 3;
const digestLength = 8;
/** The entries that a walk reads together. */
const entriesPerPage = 512;
const payloadLength = 8 + digestLength;

/** Opens the index. Throws EngineError. */
export async function openTombstoneStore(deps: Required<StoreDependencies>): Promise<TombstoneStore> {
  const collected = new Map<PartitionId, Collected>();
  const range = { from: Uint8Array.of(markPrefix), to: Uint8Array.of(markPrefix + 1) };
  for await (const [key, value] of deps.engine.entries(range)) {
    const payload = key.length === headerLength ? openValue(deps.crc32, key, value) : undefined;
    const mark = payload === undefined ? undefined : readNumber64(payload.subarray(0, 8));
    const diedMicros = payload?.length === 16 ? readNumber64(payload.subarray(8)) : undefined;
    // The entry is damaged. Hints can no longer be told apart there, so none is accepted.
    if (key.length === headerLength)
      collected.set(partitionOfKey(key), { mark: mark ?? unknown, diedMicros: diedMicros ?? unknown });
  }
  return new TombstoneStore(deps, collected);
}

/** What was collected in a partition. */
export interface Collected {
  /** Hints that were kept before this mark of this store may be older than the collected records. */
  readonly mark: number;
  /** None of the records died after this time of the hybrid clock, in microseconds. */
  readonly diedMicros: number;
}

const nothingCollected: Collected = { mark: 0, diedMicros: 0 };
const unknown = Number.MAX_SAFE_INTEGER;

export class TombstoneStore {
  readonly #deps: Required<StoreDependencies>;
  readonly #collected: Map<PartitionId, Collected>;

  /** Use `openTombstoneStore`. */
  constructor(deps: Required<StoreDependencies>, collected: Map<PartitionId, Collected>) {
    this.#deps = deps;
    this.#collected = collected;
  }

  /** Queues an entry. Everything that is queued after it is also stored after it. Rejects with EngineError. */
  put({ partition, recordKey, arrivedAtMs, digest }: TombstoneEntry): Promise<void> {
    const key = keyOf(indexPrefix, partition, recordKey);
    const payload = new Uint8Array(payloadLength);
    payload.set(number64(arrivedAtMs));
    payload.set(digest, 8);
    const value = sealValue(this.#deps.crc32, key, payload);
    return this.#deps.commit.write({ kind: 'put', key, value }, { sync: false });
  }

  /** Removes an entry. Rejects with EngineError. */
  remove(partition: PartitionId, recordKey: Uint8Array): Promise<void> {
    const key = keyOf(indexPrefix, partition, recordKey);
    return this.#deps.commit.write({ kind: 'delete', key }, { sync: false });
  }

  /**
   * Removes all entries that `isGone` names, in one walk, because most partitions have none. Must be called before their records
   * are removed. Rejects with EngineError.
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

  /** When the record with this digest arrived. `undefined`: there is no entry for it. Throws EngineError. */
  arrivedAtMs(partition: PartitionId, recordKey: Uint8Array, digest: Uint8Array): number | undefined {
    const key = keyOf(indexPrefix, partition, recordKey);
    const value = this.#deps.engine.get(key);
    const entry = value === undefined ? undefined : this.#open(key, value);
    return entry !== undefined && equalBytes(entry.digest, digest) ? entry.arrivedAtMs : undefined;
  }

  /**
   * At most `limit` entries in order after `after` (`undefined`: from the first), and the key of the last one to continue after,
   * or `undefined` at the end. The arrival of a damaged entry is not known. Rejects with EngineError.
   */
  async page(
    after: Uint8Array | undefined,
    limit: number,
  ): Promise<{ readonly entries: readonly IndexedTombstone[]; readonly last: Uint8Array | undefined }> {
    const from = after === undefined ? Uint8Array.of(indexPrefix) : Uint8Array.of(...after, 0);
    const entries: IndexedTombstone[] = [];
    let last: Uint8Array | undefined;
    const range = { from, to: Uint8Array.of(indexPrefix + 1), limit };
    for await (const [key, value] of this.#deps.engine.entries(range)) {
      last = key;
      if (key.length <= headerLength) continue;
      const entry = this.#open(key, value);
      entries.push({
        partition: partitionOfKey(key),
        recordKey: key.subarray(headerLength),
        arrivedAtMs: entry?.arrivedAtMs,
        digest: entry?.digest,
      });
      if (entries.length >= limit) return { entries, last };
    }
    return { entries, last: undefined };
  }

  /** What was collected in the partition. Zeros: nothing. */
  collected(partition: PartitionId): Collected {
    return this.#collected.get(partition) ?? nothingCollected;
  }

  /**
   * Queues greater values for a partition. Removals that are queued after this are also stored after it. Applies from now on.
   * Rejects with EngineError.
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

  #open(key: Uint8Array, value: Uint8Array): { arrivedAtMs: number; digest: Uint8Array } | undefined {
    const payload = openValue(this.#deps.crc32, key, value);
    if (payload === undefined || payload.length !== payloadLength) return undefined;
    const arrivedAtMs = readNumber64(payload.subarray(0, 8));
    return arrivedAtMs === undefined ? undefined : { arrivedAtMs, digest: payload.slice(8) };
  }
}

/** An entry in a walk over the index. */
export interface IndexedTombstone {
  readonly partition: PartitionId;
  readonly recordKey: Uint8Array;
  /** `undefined`: the entry is damaged. */
  readonly arrivedAtMs: number | undefined;
  readonly digest: Uint8Array | undefined;
}

function keyOf(prefix: number, partition: PartitionId, recordKey: Uint8Array): Uint8Array {
  const key = new Uint8Array(headerLength + recordKey.length);
  key[0] = prefix;
  key[1] = partition >> 8;
  key[2] = partition & 0xff;
  key.set(recordKey, headerLength);
  return key;
}

function partitionOfKey(key: Uint8Array): PartitionId {
  return partitionId(((key[1] as number) << 8) | (key[2] as number));
}

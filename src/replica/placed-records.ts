/**
 * The replica by record key alone. This node's coordinator and its peers have only the bytes of a key, so this class finds the
 * bucket and the partition. `replicaCalls` answers the peers in the encoding of the network.
 */

import { MalformedError } from '../core/binary.ts';
import type { Queued } from '../core/coordinator/write-outcome.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { type Hash64, partitionOf, tokenOf } from '../core/layout/token.ts';
import { digest64 } from '../env/xxhash.ts';
import { Origin, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import { type CallOf, type ReplyBody, replicaError } from '../peer-link/peer-calls.ts';
import type { PeerCallHandlers, PeerResponse } from '../peer-link/served-calls.ts';
import type { LinearizableRecords } from './linearizable-records.ts';
import type { ReadRecord } from './pending-records.ts';
import type { KnownWrite, MergedRecord, MergeOptions, PlacedKey, Replica } from './replica.ts';

export interface PlacedRecordsDependencies {
  readonly replica: Replica;
  /** The records of linearizable buckets. */
  readonly agreed: Pick<LinearizableRecords, 'take'>;
  readonly buckets: ReadonlyMap<string, Bucket>;
  readonly hash64: Hash64;
  readonly partitions: number;
  /** Whether reads must answer a stored record as absent, because it is a tombstone that this replica may forget at any time. */
  readonly isCollectable: (place: PlacedKey, record: Uint8Array) => boolean;
  /**
   * Whether a hint may be older than a deletion that was collected here. `receiverMark`: the newest mark of this node's store
   * that was known when the hint was kept.
   */
  readonly isHintOutdated: (place: PlacedKey, record: Uint8Array, receiverMark: number) => boolean;
}

export class PlacedRecords {
  readonly #deps: PlacedRecordsDependencies;
  /** The key that was placed last. An operation asks for its key several times, with the same array. */
  #last: PlacedKey | undefined;

  constructor(dependencies: PlacedRecordsDependencies) {
    this.#deps = dependencies;
  }

  /** Throws MalformedError for bytes that are no record key or name no bucket of this cluster. */
  place(recordKey: Uint8Array): PlacedKey {
    const last = this.#last;
    // The cluster map may now have another bucket with this name, or none.
    if (last?.recordKey === recordKey && this.#deps.buckets.get(last.bucket.name) === last.bucket)
      return last;
    const name = bucketNameOf(recordKey);
    if (name === '') throw new MalformedError('not a record key');
    const bucket = this.#deps.buckets.get(name);
    if (bucket === undefined) throw new MalformedError(`no bucket ${JSON.stringify(name)}`);
    const partition = partitionOf(tokenOf(this.#deps.hash64, recordKey), this.#deps.partitions);
    this.#last = { recordKey, partition, bucket };
    return this.#last;
  }

  /** What this replica answers for the key. Throws EngineError, or MalformedError as `place`. */
  read(recordKey: Uint8Array): ReadRecord {
    const place = this.place(recordKey);
    const read = this.#deps.replica.read(place);
    if (read.kind !== 'found' || !read.isPerishable) return read;
    return this.#deps.isCollectable(place, read.record) ? { kind: 'absent' } : read;
  }

  /** What is on the disk, even if reads answer it as absent. Throws like `read`. */
  readStored(recordKey: Uint8Array): ReadRecord {
    return this.#deps.replica.readDisk(this.place(recordKey));
  }

  /** Whether a hint has to be refused. Throws MalformedError like `place`, and for bytes that are not a record. */
  isHintOutdated(recordKey: Uint8Array, record: Uint8Array, receiverMark: number): boolean {
    return this.#deps.isHintOutdated(this.place(recordKey), record, receiverMark);
  }

  async merge(recordKey: Uint8Array, record: Uint8Array, options: MergeOptions): Promise<MergedRecord> {
    const place = this.place(recordKey);
    if (place.bucket.conflictPolicy !== 'linearizable')
      return await this.#deps.replica.merge(place, record, options);
    const { outcome, stored } = this.#take(place, record);
    await stored;
    return outcome;
  }

  /** See `Replica.queueMerge`. */
  queueMerge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: MergeOptions,
  ): ReturnType<Replica['queueMerge']> {
    const place = this.place(recordKey);
    if (place.bucket.conflictPolicy === 'linearizable') return this.#take(place, record);
    return this.#deps.replica.queueMerge(place, record, options);
  }

  /** See `Replica.queueNew`. */
  queueNew(recordKey: Uint8Array, record: Uint8Array): ReturnType<Replica['queueNew']> {
    const place = this.place(recordKey);
    return place.bucket.conflictPolicy === 'linearizable'
      ? undefined
      : this.#deps.replica.queueNew(place, record);
  }

  #take({ recordKey, partition, bucket }: PlacedKey, record: Uint8Array): Queued<MergedRecord> {
    const place = { recordKey, partition, replication: bucket.replication };
    const { outcome, stored } = this.#deps.agreed.take(place, record);
    // As with a damaged record, the sender has to ask others: in this case the leader.
    if (outcome === 'refused') return { outcome: { kind: 'damaged' }, stored };
    return { outcome: { kind: 'merged', changed: outcome === 'stored', synced: true }, stored };
  }

  findWrite(recordKey: Uint8Array, requestId: Uint8Array): KnownWrite {
    return this.#deps.replica.findWrite(this.place(recordKey), requestId);
  }
}

const nothing = new Uint8Array(0);
const requestIdLength = 16;

function corruptRecord(): ReplyBody {
  return replicaError(ReplicaError_Kind.KIND_RECORD_DAMAGED, 'the stored record failed its checksum');
}

/** The answer to nearly every write. All writes share one object, because each answer is kept until the disk has answered. */
const changedAndSynced: ReplyBody = {
  $case: 'merged',
  value: { changed: true, synced: true, record: undefined },
};

function responseToMerge(
  { origin }: CallOf<'merge'>,
  { outcome, stored }: Queued<MergedRecord>,
): PeerResponse {
  if (outcome.kind === 'damaged') return corruptRecord();
  const { changed, synced, withoutReplaced } = outcome;
  const record = origin === Origin.ORIGIN_READ_REPAIR ? withoutReplaced : undefined;
  const reply: ReplyBody =
    changed && synced && record === undefined
      ? changedAndSynced
      : { $case: 'merged', value: { changed, synced, record } };
  return stored === undefined ? reply : { reply, after: stored };
}

/** The handlers of the calls that read and write records. */
export function replicaCalls(records: PlacedRecords): Pick<PeerCallHandlers, 'read' | 'merge' | 'find'> {
  return {
    read: ({ key, digestOnly }) => {
      const stored = records.read(key);
      switch (stored.kind) {
        case 'absent':
          return { $case: 'stored', value: { found: false, record: nothing, digest: nothing } };
        case 'damaged':
          return corruptRecord();
        case 'found': {
          const { record } = stored;
          const value = digestOnly
            ? { found: true, record: nothing, digest: digest64(record) }
            : { found: true, record, digest: nothing };
          return { $case: 'stored', value };
        }
      }
    },

    merge: (call, { placedBy }) => {
      const restoreCorrupt = call.origin === Origin.ORIGIN_RESTORE;
      if (
        call.origin === Origin.ORIGIN_HINT &&
        records.isHintOutdated(call.key, call.record, call.receiverMark)
      ) {
        const message = 'deletions that may be newer than the hint have been forgotten here';
        return replicaError(ReplicaError_Kind.KIND_OUTDATED, message);
      }
      const { sync } = call;
      const queued = records.queueMerge(call.key, call.record, { sync, restoreCorrupt, placedBy });
      return queued instanceof Promise
        ? queued.then((later) => responseToMerge(call, later))
        : responseToMerge(call, queued);
    },

    find: ({ key, requestId }) => {
      if (requestId.length !== requestIdLength) throw new MalformedError('a request id has 16 bytes');
      const found = records.findWrite(key, requestId);
      if (found.kind === 'damaged') return corruptRecord();
      if (found.kind === 'unseen') return { $case: 'found', value: { found: false, dot: undefined } };
      const reply: ReplyBody = { $case: 'found', value: { found: true, dot: found.dot } };
      return found.stored === undefined ? reply : found.stored.then(() => reply);
    },
  };
}

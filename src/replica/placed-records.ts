/** Gives the local coordinator and peers access to the replica by record key. Resolves each key's bucket and partition. */

import type { NodeContext } from '../context/node-context.ts';
import { MalformedError } from '../core/binary.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import { isLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { digest64, digestOfHash } from '../env/xxhash.ts';
import { Origin, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import { type CallOf, type ReplyBody, replicaError } from '../peer-link/peer-calls.ts';
import type { PeerCallHandlers, PeerResponse } from '../peer-link/served-calls.ts';
import type { KnownWrite, MergedRecord, MergeOptions, Queued } from './core/write-outcome.ts';
import type { LinearizableRecords } from './linearizable-records.ts';
import type { ReadRecord } from './pending-records.ts';
import type { PlacedKey, Replica } from './replica.ts';

export interface PlacedRecordsDependencies extends Pick<NodeContext, 'layout' | 'keyHash64'> {
  readonly replica: Replica;
  /** The records of linearizable buckets. */
  readonly acceptor: Pick<LinearizableRecords, 'take' | 'ageOfValue'>;
  /** Returns true if the record is a tombstone that may be garbage-collected at any time. Reads must report it as absent. */
  readonly isCollectable: (place: PlacedKey, record: Uint8Array) => boolean;
  /**
   * Returns true if a hint may predate a tombstone that this replica has garbage-collected. `receiverMark` is this store's
   * watermark, as last seen by the sender when it created the hint.
   */
  readonly isHintOutdated: (place: PlacedKey, record: Uint8Array, receiverMark: number) => boolean;
}

export class PlacedRecords {
  readonly #deps: PlacedRecordsDependencies;
  /** Caches the last result, because an operation resolves the same key array several times. */
  #last: PlacedKey | undefined;

  constructor(dependencies: PlacedRecordsDependencies) {
    this.#deps = dependencies;
  }

  /** Throws MalformedError if the record key is invalid or its bucket doesn't exist. */
  place(recordKey: Uint8Array): PlacedKey {
    const last = this.#last;
    // The bucket may have been changed or deleted since the key was cached.
    if (last?.recordKey === recordKey && this.#deps.layout.buckets.get(last.bucket.name) === last.bucket)
      return last;
    const name = bucketNameOf(recordKey);
    if (name === '') throw new MalformedError('not a record key');
    const bucket = this.#deps.layout.buckets.get(name);
    if (bucket === undefined) throw new MalformedError(`bucket ${JSON.stringify(name)} does not exist`);
    const partition = partitionOf(tokenOf(this.#deps.keyHash64, recordKey), this.#deps.layout.partitions);
    this.#last = { recordKey, partition, bucket };
    return this.#last;
  }

  /**
   * Reads a record, treating garbage-collectable tombstones as absent. Throws EngineError, or MalformedError if the record key is
   * invalid or its bucket doesn't exist. See `PendingRecords.readDisk` for `fromDisk`.
   */
  read(recordKey: Uint8Array, fromDisk = false): ReadRecord {
    const place = this.place(recordKey);
    const read = fromDisk ? this.#deps.replica.readDisk(place) : this.#deps.replica.read(place);
    if (read.kind !== 'found' || !read.isPerishable) return read;
    return this.#deps.isCollectable(place, read.record) ? { kind: 'absent' } : read;
  }

  /** Returns the digest of the record that `read` would return, if the digest table has it. Throws the same errors as `read`. */
  knownDigest(recordKey: Uint8Array): Uint8Array | undefined {
    const hash = this.#deps.replica.pending.knownDigest(this.place(recordKey).recordKey);
    return hash && digestOfHash(hash);
  }

  /** Reads the record from disk, even if it is a garbage-collectable tombstone. Throws the same errors as `read`. */
  readStored(recordKey: Uint8Array): ReadRecord {
    return this.#deps.replica.readDisk(this.place(recordKey));
  }

  /**
   * Returns the key's record, including pending changes, or `undefined` if it is absent or corrupt. Throws
   * the same errors as `read`.
   */
  newest(recordKey: Uint8Array): Uint8Array | undefined {
    const newest = this.#deps.replica.pending.newest(this.place(recordKey));
    return newest.kind === 'found' ? newest.bytes : undefined;
  }

  /** Returns true if a hint must be rejected. Throws MalformedError if the key or the record is invalid. */
  isHintOutdated(recordKey: Uint8Array, record: Uint8Array, receiverMark: number): boolean {
    return this.#deps.isHintOutdated(this.place(recordKey), record, receiverMark);
  }

  async merge(recordKey: Uint8Array, record: Uint8Array, options: MergeOptions): Promise<MergedRecord> {
    const place = this.place(recordKey);
    if (place.bucket.conflictPolicy !== 'linearizable')
      return await this.#deps.replica.merge(place, record, options);
    const { outcome, stored } = this.#take(place, record, options);
    await stored;
    return outcome;
  }

  queueMerge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: MergeOptions,
  ): ReturnType<Replica['queueMerge']> {
    const place = this.place(recordKey);
    if (place.bucket.conflictPolicy === 'linearizable') return this.#take(place, record, options);
    return this.#deps.replica.queueMerge(place, record, options);
  }

  queueNew(recordKey: Uint8Array, record: Uint8Array): ReturnType<Replica['queueNew']> {
    const place = this.place(recordKey);
    return place.bucket.conflictPolicy === 'linearizable'
      ? undefined
      : this.#deps.replica.queueNew(place, record);
  }

  /** See `LinearizableRecords.ageOfValue`. */
  ageOfValue(recordKey: Uint8Array, record: Uint8Array): number | undefined {
    if (!isLinearizableRecord(record)) return undefined;
    const { partition, bucket } = this.place(recordKey);
    return this.#deps.acceptor.ageOfValue(
      { recordKey, partition, ownerClass: stableClassOf(bucket) },
      record,
    );
  }

  #take(
    { recordKey, partition, bucket }: PlacedKey,
    record: Uint8Array,
    { ageMs }: MergeOptions,
  ): Queued<MergedRecord> {
    const place = { recordKey, partition, ownerClass: stableClassOf(bucket) };
    const { outcome, stored } = this.#deps.acceptor.take(place, record, ageMs);
    // Report the rejection as corruption, so that the sender asks the leader to rewrite the key.
    if (outcome === 'rejected') return { outcome: { kind: 'corrupt' }, stored };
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

/** The most common write response. Sharing one instance avoids allocating an object for every in-flight write. */
const changedAndSynced: ReplyBody = {
  $case: 'merged',
  value: { changed: true, synced: true, record: undefined },
};

function responseToMerge(
  { origin }: CallOf<'merge'>,
  { outcome, stored }: Queued<MergedRecord>,
): PeerResponse {
  if (outcome.kind === 'corrupt') return corruptRecord();
  const { changed, synced, withoutReplaced, isOutranked: outranked } = outcome;
  const record = origin === Origin.ORIGIN_READ_REPAIR ? withoutReplaced : undefined;
  const reply: ReplyBody =
    changed && synced && record === undefined && outranked === undefined
      ? changedAndSynced
      : { $case: 'merged', value: { changed, synced, record, outranked } };
  return stored === undefined ? reply : { reply, after: stored };
}

/** Returns the handlers for peer requests that read and write records. */
export function replicaCalls(records: PlacedRecords): Pick<PeerCallHandlers, 'read' | 'merge' | 'find'> {
  return {
    read: ({ key, digestOnly }, { isBackground }) => {
      const digest = digestOnly && !isBackground ? records.knownDigest(key) : undefined;
      if (digest !== undefined) return { $case: 'stored', value: { found: true, record: nothing, digest } };
      const stored = records.read(key, isBackground);
      switch (stored.kind) {
        case 'absent':
          return { $case: 'stored', value: { found: false, record: nothing, digest: nothing } };
        case 'corrupt':
          return corruptRecord();
        case 'found': {
          const { record } = stored;
          const value = digestOnly
            ? { found: true, record: nothing, digest: digest64(record) }
            : { found: true, record, digest: nothing, ageMs: records.ageOfValue(key, record) };
          return { $case: 'stored', value };
        }
      }
    },

    merge: (call, { mapVersion }) => {
      const restoreCorrupt = call.origin === Origin.ORIGIN_RESTORE;
      if (
        call.origin === Origin.ORIGIN_HINT &&
        records.isHintOutdated(call.key, call.record, call.receiverMark)
      ) {
        const message = 'the hint may be older than deletions that this replica has garbage-collected';
        return replicaError(ReplicaError_Kind.KIND_OUTDATED, message);
      }
      const { sync, origin, ageMs, followsQuorum } = call;
      const unread = origin === Origin.ORIGIN_HINT || origin === Origin.ORIGIN_ANTI_ENTROPY;
      const options = {
        sync,
        restoreCorrupt,
        mapVersion,
        unread,
        ageMs,
        followsQuorum,
        isWrite: origin === Origin.ORIGIN_WRITE,
      };
      const queued = records.queueMerge(call.key, call.record, options);
      return queued instanceof Promise
        ? queued.then((later) => responseToMerge(call, later))
        : responseToMerge(call, queued);
    },

    find: ({ key, requestId }) => {
      // Every probe of a peer link ends here, and an exception would cost a stack trace.
      if (requestId.length !== requestIdLength)
        return replicaError(ReplicaError_Kind.KIND_INVALID, 'a request ID must be 16 bytes long');
      const found = records.findWrite(key, requestId);
      if (found.kind === 'corrupt') return corruptRecord();
      if (found.kind === 'unseen') {
        const { hasGap, isImported } = found;
        return { $case: 'found', value: { found: false, dot: undefined, hasGap, isImported } };
      }
      const { dot, fingerprint, outrankedAt, isOwn } = found;
      const reply: ReplyBody = {
        $case: 'found',
        value: { found: true, dot, fingerprint: fingerprint?.toString(), outrankedAt, isOwn },
      };
      return found.stored === undefined ? reply : found.stored.then(() => reply);
    },
  };
}

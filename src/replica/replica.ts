/**
 * This node's replica. It serves reads, creates versions as the coordinating replica, and merges records from peers. The logic is
 * in core/causality. This class applies each result atomically (pending-records.ts) and stores it before acknowledging it.
 */

import { copyBytes } from '../core/byte-slab.ts';
import {
  covers,
  emptyClock,
  type HybridClock,
  type OwnReplica,
  sameClock,
  withOneEpoch,
  withoutDurableEpochs,
} from '../core/causality/clocks.ts';
import { isStoredAsCopied } from '../core/causality/copied-record.ts';
import { makeRoom } from '../core/causality/read-first.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../core/causality/record-codec.ts';
import { growsLiveData } from '../core/causality/record-growth.ts';
import { assertRecordLaws } from '../core/causality/record-laws.ts';
import { receiveRecord } from '../core/causality/request-memory.ts';
import { decideRestamp, isOutranked, timestampBefore } from '../core/causality/restamped-write.ts';
import { decide } from '../core/causality/write-decision.ts';
import type { ClientIntent, UpdateRules, WriteDecision } from '../core/causality/write-intent.ts';
import type { PartitionId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { crc32 } from '../env/crc32.ts';
import type { DiskGuard } from '../storage/disk-guard.ts';
import { EngineError } from '../storage/engine.ts';
import { oversize } from './core/oversize.ts';
import type {
  CoordinatedWrite,
  CoordinateOptions,
  KnownWrite,
  MergedRecord,
  MergeOptions,
  Queued,
  RejectedWrite,
} from './core/write-outcome.ts';
import { HeldWrites } from './held-writes.ts';
import type { HiddenTombstones } from './hidden-tombstones.ts';
import { KnownAttempts, type KnownAttemptsDependencies } from './known-attempts.ts';
import {
  type CurrentRecord,
  type NewestRecord,
  PendingRecords,
  type ReadRecord,
  type RecordChanges,
  type Records,
  type RemovedRecord,
} from './pending-records.ts';
import type { PendingChange, RecordCache, RecordPlace } from './record-cache.ts';

/** This store's replica ID and epochs. */
export interface Identity extends OwnReplica {
  /** See `ClusterVersion.isUpgraded`. */
  readonly isUpgraded: boolean;
  /** The number of times that `nextEpoch` can still be called. */
  readonly epochsLeft: number;
  /** Resolves when an epoch is available, although another waiter may take it first. */
  ensureEpochs(): Promise<void>;
  /** Durably records that this process may send dots to peers before fsyncing them. Only the first call writes to disk. */
  markBufferedDots(): Promise<void>;
}

export interface ReplicaDependencies extends KnownAttemptsDependencies {
  readonly records: Records;
  readonly changes: RecordChanges;
  readonly cache: RecordCache;
  readonly identity: Identity;
  readonly clock: HybridClock;
  /** Compacts the record's vector clock. See repair/epoch-closing.ts. */
  readonly closeEpochs: (record: VersionedRecord) => VersionedRecord;
  /** See `ClusterTime`. */
  readonly clusterMicros: () => number;
  /** Returns true if no majority backs the latest result of `clusterMicros`. */
  readonly isTimeInDoubt: () => boolean;
  /** Returns true if the bucket has reached its storage quota. */
  readonly isFull: (bucket: string) => boolean;
  readonly diskGuard: Pick<DiskGuard, 'checkWrite' | 'checkMerge'>;
  /** Returns the version of the cluster map that requests are being served under. */
  readonly serving: () => number;
  /** Absent if tombstones are never collected. */
  readonly hidden?: HiddenTombstones;
}

export interface ReplicaOptions {
  readonly recordBytesMax: number;
  /** The maximum total number of members and fields in a CRDT. */
  readonly membersMax: number;
}

/** A record key with its partition and bucket. */
export interface PlacedKey {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
  readonly bucket: Bucket;
}

type KnownRecord = Pick<Extract<CurrentRecord, { kind: 'found' }>, 'record' | 'bytes'>;

export class Replica {
  readonly attempts: KnownAttempts;
  readonly #deps: ReplicaDependencies;
  readonly #options: ReplicaOptions;
  readonly #pending: PendingRecords;
  readonly #held = new HeldWrites();
  /** True once `markBufferedDots` has completed. */
  #areDotsMarked = false;

  constructor(dependencies: ReplicaDependencies, options: ReplicaOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#pending = new PendingRecords(dependencies.records, dependencies.changes, dependencies.cache);
    this.attempts = new KnownAttempts(dependencies, this.#pending);
  }

  /** Exposed for classes that store other kinds of records. */
  get pending(): PendingRecords {
    return this.#pending;
  }

  isPending(recordKey: Uint8Array): boolean {
    return this.#pending.has(recordKey);
  }

  /** Returns the latest pending change of each key in a partition. */
  changesIn(partition: PartitionId): Iterable<PendingChange> {
    return this.#pending.changesIn(partition);
  }

  /** See `PendingRecords.remove`. Safe only if no replica of the key still needs the record. Throws EngineError. */
  remove(key: RecordPlace, mayRemove: (record: VersionedRecord) => boolean): RemovedRecord {
    return this.#pending.remove(key, mayRemove);
  }

  /** See `PendingRecords.discard`. */
  discard(key: RecordPlace): void {
    this.#pending.discard(key);
  }

  corruptionOf(recordKey: Uint8Array): number {
    return this.#pending.corruptionOf(recordKey);
  }

  isCorrupt(key: PlacedKey): boolean {
    return this.#pending.isCorrupt(key);
  }

  removeCorrupt(key: RecordPlace): boolean {
    return this.#pending.removeCorrupt(key);
  }

  /** Returns the stored record. If the disk fails, throws EngineError instead of reporting the key as absent. */
  read(key: PlacedKey): ReadRecord {
    return this.#pending.read(key.partition, key.recordKey);
  }

  readDisk(key: PlacedKey): ReadRecord {
    return this.#pending.readDisk(key.partition, key.recordKey);
  }

  /**
   * Returns `undefined` if `coordinate` can be called now. Otherwise, returns a promise that the caller must await before calling
   * `prepare` again. The promise rejects with EngineError.
   */
  prepare(): Promise<void> | undefined {
    const { identity } = this.#deps;
    if (this.#areDotsMarked) return identity.epochsLeft > 0 ? undefined : identity.ensureEpochs();
    return identity.markBufferedDots().then(() => {
      this.#areDotsMarked = true;
    });
  }

  /**
   * Creates a version as the key's coordinating replica and queues it for the disk in one synchronous step. The version may be sent
   * to other replicas immediately, unless `isHeld`. If the process crashes first, the version may be lost locally, but its dot is never
   * reused.
   */
  coordinate(
    key: PlacedKey,
    intent: ClientIntent,
    options: CoordinateOptions & {
      /** The identity that creates the version. Defaults to this replica. */
      readonly own?: OwnReplica;
      /** The part of the local record that the write starts from. Defaults to the whole record. */
      readonly from?: VersionedRecord;
    },
  ): Queued<CoordinatedWrite> {
    let begun = false;
    const { identity } = this.#deps;
    const isBatch = intent.kind === 'update' && intent.others !== undefined;
    const own = options.own ?? (isBatch || options.found ? withOneEpoch(identity) : identity);
    try {
      const current = this.#pending.current(key.partition, key.recordKey);
      if (current.kind === 'corrupt' && !options.forgetCorrupt)
        return { outcome: { kind: 'corrupt' }, stored: undefined };
      const held = current.kind === 'found' ? current : undefined;
      const known = options.found === undefined ? held : this.#withFound(key, held, options.found, own);
      const decision = this.#closed(this.#decide(key, { held, known }, intent, own, options));
      // A retry stores the other replicas' records only if this replica lacks the first attempt.
      const isRetry = decision.kind === 'replayed' && options.outranked === undefined;
      const kept = isRetry && held && covers(held.record.clock, decision.dot) ? held : known;
      const bytes = decision.kind === 'write' ? encodeRecord(decision.record, crc32) : kept?.bytes;
      let why =
        decision.kind === 'rejected'
          ? decision.why
          : (oversize(decision, bytes, known, this.#options.recordBytesMax) ??
            this.#overfills(key, decision, known?.record));
      if (why !== undefined && isBatch)
        return this.coordinate(key, { ...intent, others: undefined }, { ...options, own });
      if ((why === 'too-many-siblings' || why === 'record-too-large') && known && !options.from) {
        const room = makeRoom(known.record, options.peers ?? 'unread', this.#deps.clusterMicros());
        const again = decision.kind === 'write' ? withOneEpoch(own, decision.dot.epoch) : own;
        if (room.kind === 'made')
          return this.coordinate(key, intent, { ...options, from: room.record, own: again });
        if (room.kind === 'must-read') why = 'must-read';
      }
      if (why !== undefined || decision.kind === 'rejected' || bytes === undefined) {
        const rejected = {
          kind: 'rejected',
          why: why as RejectedWrite['why'],
          record: known?.record,
        } as const;
        // The response includes the record, so it must not be sent until the record is on disk.
        return { outcome: rejected, stored: held?.stored };
      }
      if (decision.kind === 'write') this.#deps.diskGuard.checkWrite(held?.record, decision.record);
      if (intent.kind === 'rewind' && intent.isDryRun) return passedDryRun;
      const { record, dot, context } = decision;
      const replayed = decision.kind === 'replayed';
      // If an earlier attempt already applied this write, report the write as `begun` even if the disk read below fails.
      begun = replayed;
      // On a retry, write the record again if the caller wants an fsync, because the first attempt may not have been synced.
      const isWritten = !replayed || kept !== held || options.sync || !this.#isStored(key, held);
      const isHeld = this.#held.mustHold(key.recordKey, held?.record.clock, record.clock, identity);
      const stored = isWritten
        ? this.store(key, current, record, bytes, isHeld ? fsynced : options, options.found)
        : held?.stored;
      if (isHeld && stored !== undefined) this.#held.queued(key.recordKey, record.clock, identity, stored);
      const before = known?.record;
      const written = { kind: 'written', dot, context, record, bytes, replayed, isHeld, before } as const;
      if (decision.kind === 'replayed' || decision.made === undefined) return { outcome: written, stored };
      return { outcome: { ...written, made: decision.made }, stored };
    } catch (error) {
      if (error instanceof EngineError)
        return { outcome: { kind: 'storage-failed', begun, error }, stored: undefined };
      throw error;
    }
  }

  /** Merges what a write has read into the local record. The result is stored only together with that write. */
  #withFound(
    key: PlacedKey,
    held: KnownRecord | undefined,
    found: VersionedRecord,
    own: OwnReplica,
  ): KnownRecord {
    const { requests: memory, hidden } = this.#deps;
    const { recordKey, bucket } = key;
    const base = held && (hidden?.mergeBase(key, held, found) ?? held.record);
    const record = receiveRecord(base, found, bucket.conflictPolicy, own, { memory, recordKey });
    return record === held?.record ? held : { record, bytes: encodeRecord(record, crc32) };
  }

  /**
   * Compacts the stored record's vector clock if possible. The write isn't fsynced, because the compaction
   * can be redone after a crash. Rejects with EngineError.
   */
  async closeEpochs(key: PlacedKey): Promise<void> {
    const current = this.#pending.current(key.partition, key.recordKey, true);
    if (current.kind !== 'found') return;
    const record = this.#deps.closeEpochs(current.record);
    if (record === current.record) return;
    await this.store(key, current, record, encodeRecord(record, crc32), { sync: false, unread: true });
  }

  /**
   * Queues a record for the disk, unless a bug has made it illegal. `bytes` is its encoding, and `received` is the record that was
   * merged into it. The attempts that have left enter the request history in the same batch. See `PendingRecords.write`.
   */
  store(
    key: RecordPlace,
    current: CurrentRecord | NewestRecord,
    record: VersionedRecord,
    bytes: Uint8Array,
    options: Parameters<PendingRecords['write']>[3] & Pick<MergeOptions, 'followsQuorum'>,
    received?: VersionedRecord,
  ): Promise<void> {
    assertRecordLaws(record, 'record' in current ? current.record.clock : emptyClock);
    const { requests } = this.#deps;
    const before = 'record' in current ? current.record : undefined;
    const { followsQuorum } = options;
    const entries = requests.entriesFor(key.recordKey, { before, received, followsQuorum, after: record });
    const stored = this.#pending.write(key, current, bytes, options);
    requests.add(key.recordKey, entries);
    return stored;
  }

  /** Like `queueMerge`, but resolves when the record is stored and reports all errors as rejections. */
  async merge(key: PlacedKey, received: Uint8Array, options: MergeOptions): Promise<MergedRecord> {
    const { outcome, stored } = await this.queueMerge(key, received, options);
    await stored;
    return outcome;
  }

  /**
   * Merges a write, repair or hint from another replica and queues the result. It is synchronous unless it has to wait for an
   * epoch. Throws MalformedError or EngineError.
   *
   * Only a repair with `restoreCorrupt` may replace a corrupt record, because its sender read the other replicas after the
   * corruption occurred. The lost dots are never reused, because this replica starts a new epoch for the key. An ordinary write may
   * lack versions that this replica acknowledged, so letting it replace the record could break quorum intersection.
   *
   * `mapVersion` is the version of the map that the caller used to route the record, and must be the current version. Rejects with
   * WrongLayoutError if the map changes before the record is queued. See `PendingRecords.write` for `unread`.
   */
  queueMerge(
    key: PlacedKey,
    received: Uint8Array,
    options: MergeOptions,
  ): Queued<MergedRecord> | Promise<Queued<MergedRecord>> {
    // Copy the bytes, because they belong to a network frame and the record may be cached.
    const bytes = options.unread ? received : copyBytes(received);
    const incoming = decodeRecord(bytes, crc32);
    if (this.#deps.identity.epochsLeft > 0) return this.#merge(key, bytes, incoming, options);
    return this.#mergeLater(key, bytes, incoming, options);
  }

  /**
   * Queues a peer's record as is, for a key that has no local record. Returns `undefined` if a full merge is
   * needed because this replica may already have seen some of the writes in the record. Throws MalformedError.
   */
  queueNew(key: PlacedKey, received: Uint8Array, sync = false): Promise<void> | undefined {
    const known = { replica: this.#deps.identity.replica, ignoresRequests: true };
    return isStoredAsCopied(received, crc32, known) ? this.#pending.writeNew(key, received, sync) : undefined;
  }

  async #mergeLater(
    key: PlacedKey,
    bytes: Uint8Array,
    incoming: VersionedRecord,
    options: MergeOptions,
  ): Promise<Queued<MergedRecord>> {
    const { identity, serving } = this.#deps;
    const { mapVersion } = options;
    while (identity.epochsLeft <= 0) await identity.ensureEpochs();
    if (mapVersion !== undefined && mapVersion !== serving())
      throw new WrongLayoutError('the cluster map changed while the record was waiting to be merged');
    return this.#merge(key, bytes, incoming, { ...options, isNew: false });
  }

  /** Reads, merges and queues in one synchronous step. */
  #merge(
    key: PlacedKey,
    bytes: Uint8Array,
    incoming: VersionedRecord,
    options: MergeOptions,
  ): Queued<MergedRecord> {
    const current = options.isNew
      ? absent
      : this.#pending.current(key.partition, key.recordKey, options.unread);
    if (current.kind === 'corrupt' && !options.restoreCorrupt)
      return { outcome: { kind: 'corrupt' }, stored: undefined };
    const held = current.kind === 'found' ? current : undefined;
    const { requests, identity } = this.#deps;
    const base = held && (this.#deps.hidden?.mergeBase(key, held, incoming, options.isWrite) ?? held.record);
    const ofKey = { memory: requests, recordKey: key.recordKey };
    const merged =
      held !== undefined && Buffer.compare(held.bytes, bytes) === 0
        ? held.record
        : receiveRecord(base, incoming, key.bucket.conflictPolicy, identity, ofKey);
    const changed = merged !== held?.record;
    if (changed && current.kind !== 'corrupt') this.#deps.diskGuard.checkMerge(held?.record, merged);
    // If the merged record is identical to the incoming one, reuse the incoming bytes instead of encoding it again.
    const isIncoming = merged === incoming;
    const next = isIncoming ? bytes : changed ? encodeRecord(merged, crc32) : (held?.bytes ?? bytes);
    // Rewrite an unchanged record if the caller wants an fsync, because the earlier write may have been buffered.
    const stored =
      changed || options.sync || !this.#isStored(key, held) || this.#hasNewAttempts(key, merged, incoming)
        ? this.store(key, current, merged, next, options, incoming)
        : held?.stored;
    // Equal clocks mean that both sides have seen the same writes.
    const hasReplaced =
      merged.versions.length < incoming.versions.length && sameClock(merged.clock, incoming.clock);
    const { sync: synced } = options;
    const outcome = { kind: 'merged', changed, synced } as const;
    if (key.bucket.conflictPolicy === 'last-write-wins' && isOutranked(incoming, merged, ofKey))
      return { outcome: { ...outcome, isOutranked: true }, stored };
    return { outcome: hasReplaced ? { ...outcome, withoutReplaced: next } : outcome, stored };
  }

  /**
   * Returns true if the record is pending or is intact on disk. Call this before acknowledging a cached record again, because the
   * copy on disk may have been corrupted since the record was cached. Throws EngineError.
   */
  #isStored(key: PlacedKey, held: Extract<CurrentRecord, { kind: 'found' }> | undefined): boolean {
    return held?.stored !== undefined || !this.isCorrupt(key);
  }

  /** A replica that acknowledges a write must remember it, even if the write was replaced before it arrived. */
  #hasNewAttempts({ recordKey }: PlacedKey, held: VersionedRecord, received: VersionedRecord): boolean {
    return this.#deps.requests.entriesFor(recordKey, { before: held, received, after: held }).length > 0;
  }

  /** See `KnownAttempts.mayBeRetry`. */
  mayBeRetry(key: RecordPlace, requestId: Uint8Array, found: VersionedRecord | undefined): boolean {
    return this.attempts.mayBeRetry(key, requestId, found);
  }

  /** Looks up a request's dot by request ID, in the record and in the request history. Throws EngineError. */
  findWrite(key: PlacedKey, requestId: Uint8Array): KnownWrite {
    return this.attempts.find(key, requestId);
  }

  #decide(
    key: PlacedKey,
    { held, known }: { readonly held: KnownRecord | undefined; readonly known: KnownRecord | undefined },
    intent: ClientIntent,
    own: OwnReplica,
    options: Parameters<Replica['coordinate']>[2],
  ): WriteDecision {
    const { peers, needsMajority = false, attempt, isAttemptOutranked, from, outranked } = options;
    const { requests, clock } = this.#deps;
    const local = from ?? known?.record;
    const read = known &&
      options.found && { before: held?.record, received: options.found, after: known.record };
    const isSettled = known !== undefined && this.#deps.hidden?.isSettled(key, known) === true;
    const rules: UpdateRules = {
      isUpgraded: this.#deps.identity.isUpgraded,
      bucket: key.bucket,
      own: isSettled ? withoutDurableEpochs(own) : own,
      nowMicros: this.#deps.clusterMicros(),
      isTimeInDoubt: this.#deps.isTimeInDoubt(),
      requests: { memory: read ? requests.after(key.recordKey, read) : requests, recordKey: key.recordKey },
      peers: peers ?? 'unread',
      needsMajority,
      attempt,
      isSettled,
      membersMax: this.#options.membersMax,
      recordBytesMax: this.#options.recordBytesMax,
      tick: (after) => timestampBefore(options.readMs, clock, after),
    };
    if (intent.kind !== 'write') return decide(local, intent, rules);
    const fenceMicros = clock.fence;
    if (outranked !== undefined)
      return decideRestamp(local, intent, rules, { first: outranked, fenceMicros });
    const decision = decide(local, intent, rules);
    if (decision.kind !== 'replayed' || isAttemptOutranked !== true) return decision;
    const second = decideRestamp(local, intent, rules, { first: decision.dot, fenceMicros });
    return second.kind === 'replayed' ? decision : second;
  }

  #closed(decision: WriteDecision): WriteDecision {
    if (decision.kind !== 'write') return decision;
    const record = this.#deps.closeEpochs(decision.record);
    return record === decision.record ? decision : { ...decision, record };
  }

  #overfills(
    { bucket }: PlacedKey,
    decision: WriteDecision,
    before: VersionedRecord | undefined,
  ): 'bucket-full' | undefined {
    if (decision.kind !== 'write' || !this.#deps.isFull(bucket.name)) return undefined;
    return growsLiveData(before, decision.record, this.#deps.clusterMicros()) ? 'bucket-full' : undefined;
  }
}

const absent: CurrentRecord = { kind: 'absent' };
/** A durable epoch outlives a torn log, so the loss of its writes must never pass for one. */
const fsynced = { sync: true, isRecorded: true } as const;
/** A rewind has no other reason for a conflict. */
const passedDryRun = {
  outcome: { kind: 'rejected', why: 'conflict', record: undefined },
  stored: undefined,
} as const;

/**
 * This node's copy of the records. It reads them, makes new versions as the coordinating replica, and merges what other replicas
 * send. core/causality decides what a write or a merge makes of a record. Here that is carried out in one piece
 * (pending-records.ts) and stored before it is acknowledged.
 */

import { type Dot, type HybridClock, type OwnReplica, sameClock, sameDot } from '../core/causality/clocks.ts';
import { type ClientIntent, decide } from '../core/causality/coordinated-update.ts';
import { exceedsBounds, type WriteDecision } from '../core/causality/coordinated-write.ts';
import { isStoredAsCopied } from '../core/causality/copied-record.ts';
import { type VersionedRecord, versionOfRequest } from '../core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../core/causality/record-codec.ts';
import { growsLiveData } from '../core/causality/record-growth.ts';
import { type RequestMemory, receiveRecord } from '../core/causality/request-memory.ts';
import type { CoordinatedWrite, Queued, RejectedWrite } from '../core/coordinator/write-outcome.ts';
import { updateOfRequest } from '../core/crdt/typed-state.ts';
import type { PartitionId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { crc32 } from '../env/crc32.ts';
import { EngineError } from '../storage/engine.ts';
import {
  type CurrentRecord,
  PendingRecords,
  type ReadRecord,
  type RecordChanges,
  type Records,
  type RemovedRecord,
} from './pending-records.ts';
import type { PendingChange, RecordCache, RecordPlace } from './record-cache.ts';

/** The identity of this data store: its replica id and epochs. `IdentityStore` in production. */
export interface Identity extends OwnReplica {
  /** How often `nextEpoch` can still be called. */
  readonly epochsLeft: number;
  /** Resolves when `nextEpoch` can be called again. Other callers that waited may be quicker. */
  ensureEpochs(): Promise<void>;
  /** Notes durably, once per run, that dots may leave the process before they are fsynced. */
  markBufferedDots(): Promise<void>;
}

export interface ReplicaDependencies {
  readonly records: Records;
  readonly changes: RecordChanges;
  readonly cache: RecordCache;
  readonly identity: Identity;
  readonly clock: HybridClock;
  readonly requests: RequestMemory;
  /** Returns the record with the shortest clock that says the same: see repair/epoch-closing.ts. */
  readonly closeEpochs: (record: VersionedRecord) => VersionedRecord;
  readonly wallMicros: () => number;
  /** Whether keys of this cluster may hold values that merge by themselves. */
  readonly hasStates: () => boolean;
  /** Whether a bucket holds as much as its quota allows. */
  readonly isFull: (bucket: string) => boolean;
  /** The number of the cluster map by which calls are served now. */
  readonly serving: () => number;
}

export interface ReplicaOptions {
  readonly recordBytesMax: number;
  /** Members and fields in total that a value which merges by itself may have. */
  readonly membersMax: number;
}

/** A key as this layer needs it: its name, where it is stored, and the rules of its bucket. */
export interface PlacedKey {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
  readonly bucket: Bucket;
}

export interface MergeOptions {
  readonly sync: boolean;
  readonly restoreCorrupt: boolean;
  readonly unread?: boolean;
  /** This replica has nothing for the key. */
  readonly isNew?: boolean;
  readonly placedBy?: number;
}

export type MergedRecord =
  | {
      readonly kind: 'merged';
      readonly changed: boolean;
      /** The change was fsynced before this answer. */
      readonly synced: boolean;
      /**
       * What is held now. Set if the received record had a request that this replica knows to be replaced, and nothing else in it
       * was missing here.
       */
      readonly withoutReplaced?: Uint8Array;
    }
  /** The stored record failed its checksum, and the received one may know less than what was lost. Nothing was stored. */
  | { readonly kind: 'damaged' };

export type KnownWrite =
  /** `stored`: the write is on its way to the disk, and is there when this resolves. */
  | { readonly kind: 'found'; readonly dot: Dot; readonly stored?: Promise<void> | undefined }
  | { readonly kind: 'unseen' }
  /** The record is damaged, so nobody can tell whether the write was seen. */
  | { readonly kind: 'damaged' };

export class Replica {
  readonly #deps: ReplicaDependencies;
  readonly #options: ReplicaOptions;
  readonly #pending: PendingRecords;
  /** Whether dots may leave this process before they are on stable storage. */
  #areDotsMarked = false;

  constructor(dependencies: ReplicaDependencies, options: ReplicaOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#pending = new PendingRecords(dependencies.records, dependencies.changes, dependencies.cache);
  }

  /** Records that are held and changes on their way to the disk, for classes that keep records of another kind. */
  get pending(): PendingRecords {
    return this.#pending;
  }

  /** Whether a change of the record is on its way to the disk. */
  isPending(recordKey: Uint8Array): boolean {
    return this.#pending.has(recordKey);
  }

  /** The changes of a partition that are on their way to the disk, the newest of each key. */
  changesIn(partition: PartitionId): Iterable<PendingChange> {
    return this.#pending.changesIn(partition);
  }

  /**
   * Removes a record as if it had never existed, if it is on the disk, is not being written, and `mayRemove` agrees. For records
   * that all replicas of the key may forget. Reading, asking and queueing happen in one piece. Throws EngineError.
   */
  remove(key: RecordPlace, mayRemove: (record: VersionedRecord) => boolean): RemovedRecord {
    return this.#pending.remove(key, mayRemove);
  }

  /** See `PendingRecords.corruptionOf`. */
  corruptionOf(recordKey: Uint8Array): number {
    return this.#pending.corruptionOf(recordKey);
  }

  /** See `PendingRecords.isCorrupt`. Throws EngineError. */
  isCorrupt(key: PlacedKey): boolean {
    return this.#pending.isCorrupt(key);
  }

  /** Removes a damaged record of which no other replica has anything: see `PendingRecords.removeCorrupt`. Throws EngineError. */
  removeCorrupt(key: RecordPlace): boolean {
    return this.#pending.removeCorrupt(key);
  }

  /** The stored record. Throws EngineError: a failed disk is not an absent key. */
  read(key: PlacedKey): ReadRecord {
    return this.#pending.read(key.partition, key.recordKey);
  }

  /** Reads from the disk, whatever memory holds: see `PendingRecords.readDisk`. Throws EngineError. */
  readDisk(key: PlacedKey): ReadRecord {
    return this.#pending.readDisk(key.partition, key.recordKey);
  }

  /** Resolves when `coordinate` can be called, unless another call is quicker. `undefined`: now. Rejects with EngineError. */
  prepare(): Promise<void> | undefined {
    const { identity } = this.#deps;
    if (this.#areDotsMarked) return identity.epochsLeft > 0 ? undefined : identity.ensureEpochs();
    return identity.markBufferedDots().then(() => {
      this.#areDotsMarked = true;
    });
  }

  /**
   * Makes a new version as this key's coordinating replica and queues it for the disk, in one piece. The version may be sent to
   * the other replicas at once. If this process dies before it is stored, the version may be lost here, but its dot is never used
   * again.
   */
  coordinate(
    key: PlacedKey,
    intent: ClientIntent,
    options: {
      readonly sync: boolean;
      /** Whether the peers were asked what they hold. Default: no. */
      readonly hasAsked?: boolean;
      /** Whether this replica has merged what a quorum holds. Default: no. */
      readonly hasQuorum?: boolean;
      /** An earlier attempt at the same request that another replica remembers. */
      readonly attempt?: Dot | undefined;
      /** Start from nothing if the stored record is damaged. Only allowed after the peers were asked for it. */
      readonly forgetCorrupt: boolean;
      /** The identity that makes the version. Default: this replica. */
      readonly own?: OwnReplica;
    },
  ): Queued<CoordinatedWrite> {
    let begun = false;
    const own = options.own ?? ('others' in intent ? withOneEpoch(this.#deps.identity) : this.#deps.identity);
    try {
      const current = this.#pending.current(key.partition, key.recordKey);
      if (current.kind === 'damaged' && !options.forgetCorrupt)
        return { outcome: { kind: 'damaged' }, stored: undefined };
      const held = current.kind === 'found' ? current : undefined;
      const decision = this.#closed(this.#decide(key, held?.record, intent, own, options));
      const bytes = decision.kind === 'write' ? encodeRecord(decision.record, crc32) : held?.bytes;
      const why =
        decision.kind === 'refused'
          ? decision.why
          : (this.#oversize(decision, bytes, held?.bytes) ?? this.#overfills(key, decision, held?.record));
      if (why !== undefined && 'others' in intent) {
        const { others, ...alone } = intent;
        return this.coordinate(key, alone, { ...options, own });
      }
      if (why !== undefined || decision.kind === 'refused' || bytes === undefined) {
        const rejected = { kind: 'refused', why: why as RejectedWrite['why'], record: held?.record } as const;
        // The answer contains the record, so it must not contain anything that a crash could still undo.
        return { outcome: rejected, stored: held?.stored };
      }
      const { record, dot, context } = decision;
      const replayed = decision.kind === 'replayed';
      // A replayed write exists, even if reading the disk fails next.
      begun = replayed;
      // If the caller asks for an fsync, the record is written again, because the first attempt may have been buffered.
      const isWritten = !replayed || options.sync || !this.#isStored(key, held);
      const stored = isWritten ? this.#pending.write(key, current, bytes, options) : held?.stored;
      if (isWritten) {
        const version = record.versions.find((made) => sameDot(made.dot, dot));
        if (version !== undefined) this.#deps.requests.remember(key.recordKey, version);
        const update = record.state?.updates.findLast((made) => sameDot(made, dot));
        if (update !== undefined) this.#deps.requests.rememberUpdate(key.recordKey, update);
      }
      const written = { kind: 'written', dot, context, record, bytes, replayed } as const;
      if (decision.kind === 'replayed' || decision.made === undefined) return { outcome: written, stored };
      this.#deps.requests.learn(key.recordKey, record, held?.record.clock);
      return { outcome: { ...written, made: decision.made }, stored };
    } catch (error) {
      if (error instanceof EngineError)
        return { outcome: { kind: 'storage-failed', begun, error }, stored: undefined };
      throw error;
    }
  }

  /**
   * Stores the record with a shorter clock, if there is one. Not synced: what a crash undoes is found again. Rejects with
   * EngineError.
   */
  async closeEpochs(key: PlacedKey): Promise<void> {
    const current = this.#pending.current(key.partition, key.recordKey);
    if (current.kind !== 'found') return;
    const record = this.#deps.closeEpochs(current.record);
    if (record === current.record) return;
    const how = { sync: false, lasting: false };
    await this.#pending.write(key, current, encodeRecord(record, crc32), how);
  }

  /** Stores what another replica sent, like `queueMerge`, and resolves when it is stored. Rejects with every error. */
  async merge(key: PlacedKey, received: Uint8Array, options: MergeOptions): Promise<MergedRecord> {
    const { outcome, stored } = await this.queueMerge(key, received, options);
    await stored;
    return outcome;
  }

  /**
   * Queues what another replica sent for the disk: a write, a repair or a hint. This happens at once, unless it has to wait for
   * an epoch. Throws MalformedError or EngineError.
   *
   * Only a repair that restores may replace a damaged record, because its sender has asked the other replicas since the damage;
   * the rule of epochs covers what was lost. A write comes from one coordinator, which may not know everything that this replica
   * acknowledged. If it replaced the damaged record, this replica would vouch for less than before, and two quorums could miss
   * each other.
   *
   * `unread`: see `PendingRecords.write`.
   *
   * `placedBy`: the number of the map by which the caller placed the key, and by which this node serves now. Rejects with
   * WrongLayoutError if the map changes before the record is queued.
   */
  queueMerge(
    key: PlacedKey,
    received: Uint8Array,
    options: MergeOptions,
  ): Queued<MergedRecord> | Promise<Queued<MergedRecord>> {
    // Copied, because the bytes are part of a frame, and records that are read stay in memory.
    const bytes = options.unread ? received : new Uint8Array(received);
    const incoming = decodeRecord(bytes, crc32);
    if (this.#deps.identity.epochsLeft > 0) return this.#merge(key, bytes, incoming, options);
    return this.#mergeLater(key, bytes, incoming, options);
  }

  /**
   * Queues what another replica sent for a key of which this one has nothing, unsynced and unchanged. `undefined`: it has to be
   * merged, because this replica may know a part of it. Throws MalformedError.
   */
  queueNew(key: PlacedKey, received: Uint8Array): Promise<void> | undefined {
    const { identity, requests } = this.#deps;
    const known = { replica: identity.replica, ignoresRequests: requests.isFull };
    return isStoredAsCopied(received, crc32, known) ? this.#pending.writeNew(key, received) : undefined;
  }

  /** Merges when there are epochs again. */
  async #mergeLater(
    key: PlacedKey,
    bytes: Uint8Array,
    incoming: VersionedRecord,
    options: MergeOptions,
  ): Promise<Queued<MergedRecord>> {
    const { identity, serving } = this.#deps;
    const { placedBy } = options;
    while (identity.epochsLeft <= 0) await identity.ensureEpochs();
    if (placedBy !== undefined && placedBy !== serving())
      throw new WrongLayoutError('the cluster map changed while the record waited for its turn');
    return this.#merge(key, bytes, incoming, { ...options, isNew: false });
  }

  /** Reads, decides and queues in one piece. */
  #merge(
    key: PlacedKey,
    bytes: Uint8Array,
    incoming: VersionedRecord,
    options: MergeOptions,
  ): Queued<MergedRecord> {
    const current = options.isNew ? absent : this.#pending.current(key.partition, key.recordKey);
    if (current.kind === 'damaged' && !options.restoreCorrupt)
      return { outcome: { kind: 'damaged' }, stored: undefined };
    const held = current.kind === 'found' ? current : undefined;
    const { requests, identity } = this.#deps;
    // Records that are copied in bulk must not drive out the requests that clients send now.
    if (!options.isNew || !requests.isFull) requests.learn(key.recordKey, incoming, held?.record.clock);
    const merged =
      held !== undefined && Buffer.compare(held.bytes, bytes) === 0
        ? held.record
        : receiveRecord(held?.record, incoming, key.bucket.conflictPolicy, identity, {
            memory: requests,
            recordKey: key.recordKey,
          });
    const changed = merged !== held?.record;
    // With nothing to merge, the replica stores the bytes as they came.
    const isIncoming = merged === incoming;
    const next = isIncoming ? bytes : changed ? encodeRecord(merged, crc32) : (held?.bytes ?? bytes);
    const how = { sync: options.sync, lasting: isIncoming, unread: options.unread ?? false };
    // An unchanged record is written again if the caller asks for an fsync, because the stored one may have been buffered.
    const stored =
      changed || options.sync || !this.#isStored(key, held)
        ? this.#pending.write(key, current, next, how)
        : held?.stored;
    // With equal clocks no write is new to either side.
    const hasReplaced =
      merged.versions.length < incoming.versions.length && sameClock(merged.clock, incoming.clock);
    const { sync: synced } = options;
    const outcome = { kind: 'merged', changed, synced } as const;
    return { outcome: hasReplaced ? { ...outcome, withoutReplaced: next } : outcome, stored };
  }

  /**
   * Whether the held record is on the disk or on its way there. The record on the disk may have rotted since it was read into
   * memory, and another acknowledgement says that it is there. Throws EngineError.
   */
  #isStored(key: PlacedKey, held: Extract<CurrentRecord, { kind: 'found' }> | undefined): boolean {
    return held?.stored !== undefined || !this.isCorrupt(key);
  }

  /** The dot of the write with this request id, if the record or the short memory knows it. Throws EngineError. */
  findWrite(key: PlacedKey, requestId: Uint8Array): KnownWrite {
    const onDisk = this.#findIn(key, requestId, this.#pending.stored(key.partition, key.recordKey));
    // Its client may have given up while the disk takes long.
    const stored = onDisk.kind === 'unseen' ? this.#pending.storing(key.recordKey) : undefined;
    if (stored === undefined) return onDisk;
    const found = this.#findIn(key, requestId, this.#pending.current(key.partition, key.recordKey));
    return found.kind === 'found' ? { ...found, stored } : found;
  }

  #findIn(key: PlacedKey, requestId: Uint8Array, current: CurrentRecord): KnownWrite {
    if (current.kind === 'damaged') return current;
    const record = current.kind === 'found' ? current.record : undefined;
    const version = record === undefined ? undefined : versionOfRequest(record, requestId);
    const dot =
      version?.dot ??
      updateOfRequest(record?.state, requestId) ??
      (record && this.#deps.requests.attemptSeen(key.recordKey, requestId, record))?.dot;
    return dot === undefined ? { kind: 'unseen' } : { kind: 'found', dot };
  }

  #decide(
    key: PlacedKey,
    local: VersionedRecord | undefined,
    intent: ClientIntent,
    own: OwnReplica,
    { hasAsked = false, hasQuorum = false, attempt }: Omit<Parameters<Replica['coordinate']>[2], 'sync'>,
  ): WriteDecision {
    return decide(local, intent, {
      bucket: key.bucket,
      own,
      nowMicros: this.#deps.wallMicros(),
      requests: { memory: this.#deps.requests, recordKey: key.recordKey },
      needsClosed: !hasAsked,
      hasQuorum,
      attempt,
      hasStates: this.#deps.hasStates(),
      membersMax: this.#options.membersMax,
      tick: (after) => this.#deps.clock.tick(after),
    });
  }

  #closed(decision: WriteDecision): WriteDecision {
    if (decision.kind !== 'write') return decision;
    const record = this.#deps.closeEpochs(decision.record);
    return record === decision.record ? decision : { ...decision, record };
  }

  /**
   * A write that grows a record beyond its limits is refused. A write that shrinks it is always accepted. Otherwise nobody could
   * resolve the record.
   */
  #oversize(
    decision: Exclude<WriteDecision, { kind: 'refused' }>,
    bytes: Uint8Array | undefined,
    before: Uint8Array | undefined,
  ): 'record-too-large' | 'context-too-large' | undefined {
    if (bytes === undefined || decision.kind === 'replayed') return undefined;
    const bytesMax = decision.isRemoval === true ? Number.POSITIVE_INFINITY : this.#options.recordBytesMax;
    return exceedsBounds(decision.record, bytes.length, before?.length ?? 0, bytesMax);
  }

  #overfills(
    { bucket }: PlacedKey,
    decision: WriteDecision,
    before: VersionedRecord | undefined,
  ): 'bucket-full' | undefined {
    if (decision.kind !== 'write' || !this.#deps.isFull(bucket.name)) return undefined;
    return growsLiveData(before, decision.record, this.#deps.wallMicros()) ? 'bucket-full' : undefined;
  }
}

const absent: CurrentRecord = { kind: 'absent' };

/** `prepare` guarantees one epoch. A write that is decided twice, or for several updates, must not take another. */
function withOneEpoch(identity: OwnReplica): OwnReplica {
  const { replica, epochFloor } = identity;
  let taken: number | undefined;
  return {
    replica,
    epochFloor,
    nextEpoch: () => {
      taken ??= identity.nextEpoch();
      return taken;
    },
  };
}

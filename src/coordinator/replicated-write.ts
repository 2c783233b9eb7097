/**
 * A write that runs on a replica of the key. This node creates the version, then stores it and sends it to the other replicas in
 * parallel. The write succeeds once the version is stored locally and the consistency level is met (`WriteCore`). If the
 * local disk is slow, it is enough that the other replicas meet the level.
 *
 * The write goes to every replica regardless of its level, and replicas that miss it get a hint. Replicas in other regions get it
 * through a relay (`relay-sender.ts`). If the cluster map changes during the write, the same version is resent to the new replicas,
 * and acknowledgments are counted again from zero.
 */

import { actsOnStored, readNeedOf } from '../core/causality/read-first.ts';
import { siblingsIncluding } from '../core/causality/record.ts';
import { OperationError } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { SharedWait } from '../core/shared-wait.ts';
import type { Deadlines } from '../env/deadlines.ts';
import {
  type CoordinatedWrite,
  failureOfWrite,
  type PeerRecords,
  type WrittenVersion,
} from '../replica/core/write-outcome.ts';
import { EngineError } from '../storage/engine.ts';
import { WriteCore, writeFailure } from './core/write-core.ts';
import type { WriteOperation, WriteResult } from './operation.ts';
import { readBeforeWrite } from './read-before-write.ts';
import type { RepairOutcome } from './read-repair.ts';
import { checkSiblings, hintable, type MergeResponse } from './replica-client.ts';
import { hasRanked, RankWait, winsByTimestamp } from './restamp.ts';
import { storeAgain } from './store-again.ts';
import { WriteHints } from './write-hints.ts';
import type { WriteParts } from './write-parts.ts';
import {
  isOnlyReplica,
  type MadeVersion,
  needsMajority,
  type SentVersion,
  setsExpiry,
  type WriteEnd,
  type WritePlan,
  type WriteState,
} from './write-plan.ts';

export interface ReplicatedWriteDependencies extends WriteParts {
  /** The writes that are waiting for the local disk. */
  readonly storing: SharedWait<ReplicatedWrite>;
  /** Tracks the deadlines of the writes that haven't succeeded or failed yet. */
  readonly deadlines: Deadlines<ReplicatedWrite>;
  /** Schedules `checkDisk` for the writes that only the local disk may be holding up. */
  readonly diskChecks: Deadlines<ReplicatedWrite>;
}

/** The minimum timeout for sending a record to the other replicas. It applies even if the caller's deadline is sooner. */
const deliveryMsMin = 1_000;
const diskCheckMs = 25;

const notSynced = { origin: 'write', sync: false } as const;
const ignored = (): void => {};

/** One instance is created per put. To reduce allocations, its sets and lists are created only when a replica misses the write. */
export class ReplicatedWrite {
  readonly #deps: ReplicatedWriteDependencies;
  readonly #sync: boolean;
  /** The value of `ClusterTime.pauses` when the write began. */
  readonly #pauses: number;
  readonly #response: PromiseWithResolvers<WriteEnd> = Promise.withResolvers();
  readonly #operation: WriteOperation;
  #plan: WritePlan;
  #state: WriteState = 'waiting';
  /** The replicas that reported a newer cluster map. Set only while this node is waiting to receive that map. */
  #ahead: NodeId[] | undefined;
  /** Set once the local replica has created the version. */
  #made: MadeVersion | undefined;
  /** Set once the version has been sent to the other replicas. */
  #sent: SentVersion | undefined;
  /** The value that `corruptionOf` returned at the time the version was stored locally. */
  #corruption = 0;
  /** True if a replica reported a corrupt record before the version was stored locally. */
  #isCorruptEarly = false;
  /** True from the time that the write stops waiting for the local disk until that disk has stored it. */
  #isBypassing = false;
  /** See `WrittenVersion.isHeld`. */
  #isHeld = false;
  /** True if the write must replace earlier ones, and hasn't read them. */
  #mayBeOutranked = false;
  #rankWait: RankWait | undefined;
  #leftHints: WriteHints | undefined;

  constructor(dependencies: ReplicatedWriteDependencies, operation: WriteOperation, plan: WritePlan) {
    this.#deps = dependencies;
    this.#operation = operation;
    this.#plan = plan;
    this.#sync = operation.durability !== 'buffered';
    this.#pauses = operation.pauses ?? dependencies.clusterTime.pauses;
  }

  /** `read` is set if the caller has read the other replicas. Rejects with OperationError. */
  run(read?: PeerRecords): Promise<WriteEnd> {
    this.#deps.deadlines.add(this, this.#operation.deadlineMs);
    try {
      const { intent, bucket, outranked } = this.#operation;
      // This shortcut saves the most common write a lookup of the local record, which would lead to the same read.
      if (outranked || (actsOnStored(intent, bucket.conflictPolicy) && needsMajority(this.#plan)))
        this.#readFirst();
      else this.#make(read);
    } catch (error) {
      this.#fail(error);
    }
    return this.#response.promise;
  }

  #readFirst(): void {
    this.#state = 'waiting';
    this.#checkDiskLater();
    readBeforeWrite(this.#deps, this.#operation, this.#plan, readNeedOf(this.#operation.intent))
      .then((read) => this.#make(read))
      .catch((error) => this.#fail(error));
  }

  /** Creates the version once the local replica is ready. */
  #make(read?: PeerRecords, restored?: RepairOutcome): void {
    const { replica, lists, storing } = this.#deps;
    const prepared = replica.prepare();
    if (prepared !== undefined) {
      this.#checkDiskLater();
      prepared.then(() => this.#make(read, restored)).catch((error) => this.#fail(error));
      return;
    }
    // Nothing is awaited from here until the version is queued, so the deadline and map checks below stay valid.
    if (this.#state === 'overdue') return;
    // After a process pause, the deadline may have passed before its timer fires, and the client may have retried elsewhere.
    if (this.#deps.env.clock.monotonicMs() >= this.#operation.deadlineMs) {
      this.#deps.deadlines.delete(this);
      this.onDeadline();
      return;
    }
    const obstacle = this.#operation.gate?.obstacle();
    if (obstacle !== undefined) throw new OperationError(obstacle);
    // The read has shown that this node was paused, so the write's TTL was added to an outdated time.
    if (this.#deps.clusterTime.pauses !== this.#pauses && setsExpiry(this.#operation.intent))
      throw new OperationError({ kind: 'time-in-doubt' });
    const { placed } = this.#plan;
    if (!lists.isCurrent(placed)) {
      this.#end({ kind: 'misplaced', placed });
      return;
    }
    this.#state = 'storing';
    const { bucket, recordKey, intent, outranked } = this.#operation;
    const key = { recordKey, partition: placed.partition, bucket };
    const options = {
      sync: this.#sync,
      needsMajority: needsMajority(this.#plan),
      forgetCorrupt: restored?.isLost === true,
      outranked,
      ...read,
    };
    const { outcome, stored } = replica.coordinate(key, intent, options);
    if (outcome.kind === 'written') {
      const { dot, context, bytes, replayed, record, before } = outcome;
      const versionsHeld = siblingsIncluding(record, dot, this.#deps.clusterTime.nowMicros());
      const followsQuorum = read && versionsHeld > 0 ? hasRanked(this.#operation, read, replayed) : undefined;
      const hasRead = read?.peers === 'quorum' || isOnlyReplica(this.#plan, this.#deps.self);
      const isPlainPut = intent.kind === 'write' && intent.value !== undefined && !intent.returnsPrevious;
      const found = isPlainPut ? undefined : { record, before, hasRead };
      this.#made = { dot, context, bytes, replayed, versionsHeld, followsQuorum, found };
      this.#mayBeOutranked = !read && !replayed && options.needsMajority && winsByTimestamp(intent, bucket);
      checkSiblings(this.#deps, bucket, recordKey, record);
      this.#isHeld = outcome.isHeld === true;
      if (!replayed && !this.#isHeld) this.#send(this.#made);
      else this.#checkDiskLater();
      if (stored === undefined) this.#stored(this.#made);
      else storing.add(stored, this);
      return;
    }
    const why = outcome.kind === 'rejected' ? outcome.why : outcome.kind;
    if (read === undefined && why === 'must-read') this.#readFirst();
    else if (restored === undefined && why === 'corrupt')
      this.#restore(read).catch((error) => this.#fail(error));
    else this.#reject(outcome, stored).catch((error) => this.#fail(error));
  }

  /**
   * Restores a corrupt local record and retries the write. The record is replaced with those of the other
   * replicas, so data that only this replica had is lost. The old record's epochs are never reused. If too few
   * replicas respond, the record stays corrupt, because their records might lack acknowledged writes. The
   * write starts from an empty record only if none of the responding replicas has a record.
   */
  async #restore(read: PeerRecords | undefined): Promise<void> {
    this.#state = 'waiting';
    this.#checkDiskLater();
    const restored = await this.#deps.repairs.restore(this.#operation);
    this.#make(read ?? { peers: restored.hasQuorum ? 'quorum' : 'asked' }, restored);
  }

  /** Waits until the record that caused the rejection is on disk, then rejects with a client-facing error. */
  async #reject(
    outcome: Exclude<CoordinatedWrite, WrittenVersion>,
    stored: Promise<void> | undefined,
  ): Promise<never> {
    this.#checkDiskLater();
    await stored;
    throw new OperationError(failureOfWrite(outcome, this.#operation.bucket));
  }

  /** Called when the local disk write succeeds or fails. */
  diskResponded(error: unknown): void {
    try {
      if (error !== undefined) this.#fail(error);
      else this.#stored(this.#made as MadeVersion);
    } catch (unexpected) {
      this.#fail(unexpected);
    }
  }

  #checkDiskLater(): void {
    const { diskChecks, env } = this.#deps;
    diskChecks.add(this, env.clock.monotonicMs() + diskCheckMs);
  }

  /** Stops waiting for the local disk if it is much slower than another replica's. */
  checkDisk(): void {
    if (this.#state !== 'waiting' && this.#state !== 'storing') return;
    const { strength, durability, outranked } = this.#operation;
    const made = this.#made;
    const isFast = this.#deps.bypass.fasterReplicas(this.#plan.placed, strength).length === 0;
    if (isFast || this.#isHeld || (made === undefined && outranked !== undefined)) this.#checkDiskLater();
    else if (made === undefined) {
      this.#state = 'overdue';
      this.#end({ kind: 'stalled' });
    } else {
      this.#isBypassing = true;
      this.#state = 'counting';
      // With SYNC_ONE, the other replicas haven't been asked to fsync yet.
      if (this.#sent === undefined || durability === 'sync-one') this.#send(made);
      else this.#decide(this.#sent.core);
    }
  }

  #end(result: WriteEnd): void {
    this.#deps.diskChecks.delete(this);
    this.#deps.deadlines.delete(this);
    this.#response.resolve(result);
  }

  #fail(error: unknown): void {
    this.#deps.diskChecks.delete(this);
    this.#deps.deadlines.delete(this);
    if (!(error instanceof EngineError)) {
      this.#response.reject(error);
      return;
    }
    const unstored = { kind: 'storage-failed', begun: this.#made !== undefined, error } as const;
    this.#response.reject(new OperationError(failureOfWrite(unstored, this.#operation.bucket)));
  }

  /** Sends the version to the other replicas even if the caller has timed out, because every replica must get it. */
  #send({ bytes, followsQuorum }: MadeVersion): WriteCore {
    const { self, clientOf, lists, relays } = this.#deps;
    const { recordKey, durability, deadlineMs, span } = this.#operation;
    const { placed, groups, fallbacks } = this.#plan;
    const { replicas, learners, mapVersion, regionOf } = placed;
    const syncedOnly = durability === 'sync-quorum' || (this.#isBypassing && this.#sync);
    const down = fallbacks.length === 0 ? fallbacks : lists.down(replicas);
    const core = new WriteCore({ replicas, groups, syncedOnly, fallbacks, down, regionOf });
    const timeoutMs = Math.max(deliveryMsMin, this.#remainingMs());
    // If this node is no longer a replica, it will discard the record that it fsynced, so the current replicas must fsync instead.
    const sync = syncedOnly || (this.#sync && !replicas.includes(self));
    const remote =
      regionOf &&
      relays?.prepare({
        placed,
        groups,
        core,
        recordKey,
        bytes,
        followsQuorum,
        sync,
        timeoutMs,
        deadlineMs,
        span,
        responded: (replica, response) => this.#responded(core, replica, response),
        missed: (replica) => this.#hints.missed(replica),
      });
    this.#sent = { core, timeoutMs, remote };
    const merge = { origin: 'write', sync, followsQuorum } as const;
    for (const node of replicas) {
      if (node === self) continue;
      if (remote?.covers(node) === true) continue;
      clientOf(node).merge(
        recordKey,
        bytes,
        merge,
        timeoutMs,
        (response) => this.#responded(core, node, response),
        mapVersion,
      );
    }
    // If a learner misses the version, anti-entropy delivers it during the membership change.
    for (const node of learners) {
      if (remote?.covers(node) === true) continue;
      clientOf(node).merge(recordKey, bytes, notSynced, timeoutMs, ignored, mapVersion);
    }
    remote?.start();
    this.#decide(core);
    return core;
  }

  #responded(core: WriteCore, replica: NodeId, response: MergeResponse): void {
    if (response.kind === 'merged') {
      core.acknowledged(
        replica,
        response.synced,
        response.state,
        this.#mayBeOutranked && response.isOutranked,
      );
      this.#decide(core);
      return;
    }
    const { reason } = response;
    if (reason === 'wrong-layout') {
      this.#misplaced(core, replica);
      return;
    }
    const canBeHinted = hintable.has(reason);
    core.failed(replica, reason, canBeHinted);
    if (reason === 'record-corrupt') this.#corrupt();
    this.#decide(core);
    if (canBeHinted) this.#hints.missed(replica);
  }

  /** Handles a replica that has a newer cluster map. A quorum can't mix responses from different map versions. */
  #misplaced(core: WriteCore, replica: NodeId): void {
    if (this.#state === 'decided' || this.#state === 'overdue') {
      this.#hints.missed(replica);
      return;
    }
    if (core !== this.#sent?.core) return;
    if (this.#ahead !== undefined) {
      this.#ahead.push(replica);
      return;
    }
    const ahead = [replica];
    this.#ahead = ahead;
    const { lists } = this.#deps;
    lists
      .waitForNewerMap(this.#plan.placed, this.#operation.deadlineMs)
      .then((isPlaceable) => {
        this.#ahead = undefined;
        if (isPlaceable) this.#resend();
        else for (const each of ahead) this.#hints.missed(each);
      })
      .catch(this.#response.reject);
  }

  /** Resends the version to the replicas under the new map, even if the caller has timed out. */
  #resend(): void {
    this.#plan = this.#deps.replan(this.#operation);
    const core = this.#send(this.#made as MadeVersion);
    // If this node has already stored the version, count its acknowledgment again, because resending resets the count.
    if (this.#state !== 'counting' || this.#isBypassing) return;
    this.#acknowledge(core);
  }

  /** Counts the local replica. */
  #acknowledge(core: WriteCore): void {
    const { self, storeState } = this.#deps;
    core.acknowledged(self, this.#sync, storeState.ofKey(this.#operation.recordKey));
    this.#decide(core);
  }

  /**
   * Called once the version is stored locally. Unless the disk is slow, the response waits for this even if the other replicas
   * meet the level, so that a client can read its own writes from the same node.
   */
  #stored(version: MadeVersion): void {
    const { replica, repairs } = this.#deps;
    const { bucket, recordKey } = this.#operation;
    this.#corruption = replica.corruptionOf(recordKey);
    // A held write or a retry hasn't been sent yet, because its version had to reach the disk first.
    const core = this.#sent?.core ?? this.#send(version);
    this.#deps.diskChecks.delete(this);
    this.#isBypassing = false;
    if (this.#state !== 'decided') this.#state = 'counting';
    if (this.#isCorruptEarly) repairs.later(bucket, recordKey);
    this.#acknowledge(core);
  }

  onDeadline(): void {
    if (this.#state === 'counting' && this.#sent !== undefined) {
      this.#sent.core.expire();
      this.#decide(this.#sent.core);
      return;
    }
    const outcome = this.#state === 'waiting' ? 'not-applied' : 'unknown';
    this.#state = 'overdue';
    this.#response.reject(new OperationError({ kind: 'expired', outcome }));
  }

  #decide(core: WriteCore): void {
    if (this.#state === 'decided' || core !== this.#sent?.core) return;
    this.#sent.remote?.advance();
    const step = core.step();
    if (step.kind === 'wait') {
      // A fallback node may respond synchronously, so the write may succeed or fail during this loop.
      for (const fallbackNode of core.fallbackNodes())
        this.#hints.sendToFallback(this.#sent, fallbackNode, () => this.#decide(core));
      return;
    }
    if (this.#state === 'storing' && step.kind === 'done') this.#checkDiskLater();
    if (this.#state !== 'counting') return;
    if (step.kind === 'done' && core.rank() === 'open') {
      const decide = (): void => this.#decide((this.#sent as SentVersion).core);
      this.#rankWait ??= new RankWait(this.#deps, this.#plan, this.#remainingMs(), decide);
      if (!this.#rankWait.isOver) return;
    }
    this.#state = 'decided';
    this.#deps.deadlines.delete(this);
    if (step.kind === 'done') this.#succeed(core);
    else this.#response.reject(writeFailure(core, this.#plan.alive));
  }

  #succeed(core: WriteCore): void {
    const { acked, synced, hinted } = core;
    const { self, replica } = this.#deps;
    const { recordKey, strength } = this.#operation;
    const { dot, context, bytes, replayed, versionsHeld, found } = this.#made as MadeVersion;
    const { mapVersion } = this.#plan.placed;
    const result: WriteResult = {
      kind: 'written',
      dot,
      context,
      versionsHeld,
      state: found?.record.state,
      record: found?.record,
      before: found?.before,
      hasRead: found?.hasRead === true,
      report: { achieved: strength, acked, hinted, synced, replayed, coordinator: self, mapVersion },
    };
    if (this.#isBypassing) this.#deps.bypass.used();
    if (core.rank() !== 'latest') this.#end({ kind: 'outranked', first: result, shortfall: core.shortfall });
    else if (this.#isBypassing || replica.corruptionOf(recordKey) === this.#corruption)
      this.#response.resolve(result);
    else
      storeAgain(this.#deps, this.#operation, bytes).then(
        () => this.#response.resolve(result),
        this.#response.reject,
      );
  }

  /** Schedules a repair after a replica reports corruption. Repairs read from disk, so the write must be stored locally first. */
  #corrupt(): void {
    const { bucket, recordKey } = this.#operation;
    const isStored = (this.#state === 'counting' || this.#state === 'decided') && !this.#isBypassing;
    if (isStored) this.#deps.repairs.later(bucket, recordKey);
    else this.#isCorruptEarly = true;
  }

  get #hints(): WriteHints {
    this.#leftHints ??= new WriteHints(this.#deps, this.#operation, (this.#made as MadeVersion).bytes);
    return this.#leftHints;
  }

  #remainingMs(): number {
    return Math.max(1, this.#operation.deadlineMs - this.#deps.env.clock.monotonicMs());
  }
}

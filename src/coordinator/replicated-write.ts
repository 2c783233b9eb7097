/**
 * A write on a node that is a home of its key. This node's replica makes the version and stores it, and at the same time the
 * other homes get it. The caller is answered when this node has stored the version and enough homes have it (`WriteCore`).
 *
 * Every home gets the write, whatever its level. Each home that misses it gets a hint later.
 *
 * If the cluster map changes meanwhile, the same version is sent again to the homes under the new map, and counting begins again.
 */

import { versionsBeside } from '../core/causality/record.ts';
import type { ResponseGroup } from '../core/coordinator/consistency-level.ts';
import { OperationError, type ReplicaFailureReason, unmetLevel } from '../core/coordinator/failure.ts';
import { type FallbackNode, WriteCore } from '../core/coordinator/write-core.ts';
import {
  type CoordinatedWrite,
  failureOfWrite,
  type WrittenVersion,
} from '../core/coordinator/write-outcome.ts';
import type { TypedState } from '../core/crdt/typed-state.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { SharedWait } from '../core/shared-wait.ts';
import type { Deadlines } from '../env/deadlines.ts';
import { EngineError } from '../storage/engine.ts';
import type { WriteOperation, WriteResult } from './operation.ts';
import type { ReadRepair, RepairOutcome } from './read-repair.ts';
import {
  type CoordinatingReplica,
  type CoordinatorParts,
  checkSiblings,
  type MergeResponse,
  type Placed,
} from './replica-client.ts';

/** Where a write goes and what it needs. The coordinator makes a new plan under each cluster map. */
export interface WritePlan {
  readonly placed: Placed;
  readonly groups: readonly ResponseGroup[];
  /** With sloppy hand-off: the nodes that may stand in for homes, best first. */
  readonly fallbacks: readonly NodeId[];
  /** How many nodes could take the write when it arrived. Used in errors. */
  readonly alive: number;
  /** Whether this node may keep the write although it does not own the key. */
  readonly standsIn: boolean;
}

/** The map changed before the write began. Nothing was done. */
export interface MisplacedWrite {
  readonly kind: 'misplaced';
  readonly placed: Placed;
}

/** Hints for homes that miss a write. */
export interface LeftHints {
  /**
   * Keeps in the background what a home missed. `sync`: on stable storage. Otherwise the hint survives only the end of the
   * process.
   */
  missed(
    target: NodeId,
    key: { readonly recordKey: Uint8Array; readonly bucket: Bucket },
    record: Uint8Array,
    sync: boolean,
  ): void;
  /** The newest known mark of a node's store. 0: none is known. */
  markOf(node: NodeId): number;
}

export interface ReplicatedWriteDependencies extends CoordinatorParts {
  /** The plan of a write that has begun, under the present map. */
  readonly planAnew: (operation: WriteOperation) => WritePlan;
  readonly replica: CoordinatingReplica;
  readonly hints: LeftHints;
  readonly repairs: Pick<ReadRepair, 'now' | 'catchUp' | 'later'>;
  /** The writes that wait for this node's disk. */
  readonly storing: SharedWait<ReplicatedWrite>;
  /** The writes that are not decided. */
  readonly deadlines: Deadlines<ReplicatedWrite>;
}

/**
 * What is kept of a version until the write is answered. The record is not kept, because its many objects would burden the
 * garbage collector.
 */
interface MadeVersion extends Pick<WrittenVersion, 'dot' | 'context' | 'bytes' | 'replayed'> {
  /** See `versionsBeside`. */
  readonly versionsHeld: number;
  /** For the answer to an update. Other writes have no state. */
  readonly state: TypedState | undefined;
}

/** A version on its way to the other homes. */
interface SentVersion {
  readonly core: WriteCore;
  /** How long another node may take. */
  readonly timeoutMs: number;
}

type State =
  /** The replica has not begun: it may have to wait before it can make a version. */
  | 'waiting'
  /** The replica makes the version, and the disk is storing it. Meanwhile the other homes get it. */
  | 'storing'
  /** This node has stored the version. The answers of the homes decide. */
  | 'counting'
  | 'decided'
  /**
   * The time was up before this node had stored the version, and the caller was told. If the version exists, it still goes to all
   * homes.
   */
  | 'overdue';

/** How often the write is stored again if its record is found damaged each time. */
const storeAgainTries = 4;
/** The other homes have at least this long to store a record, even if the caller waits less. */
const deliveryMsMin = 1_000;

/**
 * After a failure for one of these reasons, a hint brings the home what it missed. A home whose record is damaged, or that
 * refuses the write, takes only repairs.
 */
export const hintable: ReadonlySet<ReplicaFailureReason> = new Set<ReplicaFailureReason>([
  'not-sent',
  'lost',
  'timed-out',
  'overloaded',
  'storage-failed',
]);

const notSynced = { origin: 'write', sync: false } as const;
const ignored = (): void => {};

/** Every put creates one of these, so sets and lists are made only when a home misses the write. */
export class ReplicatedWrite {
  readonly #deps: ReplicatedWriteDependencies;
  readonly #operation: WriteOperation;
  readonly #sync: boolean;
  readonly #response: PromiseWithResolvers<WriteResult | MisplacedWrite> = Promise.withResolvers();
  #plan: WritePlan;
  #state: State = 'waiting';
  /** The homes that serve by a newer map, while this node waits for that map. */
  #ahead: NodeId[] | undefined;
  /** Set once this node's replica has made the version. */
  #made: MadeVersion | undefined;
  /** Set once the other homes are sent the version. */
  #sent: SentVersion | undefined;
  /** The result of `corruptionOf` when this node had stored the version. */
  #corruption = 0;
  /** Whether a replica reported a corrupt record before this node had stored its own. */
  #isCorruptEarly = false;
  /** Homes for which another node keeps the record, or was asked to. */
  #stoodInFor: Set<NodeId> | undefined;
  /** Homes for which a hint was left. */
  #left: Set<NodeId> | undefined;

  constructor(dependencies: ReplicatedWriteDependencies, operation: WriteOperation, plan: WritePlan) {
    this.#deps = dependencies;
    this.#operation = operation;
    this.#plan = plan;
    this.#sync = operation.durability !== 'buffered';
  }

  /** Rejects with OperationError. */
  run(): Promise<WriteResult | MisplacedWrite> {
    this.#deps.deadlines.add(this, this.#operation.deadlineMs);
    try {
      this.#make();
    } catch (error) {
      this.#fail(error);
    }
    return this.#response.promise;
  }

  /**
   * Makes the version as soon as this node's replica can. `repaired`: what the other homes have answered. Absent: they were not
   * asked.
   */
  #make(repaired?: Pick<RepairOutcome, 'isLost' | 'hasQuorum' | 'attempt'>): void {
    const { replica, lists, storing } = this.#deps;
    const prepared = replica.prepare();
    if (prepared !== undefined) {
      prepared.then(() => this.#make(repaired)).catch((error) => this.#fail(error));
      return;
    }
    // Nothing is awaited from here until the version is queued. If the time is up, or the key was placed by an older map, nothing
    // new is begun.
    if (this.#state === 'overdue') return;
    // After a standstill this may run before the timer of the deadline, and the client may have sent the write to another node.
    if (this.#deps.env.clock.monotonicMs() >= this.#operation.deadlineMs) {
      this.#deps.deadlines.delete(this);
      this.timeIsUp();
      return;
    }
    const { placed } = this.#plan;
    if (!lists.isCurrent(placed)) {
      this.#end({ kind: 'misplaced', placed });
      return;
    }
    this.#state = 'storing';
    const { bucket, recordKey, intent } = this.#operation;
    const key = { recordKey, partition: placed.partition, bucket };
    const options = {
      sync: this.#sync,
      hasAsked: repaired !== undefined,
      hasQuorum: repaired?.hasQuorum === true,
      attempt: repaired?.attempt,
      forgetCorrupt: repaired?.isLost === true,
    };
    const { outcome, stored } = replica.coordinate(key, intent, options);
    if (outcome.kind === 'written') {
      const { dot, context, bytes, replayed, record } = outcome;
      const { state } = record;
      this.#made = { dot, context, bytes, replayed, versionsHeld: versionsBeside(record, dot), state };
      checkSiblings(this.#deps, bucket, recordKey, record);
      if (!replayed) this.#send(this.#made);
      if (stored === undefined) this.#stored(this.#made);
      else storing.add(stored, this);
      return;
    }
    const isBehind = outcome.kind === 'refused' && outcome.why === 'context-not-reached';
    const made =
      repaired === undefined && (outcome.kind === 'damaged' || isBehind)
        ? this.#catchUp(isBehind)
        : this.#reject(outcome, stored);
    made.catch((error) => this.#fail(error));
  }

  /**
   * Catches up with the other homes and tries again. What they hold replaces a damaged record. Whatever only this replica held is
   * lost, and its epochs are never continued. If too few homes answer, the damaged record stays, because they might lack what
   * this replica acknowledged. The write starts from nothing only if all of them hold nothing, because it has to see what they
   * hold.
   */
  async #catchUp(isBehind: boolean): Promise<void> {
    this.#state = 'waiting';
    this.#make(await this.#deps.repairs.catchUp(this.#operation, isBehind));
  }

  /** Rejects with the refusal for the caller, once the state that it reports is on the disk. */
  async #reject(
    outcome: Exclude<CoordinatedWrite, WrittenVersion>,
    stored: Promise<void> | undefined,
  ): Promise<never> {
    await stored;
    throw new OperationError(failureOfWrite(outcome, this.#operation.bucket));
  }

  /** This node's disk has stored the version, or has failed. */
  diskResponded(error: unknown): void {
    try {
      if (error !== undefined) this.#fail(error);
      else this.#stored(this.#made as MadeVersion);
    } catch (unexpected) {
      this.#fail(unexpected);
    }
  }

  #end(result: WriteResult | MisplacedWrite): void {
    this.#deps.deadlines.delete(this);
    this.#response.resolve(result);
  }

  #fail(error: unknown): void {
    this.#deps.deadlines.delete(this);
    if (!(error instanceof EngineError)) {
      this.#response.reject(error);
      return;
    }
    const unstored = { kind: 'storage-failed', begun: this.#made !== undefined, error } as const;
    this.#response.reject(new OperationError(failureOfWrite(unstored, this.#operation.bucket)));
  }

  /**
   * Sends the version to the other homes, even if the caller has given up by now. The version exists, so all its homes must get
   * it.
   */
  #send({ bytes }: MadeVersion): WriteCore {
    const { self, clientOf, lists } = this.#deps;
    const { recordKey, durability } = this.#operation;
    const { placed, groups, fallbacks } = this.#plan;
    const { homes: replicas, learners, layoutVersion } = placed;
    const syncedOnly = durability === 'sync-quorum';
    const down = fallbacks.length === 0 ? fallbacks : lists.down(replicas);
    const core = new WriteCore({ homes: replicas, groups, syncedOnly, fallbacks, down });
    const timeoutMs = Math.max(deliveryMsMin, this.#remainingMs());
    this.#sent = { core, timeoutMs };
    // A node that no longer owns the key drops what it has synced.
    const sync = syncedOnly || (this.#sync && !replicas.includes(self));
    const merge = { origin: 'write', sync } as const;
    for (const node of replicas) {
      if (node === self) continue;
      clientOf(node).merge(
        recordKey,
        bytes,
        merge,
        timeoutMs,
        (response) => this.#responded(core, node, response),
        layoutVersion,
      );
    }
    // If these nodes miss the version, the comparisons for the change of owners bring it.
    for (const node of learners)
      clientOf(node).merge(recordKey, bytes, notSynced, timeoutMs, ignored, layoutVersion);
    this.#decide(core);
    return core;
  }

  #responded(core: WriteCore, replica: NodeId, response: MergeResponse): void {
    if (response.kind === 'merged') {
      core.acknowledged(replica, response.synced);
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
    if (reason === 'record-damaged') this.#corrupt();
    this.#decide(core);
    if (canBeHinted) this.#missed(replica);
  }

  /** A home serves by a newer map. Answers given under two maps must not be counted together. */
  #misplaced(core: WriteCore, replica: NodeId): void {
    if (this.#state === 'decided' || this.#state === 'overdue') {
      this.#missed(replica);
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
      .placeableAnew(this.#plan.placed, this.#operation.deadlineMs)
      .then((isPlaceable) => {
        this.#ahead = undefined;
        if (isPlaceable) this.#sendAnew();
        else for (const each of ahead) this.#missed(each);
      })
      .catch(this.#response.reject);
  }

  /** The version exists, so it goes to its homes under the new map, even if the caller has given up. */
  #sendAnew(): void {
    this.#plan = this.#deps.planAnew(this.#operation);
    const core = this.#send(this.#made as MadeVersion);
    // This node holds the version, whatever the map says.
    if (this.#state !== 'counting') return;
    core.acknowledged(this.#deps.self, this.#sync);
    this.#decide(core);
  }

  /**
   * This node has stored the version. Nothing is answered before, even if the other homes are enough, because a client must be
   * able to read from this node what it wrote through this node.
   */
  #stored(version: MadeVersion): void {
    const { replica, repairs, self } = this.#deps;
    const { bucket, recordKey } = this.#operation;
    this.#corruption = replica.corruptionOf(recordKey);
    // A replayed version is sent again only now, because the first attempt may not have been stored.
    const core = this.#sent?.core ?? this.#send(version);
    this.#state = 'counting';
    if (this.#isCorruptEarly) repairs.later(bucket, recordKey);
    core.acknowledged(self, this.#sync);
    this.#decide(core);
  }

  /** The caller waits no longer. */
  timeIsUp(): void {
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
    const step = core.step();
    if (step.kind === 'wait') {
      // Each answer may arrive at once and decide the write.
      for (const fallbackNode of core.fallbackNodes()) this.#sendToFallback(core, fallbackNode);
      return;
    }
    if (this.#state !== 'counting') return;
    this.#state = 'decided';
    this.#deps.deadlines.delete(this);
    if (step.kind === 'done') this.#succeed(core);
    else this.#response.reject(writeFailure(core, this.#plan.alive));
  }

  #succeed({ acked, synced, hinted }: WriteCore): void {
    const { self, replica } = this.#deps;
    const { recordKey, strength } = this.#operation;
    const { dot, context, bytes, replayed, versionsHeld, state } = this.#made as MadeVersion;
    const { layoutVersion } = this.#plan.placed;
    const result: WriteResult = {
      kind: 'written',
      dot,
      context,
      versionsHeld,
      state,
      report: { achieved: strength, acked, hinted, synced, replayed, coordinator: self, layoutVersion },
    };
    if (replica.corruptionOf(recordKey) === this.#corruption) this.#response.resolve(result);
    else this.#storeAgain(bytes).then(() => this.#response.resolve(result), this.#response.reject);
  }

  /**
   * This node's record was found damaged after it had stored the write, and before the other homes had it. The restored record
   * may lack the write, which this node still counts as stored. Rejects if this node cannot store the write again.
   */
  async #storeAgain(bytes: Uint8Array): Promise<void> {
    const { replica, repairs, clientOf, self, env } = this.#deps;
    const { bucket, recordKey, deadlineMs } = this.#operation;
    const merge = { origin: 'write', sync: this.#sync } as const;
    for (let tries = 0; tries < storeAgainTries; tries++) {
      const { placed } = this.#deps.planAnew(this.#operation);
      const corruption = replica.corruptionOf(recordKey);
      const response = await new Promise<MergeResponse>((resolve) =>
        clientOf(self).merge(recordKey, bytes, merge, this.#remainingMs(), resolve, placed.layoutVersion),
      );
      if (response.kind === 'merged') {
        if (replica.corruptionOf(recordKey) === corruption) return;
        continue;
      }
      if (response.reason !== 'record-damaged') break;
      const { restorable } = await repairs.now(bucket, recordKey, deadlineMs);
      // Too few replicas answer, or they answer too late. More attempts would only keep the client waiting.
      if (!restorable || env.clock.monotonicMs() >= deadlineMs) break;
    }
    const problem =
      'the record of this key was damaged on this node while it was written, and could not be restored in time';
    throw new OperationError({ kind: 'storage-failed', outcome: 'unknown', problem });
  }

  #sendToFallback(core: WriteCore, { fallback, target }: FallbackNode): void {
    const { clientOf, hints } = this.#deps;
    const { bytes } = this.#made as MadeVersion;
    const { timeoutMs } = this.#sent as SentVersion;
    this.#stoodInFor ??= new Set();
    this.#stoodInFor.add(target);
    const { recordKey } = this.#operation;
    const mark = hints.markOf(target);
    clientOf(fallback).keepHint(target, recordKey, bytes, mark, timeoutMs, (response) => {
      if (response.kind === 'stored') core.stoodIn(fallback);
      else {
        core.fallbackFailed(fallback, response.kind === 'full' ? 'overloaded' : response.reason);
        this.#stoodInFor?.delete(target);
      }
      this.#decide(core);
      // This is done even if the home itself has failed by now. A hint for a home that took the record changes nothing there.
      if (response.kind !== 'stored') this.#missed(target);
    });
  }

  /**
   * A home's record is damaged, so the home takes only repairs. A repair reads what the disks hold, so it must begin after this
   * node has stored the write.
   */
  #corrupt(): void {
    const { bucket, recordKey } = this.#operation;
    if (this.#state === 'counting' || this.#state === 'decided') this.#deps.repairs.later(bucket, recordKey);
    else this.#isCorruptEarly = true;
  }

  /** Leaves one hint for a home that has missed the write, or may have, unless another node keeps one or was asked to. */
  #missed(replica: NodeId): void {
    if (this.#stoodInFor?.has(replica) === true || this.#left?.has(replica) === true) return;
    this.#left ??= new Set();
    this.#left.add(replica);
    const { bytes } = this.#made as MadeVersion;
    const { recordKey, bucket } = this.#operation;
    this.#deps.hints.missed(replica, { recordKey, bucket }, bytes, this.#sync);
  }

  #remainingMs(): number {
    return Math.max(1, this.#operation.deadlineMs - this.#deps.env.clock.monotonicMs());
  }
}

function writeFailure({ shortfall, failures }: WriteCore, alive: number): OperationError {
  // The coordinating replica holds the write, whatever the others do.
  return unmetLevel({ outcome: 'unknown', ...shortfall, alive, failures });
}

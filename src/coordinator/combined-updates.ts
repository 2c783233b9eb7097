/**
 * Runs updates, and batches those of a hot key. Updates that arrive while an earlier one is being read or stored are queued. They then
 * share one read, one claim and one record write. Each update keeps its own response, request ID and outcome.
 */

import { canJoin } from '../core/causality/coordinated-update.ts';
import { withState } from '../core/causality/record.ts';
import {
  type AppliedUpdate,
  isUpdate,
  type RewindIntent,
  type UpdateIntent,
} from '../core/causality/write-intent.ts';
import { areSameStrengths, staysLocal } from '../core/consistency-level.ts';
import { updatesMax } from '../core/crdt/typed-state.ts';
import { OperationError } from '../core/failure.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import { SharedWait } from '../core/shared-wait.ts';
import { sleep } from '../env/async.ts';
import { Deadlines } from '../env/deadlines.ts';
import { nameOf } from '../env/key-name.ts';
import { sharesWork } from '../observe/tracing/span.ts';
import { failureOfWrite, type PeerRecords } from '../replica/core/write-outcome.ts';
import { EngineError } from '../storage/engine.ts';
import { ClaimRound, type ClaimRoundDependencies } from './claims/claim-round.ts';
import { type ClaimedRead, claimAndRead, readEarlierAttempt } from './claims/claimed-read.ts';
import type { WriteOperation } from './operation.ts';
import type { CoordinatingReplica } from './replica-client.ts';
import { ReplicatedWrite, type ReplicatedWriteDependencies } from './replicated-write.ts';
import type { WriteEnd, WritePlan } from './write-plan.ts';

export type UpdateOperation = WriteOperation & { readonly intent: UpdateIntent | RewindIntent };

export function isUpdateOperation(operation: WriteOperation): operation is UpdateOperation {
  return isUpdate(operation.intent);
}

type Parts = ReplicatedWriteDependencies & ClaimRoundDependencies;

/** An update that is queued or is part of another update's batch. */
interface WaitingUpdate {
  readonly operation: UpdateOperation;
  readonly plan: WritePlan;
  readonly response: PromiseWithResolvers<WriteEnd>;
  /** Set once the update has been applied as part of a batch. */
  made: AppliedUpdate | undefined;
}

interface BusyKey {
  readonly name: string;
  /** The number of this key's batches that have not reached the disk yet. */
  running: number;
  waiting: WaitingUpdate[];
}

interface Batch {
  readonly operation: UpdateOperation;
  readonly plan: WritePlan;
  /** The other updates that the batch is still responsible for. */
  others: readonly WaitingUpdate[];
  /** The key, until the batch has let its next updates start. */
  key: BusyKey | undefined;
  /** True once the batch may have created a dot. */
  isWritten: boolean;
}

/**
 * The maximum number of updates per batch. A batch must fit in the record's list of recent updates, because other replicas learn
 * request IDs from that list. Otherwise a retry that reaches another replica could be applied twice.
 */
const batchSizeMax = updatesMax;
/**
 * An update can join a batch only if its deadline is at most this much later than the first update's deadline. The whole batch
 * times out at the first update's deadline.
 */
const deadlineSkewMsMax = 500;
/** The random pause before an update claims its request ID again doubles from the first limit to the second. */
const pauseMs = { first: 4, max: 250, inDoubt: 64 };
const none: readonly never[] = [];

export class CombinedUpdates {
  readonly #parts: Parts;
  readonly #partsFor: (operation: WriteOperation) => Parts;
  readonly #keys = new RenewedMap<string, BusyKey>();
  readonly #storing = new SharedWait<Batch>((batch) => this.#leave(batch));
  readonly #deadlines: Deadlines<WaitingUpdate>;

  /**
   * `partsFor` returns the dependencies for one operation. If the operation is sampled, those dependencies
   * record spans.
   */
  constructor(parts: Parts, partsFor: (operation: WriteOperation) => Parts) {
    this.#parts = parts;
    this.#partsFor = partsFor;
    this.#deadlines = new Deadlines(parts.env, (update) => this.#onDeadline(update));
  }

  /** Must be called on a replica of the key. Rejects with OperationError. */
  write(given: UpdateOperation, plan: WritePlan): Promise<WriteEnd> {
    const operation = { ...given, pauses: this.#parts.clusterTime.pauses };
    const name = queueOf(operation);
    let key = this.#keys.get(name);
    if (key === undefined) {
      key = { name, running: 0, waiting: [] };
      this.#keys.set(name, key);
    }
    if (key.running === 0 || !canJoin(operation.intent) || this.#parts.bypass.isBehind)
      return this.#begin(key, operation, plan);
    const update: WaitingUpdate = { operation, plan, response: Promise.withResolvers(), made: undefined };
    key.waiting.push(update);
    this.#deadlines.add(update, operation.deadlineMs);
    if (key.waiting.length >= batchSizeMax) this.#beginNext(key);
    return update.response.promise;
  }

  /** A batch is complete before its read starts, so that every update sees the writes that were acknowledged before it arrived. */
  #begin(key: BusyKey, operation: UpdateOperation, plan: WritePlan): Promise<WriteEnd> {
    key.running++;
    return this.#run({ operation, plan, others: this.#takeWaiting(key, operation), key, isWritten: false });
  }

  #beginNext(key: BusyKey): void {
    const next = key.waiting.shift() as WaitingUpdate;
    const { resolve, reject } = this.#end(next);
    this.#begin(key, next.operation, next.plan).then(resolve, reject);
  }

  /** Runs an update outside its key's queue. */
  #runAlone(operation: UpdateOperation, plan: WritePlan, pausedMs?: number): Promise<WriteEnd> {
    return this.#run({ operation, plan, others: none, key: undefined, isWritten: false }, pausedMs);
  }

  async #run(batch: Batch, pausedMs = 0): Promise<WriteEnd> {
    const { operation, plan, others } = batch;
    const parts = this.#partsFor(operation);
    const intents = [operation.intent, ...others.map((update) => update.operation.intent)];
    const named = intents.filter(({ requestId }) => requestId !== undefined);
    const round = named.length === 0 ? undefined : new ClaimRound(parts, operation, plan, named);
    let claimed: ClaimedRead;
    let isComplete = false;
    try {
      claimed = await claimAndRead(parts, operation, plan, round);
      if (claimed.kind === 'ready') {
        const response = await this.#apply(batch, parts, claimed.read);
        isComplete = response.kind === 'written';
        return response;
      }
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      throw new OperationError(
        failureOfWrite({ kind: 'storage-failed', begun: false, error }, operation.bucket),
      );
    } finally {
      round?.release((intent) => {
        const isMade =
          intent === operation.intent ||
          others.some((other) => other.operation.intent === intent && other.made);
        if (!batch.isWritten || !isMade) return 'abandoned';
        return isComplete ? 'completed' : 'unknown';
      });
      // Only one of the updates may be at fault, so each tries again without the others.
      for (const update of batch.others) {
        const { resolve, reject } = this.#end(update);
        this.#runAlone(update.operation, update.plan).then(resolve, reject);
      }
      // A slow disk would let the next batch start too late.
      this.#leave(batch);
    }
    if (others.length > 0) return await this.#runAlone(operation, plan);
    return await this.#afterLostClaim(batch, parts, claimed, pausedMs);
  }

  /** Replays the attempt that holds the request ID, or waits until that attempt has ended. */
  async #afterLostClaim(
    { operation, plan }: Batch,
    parts: Parts,
    claimed: ClaimedRead,
    pausedMs: number,
  ): Promise<WriteEnd> {
    const { env } = parts;
    // A rival that has just given up releases its claim a moment later.
    if (claimed.kind === 'lost' && (claimed.isInDoubt !== true || pausedMs >= pauseMs.inDoubt))
      throw claimed.error;
    if (claimed.kind === 'misplaced') return { kind: 'misplaced', placed: plan.placed };
    try {
      const read = claimed.kind === 'found' ? await readEarlierAttempt(parts, operation, plan) : undefined;
      if (read !== undefined) return await new ReplicatedWrite(parts, operation, plan).run(read);
    } catch (error) {
      // The attempt exists, so no failure to replay it may say that the update wasn't applied.
      if (!(error instanceof OperationError) || error.failure.kind === 'invalid') throw error;
      const { failure } = error;
      if ('outcome' in failure) throw new OperationError({ ...failure, outcome: 'unknown' });
    }
    if (!parts.lists.isCurrent(plan.placed)) return { kind: 'misplaced', placed: plan.placed };
    const limitMs = Math.min(pauseMs.max, Math.max(pauseMs.first, pausedMs * 2));
    if (env.clock.monotonicMs() + limitMs >= operation.deadlineMs)
      throw new OperationError({ kind: 'expired', outcome: 'unknown' });
    await sleep(env.timers, limitMs * env.random.fraction());
    return await this.#runAlone(operation, plan, limitMs);
  }

  /** Writes the batch as one record. */
  async #apply(batch: Batch, parts: Parts, read: PeerRecords | undefined): Promise<WriteEnd> {
    const { operation, plan } = batch;
    const { replica } = parts;
    let joined: readonly WaitingUpdate[] = none;
    const together: CoordinatingReplica = {
      corruptionOf: (recordKey) => replica.corruptionOf(recordKey),
      mayBeRetry: (...call) => replica.mayBeRetry(...call),
      prepare: () => replica.prepare(),
      coordinate: (key, _intent, options) => {
        const others = batch.others.filter((update) => this.#isInTime(update));
        // A rewind has a context, so it never joins a batch.
        const intents = others.map((update) => update.operation.intent as UpdateIntent);
        const intent = others.length === 0 ? operation.intent : { ...operation.intent, others: intents };
        const queued = replica.coordinate(key, intent, options);
        const { outcome, stored } = queued;
        if (outcome.kind === 'storage-failed') batch.isWritten = outcome.begun;
        if (outcome.kind !== 'written') return queued;
        batch.isWritten = !outcome.replayed;
        const made = outcome.made ?? none;
        for (const [index, update] of others.entries()) update.made = made[index + 1];
        joined = others.filter((update) => update.made !== undefined);
        for (const update of joined) update.operation.span?.set(sharesWork);
        batch.others = batch.others.filter((update) => update.made === undefined);
        if (stored !== undefined) this.#storing.add(stored, batch);
        if (made[0] === undefined) return queued;
        // Respond with the value right after this update was applied, excluding the later updates in the batch.
        return { outcome: { ...outcome, record: withState(outcome.record, made[0].state) }, stored };
      },
    };
    try {
      const response = await new ReplicatedWrite({ ...parts, replica: together }, operation, plan).run(read);
      for (const update of joined) this.#end(update).resolve({ ...response, ...update.made });
      return response;
    } catch (error) {
      for (const update of joined) this.#end(update).reject(error);
      throw error;
    }
  }

  /** Dequeues the updates that can be batched with `first`. */
  #takeWaiting(key: BusyKey, first: UpdateOperation): readonly WaitingUpdate[] {
    if (key.waiting.length === 0 || !canJoin(first.intent)) return none;
    const taken: WaitingUpdate[] = [];
    const left: WaitingUpdate[] = [];
    for (const update of key.waiting) {
      const isTaken = taken.length + 1 < batchSizeMax && areAlike(first, update.operation);
      (isTaken ? taken : left).push(update);
    }
    key.waiting = left;
    return taken;
  }

  #isInTime({ operation: { deadlineMs, gate, pauses } }: WaitingUpdate): boolean {
    const { env, clusterTime } = this.#parts;
    return (
      deadlineMs > env.clock.monotonicMs() && pauses === clusterTime.pauses && gate?.obstacle() === undefined
    );
  }

  /** Starts the key's next batch. It doesn't wait for the key's other batches, because new ones may keep arriving. */
  #leave(batch: Batch): void {
    const { key } = batch;
    if (key === undefined) return;
    batch.key = undefined;
    key.running--;
    if (key.waiting.length > 0) this.#beginNext(key);
    else if (key.running === 0) this.#keys.delete(key.name);
  }

  #onDeadline(update: WaitingUpdate): void {
    const { made, operation, response } = update;
    if (made === undefined) {
      const key = this.#keys.get(queueOf(operation));
      if (key !== undefined) key.waiting = key.waiting.filter((other) => other !== update);
    }
    const outcome = made === undefined ? 'not-applied' : 'unknown';
    response.reject(new OperationError({ kind: 'expired', outcome }));
  }

  /** Stops tracking the update's deadline. The caller must then resolve or reject the returned promise. */
  #end(update: WaitingUpdate): PromiseWithResolvers<WriteEnd> {
    this.#deadlines.delete(update);
    return update.response;
  }
}

/**
 * Names an update's queue. A region's local updates have their own, because any other update may wait for
 * another region. So may a retry, and an update with a context.
 */
function queueOf({ recordKey, strength, intent }: UpdateOperation): string {
  const name = nameOf(recordKey);
  const isLocal = staysLocal(strength) && !intent.isRetry && canJoin(intent);
  // A key's name has one character per byte, so it never contains the separator.
  return isLocal ? `${name}\u0100${strength.region}` : name;
}

/** Returns whether the two updates can be combined into one write. */
function areAlike(first: UpdateOperation, other: UpdateOperation): boolean {
  return (
    first.bucket === other.bucket &&
    first.durability === other.durability &&
    first.handoff === other.handoff &&
    first.intent.isRetry === other.intent.isRetry &&
    first.intent.mayBeRetry === other.intent.mayBeRetry &&
    (first.intent.aloneUntilMicros === undefined) === (other.intent.aloneUntilMicros === undefined) &&
    areSameStrengths(first.strength, other.strength) &&
    other.deadlineMs - first.deadlineMs <= deadlineSkewMsMax
  );
}

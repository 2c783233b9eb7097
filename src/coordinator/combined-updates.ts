/**
 * Updates of a key that arrive while the disk stores an earlier update wait, and are then made together in one record write. So
 * 32 increments of a hot counter can share one write. Each update still has its own answer, request id and outcome.
 */

import { canJoin, type UpdateIntent } from '../core/causality/coordinated-update.ts';
import type { MadeUpdate } from '../core/causality/coordinated-write.ts';
import { withState } from '../core/causality/record.ts';
import { areSameStrengths } from '../core/coordinator/consistency-level.ts';
import { OperationError } from '../core/coordinator/failure.ts';
import type { CoordinatedWrite, Queued } from '../core/coordinator/write-outcome.ts';
import { updatesMax } from '../core/crdt/typed-state.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import { SharedWait } from '../core/shared-wait.ts';
import { Deadlines } from '../env/deadlines.ts';
import { nameOf } from '../env/key-name.ts';
import type { WriteOperation, WriteResult } from './operation.ts';
import type { CoordinatingReplica } from './replica-client.ts';
import {
  type MisplacedWrite,
  ReplicatedWrite,
  type ReplicatedWriteDependencies,
  type WritePlan,
} from './replicated-write.ts';

export type UpdateOperation = WriteOperation & { readonly intent: UpdateIntent };
type Response = WriteResult | MisplacedWrite;

export function isUpdate(operation: WriteOperation): operation is UpdateOperation {
  return 'changes' in operation.intent;
}

/** An update that waits, or that is made together with another one. */
interface WaitingUpdate {
  readonly operation: UpdateOperation;
  readonly plan: WritePlan;
  readonly response: PromiseWithResolvers<Response>;
  /** Set once the update has been made together with another one. */
  made: MadeUpdate | undefined;
}

/** A key with updates that are being stored. */
interface BusyKey {
  readonly name: string;
  /** Record writes with updates that the disk has not taken yet. */
  storing: number;
  waiting: WaitingUpdate[];
}

/**
 * A record lists its last updates with request ids, which is how the other replicas learn of them. If one write had more, a retry
 * through another replica could count twice.
 */
const togetherMax = updatesMax;
/**
 * Updates that are made together are all given up when the first deadline passes. So an update whose deadline is later by more
 * than this is made separately.
 */
const lessPatientMsMax = 500;
const none: readonly never[] = [];

export class CombinedUpdates {
  readonly #parts: ReplicatedWriteDependencies;
  readonly #keys = new RenewedMap<string, BusyKey>();
  readonly #storing = new SharedWait<BusyKey>((key) => {
    key.storing--;
    // Updates that cannot be made together must not wait for the others, because there may always be another one on its way to
    // the disk.
    if (key.waiting.length > 0) this.#beginNext(key);
    else this.#goOn(key);
  });
  readonly #deadlines: Deadlines<WaitingUpdate>;

  constructor(parts: ReplicatedWriteDependencies) {
    this.#parts = parts;
    this.#deadlines = new Deadlines(parts.env, (update) => this.#timeIsUp(update));
  }

  /** Called on a home of the key. Rejects with OperationError. */
  write(operation: UpdateOperation, plan: WritePlan): Promise<Response> {
    const key = this.#keys.get(nameOf(operation.recordKey));
    if (key === undefined || !canJoin(operation.intent)) return this.#begin(operation, plan);
    const update: WaitingUpdate = { operation, plan, response: Promise.withResolvers(), made: undefined };
    key.waiting.push(update);
    this.#deadlines.add(update, operation.deadlineMs);
    if (key.waiting.length >= togetherMax) this.#beginNext(key);
    return update.response.promise;
  }

  /** Makes an update when its turn comes, together with others that wait for the same key. */
  async #begin(operation: UpdateOperation, plan: WritePlan): Promise<Response> {
    let joined: readonly WaitingUpdate[] = none;
    const name = nameOf(operation.recordKey);
    const { replica } = this.#parts;
    const together: CoordinatingReplica = {
      corruptionOf: (recordKey) => replica.corruptionOf(recordKey),
      prepare: () => replica.prepare(),
      coordinate: (key, _intent, options) => {
        const others = this.#takeWaiting(operation);
        const intents = others.map((update) => update.operation.intent);
        const intent = others.length === 0 ? operation.intent : { ...operation.intent, others: intents };
        const queued = this.#coordinate(operation, others, () => replica.coordinate(key, intent, options));
        const { outcome, stored } = queued;
        const made = outcome.kind === 'written' ? (outcome.made ?? none) : none;
        for (const [index, update] of others.entries()) update.made = made[index + 1];
        joined = others.filter((update) => update.made !== undefined);
        this.#follow(operation, others, queued);
        if (outcome.kind !== 'written' || made[0] === undefined) return queued;
        // The client gets the value as it was before the later updates changed it.
        return { outcome: { ...outcome, record: withState(outcome.record, made[0].state) }, stored };
      },
    };
    try {
      const response = await new ReplicatedWrite(
        { ...this.#parts, replica: together },
        operation,
        plan,
      ).run();
      for (const update of joined) this.#end(update).resolve({ ...response, ...update.made });
      return response;
    } catch (error) {
      for (const update of joined) this.#end(update).reject(error);
      throw error;
    } finally {
      // The update may have ended before its turn came.
      const key = this.#keys.get(name);
      if (key !== undefined) this.#goOn(key);
    }
  }

  /** If this throws, none of the updates was made, and the others wait again. */
  #coordinate<Result>(
    operation: UpdateOperation,
    others: readonly WaitingUpdate[],
    coordinate: () => Result,
  ): Result {
    try {
      return coordinate();
    } catch (error) {
      this.#keys.get(nameOf(operation.recordKey))?.waiting.unshift(...others);
      throw error;
    }
  }

  /** Takes the updates that may be made together with this one out of the queue. */
  #takeWaiting(first: UpdateOperation): readonly WaitingUpdate[] {
    const key = this.#keys.get(nameOf(first.recordKey));
    if (key === undefined || key.waiting.length === 0 || !canJoin(first.intent)) return none;
    const nowMs = this.#parts.env.clock.monotonicMs();
    const taken: WaitingUpdate[] = [];
    const left: WaitingUpdate[] = [];
    for (const update of key.waiting) {
      const isInTime = update.operation.deadlineMs > nowMs;
      const isTaken = isInTime && taken.length + 1 < togetherMax && areAlike(first, update.operation);
      (isTaken ? taken : left).push(update);
    }
    key.waiting = left;
    return taken;
  }

  /**
   * Makes later updates wait for the disk. Updates that could not be made with others wait again, and each learns the reason when
   * its own turn comes.
   */
  #follow(
    operation: UpdateOperation,
    others: readonly WaitingUpdate[],
    { outcome, stored }: Queued<CoordinatedWrite>,
  ): void {
    const name = nameOf(operation.recordKey);
    let key = this.#keys.get(name);
    if (outcome.kind === 'written' && stored !== undefined) {
      if (key === undefined) {
        key = { name, storing: 0, waiting: [] };
        this.#keys.set(name, key);
      }
      key.storing++;
      this.#storing.add(stored, key);
    }
    if (key === undefined) return;
    const left = others.filter(({ made }) => made === undefined);
    if (left.length > 0) key.waiting.unshift(...left);
    this.#goOn(key);
  }

  #goOn(key: BusyKey): void {
    if (key.storing > 0) return;
    if (key.waiting.length === 0) this.#keys.delete(key.name);
    else this.#beginNext(key);
  }

  #beginNext(key: BusyKey): void {
    const next = key.waiting.shift() as WaitingUpdate;
    const { resolve, reject } = this.#end(next);
    this.#begin(next.operation, next.plan).then(resolve, reject);
  }

  #timeIsUp(update: WaitingUpdate): void {
    const { made, operation, response } = update;
    if (made === undefined) {
      const key = this.#keys.get(nameOf(operation.recordKey));
      if (key !== undefined) key.waiting = key.waiting.filter((other) => other !== update);
    }
    const outcome = made === undefined ? 'not-applied' : 'unknown';
    response.reject(new OperationError({ kind: 'expired', outcome }));
  }

  /** Another caller answers the client now. */
  #end(update: WaitingUpdate): PromiseWithResolvers<Response> {
    this.#deadlines.delete(update);
    return update.response;
  }
}

/** Whether one write can satisfy what both clients ask for. */
function areAlike(first: UpdateOperation, other: UpdateOperation): boolean {
  return (
    first.bucket === other.bucket &&
    first.durability === other.durability &&
    first.handoff === other.handoff &&
    areSameStrengths(first.strength, other.strength) &&
    other.deadlineMs - first.deadlineMs <= lessPatientMsMax
  );
}

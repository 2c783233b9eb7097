/**
 * Runs two-phase commit over linearizable keys: lock every key, check the leases, commit in the status record, and then resolve the
 * intents. The coordinator stores nothing, so any leader can finish its work. See docs/internals/transactions.md.
 */

import { mapKeyOf } from '../../core/bytes.ts';
import { invalid, OperationError, type StartGate } from '../../core/coordinator/failure.ts';
import type { RequestFingerprint } from '../../core/linearizable/applied-requests.ts';
import type { Attempt, Lease, LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { checkLease, withLeaseExpiry } from '../../core/transaction/lease.ts';
import { slotOf } from '../../core/transaction/status-key.ts';
import {
  type ListedIntent,
  outcomes,
  type Receipt,
  receiptOf,
  receiptsMax,
  type Status,
} from '../../core/transaction/status-record.ts';
import type { Env } from '../../env/env.ts';
import type { KeyStepResult } from '../../gen/kindred/peer/v1/transaction.ts';
import type { LinearizableMetrics } from '../../observe/linearizable-metrics.ts';
import { endAfter, type Span } from '../../observe/tracing/span.ts';
import { type KeyPlan, type KeySteps, readPlan, type StepScope, stateOf } from './key-steps.ts';

export interface TransactionKey {
  readonly recordKey: Uint8Array;
  readonly plan: KeyPlan;
  /** The position of each of the key's checks in the request. */
  readonly checks: readonly number[];
}

export interface Transaction extends StepScope {
  /** No key appears twice. */
  readonly keys: readonly TransactionKey[];
  readonly lease: Lease | undefined;
  /** Prevents the commit if the client has stopped waiting. */
  readonly gate?: Pick<StartGate, 'obstacle'>;
  /** Starts the span for locking a key, if the request is sampled. */
  readonly spanOf?: (recordKey: Uint8Array) => Span | undefined;
}

export type TransactionResult =
  /** See `Receipt` for `outcome`. `stamps` has each key's intent, and is undefined if an earlier call decided the outcome. */
  | { readonly kind: 'decided'; readonly outcome: number; readonly stamps: readonly number[] | undefined }
  /** Nothing was written, because the mutation of the key at position `at` is not allowed. */
  | { readonly kind: 'rejected'; readonly at: number; readonly rejection: Uint8Array }
  /** A commit was sent, and it may or may not take effect. */
  | { readonly kind: 'unknown' };

export interface TransactionCoordinatorDependencies {
  readonly env: Pick<Env, 'clock' | 'random'>;
  readonly steps: KeySteps;
  /** Cleanup counts as an in-flight request, so that it can't pile up and a graceful shutdown waits for it. */
  readonly admission: { extend(): void; leave(bytes: number): void };
  readonly metrics: Pick<LinearizableMetrics, 'transactionRestarted'>;
  readonly onError: (error: unknown) => void;
}

/** What an attempt has learned while holding all of its locks. */
interface Locked {
  readonly locks: readonly KeyStepResult[];
  readonly states: readonly LinearizableRecord[];
  readonly hasLeaseEnded: boolean;
}

const cleanupMsMax = 5_000;

export class TransactionCoordinator {
  readonly #deps: TransactionCoordinatorDependencies;

  constructor(dependencies: TransactionCoordinatorDependencies) {
    this.#deps = dependencies;
  }

  /** Rejects with OperationError only if this call has not applied the transaction and never will. */
  async execute(transaction: Transaction, request: RequestFingerprint): Promise<TransactionResult> {
    const { env, steps } = this.#deps;
    const slot = slotOf(request.id);
    const startedAt = env.clock.wallMicros();
    const endedLeases: Lease[] = [];
    // Every step rejects after the deadline, which ends the loop.
    for (let restarts = 0; ; restarts++) {
      const status = await steps.status(transaction, slot);
      const attempt = { id: env.random.id53(), slot, base: status.sequence, startedAt, restarts };
      const receipt = receiptOf(status, request.id);
      if (receipt !== undefined) {
        this.#finishDecisions(transaction, attempt, status);
        return replayed(receipt, request);
      }
      const locked = await this.#lock(transaction, attempt, endedLeases);
      const result = locked && (await this.#commit(transaction, attempt, locked, request));
      if (result !== undefined) return result;
      await this.#restart(transaction, attempt);
    }
  }

  /** Reads distinct keys at a single instant by locking them. Rejects with OperationError. */
  async read(scope: StepScope, recordKeys: readonly Uint8Array[]): Promise<readonly LinearizableRecord[]> {
    const { env, steps } = this.#deps;
    const keys = recordKeys.map((recordKey) => ({ recordKey, plan: readPlan, checks: [] }));
    const transaction = { ...scope, keys, lease: undefined };
    const startedAt = env.clock.wallMicros();
    const endedLeases: Lease[] = [];
    for (let restarts = 0; ; restarts++) {
      const id = env.random.id53();
      const slot = id % 2 ** 16;
      const attempt = { id, slot, base: (await steps.status(scope, slot)).sequence, startedAt, restarts };
      const locked = await this.#lock(transaction, attempt, endedLeases);
      // A waiter may have broken one lock before another was acquired. It would have had to fence the attempt first.
      if (locked !== undefined && (await steps.status(scope, slot)).sequence === attempt.base) {
        this.#abort(transaction, attempt);
        return locked.states;
      }
      await this.#restart(transaction, attempt);
    }
  }

  /** Returns `undefined` if the attempt must start over. `endedLeases` collects each key's ended lease for the next attempt. */
  async #lock(transaction: Transaction, attempt: Attempt, endedLeases: Lease[]): Promise<Locked | undefined> {
    const { bucket, deadlineMs, keys, spanOf } = transaction;
    const locking = keys.map(({ recordKey, plan }, at) => {
      const span = spanOf?.(recordKey);
      return endAfter(
        span,
        this.#deps.steps.lock({ bucket, deadlineMs, span }, recordKey, attempt, plan, endedLeases[at]),
      );
    });
    try {
      const locks = await Promise.all(locking);
      if (locks.some(({ intentStamp }) => intentStamp === 0)) return undefined;
      return await this.#checkLeases(transaction, attempt, locks, endedLeases);
    } catch (error) {
      // A key that is released while its lock request is still in flight could end up locked.
      for (const [at, key] of keys.entries()) {
        const release = (): void => this.#abort({ ...transaction, keys: [key] }, attempt);
        locking[at]?.then(release, release);
      }
      throw error;
    }
  }

  /** Leases must be read after locking. A lease that is alive now was also alive when the last lock was acquired. */
  async #checkLeases(
    transaction: Transaction,
    attempt: Attempt,
    locks: readonly KeyStepResult[],
    endedLeases: Lease[],
  ): Promise<Locked | undefined> {
    const { lease } = transaction;
    const leaseKeys = await this.#readLeases(transaction, attempt, locks);
    const keyOf = ({ recordKey }: Lease): LinearizableRecord =>
      leaseKeys.get(mapKeyOf(recordKey)) as LinearizableRecord;
    const hasLeaseEnded = lease !== undefined && !checkLease(lease, keyOf(lease)).isAlive;
    if (lease !== undefined && !hasLeaseEnded && keyOf(lease).expiresAt === undefined)
      throw invalid(
        'lease.key',
        'must have a TTL of its own; use a lock, or put the key with a TTL and without a lease',
      );
    const checked = locks.map((lock) => lock.lease && checkLease(lock.lease, keyOf(lock.lease)));
    for (const [at, each] of checked.entries()) if (each?.isAlive === false) endedLeases[at] = each;
    if (!hasLeaseEnded && checked.some((each) => each?.isAlive === false)) return undefined;
    const states = locks.map((lock, at) => withLeaseExpiry(stateOf(lock), { checkedLease: checked[at] }));
    return { locks, states, hasLeaseEnded };
  }

  async #readLeases(
    transaction: Transaction,
    attempt: Attempt,
    locks: readonly KeyStepResult[],
  ): Promise<ReadonlyMap<string, LinearizableRecord>> {
    const leases = new Map<string, Lease>();
    for (const { lease } of [transaction, ...locks])
      if (lease !== undefined) leases.set(mapKeyOf(lease.recordKey), lease);
    // Read a lease key even if this attempt has locked it. The lock may have been broken, and its result would then make a newer
    // lease appear to have ended.
    const { steps } = this.#deps;
    const reads = [...leases].map(
      async ([name, lease]) => [name, await steps.readLease(transaction, lease, attempt)] as const,
    );
    return new Map(await Promise.all(reads));
  }

  /** Returns `undefined` if the attempt was fenced. */
  async #commit(
    transaction: Transaction,
    attempt: Attempt,
    locked: Locked,
    request: RequestFingerprint,
  ): Promise<TransactionResult | undefined> {
    const obstacle = transaction.gate?.obstacle();
    if (obstacle !== undefined) {
      this.#abort(transaction, attempt);
      throw new OperationError(obstacle);
    }
    const outcome = outcomeOf(transaction, locked);
    const at = locked.locks.findIndex(({ rejection }) => rejection !== undefined);
    const rejection = locked.locks[at]?.rejection;
    if (outcome === outcomes.applied && rejection !== undefined) {
      this.#abort(transaction, attempt);
      // Another copy of the request may have committed while this attempt waited for its locks, and so caused the rejection.
      const { sequence } = await this.#deps.steps.status(transaction, attempt.slot);
      return sequence === attempt.base ? { kind: 'rejected', at, rejection } : undefined;
    }
    const stamps = locked.locks.map(({ intentStamp }) => intentStamp);
    const intents = transaction.keys.map(({ recordKey }, index) => ({
      recordKey,
      stamp: stamps[index] as number,
    }));
    // A failed check is recorded too. Otherwise, a delayed copy of the request could succeed after the client saw it fail.
    const commit = { $case: 'commit', value: { ...request, outcome, intents } } as const;
    // Such an attempt applies nothing, so its locks aren't needed while it commits.
    if (outcome !== outcomes.applied) this.#abort(transaction, attempt);
    let status: Status;
    try {
      status = await this.#deps.steps.status(transaction, attempt.slot, attempt, commit);
    } catch (error) {
      if (!(error instanceof OperationError)) throw error;
      this.#settle(transaction, attempt);
      return { kind: 'unknown' };
    }
    if (receiptOf(status, request.id)?.attemptId === attempt.id) {
      this.#finishDecisions(transaction, attempt, status);
      return { kind: 'decided', outcome, stamps };
    }
    if (status.receipts.length < receiptsMax) return undefined;
    this.#abort(transaction, attempt);
    const problem =
      'too many recent transactions have request IDs with the same hash; use random request IDs';
    throw new OperationError({ kind: 'overloaded', retryAfterMs: 1_000, problem });
  }

  /** Releases the locks before the next attempt, which would otherwise wait for them. */
  async #restart(transaction: Transaction, attempt: Attempt): Promise<void> {
    this.#deps.metrics.transactionRestarted();
    await this.#resolve(transaction, attempt, discarded(transaction));
  }

  /** Releases the locks of an attempt that is certain not to be applied. */
  #abort(transaction: Transaction, attempt: Attempt): void {
    this.#cleanUp(transaction, (scope) => this.#resolve(scope, attempt, discarded(transaction)));
  }

  /** Releases the locks of an attempt whose commit got no response. */
  #settle(transaction: Transaction, attempt: Attempt): void {
    this.#cleanUp(transaction, async (scope) => {
      const status = await this.#deps.steps.status(scope, attempt.slot, attempt, {
        $case: 'fence',
        value: true,
      });
      if (status.decisions.some(({ attemptId }) => attemptId === attempt.id))
        this.#finishDecisions(scope, attempt, status);
      else this.#abort(transaction, attempt);
    });
  }

  /** Finishes the attempt's own decision, and also the oldest one, whose coordinator may have crashed. */
  #finishDecisions(within: StepScope, own: Attempt, { decisions }: Status): void {
    for (const { attemptId, intents } of decisions.filter(
      (each, at) => at === 0 || each.attemptId === own.id,
    )) {
      const attempt = { id: attemptId, slot: own.slot, base: 0, startedAt: 0, restarts: 0 };
      this.#cleanUp(within, async (scope) => {
        await this.#resolve(scope, attempt, intents);
        await this.#deps.steps.forget(scope, attempt);
      });
    }
  }

  #resolve(scope: StepScope, attempt: Attempt, intents: readonly ListedIntent[]): Promise<unknown> {
    return Promise.all(
      intents.map(({ recordKey, stamp }) => this.#deps.steps.resolve(scope, recordKey, attempt, stamp)),
    );
  }

  #cleanUp({ bucket }: StepScope, work: (scope: StepScope) => Promise<unknown>): void {
    const { env, admission, onError } = this.#deps;
    admission.extend();
    void work({ bucket, deadlineMs: env.clock.monotonicMs() + cleanupMsMax })
      .catch((error) => {
        // If a key is unavailable, the next request for it resolves its intent.
        if (!(error instanceof OperationError)) onError(error);
      })
      .finally(() => admission.leave(0));
  }
}

function outcomeOf({ keys }: Transaction, { locks, hasLeaseEnded }: Locked): number {
  if (hasLeaseEnded) return outcomes.leaseEnded;
  const failed = locks.flatMap(({ failedCheck }, at) =>
    failedCheck === undefined ? [] : (keys[at]?.checks[failedCheck] as number),
  );
  return failed.length === 0 ? outcomes.applied : outcomes.checkFailed + Math.min(...failed);
}

function replayed({ body, outcome }: Receipt, request: RequestFingerprint): TransactionResult {
  if (body === request.body) return { kind: 'decided', outcome, stamps: undefined };
  const problem =
    'this request ID was already used for a different transaction: use a new ID for each transaction';
  throw invalid('options.request_id', problem, 'request-id-reused');
}

function discarded({ keys }: Transaction): readonly ListedIntent[] {
  return keys.map(({ recordKey }) => ({ recordKey, stamp: 0 }));
}

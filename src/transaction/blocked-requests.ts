/**
 * Serves the requests that find their key locked, held for a reader or attached to a lease. They wait outside `PartitionLead.execute`,
 * so that they don't keep a leader from stepping down. If a lock is held for too long, the leader resolves it from the status record.
 */

import { OperationError } from '../core/failure.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import type { Env, Timer } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import { type KeyRequest, readRequest } from '../linearizable/core/key-request.ts';
import type { Attempt, Intent } from '../linearizable/core/linearizable-record.ts';
import type { AskedKey } from '../linearizable/core/owner-query.ts';
import { type BlockedRequest, notSent, type ServedRequest } from '../linearizable/core/serve-request.ts';
import type { KeyLocks } from '../linearizable/key-locks.ts';
import type { KeyOperation } from '../linearizable/key-operation.ts';
import type { PartitionRegions } from '../linearizable/partition-regions.ts';
import type { LinearizableMetrics } from '../observe/linearizable-metrics.ts';
import { endAfter } from '../observe/tracing/span.ts';
import { abandonedMs, isOlder, lockTimeoutMs } from './core/intent.ts';
import { checkLease, needsLeaseCheck } from './core/lease.ts';
import { ReadHolds } from './core/read-holds.ts';
import { committedStamp } from './core/status-record.ts';
import type { KeySteps, StepScope } from './key-steps.ts';

export interface BlockedRequestsDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly steps: Pick<KeySteps, 'readLease' | 'status' | 'resolve'>;
  readonly regions: Pick<PartitionRegions, 'allowanceMs'>;
  readonly metrics: Pick<LinearizableMetrics, 'intentRecovered'>;
  readonly onError: (error: unknown) => void;
}

interface Waiter {
  /** Set if the request is going to lock the key. */
  readonly locker: Attempt | undefined;
  woken: PromiseWithResolvers<void>;
}

interface Recovery {
  readonly stamp: number;
  readonly dueMs: number;
  readonly timer: Timer;
}

/** A request is sent back after waiting this long, and its sender tries again. A longer silence would get the leader replaced. */
const waitMsMax = 200;
const recoveryMsMax = 5_000;
/** A request that ignores locks and changes nothing, so it only confirms the leader's ballot. */
const confirmation: KeyRequest = {
  ...readRequest,
  step: { kind: 'resolve', attempt: undefined, apply: () => undefined },
};

export class BlockedRequests implements BackgroundService, KeyLocks {
  readonly #deps: BlockedRequestsDependencies;
  readonly #tasks: TaskGroup;
  readonly #waiters = new Map<string, Set<Waiter>>();
  /** A recovery outlives the request that scheduled it, so that clients with short deadlines also get a key unlocked. */
  readonly #recoveries = new Map<string, Recovery>();
  readonly #holds = new ReadHolds();

  constructor(dependencies: BlockedRequestsDependencies) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(dependencies.env.timers, dependencies.onError);
  }

  /** Doesn't wait for recoveries in progress, because the next leader can repeat them. */
  stop(): void {
    void this.#tasks.stop();
  }

  async serve(
    scope: StepScope,
    key: AskedKey,
    blocked: KeyRequest,
    run: (request: KeyRequest) => Promise<ServedRequest | BlockedRequest>,
  ): Promise<ServedRequest> {
    const { env, steps } = this.#deps;
    const { step } = blocked;
    const name = nameOf(key.recordKey);
    const waiter: Waiter = {
      locker: step?.kind === 'lock' ? step.attempt : undefined,
      woken: Promise.withResolvers(),
    };
    const waiters = this.#waiters.get(name) ?? new Set();
    this.#waiters.set(name, waiters.add(waiter));
    let isOver = false;
    const timer = env.timers.after(
      Math.max(0, Math.min(waitMsMax, scope.deadlineMs - env.clock.monotonicMs())),
      () => {
        isOver = true;
        waiter.woken.resolve();
      },
    );
    // An update must not wait for a batch, because the next transaction would lock the key first.
    let request: KeyRequest = { ...blocked, joins: false };
    try {
      while (env.clock.monotonicMs() < scope.deadlineMs) {
        // Start listening before the attempt, because the key can be unlocked before its result arrives.
        waiter.woken = Promise.withResolvers();
        const served = await run(request);
        if (served.kind !== 'blocked') return served;
        const { intent, lease } = served.state;
        if (intent !== undefined) this.#scheduleRecovery(scope, key, intent, step?.attempt);
        if (lease !== undefined && needsLeaseCheck(served.state, request))
          request = { ...request, checkedLease: checkLease(lease, await steps.readLease(scope, lease)) };
        else if (isOver) break;
        else await endAfter(scope.span?.child('wait for lock'), waiter.woken.promise);
      }
    } finally {
      timer.cancel();
      waiters.delete(waiter);
      if (waiters.size === 0) this.#waiters.delete(name);
    }
    // Without this check, a deposed leader would keep requests waiting for an intent that its successor has resolved.
    if (env.clock.monotonicMs() < scope.deadlineMs) await run(confirmation);
    return notSent;
  }

  updateHolds(key: AskedKey, { request: { step }, holdsKey }: KeyOperation): void {
    const { env, regions } = this.#deps;
    if (step?.attempt === undefined) return;
    if (holdsKey === true) {
      const untilMs = env.clock.monotonicMs() + abandonedMs + 2 * regions.allowanceMs(key);
      this.#holds.add(nameOf(key.recordKey), step.attempt, untilMs);
    } else if (step.kind === 'resolve' && !this.#holds.isEmpty) {
      const name = nameOf(key.recordKey);
      this.#holds.remove(name, step.attempt);
      this.#wake(name);
    }
  }

  isHeld({ recordKey }: AskedKey, request: KeyRequest): boolean {
    if (this.#holds.isEmpty) return false;
    return this.#holds.delays(nameOf(recordKey), request, this.#deps.env.clock.monotonicMs());
  }

  unlocked(recordKey: Uint8Array): void {
    if (this.#waiters.size + this.#recoveries.size === 0) return;
    const name = nameOf(recordKey);
    this.#recoveries.get(name)?.timer.cancel();
    this.#recoveries.delete(name);
    this.#wake(name);
  }

  /** Wakes all requests that won't lock the key, and then the oldest transaction. */
  #wake(name: string): void {
    let oldest: Waiter | undefined;
    for (const waiter of this.#waiters.get(name) ?? []) {
      if (waiter.locker === undefined) waiter.woken.resolve();
      else if (oldest?.locker === undefined || isOlder(waiter.locker, oldest.locker)) oldest = waiter;
    }
    oldest?.woken.resolve();
  }

  #scheduleRecovery(
    { bucket }: StepScope,
    key: AskedKey,
    { attempt, stamp }: Intent,
    waiter: Attempt | undefined,
  ): void {
    const { env, regions } = this.#deps;
    const name = nameOf(key.recordKey);
    const delayMs = lockTimeoutMs(attempt, waiter, regions.allowanceMs(key));
    const dueMs = env.clock.monotonicMs() + delayMs;
    const scheduled = this.#recoveries.get(name);
    if (scheduled?.stamp === stamp && scheduled.dueMs <= dueMs) return;
    scheduled?.timer.cancel();
    const timer = this.#tasks.after(delayMs, async () => {
      try {
        await this.#recover({ bucket, deadlineMs: env.clock.monotonicMs() + recoveryMsMax }, key, attempt);
      } catch (error) {
        // If a key is unavailable, the next blocked request schedules another recovery.
        if (!(error instanceof OperationError)) throw error;
      } finally {
        if (this.#recoveries.get(name)?.timer === timer) this.#recoveries.delete(name);
      }
    });
    this.#recoveries.set(name, { stamp, dueMs, timer });
  }

  async #recover(scope: StepScope, { recordKey }: AskedKey, attempt: Attempt): Promise<void> {
    const { steps, metrics } = this.#deps;
    const status = await steps.status(scope, attempt.slot, attempt, { $case: 'fence', value: true });
    const stamp = committedStamp(status, attempt, recordKey);
    await steps.resolve(scope, recordKey, attempt, stamp);
    metrics.intentRecovered(stamp === 0 ? 'aborted' : 'committed');
  }
}

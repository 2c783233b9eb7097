/**
 * Serves the requests that find their key locked, held for a reader or attached to a lease. They wait outside `PartitionLead.execute`,
 * so that they don't keep a leader from stepping down. Transactions get a key in the order of their age, as in CockroachDB's lock
 * table, so they rarely deadlock. All of this state is in memory, and safety depends on none of it.
 */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../core/identity.ts';
import type { Attempt } from '../core/linearizable/linearizable-record.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Timer } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import { abandonedMs, isOlder } from '../linearizable/core/intent.ts';
import { type KeyRequest, readRequest } from '../linearizable/core/key-request.ts';
import { checkLease, needsLeaseCheck } from '../linearizable/core/lease.ts';
import { type BlockedRequest, notSent, type ServedRequest } from '../linearizable/core/serve-request.ts';
import type { KeyLocks } from '../linearizable/key-locks.ts';
import type { KeyOperation } from '../linearizable/key-operation.ts';
import { endAfter } from '../observe/tracing/span.ts';
import { ReadHolds } from './core/read-holds.ts';
import type { KeySteps, LockTable, StepScope } from './key-steps.ts';
import { LockRecovery, type LockRecoveryDependencies } from './lock-recovery.ts';

export interface BlockedRequestsDependencies extends LockRecoveryDependencies {
  readonly steps: LockRecoveryDependencies['steps'] & Pick<KeySteps, 'readLease'>;
}

interface Waiter {
  readonly attempt: Attempt | undefined;
  /** Set if the request is going to lock the key. */
  readonly locker: Attempt | undefined;
  woken: PromiseWithResolvers<void>;
  isCanceled: boolean;
  /** Set after a lock request was sent back. It keeps its place in line until it returns, or until this timer fires. */
  absence: Timer | undefined;
}

interface Holder {
  readonly attempt: Attempt;
  readonly coordinator: NodeId | undefined;
}

/** A request is sent back after waiting this long, and its sender tries again. A longer silence would get the leader replaced. */
const waitMsMax = 200;
const absenceMsMax = 200;
/** A leader that is deposed never sees its locks released, so the oldest holders are forgotten above this number. */
const holdersMax = 50_000;
/** A request that ignores locks and changes nothing, so it only confirms the leader's ballot. */
const confirmation: KeyRequest = {
  ...readRequest,
  step: { kind: 'resolve', attempt: undefined, apply: () => undefined },
};

export class BlockedRequests implements BackgroundService, KeyLocks, LockTable {
  readonly #deps: BlockedRequestsDependencies;
  readonly #recovery: LockRecovery;
  readonly #waiters = new Map<string, Set<Waiter>>();
  readonly #holders = new RenewedMap<string, Holder>();
  readonly #holds = new ReadHolds();

  constructor(dependencies: BlockedRequestsDependencies) {
    this.#deps = dependencies;
    this.#recovery = new LockRecovery(dependencies);
  }

  stop(): void {
    this.#recovery.stop();
    for (const waiters of this.#waiters.values()) for (const { absence } of waiters) absence?.cancel();
  }

  async serve(
    scope: StepScope,
    key: AskedKey,
    blocked: KeyRequest,
    run: (request: KeyRequest) => Promise<ServedRequest | BlockedRequest>,
  ): Promise<ServedRequest> {
    const { env, steps, regions } = this.#deps;
    const { step } = blocked;
    const name = nameOf(key.recordKey);
    const waiter = this.#enqueue(name, blocked);
    const untilMs = Math.min(scope.deadlineMs, step?.waitsUntilMs ?? scope.deadlineMs);
    const hasTime = (): boolean => env.clock.monotonicMs() < untilMs;
    let isOver = false;
    let confirmationStartMs = 0;
    let roundTripMs = 0;
    const endWait = (): void => {
      isOver = true;
      roundTripMs = env.clock.monotonicMs() - confirmationStartMs;
      waiter.woken.resolve();
    };
    // Without this check, a deposed leader would keep requests waiting for an intent that its successor has resolved.
    let confirming: Promise<unknown> | undefined;
    const confirm = (): Promise<unknown> =>
      (confirming ??= env.clock.monotonicMs() < scope.deadlineMs ? run(confirmation) : Promise.resolve());
    const allowanceMs = waiter.locker === undefined ? 0 : regions.allowanceMs(key);
    const waitMs = Math.min(waitMsMax + allowanceMs / 2, untilMs - env.clock.monotonicMs());
    // The request can still get the key during the confirmation.
    const timer = env.timers.after(Math.max(0, waitMs), () => {
      confirmationStartMs = env.clock.monotonicMs();
      void confirm().then(endWait, endWait);
    });
    // An update must not wait for a batch, because the next transaction would lock the key first.
    let request: KeyRequest = { ...blocked, joins: false };
    let willReturn = false;
    try {
      while (hasTime() && !waiter.isCanceled) {
        // Start listening before the attempt, because the key can be unlocked before its result arrives.
        waiter.woken = Promise.withResolvers();
        const served = await run(request);
        if (served.kind !== 'blocked') return served;
        const { intent, lease } = served.state;
        if (intent !== undefined) {
          const holder = this.#holders.get(name);
          const coordinator = holder?.attempt.id === intent.attempt.id ? holder.coordinator : undefined;
          this.#recovery.blocked(scope, key, intent, coordinator, waiter.attempt);
        }
        if (lease !== undefined && needsLeaseCheck(served.state, request))
          request = { ...request, checkedLease: checkLease(lease, await steps.readLease(scope, lease)) };
        else if (isOver) break;
        else await endAfter(scope.span?.child('wait for lock'), waiter.woken.promise);
      }
      willReturn = waiter.locker !== undefined && hasTime() && !waiter.isCanceled;
    } finally {
      timer.cancel();
      // The confirmation has measured a round trip. A request that lost its place on every return would starve.
      const absenceMs = absenceMsMax + Math.max(allowanceMs, 2 * Math.min(roundTripMs, abandonedMs));
      if (willReturn) waiter.absence = env.timers.after(absenceMs, () => this.#dequeue(name, waiter));
      else this.#dequeue(name, waiter);
    }
    await confirm();
    return notSent;
  }

  updateHolds(key: AskedKey, { request: { step }, holdsKey }: KeyOperation): void {
    const { env, regions } = this.#deps;
    if (step?.attempt === undefined) return;
    if (holdsKey === true) {
      const untilMs = env.clock.monotonicMs() + abandonedMs + 2 * regions.allowanceMs(key);
      this.#holds.add(nameOf(key.recordKey), step.attempt, untilMs);
      return;
    }
    if (step.kind !== 'resolve' || (this.#waiters.size === 0 && this.#holds.isEmpty)) return;
    const name = nameOf(key.recordKey);
    for (const waiter of this.#waiters.get(name) ?? []) {
      if (waiter.locker?.id !== step.attempt.id) continue;
      waiter.isCanceled = true;
      waiter.woken.resolve();
      this.#dequeue(name, waiter);
    }
    if (this.#holds.isEmpty) return;
    this.#holds.remove(name, step.attempt);
    this.#wake(name);
  }

  isHeld({ recordKey }: AskedKey, request: KeyRequest): boolean {
    if (this.#waiters.size === 0 && this.#holds.isEmpty) return false;
    const name = nameOf(recordKey);
    const locker = request.step?.kind === 'lock' ? request.step.attempt : undefined;
    if (locker !== undefined) {
      // The holder resends its request if the response was lost.
      if (this.#holders.get(name)?.attempt.id === locker.id) return false;
      // Older reads go first too, or a transaction that has yielded to one would lock the key again before the read has run.
      for (const { attempt } of this.#waiters.get(name) ?? [])
        if (attempt !== undefined && isOlder(attempt, locker)) return true;
    }
    return this.#holds.delays(name, request, this.#deps.env.clock.monotonicMs());
  }

  locked(recordKey: Uint8Array, attempt: Attempt, coordinator: NodeId | undefined): void {
    const name = nameOf(recordKey);
    if (this.#holders.size >= holdersMax) {
      const [oldest] = this.#holders.keys();
      this.#holders.delete(oldest as string);
    }
    this.#holders.set(name, { attempt, coordinator });
    this.#endAbsence(name, attempt);
  }

  unlocked(recordKey: Uint8Array): void {
    const name = nameOf(recordKey);
    this.#holders.delete(name);
    this.#recovery.unlocked(name);
    this.#wake(name);
  }

  isBehindOlder(recordKey: Uint8Array, attempt: Attempt): boolean {
    const name = nameOf(recordKey);
    const holder = this.#holders.get(name);
    if (holder !== undefined && !isOlder(holder.attempt, attempt)) return false;
    return [...(this.#waiters.get(name) ?? [])].some((waiter) => waiter.attempt?.id === attempt.id);
  }

  youngestWaiter(recordKey: Uint8Array): number {
    let startedAt = 0;
    if (this.#waiters.size === 0) return startedAt;
    for (const { locker } of this.#waiters.get(nameOf(recordKey)) ?? [])
      startedAt = Math.max(startedAt, locker?.startedAt ?? 0);
    return startedAt;
  }

  #enqueue(name: string, { step }: KeyRequest): Waiter {
    const waiter: Waiter = {
      attempt: step?.attempt,
      locker: step?.kind === 'lock' ? step.attempt : undefined,
      woken: Promise.withResolvers(),
      isCanceled: false,
      absence: undefined,
    };
    this.#waiters.set(name, (this.#waiters.get(name) ?? new Set()).add(waiter));
    if (waiter.locker !== undefined) this.#endAbsence(name, waiter.locker);
    return waiter;
  }

  #dequeue(name: string, waiter: Waiter): void {
    const waiters = this.#waiters.get(name);
    waiter.absence?.cancel();
    if (waiters?.delete(waiter) !== true) return;
    if (waiters.size === 0) this.#waiters.delete(name);
    // The next transaction either takes the key, or finds its new lock and has it watched.
    else if (waiter.attempt !== undefined) this.#nextLocker(name)?.woken.resolve();
  }

  #endAbsence(name: string, { id }: Attempt): void {
    for (const waiter of this.#waiters.get(name) ?? [])
      if (waiter.absence !== undefined && waiter.locker?.id === id) this.#dequeue(name, waiter);
  }

  /** Wakes all requests that won't lock the key, and then the oldest transaction. */
  #wake(name: string): void {
    for (const waiter of this.#waiters.get(name) ?? [])
      if (waiter.locker === undefined) waiter.woken.resolve();
    this.#nextLocker(name)?.woken.resolve();
  }

  #nextLocker(name: string): Waiter | undefined {
    let oldest: Waiter | undefined;
    for (const waiter of this.#waiters.get(name) ?? []) {
      if (waiter.locker === undefined) continue;
      if (oldest?.locker === undefined || isOlder(waiter.locker, oldest.locker)) oldest = waiter;
    }
    return oldest;
  }
}

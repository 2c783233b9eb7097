/**
 * The lease protocol behind locks: how to acquire a key that expires, and how to keep it alive. `kindred lock` runs this module on
 * its own transport, so the module must not import gRPC or generated code.
 *
 * The holder relies only on its own monotonic clock. It considers the lease valid for `ttlMs` after it sent its last successful
 * write. The key expires later than the lease, because the servers start the TTL only when that write arrives.
 */

import { randomUUID } from 'node:crypto';
import { backoffMs } from './backoff.ts';
import { pause, resolvedOrAborted, startTimer } from './waiting.ts';

/**
 * The outcome of a write by the lease holder. `refused` means that the lease is lost. `failed` means that the outcome is unknown.
 */
export type HolderWrite = 'done' | 'refused' | 'failed';

/** A request that failed. */
export interface LeaseFailure extends Error {
  readonly reason: string | undefined;
}

/** The requests that a lease sends for its key. The implementation remembers the request ID and the context of the last put. */
export interface LeaseKey<Failure extends LeaseFailure> {
  /** Writes the key if it is absent. A retry must reuse the request ID of the previous put. `waiterId` is empty in a last attempt. */
  put(isRetry: boolean, waiterId: string): Promise<'applied' | 'replayed' | 'held'>;
  /**
   * Waits in the lock's queue, or leaves it. Resolves with false if `signal` is aborted or the call fails, as it does on a server
   * without queues.
   */
  waitForTurn(waiterId: string, signal: AbortSignal, leave: boolean): Promise<boolean>;
  /**
   * Extends the key's TTL. While the lease is being acquired, `renewal` is omitted and this method may throw. During a renewal, it
   * never throws and reports errors through its return value.
   */
  touch(renewal?: { readonly timeoutMs: number; readonly signal: AbortSignal }): Promise<HolderWrite>;
  /** Reports whether the failed write may have been applied. */
  isUncertain(failure: Failure): boolean;
  /** Reports whether the error may be caused by a temporary condition: a node restart, a leader change or an overload. */
  isTransient(error: unknown, isFirstTry: boolean): error is Failure;
}

export interface AcquireOptions<Failure> {
  readonly ttlMs: number;
  /** How long to keep trying. */
  readonly waitMs: number;
  readonly signal?: AbortSignal | undefined;
  /**
   * If true and the put that acquired the lease was slow, the lease is renewed before it is returned. Use this if the caller needs
   * most of the TTL to remain.
   */
  readonly renewsSlowPut?: boolean;
  /** Called when transient failures begin, once per run of consecutive failures. Not called after `waitMs` has elapsed. */
  readonly onFailing?: (failure: Failure) => void;
  /** Called if the first attempt finds that another client holds the key, and the wait continues. */
  readonly onHeld?: () => void;
}

/** The result when the lease could not be acquired before the wait ended. */
export interface NotAcquired<Failure> {
  /** Why the last attempt failed. Undefined if another client held the key. */
  readonly failure: Failure | undefined;
  /** True if one of the puts may have been applied. */
  readonly isUncertain: boolean;
  readonly tries: number;
}

/** The fraction of the TTL after which a lease is renewed. A second renewal starts after twice as long. */
const renewAfter = 0.3;
/** A TTL can be longer than the longest timeout. */
const renewalMsMax = 60_000;
const timerErrorMs = 5;
/** How long a waiter tries to leave the queue. If that fails, its place times out. */
const leaveMsMax = 250;

/** A lease that has been acquired. It expires unless `keep` is running. */
export class Lease {
  readonly ttlMs: number;
  readonly #key: Pick<LeaseKey<LeaseFailure>, 'touch'>;
  /** When the last successful put or touch was sent. */
  #renewedMs: number;

  constructor(key: Pick<LeaseKey<LeaseFailure>, 'touch'>, ttlMs: number, sentMs: number) {
    this.ttlMs = ttlMs;
    this.#key = key;
    this.#renewedMs = sentMs;
  }

  /** The time at which the lease expires unless it is renewed, as a `performance.now()` timestamp. */
  get expiresAtMs(): number {
    return this.#renewedMs + this.ttlMs;
  }

  /** Keeps renewing the lease until `signal` is aborted, the lease is lost, or the lease is within `marginMs` of expiring. */
  async keep(signal: AbortSignal, marginMs = 0, onRenewed?: () => void): Promise<void> {
    const intervalMs = this.ttlMs * renewAfter;
    const ended = new AbortController();
    const either = AbortSignal.any([signal, ended.signal]);
    /** Renews the lease whenever its last renewal is `ageMs` old. */
    const renewAt = async (ageMs: number): Promise<void> => {
      for (let retryMs = 0; !either.aborted; ) {
        const sentMs = performance.now();
        const leftMs = this.expiresAtMs - marginMs - sentMs;
        if (leftMs <= 0) return;
        const waitMs = Math.max(this.#renewedMs + ageMs, retryMs) - sentMs;
        if (waitMs > 0) {
          await pause(Math.min(waitMs, leftMs), either);
          continue;
        }
        // A node gives up before the timeout, so the timeout must outlast the lease. The signal ends the call.
        const touch = this.#key.touch({ timeoutMs: Math.min(2 * leftMs, renewalMsMax), signal: either });
        const outcome = await resolvedOrAborted(touch, either, leftMs);
        if (outcome === 'refused') return;
        retryMs = performance.now() + intervalMs / 10;
        // Renewals can overlap, so an older one may end last.
        if (outcome !== 'done' || sentMs < this.#renewedMs) continue;
        this.#renewedMs = sentMs;
        onRenewed?.();
      }
    };
    // A slow renewal may still succeed, so it isn't canceled. If it takes too long, a second one starts alongside it.
    await Promise.race([renewAt(intervalMs), renewAt(2 * intervalMs)]);
    ended.abort();
  }
}

/** Waits until the key is free and acquires it. Retries transient failures and throws all other errors. */
export async function acquireLease<Failure extends LeaseFailure>(
  key: LeaseKey<Failure>,
  {
    ttlMs,
    waitMs,
    signal = new AbortController().signal,
    renewsSlowPut,
    onFailing,
    onHeld,
  }: AcquireOptions<Failure>,
): Promise<Lease | NotAcquired<Failure>> {
  let waitUntilMs = performance.now() + waitMs;
  let waiterId = waitMs > 0 ? randomUUID() : '';
  /** True if an earlier put may have acquired the key. A retry with the same request ID reveals whether it did. */
  let isUncertain = false;

  async function tryOnce(): Promise<Lease | undefined> {
    const isRetry = isUncertain;
    const putSentMs = performance.now();
    const put = await key.put(isRetry, waiterId).catch((failure: Failure) => {
      isUncertain = failure.reason !== 'REQUEST_FORGOTTEN' && (isRetry || key.isUncertain(failure));
      throw failure;
    });
    isUncertain = put !== 'held';
    if (put === 'held') return undefined;
    const nowMs = performance.now();
    const isSlow = renewsSlowPut === true && nowMs >= putSentMs + ttlMs * renewAfter;
    if (put === 'applied' && !isRetry && !isSlow) return new Lease(key, ttlMs, putSentMs);
    // If the put was retried or slow, the lease may have expired by now. Renew it to confirm that it is still held.
    const touch = await key.touch();
    isUncertain = touch === 'failed';
    return touch === 'done' ? new Lease(key, ttlMs, nowMs) : undefined;
  }

  async function waitForTurn(withinMs: number): Promise<boolean> {
    const ended = new AbortController();
    const timer = startTimer(() => {
      // A timer can fire slightly early. The next attempt must be the last one, or it would join the queue again.
      waitUntilMs -= timerErrorMs;
      ended.abort();
    }, withinMs);
    try {
      return await key.waitForTurn(waiterId, AbortSignal.any([signal, ended.signal]), false);
    } finally {
      clearTimeout(timer);
    }
  }

  /** Canceling the stream isn't enough, because a waiter has none during a put or once its turn has come. */
  async function leave(): Promise<void> {
    if (waiterId !== '') await key.waitForTurn(waiterId, AbortSignal.timeout(leaveMsMax), true);
    waiterId = '';
  }

  let wasFailing = false;
  for (let tries = 1; ; tries++) {
    if (performance.now() >= waitUntilMs) await leave();
    let failure: Failure | undefined;
    try {
      const lease = await tryOnce();
      if (lease !== undefined) return lease;
    } catch (error) {
      // The canceled put may have acquired the lock, so its release must not wait for this call.
      if (signal.aborted) void leave();
      if (!key.isTransient(error, tries === 1)) throw error;
      failure = error;
    }
    const leftMs = waitUntilMs - performance.now();
    if (leftMs <= 0) {
      await leave();
      return { failure, isUncertain, tries };
    }
    if (failure !== undefined && !wasFailing) onFailing?.(failure);
    if (failure === undefined && tries === 1) onHeld?.();
    wasFailing = failure !== undefined;
    if (failure === undefined && (await waitForTurn(leftMs))) continue;
    await pause(Math.min(waitUntilMs - performance.now(), backoffMs(tries, Math.random())), signal);
  }
}

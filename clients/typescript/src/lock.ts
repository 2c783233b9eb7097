/**
 * Locks: a key that whoever holds the lock has put, and keeps alive. It expires when its holder is gone.
 *
 * No clock of another machine counts: the holder stops working `ttlMs` after it sent the last touch that succeeded, and the
 * key expires later than that, because the servers count from when that touch came.
 */

import { hostname } from 'node:os';
import { backoffMs } from './backoff.ts';
import type { Client } from './client.ts';
import { type CompareResult, exact } from './condition.ts';
import type { Context } from './context.ts';
import { ArgumentRefused, KindredError, ownDetail } from './error.ts';
import { pause } from './waiting.ts';

/** How to take a lock. */
export interface LockOptions {
  /** After how many milliseconds others get the lock of a holder that is gone. Default: 10,000. */
  readonly ttlMs?: number | undefined;
  /** How many milliseconds to wait for others, including through node restarts. 0: one try. Default: until `signal` is aborted. */
  readonly waitMs?: number | undefined;
  /** Who holds the lock, for people to read. Default: the host's name and the process's id. */
  readonly holder?: string | undefined;
  /** Ends the waiting. A lock that is held already stays so. */
  readonly signal?: AbortSignal | undefined;
}

/** What a lock needs of a client. */
export type LockClient = Pick<Client, 'putIfAbsent' | 'touch' | 'delete'>;

const TTL_MS_DEFAULT = 10_000;
/** A touch is sent after this part of the time that the lock still has, so that two may fail. */
const TOUCH_AFTER = 0.3;
const neverAborted = new AbortController().signal;

interface Holding {
  readonly client: LockClient;
  readonly bucket: string;
  readonly name: string;
  readonly ttlMs: number;
  /** The longest time for one operation. */
  readonly timeoutMs: number;
  readonly context: Context;
}

/**
 * A lock that is held until it is released or lost. Give the `token` to whatever the lock protects, and let that refuse any token
 * smaller than one it has seen: a process that stood still does not know yet that its time is over.
 */
export class Lock {
  readonly name: string;
  /** Greater than that of every earlier holder. */
  readonly token: number;
  readonly #holding: Holding;
  readonly #ended = new AbortController();
  /** By the clock of `performance.now()`. */
  #heldUntilMs: number;
  #released: Promise<void> | undefined;

  /** Use `Client.lock`. */
  constructor(holding: Holding, token: number, sentMs: number) {
    this.name = holding.name;
    this.token = token;
    this.#holding = holding;
    this.#heldUntilMs = sentMs + holding.ttlMs;
    void this.#keep(sentMs);
  }

  /** Aborted when the lock is lost or released: give it to the work that needs the lock. */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  /** Whether nobody else can hold the lock at this moment. */
  get isHeld(): boolean {
    return !this.signal.aborted && performance.now() < this.#heldUntilMs;
  }

  /** Lets others have the lock. Harmless if it was lost. If it fails, the lock frees itself after `ttlMs`. */
  release(): Promise<void> {
    this.#released ??= this.#release();
    return this.#released;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  async #release(): Promise<void> {
    this.#ended.abort();
    const { client, bucket, name, context, timeoutMs } = this.#holding;
    try {
      await client.delete(bucket, name, { ...exact, context, timeoutMs });
    } catch (error) {
      if (!isOver(error)) throw error;
    }
  }

  /** Touches the key in time, again and again, until the lock is released or lost. */
  async #keep(acquiredMs: number): Promise<void> {
    const { ttlMs } = this.#holding;
    const intervalMs = ttlMs * TOUCH_AFTER;
    let nextMs = acquiredMs + intervalMs;
    for (;;) {
      await pause(Math.min(nextMs, this.#heldUntilMs) - performance.now(), this.signal);
      if (this.signal.aborted) return;
      const sentMs = performance.now();
      const leftMs = this.#heldUntilMs - sentMs;
      const touched = leftMs > 0 ? await this.#touch(Math.min(intervalMs, leftMs)) : 'refused';
      if (touched === 'refused') this.#ended.abort(new Error(`the lock "${this.name}" is lost`));
      if (touched === 'done') this.#heldUntilMs = sentMs + ttlMs;
      nextMs = touched === 'done' ? sentMs + intervalMs : performance.now() + intervalMs / 10;
    }
  }

  async #touch(timeoutMs: number): Promise<'done' | 'refused' | 'failed'> {
    const { client, bucket, name, ttlMs, context } = this.#holding;
    try {
      const options = { ...exact, ttlMs, context, timeoutMs, signal: this.signal };
      return (await client.touch(bucket, name, options)).applied ? 'done' : 'refused';
    } catch (error) {
      // No attempt: the client was closed, and can touch nothing any more.
      return isOver(error) || (error as KindredError).attempts === 0 ? 'refused' : 'failed';
    }
  }
}

/** Waits until the lock is free and acquires it. Transient failures don't end the wait. Throws KindredError. */
export async function acquireLock(
  client: LockClient,
  bucket: string,
  name: string,
  options: LockOptions,
  timeoutMs: number,
): Promise<Lock> {
  const { ttlMs = TTL_MS_DEFAULT, waitMs = Number.POSITIVE_INFINITY, signal } = options;
  const { holder = `${hostname()} ${process.pid}` } = options;
  if (!(ttlMs > 0)) throw new ArgumentRefused('ttl', 'must be more than zero').toError(true);
  // An answer that comes when the lock has expired is of no use.
  const call = { timeoutMs: Math.min(timeoutMs, ttlMs), signal };
  const waitUntilMs = performance.now() + waitMs;
  const holding = { client, bucket, name, ttlMs, timeoutMs: call.timeoutMs };
  /** The failure of a put that may have acquired the lock. Retrying with its request ID finds out. */
  let unresolved: KindredError | undefined;

  async function tryOnce(): Promise<Lock | CompareResult> {
    let sentMs = performance.now();
    const put = { ...call, ttlMs, returnCurrent: true, requestId: unresolved?.requestId };
    const taken = await client.putIfAbsent(bucket, name, holder, put).catch((error: KindredError) => {
      if (error.reason === 'REQUEST_FORGOTTEN') unresolved = undefined;
      else if (error.outcome === 'UNKNOWN') unresolved = error;
      throw error;
    });
    let isHeld = taken.applied;
    if (taken.applied && (taken.report.replayed || unresolved !== undefined)) {
      // The lease may have started with an earlier put, and may have ended since.
      sentMs = performance.now();
      isHeld = await isStillHeld(
        client.touch(bucket, name, { ...exact, ...call, ttlMs, context: taken.context }),
      );
    }
    unresolved = undefined;
    return isHeld ? new Lock({ ...holding, context: taken.context }, taken.revision, sentMs) : taken;
  }

  for (let tries = 1; ; tries++) {
    const result = await tryOnce().catch((error: unknown) => {
      if (error instanceof KindredError && isWorthWaiting(error, tries === 1)) return error;
      throw error;
    });
    if (result instanceof Lock) return result;
    const leftMs = waitUntilMs - performance.now();
    if (leftMs <= 0)
      throw result instanceof KindredError ? (unresolved ?? result) : heldByOther(name, result, tries);
    await pause(Math.min(leftMs, backoffMs(tries, Math.random())), signal ?? neverAborted);
  }
}

/** Whether a node restart, a leader change or an overload can cause this failure. */
function isWorthWaiting({ code, reason, detail, outcome }: KindredError, isFirstTry: boolean): boolean {
  const isUnavailable = code === 'UNAVAILABLE' || code === 'DEADLINE_EXCEEDED';
  if (detail !== undefined)
    return isUnavailable || code === 'ABORTED' || reason === 'NODE_OVERLOADED' || reason === 'DISK_FULL';
  // If the first try reaches no node, the address or the TLS settings are probably wrong.
  if (isFirstTry) return isUnavailable && outcome === 'UNKNOWN';
  return isUnavailable || code === 'INTERNAL' || code === 'UNKNOWN';
}

async function isStillHeld(touch: Promise<{ readonly applied: boolean }>): Promise<boolean> {
  try {
    return (await touch).applied;
  } catch (error) {
    if (isOver(error)) return false;
    throw error;
  }
}

/** Whether somebody has written the key since: the lock is no longer the holder's. */
function isOver(error: unknown): boolean {
  return (
    error instanceof KindredError && (error.reason === 'CONFLICT' || error.reason === 'REQUEST_FORGOTTEN')
  );
}

function heldByOther(name: string, taken: CompareResult, attempts: number): KindredError {
  const { context } = taken;
  const by = !taken.applied && taken.current?.state === 'found' ? ` by ${taken.current.value.text()}` : '';
  return new KindredError(`the lock "${name}" is held${by}`, {
    code: 'FAILED_PRECONDITION',
    outcome: 'NOT_APPLIED',
    safeToRetry: true,
    attempts,
    endpoint: undefined,
    detail: ownDetail('KEY_EXISTS', { context }),
    requestId: undefined,
  });
}

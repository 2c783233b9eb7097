/** A lock is a key that its holder writes and keeps renewing. The key expires if the holder dies. See `lease.ts` for details. */

import { hostname } from 'node:os';
import { checkOptions, shapes } from './check-options.ts';
import type { Client } from './client.ts';
import { type CompareResult, exact } from './condition.ts';
import { InvalidArgument, KindredError, ownDetail } from './error.ts';
import { acquireLease, type HolderWrite, Lease, type LeaseKey } from './lease.ts';
import type { LockQueue } from './lock-queue.ts';
import { type Key, wireKey } from './options.ts';
import { Attachments, type CommitOptions } from './transaction.ts';
import type { ValueLike } from './value.ts';
import { resolvedOrAborted, startTimer } from './waiting.ts';

/** Options for acquiring a lock. */
export interface LockOptions {
  /** How many milliseconds the lock remains held after its holder stops renewing it. Default: 10,000. */
  readonly ttlMs?: number | undefined;
  /** If false, the lock is never renewed, so it ends after `ttlMs` unless you release it earlier. Default: true. */
  readonly renew?: boolean | undefined;
  /**
   * How many milliseconds to wait for the lock. The wait continues across node restarts. Use 0 to try once. Default: until `signal`
   * is aborted.
   */
  readonly waitMs?: number | undefined;
  /** A human-readable name for the holder. Default: the hostname and process ID. */
  readonly holder?: string | undefined;
  /** Cancels the wait. It has no effect once the lock is held. */
  readonly signal?: AbortSignal | undefined;
}

export type LockClient = Pick<Client, 'touch' | 'delete' | 'transaction'>;

const TTL_MS_DEFAULT = 10_000;
/** How long a failed acquisition waits for its cleanup, in case the program closes the client next. */
const CLEANUP_WAIT_MS = 250;

/**
 * A lock that is held until it is released or lost. A paused process may not notice that its lock has expired, so send `token` with
 * every request to the protected resource. The resource must reject any token that is smaller than one it has seen.
 */
export class Lock {
  readonly name: string;
  /** The fencing token, which is greater than that of every previous holder. */
  readonly token: number;
  /** Used by `Transaction.attachTo`. */
  readonly attachments: Attachments;
  readonly #key: LockKey;
  readonly #lease: Lease;
  readonly #ended = new AbortController();
  #released: Promise<void> | undefined;

  /** Use `Client.lock`. */
  constructor(key: LockKey, lease: Lease, isRenewed: boolean) {
    this.name = key.name;
    this.token = key.lastPut.revision;
    this.attachments = new Attachments({ key: wireKey(key.bucket, key.name), revision: this.token });
    this.#key = key;
    this.#lease = lease;
    const end = (how: string): void => this.#ended.abort(new Error(`the lock "${key.name}" ${how}`));
    if (isRenewed) void lease.keep(this.signal).then(() => end('was lost'));
    else this.#awaitExpiry(() => end('has expired'));
  }

  /** Aborted when the lock is lost, expires or is released. Pass it to the work that the lock protects. */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  /** True if this client definitely still holds the lock, so that no other client can hold it. */
  get isHeld(): boolean {
    return !this.signal.aborted && performance.now() < this.#lease.expiresAtMs;
  }

  /**
   * Stores a value in the lock's bucket and attaches the key to the lock. The key vanishes when the lock is released or expires. If
   * that has already happened, throws KindredError with the reason CONFLICT.
   */
  async put(key: Key, value: ValueLike, options: CommitOptions = {}): Promise<void> {
    const { client, bucket } = this.#key;
    const { applied } = await client.transaction(bucket).attachTo(this).put(key, value).commit(options);
    if (applied) return;
    throw new KindredError(`the lock "${this.name}" is no longer held`, {
      code: 'FAILED_PRECONDITION',
      outcome: 'NOT_APPLIED',
      safeToRetry: true,
      attempts: 1,
      endpoint: undefined,
      detail: ownDetail('CONFLICT', {}),
      requestId: undefined,
    });
  }

  /** Releases the lock. It is safe to call this after the lock was lost. If the call fails, the lock expires after `ttlMs`. */
  release(): Promise<void> {
    this.#ended.abort();
    this.#released ??= this.#key.release().then(() => this.attachments.read());
    return this.#released;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /** The timer doesn't keep the process alive, because a job may leave its lock to expire. */
  #awaitExpiry(onExpired: () => void): void {
    let timer: NodeJS.Timeout | undefined;
    const check = (): void => {
      const leftMs = this.#lease.expiresAtMs - performance.now();
      if (leftMs > 0) timer = startTimer(check, leftMs)?.unref();
      else onExpired();
    };
    this.signal.addEventListener('abort', () => clearTimeout(timer), { once: true });
    check();
  }
}

/** Waits until the lock is free and acquires it. Transient failures are retried. Throws KindredError. */
export async function acquireLock(
  client: LockClient,
  queue: LockQueue,
  bucket: string,
  name: string,
  options: LockOptions,
  timeoutMs: number,
): Promise<Lock> {
  checkOptions(options, shapes.lock, true);
  const { ttlMs = TTL_MS_DEFAULT, waitMs = Number.POSITIVE_INFINITY, signal } = options;
  const { holder = `${hostname()} ${process.pid}` } = options;
  if (!(ttlMs > 0)) throw new InvalidArgument('ttl', 'must be greater than zero').toError(true);
  // A response that arrives after the lock has expired is useless.
  const call = { ttlMs, timeoutMs: Math.min(timeoutMs, ttlMs), signal };
  const key = new LockKey(client, queue, { bucket, name, holder }, call);
  try {
    const result = await acquireLease(key, { ttlMs, waitMs, signal });
    if (result instanceof Lease) return new Lock(key, result, options.renew ?? true);
    if (result.failure === undefined) throw heldByOther(name, key.lastPut, result.tries);
    throw (result.isUncertain ? key.uncertainPut : undefined) ?? result.failure;
  } catch (error) {
    await resolvedOrAborted(key.abandon(), new AbortController().signal, CLEANUP_WAIT_MS);
    throw error;
  }
}

interface LockCall {
  readonly ttlMs: number;
  /** The timeout of one operation. */
  readonly timeoutMs: number;
  /** Cancels requests only while the lock is being acquired. */
  readonly signal: AbortSignal | undefined;
}

/** Uses a client to send the requests that acquire and renew a lease. */
class LockKey implements LeaseKey<KindredError> {
  readonly name: string;
  /** The result of the last put that received a response. */
  lastPut!: CompareResult;
  /** The error from a put that may have been applied. The retry reuses the request ID from this error. */
  uncertainPut: KindredError | undefined;
  readonly client: LockClient;
  readonly bucket: string;
  readonly #queue: LockQueue;
  readonly #holder: string;
  readonly #call: LockCall;

  constructor(
    client: LockClient,
    queue: LockQueue,
    lock: Readonly<Record<'bucket' | 'name' | 'holder', string>>,
    call: LockCall,
  ) {
    this.name = lock.name;
    this.client = client;
    this.bucket = lock.bucket;
    this.#queue = queue;
    this.#holder = lock.holder;
    this.#call = call;
  }

  async put(isRetry: boolean, waiterId: string): Promise<'applied' | 'replayed' | 'held'> {
    if (!isRetry) this.uncertainPut = undefined;
    const options = { ...this.#call, returnCurrent: true, requestId: this.uncertainPut?.requestId };
    try {
      this.lastPut = await this.#queue.put(waiterId, this.#holder, options);
    } catch (error) {
      if (error instanceof KindredError && this.isUncertain(error)) this.uncertainPut = error;
      throw explained(error, this.bucket);
    }
    if (!this.lastPut.applied) {
      this.uncertainPut = undefined;
      return 'held';
    }
    return this.lastPut.report.replayed ? 'replayed' : 'applied';
  }

  waitForTurn(waiterId: string, signal: AbortSignal, leave: boolean): Promise<boolean> {
    return this.#queue.waitForTurn(waiterId, signal, leave);
  }

  async touch(renewal?: Pick<LockCall, 'timeoutMs' | 'signal'>): Promise<HolderWrite> {
    const options = { ...exact, ...this.#call, ...renewal, context: this.lastPut.context };
    try {
      return (await this.client.touch(this.bucket, this.name, options)).applied ? 'done' : 'refused';
    } catch (error) {
      if (isOver(error)) return 'refused';
      if (renewal === undefined) throw error;
      // If no attempt was made, the client has been closed and can never renew the lock.
      return (error as KindredError).attempts === 0 ? 'refused' : 'failed';
    }
  }

  async release(): Promise<void> {
    const options = { ...exact, context: this.lastPut.context, timeoutMs: this.#call.timeoutMs };
    try {
      await this.client.delete(this.bucket, this.name, options);
    } catch (error) {
      if (!isOver(error)) throw error;
    }
  }

  /** Releases the lock if a failed acquisition may have taken it. Resending an uncertain put reveals whether it was applied. */
  async abandon(): Promise<void> {
    try {
      if (this.uncertainPut !== undefined) {
        const options = { ...this.#call, signal: undefined, requestId: this.uncertainPut.requestId };
        this.lastPut = await this.#queue.put('', this.#holder, options);
      }
      if (this.lastPut?.applied) await this.release();
    } catch (error) {
      // The caller gets the error that ended the acquisition, and the lock expires after its TTL.
      if (!(error instanceof KindredError)) throw error;
    }
  }

  isUncertain(failure: KindredError): boolean {
    return failure.outcome === 'UNKNOWN';
  }

  isTransient(error: unknown, isFirstTry: boolean): error is KindredError {
    if (!(error instanceof KindredError)) return false;
    const { code, reason, detail, outcome } = error;
    const isUnavailable = code === 'UNAVAILABLE' || code === 'DEADLINE_EXCEEDED';
    if (detail !== undefined)
      return isUnavailable || code === 'ABORTED' || reason === 'NODE_OVERLOADED' || reason === 'DISK_FULL';
    // Don't retry if the first attempt can't reach any node, because the address or the TLS settings are probably wrong.
    if (isFirstTry) return isUnavailable && outcome === 'UNKNOWN';
    return isUnavailable || code === 'INTERNAL' || code === 'UNKNOWN';
  }
}

/** Rewords the rejection from a bucket that isn't linearizable, because it names fields that the caller of `lock` never set. */
function explained(error: unknown, bucket: string): unknown {
  if (
    !(error instanceof KindredError) ||
    !/^(condition|options\.consistency)$/.test(error.detail?.field ?? '')
  )
    return error;
  return new KindredError(
    `a lock requires a linearizable bucket, but "${bucket}" is not linearizable; create one with ensureBucket('locks', { conflictPolicy: 'LINEARIZABLE' })`,
    error,
    { cause: error },
  );
}

/** Reports whether another client has written the key, which means that the lock is lost. */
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

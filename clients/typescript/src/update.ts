/**
 * The read-modify-write loop: read the key, resolve its siblings, apply the change, write with the context, and resolve again if
 * another write was concurrent.
 *
 * Concurrent updates to one key cooperate. After its write, each update keeps merging the siblings for as long as its own version
 * is among them. It returns as soon as another writer has seen that version, because the other writer has then merged it. As a
 * result, at least one update always finishes, and the last update to finish leaves a single version.
 */

import { raceBackoffMs } from './backoff.ts';
import type { Context } from './context.ts';
import { ConflictError, type ErrorReason, KindredError } from './error.ts';
import {
  type CallOptions,
  type DeleteOptions,
  type Expiry,
  type GetOptions,
  type InheritsExpiry,
  inheritsExpiry,
  type PutOptions,
  type ReadOptions,
  type WriteOptions,
} from './options.ts';
import type { Resolver } from './resolver.ts';
import { type GetResult, versionsOf, type WriteResult } from './results.ts';
import type { Place, UpdateQueue } from './update-queue.ts';
import { Value, type ValueLike } from './value.ts';
import type { Dot, Version } from './version.ts';
import { pause } from './waiting.ts';

/** Return this from an {@link UpdateFunction} to delete the key. */
export const deletion: unique symbol = Symbol('deletion');

/** A new value, {@link deletion}, or `undefined` to leave the key unchanged. */
export type Change = ValueLike | typeof deletion | undefined;

/**
 * Computes a change from the current value, which is `undefined` if the key is absent. If another writer wins the race and the
 * change was definitely not applied, the function is called again with the new value. So it is if the value expires during the update.
 */
export type UpdateFunction = (current: Value | undefined) => Change | Promise<Change>;

/** Options for an update. */
export interface UpdateOptions extends Expiry, CallOptions {
  /** The options for reads. The default level is QUORUM, or LOCAL_QUORUM if the client or the bucket defaults to a local level. */
  readonly read?: Pick<ReadOptions, 'consistency' | 'replicas' | 'fallback' | 'minContext'> | undefined;
  /** The options for writes. */
  readonly write?: Omit<WriteOptions, 'requestId'> | undefined;
  /** The resolver for this key's siblings. Default: the client's resolver for the bucket. */
  readonly resolver?: Resolver | undefined;
  /** The maximum number of writes, including those that lose a race or merge siblings. Default: limited only by `timeoutMs`. */
  readonly updateAttempts?: number | undefined;
}

/** The result of an update. */
export interface UpdateResult {
  /** The new value, merged with any concurrent writes. Undefined if the key is absent. */
  readonly value: Value | undefined;
  readonly context: Context;
  /**
   * The number of versions that the key held when the update returned, or 0 if unknown. The number can exceed 1 if there is no
   * resolver, if other updates are still merging, or if the timeout elapsed. After a timeout, the next update merges the siblings.
   */
  readonly versionsHeld: number;
}

/** The key operations that an update calls. Either a client or a session provides them. */
export interface KeyOperations {
  get(options: GetOptions): Promise<GetResult>;
  put(value: ValueLike, options: PutOptions): Promise<WriteResult>;
  delete(options: DeleteOptions): Promise<WriteResult>;
}

/** Like {@link Resolver}, but may be asynchronous, as the resolver of a typed bucket may be. */
export type AsyncResolver = (
  versions: readonly Version[],
) => ReturnType<Resolver> | Promise<ReturnType<Resolver>>;

export interface AsyncUpdateOptions extends Omit<UpdateOptions, 'resolver'> {
  readonly resolver?: AsyncResolver | undefined;
}

export interface UpdateSettings extends AsyncUpdateOptions {
  readonly timeoutMs: number;
  /** Applies `keepExpiry` if the options set no other expiration time. */
  readonly keepsExpiryByDefault?: boolean;
  /** The client's queue, and the key's name in it. */
  readonly queued?: { readonly queue: UpdateQueue; readonly name: string };
}

/** Updates one key. Throws ConflictError if its siblings can't be resolved, or if it loses every race until the timeout. */
export async function updateKey(
  key: KeyOperations,
  change: UpdateFunction,
  options: UpdateSettings,
): Promise<UpdateResult> {
  const { queued } = options;
  const run = (place: Place): Promise<UpdateResult> => new Update(key, options).run(change, place);
  return queued ? queued.queue.run(queued.name, options, run) : run({ isInFunction: false });
}

/** Error reasons for which the change was definitely not applied, and may succeed after the key is read again. */
const lostRace: ReadonlySet<ErrorReason> = new Set([
  'TOO_MANY_SIBLINGS',
  'CONFLICT',
  'KEY_EXISTS',
  'CONTEXT_NOT_REACHED',
]);

/** Read options that override the client's defaults. An update must read the data of every version that it will supersede. */
const whole = { onConflict: 'RETURN_ALL', omitData: false } as const;

/** With less time than this left, an update that has lost a race gives up, because its next write would end with an unknown outcome. */
const retryMsMin = 25;

class Update {
  readonly #key: KeyOperations;
  readonly #options: UpdateSettings;
  readonly #deadlineMs: number;
  readonly #attemptsMax: number;
  #attempts = 0;
  #races = 0;
  #roundBeganMs = 0;

  constructor(key: KeyOperations, options: UpdateSettings) {
    this.#key = key;
    this.#options = options;
    this.#deadlineMs = performance.now() + options.timeoutMs;
    this.#attemptsMax = options.updateAttempts ?? Number.POSITIVE_INFINITY;
  }

  async run(change: UpdateFunction, place: Place): Promise<UpdateResult> {
    let lost: ConflictError | undefined;
    for (;;) {
      const readAtMs = Date.now();
      let found: GetResult;
      try {
        found = await this.#read(this.#options.read?.minContext);
      } catch (error) {
        throw lost !== undefined && isTimeout(error) ? lost : error;
      }
      const current = await this.#current(found);
      place.isInFunction = true;
      const changed = await change(current);
      place.isInFunction = false;
      if (changed === undefined) {
        return { value: current, context: found.context, versionsHeld: versionsOf(found).length };
      }
      const value = changed === deletion ? undefined : Value.of(changed);
      const expiry = this.#expiry(found);
      const endsAtMs =
        value !== undefined && inheritsExpiry in expiry ? expiry.expireTime?.getTime() : undefined;
      // If the time had passed before the read, the client's clock is ahead, and says nothing about the value.
      const hasExpired = (): boolean =>
        endsAtMs !== undefined && readAtMs < endsAtMs && endsAtMs <= Date.now();
      if (hasExpired()) continue;
      if (lost !== undefined && this.#deadlineMs - performance.now() < retryMsMin) throw lost;
      this.#attempts += 1;
      let written: WriteResult;
      try {
        written = await this.#write(value, found.context, expiry);
      } catch (error) {
        if (!isLostRace(error) && !isFinalConflict(error, found)) throw error;
        lost = this.#lost(found, error);
        if (this.#attempts >= this.#attemptsMax || !(await this.#pause())) throw lost;
        continue;
      }
      if (hasExpired() && (await this.#isGone(written))) continue;
      return await this.#resolveSiblings(value, written);
    }
  }

  /** Reports whether a write has expired with the value that it replaced. A touch or the bucket's default TTL may have saved it. */
  async #isGone({ context }: WriteResult): Promise<boolean> {
    return (await this.#afterWrite([], context, () => this.#read(context)))?.state === 'absent';
  }

  /**
   * Merges our write with its siblings. Stops once another writer has seen our version, because that writer takes over the merge.
   */
  async #resolveSiblings(value: Value | undefined, written: WriteResult): Promise<UpdateResult> {
    const { resolver } = this.#options;
    let left: UpdateResult = { value, context: written.context, versionsHeld: written.versionsHeld };
    let ours = written.dot;
    // Pause before each attempt. A concurrent update may resolve the siblings in the meantime, which saves this one the work.
    while (left.versionsHeld > 1 && resolver !== undefined && (await this.#pause())) {
      const { context } = left;
      const found = await this.#afterWrite([], context, () => this.#read(context));
      if (found === undefined) return left;
      const versions = versionsOf(found);
      const merged = await this.#afterWrite(versions, found.context, async () => ({
        value: await resolved(found, resolver),
      }));
      if (merged === undefined) return left;
      left = { ...merged, context: found.context, versionsHeld: Math.max(1, versions.length) };
      if (versions.length <= 1 || versions.some(({ clock }) => covers(clock, ours))) return left;
      if (this.#attempts >= this.#attemptsMax) {
        throw new ConflictError(
          `the value was written, but ${versions.length} siblings remain after ${this.#attempts} attempts to resolve them`,
          { versions, context: found.context, outcome: 'APPLIED', attempts: this.#attempts },
        );
      }
      this.#attempts += 1;
      const resolution = await this.#afterWrite(versions, found.context, async () => {
        try {
          // Keep the expiration time, so that the merged value doesn't expire before any of the siblings would have.
          return await this.#write(merged.value, found.context, keptExpiry(found, 'always'));
        } catch (error) {
          if (isLostRace(error)) return undefined;
          throw error;
        }
      });
      if (resolution === undefined) continue;
      ours = resolution.dot;
      left = { ...merged, context: resolution.context, versionsHeld: resolution.versionsHeld };
    }
    return left;
  }

  /**
   * Runs a step that comes after the successful write, and marks any error with the outcome APPLIED. Returns undefined on timeout.
   * A timeout isn't a failure, because the next update resolves the remaining siblings.
   */
  async #afterWrite<Result>(
    versions: readonly Version[],
    context: Context,
    step: () => Promise<Result>,
  ): Promise<Result | undefined> {
    try {
      return await step();
    } catch (error) {
      if (isTimeout(error)) return undefined;
      const problem = error instanceof Error ? error.message : String(error);
      throw new ConflictError(
        `the value was written, but its siblings could not be resolved: ${problem}`,
        { versions, context, outcome: 'APPLIED', attempts: this.#attempts },
        { cause: error },
      );
    }
  }

  /**
   * Builds the error for an update that lost every race. The error carries the context of the update's read, because the context in
   * the server's error may cover versions that this client hasn't seen.
   */
  #lost(found: GetResult, cause: unknown): ConflictError {
    const attempts = this.#attempts;
    return new ConflictError(
      `the update lost the race to other writers ${attempts} times`,
      { versions: versionsOf(found), context: found.context, outcome: 'NOT_APPLIED', attempts },
      { cause },
    );
  }

  async #current(found: GetResult): Promise<Value | undefined> {
    const { resolver } = this.#options;
    if (found.state !== 'conflict' || resolver !== undefined) return resolved(found, resolver);
    const { versions, context } = found;
    throw new ConflictError(`the key holds ${versions.length} versions, and its bucket has no resolver`, {
      versions,
      context,
      outcome: 'NOT_APPLIED',
      attempts: this.#attempts,
    });
  }

  #read(minContext: Context | undefined): Promise<GetResult> {
    this.#roundBeganMs = performance.now();
    const read = this.#options.read ?? {};
    return this.#key.get({ ...read, ...whole, minContext, ...this.#call() });
  }

  #expiry(found: GetResult): Expiry {
    const { ttlMs, expireTime, keepExpiry, keepsExpiryByDefault = false } = this.#options;
    if (ttlMs !== undefined || expireTime !== undefined) return { ttlMs, expireTime, keepExpiry };
    return keptExpiry(found, keepExpiry || keepsExpiryByDefault ? 'always' : 'without-default-ttl');
  }

  #write(value: Value | undefined, context: Context, expiry: Expiry): Promise<WriteResult> {
    const options = { ...this.#options.write, context, ...this.#call() };
    return value === undefined ? this.#key.delete(options) : this.#key.put(value, { ...options, ...expiry });
  }

  /** Backs off with jitter so that concurrent writers don't collide again. Returns false if the delay would pass the deadline. */
  async #pause(): Promise<boolean> {
    this.#races += 1;
    const nowMs = performance.now();
    const waitMs = raceBackoffMs(this.#races, Math.random(), nowMs - this.#roundBeganMs);
    if (waitMs >= this.#deadlineMs - nowMs) return false;
    // Node.js 20 prints a warning if many pauses share one signal.
    await pause(waitMs, this.#options.signal ?? new AbortController().signal);
    return true;
  }

  /** Returns call options that share the update's deadline. */
  #call(): CallOptions {
    const { signal, attempts } = this.#options;
    return { signal, attempts, timeoutMs: Math.max(1, Math.ceil(this.#deadlineMs - performance.now())) };
  }
}

/**
 * Asks the server to keep the key's current expiration time. The time that was read applies if the value is gone by then, and a new
 * key gets the bucket's default. A linearizable key needs no such fallback, because its write fails if the value is gone.
 */
function keptExpiry(
  found: GetResult,
  when: InheritsExpiry,
): Expiry & { readonly [inheritsExpiry]: InheritsExpiry } {
  const times = versionsOf(found)
    .filter(({ kind }) => kind === 'value')
    .map(({ expireTime }) => expireTime?.getTime() ?? Number.POSITIVE_INFINITY);
  if (times.length === 0) return { [inheritsExpiry]: when };
  const latest = Math.max(...times);
  return found.revision === undefined && Number.isFinite(latest)
    ? { [inheritsExpiry]: when, expireTime: new Date(latest) }
    : { [inheritsExpiry]: when, keepExpiry: true };
}

function isTimeout(error: unknown): boolean {
  return error instanceof KindredError && error.code === 'DEADLINE_EXCEEDED';
}

function isLostRace(error: unknown): boolean {
  return (
    error instanceof KindredError &&
    !(error instanceof ConflictError) &&
    error.outcome === 'NOT_APPLIED' &&
    error.reason !== undefined &&
    lostRace.has(error.reason)
  );
}

/** A linearizable key's leader replays a write that was applied, so a conflict also rules out the attempts that got no response. */
function isFinalConflict(error: unknown, found: GetResult): boolean {
  return found.revision !== undefined && error instanceof KindredError && error.reason === 'CONFLICT';
}

/** Reports whether the vector clock covers the dot. */
function covers(clock: readonly Dot[], { replica, epoch, counter }: Dot): boolean {
  return clock.some((seen) => seen.replica === replica && seen.epoch === epoch && seen.counter >= counter);
}

async function resolved(found: GetResult, resolver: AsyncResolver | undefined): Promise<Value | undefined> {
  switch (found.state) {
    case 'found':
      return found.value;
    case 'absent':
      return undefined;
    case 'conflict': {
      const value = await resolver?.(found.versions);
      return value === undefined ? undefined : Value.of(value);
    }
  }
}

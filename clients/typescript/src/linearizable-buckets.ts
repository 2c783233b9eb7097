/**
 * Tracks which buckets are linearizable, because those reject a client's default consistency levels. The client looks up a bucket
 * only after such a rejection, so other buckets never pay for an extra call.
 */

import type { Attempts } from './attempts.ts';
import { KindredError } from './error.ts';
import { ConflictPolicy } from './gen/kindred/v1/bucket.ts';
import { bucketOf } from './group.ts';

const REJECTED_FIELD = /options\.(consistency|replicas|fallback|handoff|durability)$/;
/** How long a lookup remains valid. A bucket can be deleted and created again with another conflict policy. */
const VALID_MS = 60_000;

export class LinearizableBuckets {
  readonly #attempts: Attempts;
  readonly #hasDefaults: boolean;
  readonly #validUntilMs = new Map<string, number>();
  readonly #lookups = new Map<string, Promise<boolean>>();

  constructor(attempts: Attempts, hasDefaults: boolean) {
    this.#attempts = attempts;
    this.#hasDefaults = hasDefaults;
  }

  /** Reports whether the bucket is known to be linearizable. */
  has(name: string): boolean {
    return this.#validUntilMs.size > 0 && (this.#validUntilMs.get(bucketOf(name)) ?? 0) > performance.now();
  }

  /** Reports whether the error rejects an option that may have come from the client's defaults. */
  mayExplain(error: unknown): boolean {
    return (
      this.#hasDefaults &&
      error instanceof KindredError &&
      error.code === 'INVALID_ARGUMENT' &&
      error.attempts > 0 &&
      REJECTED_FIELD.test(error.detail?.field ?? '')
    );
  }

  /** Reports whether the bucket is linearizable. Concurrent callers share one call. */
  async lookUp(name: string): Promise<boolean> {
    if (this.has(name)) return true;
    const bucket = bucketOf(name);
    const lookup =
      this.#lookups.get(bucket) ?? this.#fetch(bucket).finally(() => this.#lookups.delete(bucket));
    this.#lookups.set(bucket, lookup);
    return await lookup;
  }

  /** Calls `run`, which must build its request each time. Calls it again if the bucket rejected the client's defaults. */
  retried<Result>(bucket: string, run: () => Promise<Result>): Promise<Result> {
    if (!this.#hasDefaults) return run();
    return run().catch(async (error: unknown) => {
      if (this.mayExplain(error) && (await this.lookUp(bucket))) return await run();
      throw error;
    });
  }

  async #fetch(name: string): Promise<boolean> {
    const response = await this.#attempts
      .run({ isWrite: false, send: ({ bucket }, call) => bucket.getBucket({ name }, call) }, {})
      // The caller reports the original rejection instead, because that error has the outcome of its write.
      .catch(() => undefined);
    if (response?.bucket?.conflictPolicy !== ConflictPolicy.CONFLICT_POLICY_LINEARIZABLE) return false;
    this.#validUntilMs.set(name, performance.now() + VALID_MS);
    return true;
  }
}

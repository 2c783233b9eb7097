/** Keeps the nodes busy with state that lasts only seconds: values with short TTLs, and the queues of locks. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Client, Lock } from '../../../clients/typescript/src/index.ts';
import { linearizableBucket } from '../../workload/workload-buckets.ts';
import { ignoreFailedCall } from './journal.ts';

const ttlMs = 2_000;
/** A restart can delay an expiry by its own duration. */
const expiredWithinMs = 60_000;
const holdMs = 200;
/** A waiter must survive a restart, so this limit is longer than a restart takes. */
const waitMsMax = 120_000;
/** The lock's name changes this often, so that a queue that is never freed shows up as a leak. */
const acquisitionsPerName = 20;

export class ShortLived {
  expired = 0;
  acquired = 0;
  /** The acquisitions that began while another caller held the lock. */
  queued = 0;
  readonly violations: string[] = [];
  readonly #values: { readonly bucket: string; readonly key: string; readonly goneMs: number }[] = [];
  readonly #holders = new Map<string, Lock>();

  /** Writes a new value, and checks that an old one has expired. Most are never read, so only the nodes' sweep removes them. */
  async writeValue(client: Client, bucket: string, turn: number): Promise<void> {
    const key = `short/${turn}`;
    const put = await client.put(bucket, key, 'x'.repeat(1_000), { ttlMs }).catch(ignoreFailedCall);
    if (put !== undefined && turn % 4 === 0)
      this.#values.push({ bucket, key, goneMs: performance.now() + expiredWithinMs });
    const [old] = this.#values;
    if (old === undefined || old.goneMs > performance.now()) return;
    this.#values.shift();
    const read = await client.get(old.bucket, old.key).catch(ignoreFailedCall);
    if (read?.state === 'absent') this.expired++;
    else if (read !== undefined) this.violations.push(`${old.bucket} ${old.key} has not expired`);
  }

  /** Takes a contended lock. Some callers give up waiting, and some leave the lock to expire. */
  async useLock(client: Client, turn: number): Promise<void> {
    const name = `lock/${Math.floor(this.acquired / acquisitionsPerName)}`;
    const [givesUp, expires] = [turn % 5 === 4, turn % 16 === 7];
    const wasHeld = this.#holders.get(name)?.isHeld === true;
    const options = { ttlMs, renew: !expires, waitMs: givesUp ? holdMs : waitMsMax };
    const startMs = performance.now();
    const lock = await client.lock(linearizableBucket.name, name, options).catch(ignoreFailedCall);
    if (performance.now() - startMs >= waitMsMax) this.violations.push(`a waiter for ${name} starved`);
    if (lock?.isHeld !== true) return;
    const previous = this.#holders.get(name);
    if (previous !== undefined && (previous.isHeld || previous.token >= lock.token))
      this.violations.push(`${name} got token ${lock.token} during or after token ${previous.token}`);
    this.#holders.set(name, lock);
    this.acquired++;
    if (wasHeld) this.queued++;
    await sleep(holdMs);
    if (!expires) await lock.release().catch(ignoreFailedCall);
  }
}

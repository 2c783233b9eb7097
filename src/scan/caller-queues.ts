/** Schedules a replica's page reads. Each caller waits only for the throttling of its own earlier pages. */

import type { Throttle } from '../core/rate-limit/throttle.ts';
import { Semaphore } from '../env/async.ts';

/** An amount of reading, including the records that were skipped. */
export interface ReadAmount {
  readonly records: number;
  readonly bytes: number;
}

/** The limit on a caller's pages that are being read or that the throttle hasn't granted yet. */
const unpaidMax = 4;
/** The limit on the concurrent disk reads of all callers. */
const readsMax = 16;
/** A page below this size costs no more than a batch of gets, so it isn't throttled either. */
export const smallPage: ReadAmount = { records: 128, bytes: 64 * 1024 };

export class CallerQueues {
  readonly #throttle: Throttle;
  readonly #reads = new Semaphore(readsMax);
  readonly #queues = new Map<string, { readonly unpaid: Semaphore; length: number }>();

  constructor(throttle: Throttle) {
    this.#throttle = throttle;
  }

  /** Resolves as soon as `read` does. The read keeps its place in the caller's queue until the throttle has granted it. */
  run<Result extends { readonly read: ReadAmount }>(
    caller: string,
    read: () => Promise<Result>,
  ): Promise<Result> {
    const queue = this.#queues.get(caller) ?? { unpaid: new Semaphore(unpaidMax), length: 0 };
    this.#queues.set(caller, queue);
    queue.length++;
    return new Promise((resolve, reject) => {
      const readAndPay = async (): Promise<void> => {
        const result = await this.#reads.run(read);
        resolve(result);
        const { records, bytes } = result.read;
        if (records >= smallPage.records || bytes >= smallPage.bytes)
          await this.#throttle.take(records, bytes);
      };
      void queue.unpaid
        .run(readAndPay)
        .catch(reject)
        .finally(() => {
          if (--queue.length === 0) this.#queues.delete(caller);
        });
    });
  }
}

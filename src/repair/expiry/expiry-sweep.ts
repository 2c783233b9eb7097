/**
 * Maintains the expiry index, and visits each entry when it is due. It reads nothing while no entry is due.
 *
 * First visits aren't throttled, because they must keep up with the writes that caused them. Entries that had to be left, or that became
 * due while the node was down, are visited by a second, throttled sweep.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { reclaimSecondOf } from '../../core/causality/reclaimed-record.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import { forEachConcurrently, sleep, yieldToEventLoop } from '../../env/async.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { ExpiryEntry, ExpiryStore } from '../../storage/stores/expiry-store.ts';

export interface ExpirySweepDependencies extends Pick<NodeContext, 'env' | 'clusterTime'> {
  readonly index: ExpiryStore;
  /** Returns the time that a majority of the clocks has reached, or `undefined` if that is unknown. */
  readonly confirmedMicros: () => number | undefined;
  /** Resolves with false if the entry may need another visit. */
  readonly visit: (entry: ExpiryEntry, isRetry: boolean) => Promise<boolean>;
  readonly throttle: Throttle;
  readonly onError: (error: unknown) => void;
}

const sweepMs = 1_000;
const retryMs = 5_000;
/** Each entry that a retry leaves again lengthens the pause, so that a large backlog isn't read continuously. */
const pauseMsPerEntry = 5;
const pauseMsMax = 300_000;
const concurrency = 32;
const never = Number.POSITIVE_INFINITY;

export class ExpirySweep implements BackgroundService {
  readonly #deps: ExpirySweepDependencies;
  readonly #tasks: TaskGroup;
  /** The last second that is past its first visit. */
  #swept: number;
  /** A lower bound on the seconds that await their first visit. */
  #next: number;
  /** The range of seconds that need another visit. */
  #left: { readonly first: number; readonly last: number } | undefined;

  constructor(dependencies: ExpirySweepDependencies) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(dependencies.env.timers, dependencies.onError);
    this.#swept = this.#nowSecond;
    this.#next = this.#swept + 1;
    this.#leave(0, this.#swept);
  }

  start(): void {
    this.#tasks.every(sweepMs, () => this.#sweep());
    this.#tasks.every(retryMs, () => this.#retry());
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Must be called for each record change. */
  changed(
    { recordKey }: { readonly recordKey: Uint8Array },
    before: Uint8Array | 'corrupt' | undefined,
    after: Uint8Array | undefined,
  ): void {
    const { index, onError } = this.#deps;
    const was = before instanceof Uint8Array ? reclaimSecondOf(before) : undefined;
    const second = after && reclaimSecondOf(after);
    if (was === second) return;
    if (was !== undefined) index.remove({ second: was, recordKey }).catch(onError);
    if (second === undefined) return;
    index.put({ second, recordKey }).catch(onError);
    if (second <= this.#swept) this.#leave(second, second);
    else this.#next = Math.min(this.#next, second);
  }

  async #sweep(): Promise<void> {
    const nowSecond = this.#nowSecond;
    if (nowSecond < this.#swept) {
      // The clock was set back.
      this.#swept = nowSecond;
      this.#next = Math.min(this.#next, nowSecond + 1);
    }
    const first = this.#next;
    const last = this.#dueSecondFrom(first);
    if (last === undefined) return;
    this.#swept = last;
    this.#next = never;
    let next = last + 1;
    try {
      await this.#visitAll(first, last, false);
      next = (await this.#deps.index.nextSecond(next)) ?? never;
    } finally {
      this.#next = Math.min(this.#next, next);
    }
  }

  async #retry(): Promise<void> {
    const left = this.#left;
    const due = left && this.#dueSecondFrom(left.first);
    if (left === undefined || due === undefined) return;
    this.#left = undefined;
    // The first sweep returns to any seconds after `#swept`.
    const last = Math.min(left.last, this.#swept);
    if (due < last) this.#leave(due + 1, last);
    const count = await this.#visitAll(left.first, Math.min(due, last), true);
    await sleep(this.#deps.env.timers, Math.min(pauseMsMax, count * pauseMsPerEntry), this.#tasks.signal);
  }

  /** Returns the number of entries that need another visit. */
  async #visitAll(first: number, last: number, isRetry: boolean): Promise<number> {
    const { index, visit, throttle, env } = this.#deps;
    const { signal } = this.#tasks;
    let count = 0;
    const visitOne = async (entry: ExpiryEntry): Promise<void> => {
      if (await visit(entry, isRetry)) return;
      count++;
      this.#leave(entry.second, entry.second);
    };
    try {
      for await (const page of index.pages(first, last)) {
        if (isRetry && page.length > 0) await throttle.take(page.length, 0);
        await forEachConcurrently(page, concurrency, visitOne, signal);
        if (signal.aborted) break;
        await yieldToEventLoop(env.timers);
      }
    } catch (error) {
      this.#leave(first, last);
      throw error;
    }
    return count;
  }

  /** Returns the last second that both the cluster's time and the confirmed time have reached, unless it precedes `first`. */
  #dueSecondFrom(first: number): number | undefined {
    const nowSecond = this.#nowSecond;
    const confirmedMicros = nowSecond < first ? undefined : this.#deps.confirmedMicros();
    if (confirmedMicros === undefined) return undefined;
    const second = Math.min(nowSecond, Math.floor(confirmedMicros / 1e6));
    return second < first ? undefined : second;
  }

  #leave(first: number, last: number): void {
    const left = this.#left ?? { first, last };
    this.#left = { first: Math.min(first, left.first), last: Math.max(last, left.last) };
  }

  get #nowSecond(): number {
    return Math.floor(this.#deps.clusterTime.nowMicros() / 1e6);
  }
}

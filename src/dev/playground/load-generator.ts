/** Reads and rewrites a few keys at a steady rate, through each running node in turn, including nodes that are cut off. */

import { CallFailure } from '../../toolkit/client/failure.ts';
import type { NetworkCuts } from '../network-cuts.ts';
import type { NodeClients } from './node-clients.ts';
import type { LoadState } from './playground-state.ts';

/** Each key has at most one request in flight, so this also limits the concurrency. */
const keyCount = 200;
const secondsKept = 60;

export class LoadGenerator {
  readonly #clients: NodeClients;
  readonly #cuts: NetworkCuts;
  readonly #busyKeys = new Set<string>();
  readonly #seconds = new Map<number, { succeeded: number; failed: number }>();
  #totals = { succeeded: 0, failed: 0, unknown: 0 };
  #lastError: { readonly text: string; readonly second: number } | undefined;
  #timer: NodeJS.Timeout | undefined;
  #rate = 0;
  #updates = 0;

  constructor(clients: NodeClients, cuts: NetworkCuts) {
    this.#clients = clients;
    this.#cuts = cuts;
  }

  /**
   * Sets the requests per second. Any rate above 0 resets the totals, so that each experiment starts from
   * zero.
   */
  setRate(rate: number): void {
    clearInterval(this.#timer);
    if (rate > 0) {
      this.#totals = { succeeded: 0, failed: 0, unknown: 0 };
      this.#lastError = undefined;
    }
    this.#rate = rate;
    // Each update makes two requests.
    if (rate > 0) this.#timer = setInterval(() => void this.#update(), 2000 / rate);
  }

  get state(): LoadState {
    const first = currentSecond() - secondsKept;
    const error = this.#lastError;
    return {
      rate: this.#rate,
      ...this.#totals,
      seconds: Array.from(
        { length: secondsKept },
        (_, index) => this.#seconds.get(first + index) ?? { succeeded: 0, failed: 0 },
      ),
      lastError: error !== undefined && error.second >= first ? error.text : undefined,
    };
  }

  get summary(): string {
    const { succeeded, failed, unknown } = this.#totals;
    const unsure = unknown === 0 ? '' : `, including ${unknown} writes whose outcome is unknown`;
    return `${succeeded} requests succeeded and ${failed} failed${unsure}`;
  }

  async #update(): Promise<void> {
    const update = this.#updates++;
    const key = `playground/load/${String(update % keyCount).padStart(3, '0')}`;
    const nodes = this.#cuts.servingSides.flat();
    const node = nodes[update % nodes.length];
    if (node === undefined) return this.#count('no node is running');
    if (this.#busyKeys.has(key)) return;
    this.#busyKeys.add(key);
    try {
      const { context } = await this.#clients.get({ node, key });
      this.#count();
      await this.#clients.put({ node, key }, { update, through: node }, context);
      this.#count();
    } catch (error) {
      if (error instanceof CallFailure && error.outcome === 'unknown') this.#totals.unknown++;
      this.#count(`${node}: ${(error as Error).message}`);
    } finally {
      this.#busyKeys.delete(key);
    }
  }

  #count(error?: string): void {
    const second = currentSecond();
    const counts = this.#seconds.get(second) ?? { succeeded: 0, failed: 0 };
    this.#seconds.set(second, counts);
    for (const old of this.#seconds.keys()) {
      if (old >= second - secondsKept) break;
      this.#seconds.delete(old);
    }
    const result = error === undefined ? 'succeeded' : 'failed';
    counts[result]++;
    this.#totals[result]++;
    if (error !== undefined) this.#lastError = { text: error, second };
  }
}

function currentSecond(): number {
  return Math.floor(performance.now() / 1000);
}

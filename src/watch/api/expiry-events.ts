/** Reports expiry in one watch. It remembers the expiring states that the watch has sent, whose timers are in `ExpiringKeys`. */

import { nameOf } from '../../env/key-name.ts';
import type { GetResponse } from '../../gen/kindred/v1/kv.ts';
import type { ExpiringKeys, ExpiringState, ExpiryListener } from './expiring-keys.ts';

export interface ExpiryEventsDependencies {
  readonly keys: ExpiringKeys;
  /** Queues a message. When its turn comes, `take` returns the expired states that are still the last ones sent. */
  readonly send: (take: () => readonly ExpiringState[]) => Promise<void>;
  readonly onError: (error: unknown) => void;
}

/** Keeps the message of a stalled client small. */
const keysPerMessage = 32;

export class ExpiryEvents implements ExpiryListener {
  readonly #deps: ExpiryEventsDependencies;
  readonly #sent = new Map<string, ExpiringState>();
  /** The states to report. Set while messages are being sent. */
  #expired: Set<ExpiringState> | undefined;
  #isStopped = false;

  constructor(dependencies: ExpiryEventsDependencies) {
    this.#deps = dependencies;
  }

  get isIdle(): boolean {
    return this.#sent.size === 0;
  }

  /** Call this for every state that the watch sends. Throws StatusError if the node tracks too many keys. */
  sent(recordKey: Uint8Array, state: GetResponse): void {
    const name = nameOf(recordKey);
    const before = this.#sent.get(name);
    if (before !== undefined) this.#forget(before);
    const expiring = this.#isStopped ? undefined : this.#deps.keys.track(name, state, this);
    if (expiring !== undefined) this.#sent.set(expiring.name, expiring);
  }

  /** Call this at a gap, after which the watch sends all keys again. */
  clear(): void {
    for (const state of this.#sent.values()) this.#forget(state);
  }

  stop(): void {
    this.#isStopped = true;
    this.clear();
  }

  expired(state: ExpiringState): void {
    if (this.#expired === undefined) this.#report(new Set([state])).catch(this.#deps.onError);
    else this.#expired.add(state);
  }

  fail(error: unknown): void {
    this.#deps.onError(error);
  }

  async #report(expired: Set<ExpiringState>): Promise<void> {
    this.#expired = expired;
    const take = (): readonly ExpiringState[] => {
      const states: ExpiringState[] = [];
      for (const state of expired) if (states.push(state) === keysPerMessage) break;
      for (const state of states) this.#forget(state);
      return states;
    };
    while (expired.size > 0) await this.#deps.send(take);
    this.#expired = undefined;
  }

  #forget(state: ExpiringState): void {
    this.#sent.delete(state.name);
    this.#expired?.delete(state);
    this.#deps.keys.release(state, this);
  }
}

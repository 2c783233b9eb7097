/** Closes connections that are idle, too old or unresponsive. */

import type { Env, Timer } from '../env/env.ts';
import { endWhenOld } from './connection-age.ts';

export interface LifeOptions {
  /** How long a connection may stay open without streams. */
  readonly idleMs: number;
  /** The maximum age (see `connection-age.ts`). Unlimited by default. */
  readonly ageMs?: number;
  /** The time that streams have to finish after the maximum age. */
  readonly ageGraceMs: number;
  /** How long the peer may be silent before it is pinged. */
  readonly keepaliveMs: number;
  /** The time that the peer has to respond to a ping. */
  readonly keepaliveTimeoutMs: number;
}

export interface LifeDependencies {
  readonly env: Env;
  readonly ping: (data: Uint8Array) => void;
  readonly shutdown: (reason: string) => void;
  /** Asks long-lived streams to finish. */
  readonly endStreams: () => void;
  readonly destroy: (reason: string) => void;
}

const keepaliveData = Buffer.from('kindred?');
const goodbyeData = Buffer.from('goodbye?');

export class ConnectionLife {
  readonly #dependencies: LifeDependencies;
  readonly #options: LifeOptions;
  #activeMs: number;
  #idleSinceMs: number | undefined;
  #idleTimer: Timer | undefined;
  readonly #ageTimer: Timer | undefined;
  #keepaliveTimer: Timer;
  #onHeard: (() => void) | undefined;
  #isStopped = false;

  constructor(dependencies: LifeDependencies, options: LifeOptions) {
    const { env, shutdown, endStreams, destroy } = dependencies;
    const { clock, timers } = env;
    this.#dependencies = dependencies;
    this.#options = options;
    this.#activeMs = clock.monotonicMs();
    const { ageMs, ageGraceMs } = options;
    if (ageMs !== undefined) {
      // Other gRPC servers send the same reason.
      const reason = 'max_age';
      const ageing = { shutdown: () => shutdown(reason), endStreams, destroy: () => destroy(reason) };
      this.#ageTimer = endWhenOld(env, ageing, { ageMs, ageGraceMs });
    }
    this.#keepaliveTimer = timers.after(options.keepaliveMs, () => this.#checkAlive());
    this.idle();
  }

  active(nowMs: number): void {
    this.#activeMs = nowMs;
  }

  /** Records that no streams are open. A running idle timer is reused, to avoid creating a timer for every call. */
  idle(): void {
    this.#idleSinceMs = this.#activeMs;
    if (this.#isStopped || this.#idleTimer !== undefined) return;
    this.#checkIdleAfter(this.#options.idleMs);
  }

  busy(): void {
    this.#idleSinceMs = undefined;
  }

  /** Calls back when a ping confirms that the peer has received everything sent so far, or when the ping times out. */
  whenPingAcked(listener: () => void): void {
    const { env, ping } = this.#dependencies;
    this.#onHeard = listener;
    ping(goodbyeData);
    env.timers.after(this.#options.keepaliveTimeoutMs, () => this.#heard());
  }

  answered(data: Buffer): void {
    if (data.equals(goodbyeData)) this.#heard();
  }

  stop(): void {
    this.#isStopped = true;
    this.#onHeard = undefined;
    this.#ageTimer?.cancel();
    this.#idleTimer?.cancel();
    this.#keepaliveTimer.cancel();
  }

  #heard(): void {
    const listener = this.#onHeard;
    this.#onHeard = undefined;
    listener?.();
  }

  #checkIdleAfter(delayMs: number): void {
    const { env, shutdown } = this.#dependencies;
    this.#idleTimer = env.timers.after(delayMs, () => {
      this.#idleTimer = undefined;
      if (this.#idleSinceMs === undefined) return;
      const leftMs = this.#options.idleMs - (env.clock.monotonicMs() - this.#idleSinceMs);
      // A timer may fire up to a millisecond early.
      if (leftMs > 1) this.#checkIdleAfter(leftMs);
      else shutdown('idle');
    });
  }

  #checkAlive(): void {
    const { env, ping, destroy } = this.#dependencies;
    const { keepaliveMs, keepaliveTimeoutMs } = this.#options;
    const silentMs = env.clock.monotonicMs() - this.#activeMs;
    if (silentMs < keepaliveMs) {
      this.#keepaliveTimer = env.timers.after(keepaliveMs - silentMs + 1, () => this.#checkAlive());
      return;
    }
    const askedMs = this.#activeMs;
    ping(keepaliveData);
    this.#keepaliveTimer = env.timers.after(keepaliveTimeoutMs, () => {
      // Any data received since the ping counts as a response.
      if (this.#activeMs === askedMs) destroy('keepalive ping timed out');
      else this.#checkAlive();
    });
  }
}

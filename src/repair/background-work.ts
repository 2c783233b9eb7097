/**
 * Limits the background work of one node to the rates that its governor sets. There is one throttle for each class of work, with
 * tokens for keys and bytes, first come, first served. How late a timer fires shows how late the event loop runs.
 */

import { ArrivalTime } from '../core/arrival-time.ts';
import { type BackgroundClass, backgroundClasses, type Throttle } from '../core/rate-limit/throttle.ts';
import { TokenBucket } from '../core/rate-limit/token-bucket.ts';
import { BackgroundGovernor } from '../core/repair/background-governor.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Env, Timer } from '../env/env.ts';

export interface BackgroundWorkDependencies {
  readonly env: Env;
  /** The number of client requests under way. */
  readonly requestsInFlight: () => number;
}

export interface BackgroundWorkOptions {
  /** See `limits.requests_in_flight_max`. */
  readonly requestsInFlightMax: number;
  /** See `background.bytes_per_second`. */
  readonly bytesPerSecond: number;
  /** See `background.keys_per_second`. */
  readonly keysPerSecond: number;
  /** See `background.share_min`. */
  readonly shareMin: number;
}

/** How one class is doing, for views. */
export interface BackgroundClassView {
  readonly kind: BackgroundClass;
  /** The part of its full rate that it may use, from 0 to 1. */
  readonly share: number;
  readonly keysPerSecond: number;
  readonly bytesPerSecond: number;
  /** Takes that wait for tokens. */
  readonly waiting: number;
  /** The keys that were granted since the start. */
  readonly keysTaken: number;
  readonly bytesTaken: number;
}

/** How often the load is measured. This is often enough to make way for a burst, and costs nothing. */
const measureMs = 100;
/**
 * Building trees and scanning read the disk in order and write nothing, so a key costs only a small part of what a repaired key
 * costs. Their full rate is this many times that of the other classes.
 */
const readingFactor = 20;

/** The throttles of one node. */
export class BackgroundWork implements BackgroundService {
  readonly #deps: BackgroundWorkDependencies;
  readonly #options: BackgroundWorkOptions;
  readonly #governor: BackgroundGovernor;
  readonly #throttles: Readonly<Record<BackgroundClass, ClassThrottle>>;
  #timer: Timer | undefined;
  #arrival: ArrivalTime;
  #measuredMs: number;
  #eventLoopDelayMs = 0;

  constructor(dependencies: BackgroundWorkDependencies, options: BackgroundWorkOptions) {
    this.#deps = dependencies;
    this.#options = options;
    const { env } = dependencies;
    this.#measuredMs = env.clock.monotonicMs();
    this.#arrival = new ArrivalTime(this.#measuredMs);
    this.#governor = new BackgroundGovernor({ shareMin: options.shareMin }, this.#measuredMs);
    const throttle = (factor: number): ClassThrottle =>
      new ClassThrottle(env, {
        keysPerSecond: factor * options.keysPerSecond,
        bytesPerSecond: factor * options.bytesPerSecond,
      });
    this.#throttles = {
      urgent: throttle(1),
      comparison: throttle(1),
      scan: throttle(readingFactor),
      rebuild: throttle(readingFactor),
    };
  }

  /** Starts measuring. Before that every class has its full rate. */
  start(): void {
    this.#measuredMs = this.#deps.env.clock.monotonicMs();
    this.#arrival = new ArrivalTime(this.#measuredMs);
    this.#timer = this.#deps.env.timers.every(measureMs, () => this.#measure());
  }

  /** Releases everything that waits, so that it can end. Nothing is limited any more. */
  stop(): void {
    this.#timer?.cancel();
    for (const throttle of Object.values(this.#throttles)) throttle.stop();
  }

  /** The throttle for work of this class. */
  throttle(kind: BackgroundClass): Throttle {
    return this.#throttles[kind];
  }

  /** From 0 (idle) to 1, as the governor sees it. */
  get load(): number {
    return this.#governor.load;
  }

  /** The earliest time at which a message that is read now may have arrived, in monotonic milliseconds. */
  get arrivedMs(): number {
    const nowMs = this.#deps.env.clock.monotonicMs();
    return this.#timer === undefined ? nowMs : this.#arrival.earliest(nowMs);
  }

  /** How late the event loop was at the last measurement, in milliseconds. */
  get eventLoopDelayMs(): number {
    return this.#eventLoopDelayMs;
  }

  /** All classes, the most urgent first. */
  view(): readonly BackgroundClassView[] {
    const { shares } = this.#governor;
    return backgroundClasses.map((kind) => ({ kind, share: shares[kind], ...this.#throttles[kind].view() }));
  }

  #measure(): void {
    const { env, requestsInFlight } = this.#deps;
    const nowMs = env.clock.monotonicMs();
    this.#eventLoopDelayMs = Math.max(0, nowMs - this.#measuredMs - measureMs);
    this.#measuredMs = nowMs;
    this.#arrival.alive(nowMs);
    const shares = this.#governor.observe(
      {
        requestsInFlight: requestsInFlight(),
        requestsInFlightMax: this.#options.requestsInFlightMax,
        eventLoopDelayMs: this.#eventLoopDelayMs,
        waiting: backgroundClasses.filter((kind) => this.#throttles[kind].waiting > 0),
      },
      nowMs,
    );
    for (const kind of backgroundClasses) this.#throttles[kind].setShare(shares[kind]);
  }
}

interface Waiter {
  readonly keys: number;
  readonly bytes: number;
  readonly go: () => void;
}

/** The tokens of one class, and the work that waits for them. */
class ClassThrottle implements Throttle {
  readonly #env: Env;
  readonly #full: { readonly keysPerSecond: number; readonly bytesPerSecond: number };
  readonly #keys: TokenBucket;
  readonly #bytes: TokenBucket;
  /** At most one for each loop of background work, because each loop waits for one take at a time. */
  #waiters: Waiter[] = [];
  #timer: Timer | undefined;
  #stopped = false;
  #keysTaken = 0;
  #bytesTaken = 0;

  constructor(env: Env, full: { readonly keysPerSecond: number; readonly bytesPerSecond: number }) {
    this.#env = env;
    this.#full = full;
    const nowMs = env.clock.monotonicMs();
    this.#keys = new TokenBucket({ ratePerSecond: full.keysPerSecond }, nowMs);
    this.#bytes = new TokenBucket({ ratePerSecond: full.bytesPerSecond }, nowMs);
  }

  get waiting(): number {
    return this.#waiters.length;
  }

  take(keys: number, bytes: number): Promise<void> {
    const nowMs = this.#env.clock.monotonicMs();
    if (this.#stopped || (this.#waiters.length === 0 && this.#waitMs(nowMs) === 0)) {
      this.#charge(keys, bytes, nowMs);
      return Promise.resolve();
    }
    return new Promise((go) => {
      this.#waiters.push({ keys, bytes, go });
      if (this.#timer === undefined) this.#wakeLater(this.#waitMs(nowMs));
    });
  }

  setShare(share: number): void {
    const nowMs = this.#env.clock.monotonicMs();
    this.#keys.setRate(share * this.#full.keysPerSecond, nowMs);
    this.#bytes.setRate(share * this.#full.bytesPerSecond, nowMs);
    // Waits are computed again with the new rate. Otherwise a wait computed at the lowest rate would last long after the load has
    // gone.
    if (this.#waiters.length > 0) this.#serve();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const { go } of waiters) go();
  }

  view(): Omit<BackgroundClassView, 'kind' | 'share'> {
    return {
      keysPerSecond: this.#keys.ratePerSecond,
      bytesPerSecond: this.#bytes.ratePerSecond,
      waiting: this.#waiters.length,
      keysTaken: this.#keysTaken,
      bytesTaken: this.#bytesTaken,
    };
  }

  #waitMs(nowMs: number): number {
    return Math.max(this.#keys.waitMs(nowMs), this.#bytes.waitMs(nowMs));
  }

  #charge(keys: number, bytes: number, nowMs: number): void {
    this.#keys.charge(keys, nowMs);
    this.#bytes.charge(bytes, nowMs);
    this.#keysTaken += keys;
    this.#bytesTaken += bytes;
  }

  #wakeLater(waitMs: number): void {
    this.#timer = this.#env.timers.after(waitMs, () => this.#serve());
  }

  #serve(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    const nowMs = this.#env.clock.monotonicMs();
    while (this.#waiters.length > 0) {
      const waitMs = this.#waitMs(nowMs);
      if (waitMs > 0) {
        this.#wakeLater(waitMs);
        return;
      }
      const { keys, bytes, go } = this.#waiters.shift() as Waiter;
      this.#charge(keys, bytes, nowMs);
      go();
    }
  }
}

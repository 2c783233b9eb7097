/**
 * Throttles a node's background work. A governor sets a rate for each class of work, and a FIFO throttle enforces that rate for
 * both keys and bytes. Event-loop delay is measured by how late a timer fires.
 */

import type { Config } from '../config/config.ts';
import { ArrivalTime } from '../core/arrival-time.ts';
import {
  type BackgroundClass,
  backgroundClasses,
  type Throttle,
  unthrottled,
} from '../core/rate-limit/throttle.ts';
import { TokenBucket } from '../core/rate-limit/token-bucket.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Env, Timer } from '../env/env.ts';
import { BackgroundGovernor } from './core/background-governor.ts';

export interface BackgroundWorkDependencies {
  readonly env: Env;
  readonly requestsInFlight: () => number;
  /** Returns the number of key operations that clients have completed on this node. */
  readonly clientOperations: () => number;
}

export type BackgroundWorkOptions = Config['background'] & Pick<Config['limits'], 'requestsInFlightMax'>;

/** The status of one class of background work. */
export interface BackgroundClassView {
  readonly kind: BackgroundClass;
  /** The fraction of the maximum rate at which this class of work may currently run. */
  readonly share: number;
  /** The number of callers waiting for tokens. */
  readonly waiting: number;
  /** The number of keys that the throttle has admitted since startup. */
  readonly keysTaken: number;
  readonly bytesTaken: number;
}

/** The load sampling interval. It's short enough to react to a burst, and its cost is negligible. */
const measureMs = 100;
/** A node counts as unused this long after a client's last operation. */
const unusedAfterMs = 1_000;
/** The rate multiplier for scans and tree rebuilds. These do only sequential reads, which cost far less per key than repairs. */
const readingFactor = 20;

export class BackgroundWork implements BackgroundService {
  readonly #deps: BackgroundWorkDependencies;
  readonly #options: BackgroundWorkOptions;
  readonly #governor: BackgroundGovernor;
  readonly #throttles: Readonly<Record<BackgroundClass, ClassThrottle>>;
  readonly #listeners: ((nowMs: number) => void)[] = [];
  #timer: Timer | undefined;
  #arrival: ArrivalTime;
  #measuredMs: number;
  #eventLoopDelayMs = 0;
  #clientOperations = 0;
  #usedMs = Number.NEGATIVE_INFINITY;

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

  /** Starts measuring load. Until this is called, all background work may run at its maximum rate. */
  start(): void {
    this.#measuredMs = this.#deps.env.clock.monotonicMs();
    this.#arrival = new ArrivalTime(this.#measuredMs);
    this.#timer = this.#deps.env.timers.every(measureMs, () => this.#measure());
  }

  /** Removes all limits and releases the waiters, so that they can exit. */
  stop(): void {
    this.#timer?.cancel();
    for (const throttle of Object.values(this.#throttles)) throttle.stop();
  }

  /** Calls `listener` with the monotonic time after each load measurement, so that other statistics can share the timer. */
  onMeasurement(listener: (nowMs: number) => void): void {
    this.#listeners.push(listener);
  }

  throttle(kind: BackgroundClass): Throttle {
    return this.#throttles[kind];
  }

  /**
   * Returns a throttle for work that a client is waiting for. It applies only while other clients use this node. Otherwise, the work
   * would yield to the load that it causes itself.
   */
  throttleWhileUsed(kind: BackgroundClass): Throttle {
    const isUsed = (): boolean => this.#measuredMs - this.#usedMs < unusedAfterMs;
    return { take: (keys, bytes) => (isUsed() ? this.#throttles[kind] : unthrottled).take(keys, bytes) };
  }

  /** The node's load, from 0 (idle) to 1. */
  get load(): number {
    return this.#governor.load;
  }

  /** The earliest monotonic time at which a message that this node is currently reading could have arrived. */
  get arrivedMs(): number {
    const nowMs = this.#deps.env.clock.monotonicMs();
    return this.#timer === undefined ? nowMs : this.#arrival.earliest(nowMs);
  }

  get eventLoopDelayMs(): number {
    return this.#eventLoopDelayMs;
  }

  /** Returns the status of all classes, highest priority first. */
  view(): readonly BackgroundClassView[] {
    const { shares } = this.#governor;
    return backgroundClasses.map((kind) => ({ kind, share: shares[kind], ...this.#throttles[kind].view() }));
  }

  #measure(): void {
    const { env, requestsInFlight, clientOperations } = this.#deps;
    const nowMs = env.clock.monotonicMs();
    this.#eventLoopDelayMs = Math.max(0, nowMs - this.#measuredMs - measureMs);
    this.#measuredMs = nowMs;
    this.#arrival.alive(nowMs);
    if (clientOperations() > this.#clientOperations) this.#usedMs = nowMs;
    this.#clientOperations = clientOperations();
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
    for (const listener of this.#listeners) listener(nowMs);
  }
}

interface Waiter {
  readonly keys: number;
  readonly bytes: number;
  readonly go: () => void;
}

class ClassThrottle implements Throttle {
  readonly #env: Env;
  readonly #full: { readonly keysPerSecond: number; readonly bytesPerSecond: number };
  readonly #keys: TokenBucket;
  readonly #bytes: TokenBucket;
  /** The callers waiting for tokens. The queue is bounded, because each background loop awaits only one `take` at a time. */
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
    // Recompute the wait. A wait that was computed at the minimum rate could last long after the load has dropped.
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

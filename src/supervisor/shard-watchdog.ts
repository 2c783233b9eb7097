/** Detects a shard whose event loop has stalled, for example because the process was stopped or a read from its disk hangs. */

/** A shard that takes longer than this to respond to a ping gets no new connections until it has responded. */
const pingMsMax = 250;
export const checkIntervalMs = 1_000;
const checksUntilHung = 3;
/** This matches the liveness probe that the Helm chart gives a node without shards. */
export const checksUntilRestart = 60;

export type Hang = 'began' | 'too-long';

export class ShardWatchdog {
  readonly #sendPing: () => void;
  /** Only one ping is in flight, so messages don't pile up for a shard that hangs. */
  #ping: (PromiseWithResolvers<boolean> & { readonly timer: NodeJS.Timeout }) | undefined;
  /** This counts checks instead of time, so a pause of the whole machine isn't held against the shard. */
  #checksMissed = 0;

  constructor(sendPing: () => void) {
    this.#sendPing = sendPing;
  }

  get isHung(): boolean {
    return this.#checksMissed >= checksUntilHung;
  }

  /** Resolves with false if the shard doesn't respond in time, and at once if an earlier ping is overdue. */
  responds(): Promise<boolean> {
    if (this.#ping !== undefined) return this.#ping.promise;
    const ping = Promise.withResolvers<boolean>();
    this.#ping = { ...ping, timer: setTimeout(ping.resolve, pingMsMax, false).unref() };
    this.#sendPing();
    return ping.promise;
  }

  /** Call this every `checkIntervalMs`. It reports each stage of a hang once. */
  check(): Hang | undefined {
    if (this.#ping === undefined) {
      void this.responds();
      return undefined;
    }
    this.#checksMissed++;
    if (this.#checksMissed === checksUntilHung) return 'began';
    return this.#checksMissed === checksUntilRestart ? 'too-long' : undefined;
  }

  /** Call this when the shard has responded or exited. */
  reset(hasResponded: boolean): void {
    clearTimeout(this.#ping?.timer);
    this.#ping?.resolve(hasResponded);
    this.#ping = undefined;
    this.#checksMissed = 0;
  }
}

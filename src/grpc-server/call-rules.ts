/** Decides whether a call may start and when it times out, and ends long-lived streams when the node drains. */

import { type Failure, grouped } from '../core/failure.ts';
import type { Clock } from '../env/env.ts';
import type { CallerRights } from './core/caller-rights.ts';
import { type DeadlineOptions, workMs } from './deadline.ts';
import type { CallHeaders, IncomingCall } from './incoming-call.ts';
import type { Method } from './method.ts';

export interface CallRulesOptions extends DeadlineOptions {
  readonly headerBytesMax: number;
  readonly connectionsMax: number;
}

/** A stream that stays open until its client ends it, the node drains, or its connection reaches the maximum age. */
export interface LongStream {
  readonly connection: object;
  /** Finishes the accepted operations, then ends the stream. */
  shutdown(): void;
}

/** The maximum number of open watches across all clients, except for self-limited ones. Each watch costs memory and CPU. */
const watchesMax = 1_000;
/** The average number of request streams that a connection may have open. The same limit applies to health watches. */
const streamsPerConnection = 2;
const streamsMin = 2_000;

export class CallRules {
  readonly #clock: Clock;
  readonly #options: CallRulesOptions;
  #isDraining = false;
  readonly #duplexes = new Set<LongStream>();
  readonly #watches = new Set<LongStream>();
  readonly #selfLimited = new Set<LongStream>();
  /** Health watches, which stay open while the node drains. */
  readonly #alwaysOn = new Set<LongStream>();

  constructor({ clock }: { readonly clock: Clock }, options: CallRulesOptions) {
    this.#clock = clock;
    this.#options = options;
  }

  /** Starts rejecting new calls, and asks open streams to finish. */
  startDraining(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    for (const stream of this.#longStreams()) stream.shutdown();
  }

  endStreamsOf(connection: object): void {
    for (const stream of this.#longStreams()) if (stream.connection === connection) stream.shutdown();
  }

  /** Returns a snapshot of the open long-lived streams. It is safe to iterate over while streams end and unregister. */
  #longStreams(): readonly LongStream[] {
    return [...this.#duplexes, ...this.#watches, ...this.#selfLimited];
  }

  /** Returns the reason to reject the call, or undefined if it may start. */
  rejection(method: Method, call: CallHeaders, rights: CallerRights | undefined): Failure | undefined {
    if (this.#isDraining && !method.alwaysOn) return { kind: 'draining' };
    if (rights !== undefined && method.permission !== 'none') {
      const objection = rights.objection();
      if (objection !== undefined) return objection;
    }
    const bytes = call.headerBytes();
    if (bytes <= this.#options.headerBytesMax) return undefined;
    return {
      kind: 'invalid',
      reason: 'too-large',
      field: 'metadata',
      problem: `${grouped(bytes)} bytes of request headers exceed the limit of ${grouped(this.#options.headerBytesMax)} bytes. Send a smaller token or fewer headers, or raise limits.header_bytes_max`,
    };
  }

  /**
   * Returns the call's deadline in monotonic milliseconds. A long-lived stream (`isEndless`) has no deadline unless its client set
   * one.
   */
  giveUpMs(call: IncomingCall, arrivedMs: number, isEndless: boolean): number {
    const deadline = call.deadlineEpochMs();
    if (deadline === Number.POSITIVE_INFINITY) {
      return isEndless ? Number.POSITIVE_INFINITY : arrivedMs + workMs(deadline, this.#options);
    }
    // Measure from the current time, because the call may have been queued for a while.
    const leftMs = deadline - this.#clock.wallMicros() / 1000;
    return this.#clock.monotonicMs() + (isEndless ? leftMs : workMs(leftMs, this.#options));
  }

  /** Registers a bidirectional stream, or returns an error message if too many are open. */
  openDuplex(duplex: LongStream): string | undefined {
    return register(this.#duplexes, duplex, this.#streamsMax, 'bidirectional streams');
  }

  closeDuplex(duplex: LongStream): void {
    this.#duplexes.delete(duplex);
  }

  /** Registers a watch, or returns an error message if too many are open. */
  openWatch(watch: LongStream, { selfLimited = false, alwaysOn }: Method): string | undefined {
    if (alwaysOn) return register(this.#alwaysOn, watch, this.#streamsMax, 'health watches');
    if (!selfLimited) return register(this.#watches, watch, watchesMax, 'long-lived streams');
    this.#selfLimited.add(watch);
    return undefined;
  }

  closeWatch(watch: LongStream): void {
    this.#watches.delete(watch);
    this.#selfLimited.delete(watch);
    this.#alwaysOn.delete(watch);
  }

  get #streamsMax(): number {
    return Math.max(streamsMin, streamsPerConnection * this.#options.connectionsMax);
  }
}

function register(open: Set<LongStream>, stream: LongStream, max: number, kind: string): string | undefined {
  if (open.size >= max) return `too many streams: the node has reached its limit of ${grouped(max)} ${kind}`;
  open.add(stream);
  return undefined;
}

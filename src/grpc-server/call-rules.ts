/** Decides which calls may begin, when calls are given up, and which streams end when the node drains. */

import type { CallerRights } from '../core/access/caller-rights.ts';
import { type Failure, grouped } from '../core/coordinator/failure.ts';
import type { Clock } from '../env/env.ts';
import { type DeadlineOptions, workMs } from './deadline.ts';
import type { IncomingCall } from './incoming-call.ts';
import type { Method } from './method.ts';

export interface CallRulesOptions extends DeadlineOptions {
  /** Request headers of one call, in bytes. */
  readonly headerBytesMax: number;
}

/** A stream that goes on until its client ends it, the node drains, or its connection is old. */
export interface LongStream {
  readonly connection: object;
  /** The node drains, or the connection is old: answer what was accepted, then end. */
  shutdown(): void;
}

/** The most streams of answers without a foreseeable end, for all clients together. Each costs some memory and work. */
const watchesMax = 1_000;

export class CallRules {
  readonly #clock: Clock;
  readonly #options: CallRulesOptions;
  #isDraining = false;
  readonly #duplexes = new Set<LongStream>();
  readonly #watches = new Set<LongStream>();

  constructor({ clock }: { readonly clock: Clock }, options: CallRulesOptions) {
    this.#clock = clock;
    this.#options = options;
  }

  /** Refuses new calls from now on, and asks open streams to finish. */
  startDraining(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    for (const stream of this.#longStreams()) stream.shutdown();
  }

  /** Asks the open streams of this connection to finish. */
  endStreamsOf(connection: object): void {
    for (const stream of this.#longStreams()) if (stream.connection === connection) stream.shutdown();
  }

  /** A copy, because streams that end leave the sets. */
  #longStreams(): readonly LongStream[] {
    return [...this.#duplexes, ...this.#watches];
  }

  /** Why a call may not begin. `undefined`: it may. */
  refusal(method: Method, call: IncomingCall, rights: CallerRights | undefined): Failure | undefined {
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
      problem: `${grouped(bytes)} bytes of request headers; the limit is ${grouped(this.#options.headerBytesMax)} bytes. Send a smaller token or fewer headers, or raise limits.header_bytes_max`,
    };
  }

  /** Monotonic milliseconds at which to give up a call. A stream (`isEndless`) whose client names no deadline has none. */
  giveUpMs(call: IncomingCall, arrivedMs: number, isEndless: boolean): number {
    const deadline = call.deadlineEpochMs();
    if (deadline === Number.POSITIVE_INFINITY) {
      return isEndless ? Number.POSITIVE_INFINITY : arrivedMs + workMs(deadline, this.#options);
    }
    // The time that is left now. The call may have arrived long ago.
    const leftMs = deadline - this.#clock.wallMicros() / 1000;
    return this.#clock.monotonicMs() + (isEndless ? leftMs : workMs(leftMs, this.#options));
  }

  /** Registers a new bidirectional stream. */
  openDuplex(duplex: LongStream): void {
    this.#duplexes.add(duplex);
  }

  closeDuplex(duplex: LongStream): void {
    this.#duplexes.delete(duplex);
  }

  /** Why one more watch may not begin. `undefined`: it has begun. */
  openWatch(watch: LongStream): string | undefined {
    if (this.#watches.size >= watchesMax) {
      return `${grouped(watchesMax)} long streams are open on this node, and it opens no more: ask another`;
    }
    this.#watches.add(watch);
    return undefined;
  }

  closeWatch(watch: LongStream): void {
    this.#watches.delete(watch);
  }
}

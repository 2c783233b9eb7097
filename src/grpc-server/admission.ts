/**
 * Decides how much work a node accepts at once. It counts requests and bytes: those of requests, and those of answers until their
 * clients have taken them. Beyond the limit, unary calls are refused with a time to come back, and pipelines are not read any
 * further. Work that waits needs memory and is answered too late (CASSANDRA-19534, CASSANDRA-15013).
 */

import { UploadBudget } from '../core/admission/upload-window.ts';
import { assert } from '../core/assert.ts';
import type { Env } from '../env/env.ts';

export interface AdmissionOptions {
  readonly requestsInFlightMax: number;
  readonly bytesInFlightMax: number;
}

/** In addition, clients may send this part of `bytesInFlightMax` ahead of being read. */
const uploadShare = 1 / 4;
/** The expected size of the next answer is the mean of this many. */
const responsesRemembered = 16;

/** Counts what is being worked on, and what waits to be taken. */
export class Admission {
  /** What distant clients may send before it is read. */
  readonly uploads: UploadBudget;
  readonly #env: Env;
  readonly #options: AdmissionOptions;
  #requests = 0;
  #bytes = 0;
  /** The part of `#bytes` that belongs to answers not yet taken by clients. */
  #responseBytes = 0;
  #expectedResponseBytes = 0;
  #full: () => void = () => {};
  #waiting: (() => void)[] = [];
  #idle: (() => void)[] = [];

  constructor(dependencies: { readonly env: Env }, options: AdmissionOptions) {
    this.#env = dependencies.env;
    this.#options = options;
    this.uploads = new UploadBudget(options.bytesInFlightMax * uploadShare);
  }

  get requests(): number {
    return this.#requests;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Accepts one request, or returns false. A single request is always accepted. Each true is followed by one `leave` with the
   * same bytes.
   */
  enter(bytes: number): boolean {
    const { requestsInFlightMax, bytesInFlightMax } = this.#options;
    const tooMuch = this.#bytes > 0 && this.#bytes + bytes > bytesInFlightMax;
    // Refusing is safe here, because nothing has begun. But one request must remain, because its end wakes the waiting pipelines.
    const rarely = this.#requests > 0 && this.#env.rarePath('admission-refuses');
    if (tooMuch || rarely || this.#requests >= requestsInFlightMax) {
      this.#full();
      return false;
    }
    this.#requests++;
    this.#bytes += bytes;
    return true;
  }

  leave(bytes: number): void {
    assert(this.#requests > 0, 'a request leaves once');
    this.#requests--;
    this.#bytes -= bytes;
    this.#wake();
    if (this.#requests === 0 && this.#idle.length > 0) {
      const idle = this.#idle;
      this.#idle = [];
      for (const done of idle) done();
    }
  }

  /**
   * The probable size of the next read's answer: the mean of the last ones. A read is admitted with these bytes besides its own, because
   * nothing can stop its answer later.
   */
  get expectedResponseBytes(): number {
    // A whole number, because adding and subtracting fractions leaves a rest, and the node would never count as idle again.
    return Math.ceil(this.#expectedResponseBytes);
  }

  /** Remembers the size of the answer to a read. */
  answered(bytes: number): void {
    this.#expectedResponseBytes += (bytes - this.#expectedResponseBytes) / responsesRemembered;
  }

  /** Whether an answer of this size may wait for its client. A single answer always may. */
  hasRoomFor(bytes: number): boolean {
    return this.#responseBytes === 0 || this.#bytes + bytes <= this.#options.bytesInFlightMax;
  }

  /** Counts a new answer. Every `hold` is followed by one `release` with the same bytes. */
  hold(bytes: number): void {
    this.#bytes += bytes;
    this.#responseBytes += bytes;
  }

  /** The client has taken the answer, or is gone. */
  release(bytes: number): void {
    assert(this.#responseBytes >= bytes, 'an answer is released once');
    this.#bytes -= bytes;
    this.#responseBytes -= bytes;
    this.#wake();
  }

  /** True when more than half of the bytes are in use. */
  get tight(): boolean {
    return this.#bytes * 2 > this.#options.bytesInFlightMax;
  }

  /** Calls back each time something is refused because the node is full. There is only one listener. */
  onFull(full: () => void): void {
    this.#full = full;
  }

  /** Something was refused because there was no room for its answer. */
  reportFull(): void {
    this.#full();
  }

  /** Calls back once when there may be room again. Each pipeline waits with one callback at most. */
  onRoom(resume: () => void): void {
    this.#waiting.push(resume);
  }

  /** Wakes the pipelines that wait, in their order, until there is no room again. */
  #wake(): void {
    const { requestsInFlightMax, bytesInFlightMax } = this.#options;
    // A pipeline that finds no room joins the end of the queue again, so one round is enough.
    for (let left = this.#waiting.length; left > 0; left--) {
      if (this.#requests >= requestsInFlightMax || this.#bytes >= bytesInFlightMax) return;
      const before = this.#waiting.length;
      const resume = this.#waiting.shift();
      // A pipeline that resumes may end others, which calls this method again.
      if (resume === undefined) return;
      resume();
      // The pipeline needs more room than there is, so the ones behind it wait too.
      if (this.#waiting.length >= before) return;
    }
  }

  /** Calls back once no request is left, which may be at once. */
  onIdle(done: () => void): void {
    if (this.#requests === 0) done();
    else this.#idle.push(done);
  }
}

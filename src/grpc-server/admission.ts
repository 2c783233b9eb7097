/**
 * Admission control. Counts in-flight requests and their bytes, including responses that clients have not read yet. Above the
 * limit, unary calls are rejected with a retry delay and pipelines are paused. Queuing the work would use memory and produce
 * responses too late (CASSANDRA-19534, CASSANDRA-15013).
 */

import { UploadBudget } from '../core/admission/upload-window.ts';
import { assert } from '../core/assert.ts';
import type { Env } from '../env/env.ts';

export interface AdmissionOptions {
  readonly requestsInFlightMax: number;
  readonly bytesInFlightMax: number;
}

/** The size of the upload budget, as a fraction of `bytesInFlightMax`. Uploads don't count toward `bytesInFlightMax`. */
const uploadShare = 1 / 4;
/** The memory for unauthenticated calls, as a fraction of `bytesInFlightMax`. The minimum fits a few reflection streams. */
const unauthenticatedShare = 1 / 16;
const unauthenticatedBytesMin = 4 * 1024 * 1024;
/** The minimum of `unadmittedBytesMax`, which fits the initial flow control windows of a connection's streams. */
const unadmittedBytesMin = 8 * 1024 * 1024;
/** The minimum of `decodedBytesMax`, which fits a full batch unless its lists have hundreds of thousands of tiny items. */
const decodedBytesMin = 32 * 1024 * 1024;
/** A smaller request has too little effect on the heap to check its size or to count toward a forced garbage collection. */
const largeRequestBytes = 1024 * 1024;
/** V8 starts a collection on its own once buffers have grown by this much. */
const uncollectedBytesMax = 64 * 1024 * 1024;
/** The size of the reserve for lease renewals, as a fraction of `requestsInFlightMax`. */
const reserveShare = 1 / 4;
/** How far unread responses may exceed their limit before the reserve closes. */
const reserveResponseBytes = 4 * 1024 * 1024;
/** The size of the headroom, as a fraction of `bytesInFlightMax`. See `#headroomOf`. */
const headroomShare = 1 / 2;
const headroomBytesMax = 32 * 1024 * 1024;
/** A connection is behind if its backlog exceeds this fraction of the headroom. */
const behindShare = 1 / 16;
/** The number of responses in the moving average of the response size. */
const responsesRemembered = 16;
/** All pipelines together start at most this many reads before the tick ends and `expectedResponseBytes` can catch up. */
const burstReadsMax = 256;
/** A read of unknown size may return a value of this size. */
const unsizedReadBytes = 1024 * 1024;
const unsizedReadsMin = 16;

export class Admission {
  /** Limits the extra flow control window that high-latency clients are given for sending requests. */
  readonly uploads: UploadBudget;
  readonly #env: Env;
  readonly #options: AdmissionOptions;
  #requests = 0;
  /** The portion of `#requests` that is in the reserve, and doesn't count toward the limit. */
  #renewals = 0;
  #bytes = 0;
  /** The portion of `#bytes` held by unread responses and partial requests. */
  #responseBytes = 0;
  /** The portion of `#responseBytes` that each connection hasn't read, and the total of those backlogs. */
  readonly #backlogs = new WeakMap<object, number>();
  #backlogBytes = 0;
  readonly #headroomBytes: number;
  #expectedResponseBytes = 0;
  #burstReads = 0;
  #unsizedReads = 0;
  /** The size of the buffers that have been dropped since the last collection for them. */
  #discardedBytes = 0;
  #full: () => void = () => {};
  #waiting: { readonly resume: () => void; readonly connection: object | undefined }[] = [];
  #idle: (() => void)[] = [];

  constructor(dependencies: { readonly env: Env }, options: AdmissionOptions) {
    this.#env = dependencies.env;
    this.#options = options;
    this.#headroomBytes = Math.min(headroomBytesMax, options.bytesInFlightMax * headroomShare);
    this.uploads = new UploadBudget(options.bytesInFlightMax * uploadShare);
  }

  get unauthenticatedBytesMax(): number {
    return Math.max(unauthenticatedBytesMin, this.#options.bytesInFlightMax * unauthenticatedShare);
  }

  /** The limit of the buffers, and of the reservations, that requests take before they are admitted. */
  get unadmittedBytesMax(): number {
    return Math.max(unadmittedBytesMin, this.#options.bytesInFlightMax / 2);
  }

  /** The limit of the requests in the queue. It fits all the uploads that can finish in one tick. */
  get queuedBytesMax(): number {
    return 2 * this.unadmittedBytesMax;
  }

  /** The limit on the memory of the objects that one message is decoded into. */
  get decodedBytesMax(): number {
    return Math.max(decodedBytesMin, 2 * this.#options.bytesInFlightMax);
  }

  /**
   * Collects garbage if a message will be decoded into more than half of `decodedBytesMax`. V8 marks its heap incrementally, so on a
   * busy machine it could otherwise keep several such messages after their calls have ended.
   */
  prepareToDecode(decodedBytes: number): void {
    if (decodedBytes >= largeRequestBytes) this.#env.checkYoungGeneration?.(decodedBytes);
    if (2 * decodedBytes > this.decodedBytesMax) this.#env.collectGarbage?.();
  }

  /** Makes room for an upload. While V8 marks its heap, it keeps more buffers of finished uploads than a small budget can hold. */
  prepareToReceive(requestBytes: number): void {
    if (requestBytes >= largeRequestBytes && this.queuedBytesMax < uncollectedBytesMax)
      this.#env.limitBufferGrowth?.(2 * this.queuedBytesMax);
  }

  /** Records a request whose buffer is dropped without being counted, so nothing limits how fast a client can send more. */
  discard(requestBytes: number): void {
    if (requestBytes >= largeRequestBytes) this.countGarbage(requestBytes);
  }

  /**
   * Records dropped buffers that were in use for so long that only a full collection frees them. A small budget has no room for the
   * buffers that V8 would keep, so garbage is collected whenever they add up to `queuedBytesMax`.
   */
  countGarbage(bytes: number): void {
    if (this.queuedBytesMax >= uncollectedBytesMax) return;
    this.#discardedBytes += bytes;
    if (this.#discardedBytes < this.queuedBytesMax) return;
    this.#discardedBytes = 0;
    this.#env.collectGarbage?.();
  }

  get requests(): number {
    return this.#requests;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Admits a request, or returns false if the node is full. An idle node admits a request of any size. If this returns true, call
   * `leave` once with the same size.
   */
  enter(bytes: number, connection?: object): boolean {
    const { requestsInFlightMax, bytesInFlightMax } = this.#options;
    // A huge request needs only half of the limit to be free. Otherwise, a node that is never idle would never admit it.
    const tooMuch = this.#bytes > 0 && !this.#fits(Math.min(bytes, bytesInFlightMax / 2 + 1), connection);
    // Injecting a rejection is safe because no work has started. Inject one only while another request is in flight, because a
    // paused pipeline doesn't resume until a request completes.
    const rarely = this.#requests > 0 && this.#env.rarePath('admission-refuses');
    if (tooMuch || rarely || this.#requests - this.#renewals >= requestsInFlightMax) {
      this.#full();
      return false;
    }
    this.#requests++;
    this.#bytes += bytes;
    return true;
  }

  /** Like `enter`, for a pipelined read. If this returns false, wait with `onRoom`. */
  enterRead(bytes: number, connection?: object): boolean {
    if (this.#burstReads === burstReadsMax || !this.enter(bytes, connection)) return false;
    if (++this.#burstReads === burstReadsMax)
      this.#env.timers.endOfTick(() => {
        this.#burstReads = 0;
        this.#wake();
      });
    return true;
  }

  /**
   * Counts the running reads of pipelines that have had no response yet. Such reads can wait for other nodes over many ticks, and
   * `expectedResponseBytes` says nothing about their values.
   */
  countUnsizedReads(change: number): void {
    this.#unsizedReads += change;
  }

  /** True if the byte limit would fit the values of one more such read, even if all of them are large. */
  get hasRoomForUnsizedRead(): boolean {
    return this.#unsizedReads < Math.max(unsizedReadsMin, this.#options.bytesInFlightMax / unsizedReadBytes);
  }

  #fits(bytes: number, connection: object | undefined): boolean {
    const excessBytes = this.#bytes + bytes - this.#options.bytesInFlightMax;
    return excessBytes <= 0 || excessBytes <= this.#headroomOf(connection);
  }

  /**
   * Returns how far a connection may exceed the limit because other connections don't read their responses. A connection that is
   * behind gets nothing, so it can't take the room of the others. `streamBytes` is the part of its backlog that doesn't count.
   */
  #headroomOf(connection: object | undefined, streamBytes = 0): number {
    if (connection === undefined) return 0;
    const isBehind = (this.#backlogs.get(connection) ?? 0) - streamBytes > this.#headroomBytes * behindShare;
    return isBehind ? 0 : this.#headroomMax;
  }

  get #headroomMax(): number {
    return Math.min(this.#headroomBytes, this.#backlogBytes);
  }

  /**
   * Admits the renewal of a lease into a reserve that other requests can't use. If this returns true, call `leaveReserve` once.
   * Otherwise, the renewal must `enter` like any other request. The request must be small, because its bytes aren't counted.
   */
  enterReserve(): boolean {
    if (this.#renewals >= this.#options.requestsInFlightMax * reserveShare) return false;
    if (this.isFlooded(reserveResponseBytes + this.#headroomMax)) return false;
    this.#renewals++;
    this.#requests++;
    return true;
  }

  leaveReserve(): void {
    this.#renewals--;
    this.leave(0);
  }

  /** Counts work that continues after the response to its request. Call `leave(0)` when the work ends. */
  extend(): void {
    this.#requests++;
  }

  leave(bytes: number): void {
    assert(this.#requests > 0, 'leave must be called once per admitted request');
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
   * The moving average of recent read response sizes. Each read reserves this many extra bytes when it is admitted, because the
   * memory for its response can't be limited once the read has started.
   */
  get expectedResponseBytes(): number {
    // Round up to an integer. Fractions would leave rounding errors in the in-flight byte count, which would never return to zero.
    return Math.ceil(this.#expectedResponseBytes);
  }

  /** Records the size of a read response. */
  answered(bytes: number): void {
    this.#expectedResponseBytes += (bytes - this.#expectedResponseBytes) / responsesRemembered;
  }

  /** Returns true if a response of this size can be buffered. This is always the case if no other response is buffered. */
  hasRoomFor(bytes: number, connection?: object): boolean {
    return this.#responseBytes === 0 || this.#fits(bytes, connection);
  }

  /**
   * Returns true if the unread responses of other calls exceed the limit, given the `ownBytes` of one stream. A stream of reads must then
   * fail. Backpressure isn't enough, because each of thousands of streams would still hold a message.
   */
  isFlooded(ownBytes: number, connection?: object): boolean {
    const excessBytes =
      this.#responseBytes - ownBytes - Math.max(unadmittedBytesMin, this.#options.bytesInFlightMax);
    // Streams get only half of the headroom, so that those of many connections still leave room for gets and puts.
    return excessBytes > 0 && 2 * excessBytes > this.#headroomOf(connection, ownBytes);
  }

  /**
   * Lets a partial request that holds `heldBytes` grow to `bytes`, and returns what it holds now, or `undefined` if the node is too
   * busy. Its client may never finish it, so it holds at most half of the byte budget, and grows only while others hold at most a
   * quarter. A lone request can therefore reach any size without shutting out other requests.
   */
  grow(heldBytes: number, bytes: number): number | undefined {
    const { bytesInFlightMax } = this.#options;
    if ((this.#bytes - heldBytes) * 4 > bytesInFlightMax) return undefined;
    const counted = Math.min(bytes, Math.ceil(bytesInFlightMax / 2));
    this.hold(counted - heldBytes);
    return counted;
  }

  /** Counts a buffered response or a partial request. Pair each call with one `release` that has the same arguments. */
  hold(bytes: number, connection?: object): void {
    this.#bytes += bytes;
    this.#responseBytes += bytes;
    if (connection === undefined) return;
    this.#backlogs.set(connection, (this.#backlogs.get(connection) ?? 0) + bytes);
    this.#backlogBytes += bytes;
  }

  /** Releases the bytes reserved for a response, after the client has read it or disconnected. */
  release(bytes: number, connection?: object): void {
    assert(this.#responseBytes >= bytes, 'release must be called once per held response');
    this.hold(-bytes, connection);
    this.#wake();
  }

  /** True if more than half of the byte budget is in use. */
  get tight(): boolean {
    return this.#bytes * 2 > this.#options.bytesInFlightMax;
  }

  /** Sets the single listener that is called whenever the node rejects work because it is full. */
  onFull(full: () => void): void {
    this.#full = full;
  }

  reportFull(): void {
    this.#full();
  }

  /** Calls `resume` once when capacity may be available. Each pipeline registers at most one callback at a time. */
  onRoom(resume: () => void, connection?: object): void {
    this.#waiting.push({ resume, connection });
  }

  /** Resumes waiting pipelines in FIFO order until the node is full again. */
  #wake(): void {
    const { requestsInFlightMax, bytesInFlightMax } = this.#options;
    // A pipeline that still can't be admitted rejoins the end of the queue, so one pass is enough.
    for (let left = this.#waiting.length; left > 0; left--) {
      if (
        this.#requests - this.#renewals >= requestsInFlightMax ||
        this.#bytes >= bytesInFlightMax + this.#headroomMax
      )
        return;
      const before = this.#waiting.length;
      const waiter = this.#waiting.shift();
      // The queue may already be empty, because a resumed pipeline can end other pipelines and so reenter this method.
      if (waiter === undefined) return;
      waiter.resume();
      // If the pipeline has rejoined the queue, try the next ones only if they may have more room.
      if (this.#waiting.length >= before && this.#headroomOf(waiter.connection) === this.#headroomMax) return;
    }
  }

  /** Calls `done` as soon as no requests are in flight, possibly synchronously. */
  onIdle(done: () => void): void {
    if (this.#requests === 0) done();
    else this.#idle.push(done);
  }
}

/**
 * The outgoing side of the data or background channel to one peer. All calls that are queued in one tick share a frame. Every call
 * ends with exactly one outcome, which says whether the peer may have executed the call.
 *
 * The link never retries. A call that is in flight when the stream breaks ends as `lost`, and the caller decides what to do.
 */

import { assert } from '../core/assert.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import { startedBefore } from '../core/store-process.ts';
import { Backoff } from '../env/backoff.ts';
import type { Env, Timer } from '../env/env.ts';
import { ExchangeResponse, type Hello, type TraceContext } from '../gen/kindred/peer/v1/peer.ts';
import { encodeCalls, encodeHandshake } from './call-frames.ts';
import type { CallOutcome, LostReason, NotSentReason } from './call-outcome.ts';
import { incompatibility } from './compatibility.ts';
import { LatencyWindow } from './core/latency-window.ts';
import { LinkProgress } from './core/link-progress.ts';
import { PeerPace } from './core/peer-pace.ts';
import { PeerSilence } from './core/peer-silence.ts';
import { Dialer, type Disconnect, type DisconnectReason } from './dialer.ts';
import { FlushPlanner } from './flush-planner.ts';
import { firstOccurrences } from './hello.ts';
import { LinkCounters } from './link-counters.ts';
import { linkDefaults, type PeerLinkDependencies, type PeerLinkOptions } from './link-options.ts';
import { type CallBody, type CallName, callBytes, headroomOf, isTransfer, peerCalls } from './peer-calls.ts';
import { type Call, remainingMs } from './pending-call.ts';
import { type WanTraffic, wanWindowBytes } from './wan-traffic.ts';

export type LinkState =
  | { readonly kind: 'connected'; readonly peer: Hello }
  | { readonly kind: 'disconnected'; readonly reason: DisconnectReason; readonly message: string };

/** If the deadline timer fires late by more than this amount, the process is assumed to have stalled. */
const stallMs = 1_000;
/** The minimum interval between deadline checks. A timeout may be reported up to this much late. */
const deadlineStepMs = 10;
/** While calls are pending, the link checks for silence this many times per `silentMsMax`. */
const silenceChecks = 25;

export class PeerLink {
  readonly counters: LinkCounters = new LinkCounters();
  readonly pace: PeerPace = new PeerPace();
  /** Why the link is down. `rejectedAs` is the node that responded to a rejected handshake, which may not be the peer. */
  problem: { readonly dns: string | undefined; readonly rejectedAs: string | undefined } | undefined;
  /**
   * True from the time that a connection goes silent until the next one opens. The handshakes in between are padded. Otherwise, a path
   * that drops only large packets would connect again at once, and attract more calls that it can't carry.
   */
  hasGoneSilent = false;
  readonly #deps: PeerLinkDependencies;
  readonly #env: Env;
  #options: PeerLinkOptions & typeof linkDefaults;
  readonly #dialer: Dialer<ExchangeResponse>;
  readonly #latency = new LatencyWindow();
  readonly #stateListeners: ((state: LinkState) => void)[] = [];
  readonly #isNewRejection = firstOccurrences(100);
  #wan: WanTraffic | undefined;
  #dialedMs = 0;
  /** How long the last successful attempt took to connect and complete the handshake. */
  #handshakeMs: number | undefined;
  /** The queued and sent calls by ID, oldest first. */
  readonly #calls = new RenewedMap<number, Call>();
  #queue: Call[] = [];
  #queuedBytes = 0;
  #nextId = 1;
  readonly #flushes: FlushPlanner;
  #failed: { readonly callback: (outcome: CallOutcome) => void; readonly outcome: CallOutcome }[] = [];
  #deadlineTimer: Timer | undefined;
  readonly #silence: PeerSilence;
  readonly #progress = new LinkProgress();
  /** The time at which `#deadlineTimer` is due. */
  #checkAtMs = 0;
  /** A lower bound on the deadlines of all pending calls. */
  #earliestDeadlineMs = Number.POSITIVE_INFINITY;

  constructor(deps: PeerLinkDependencies, options: PeerLinkOptions) {
    this.#deps = deps;
    this.#env = deps.env;
    this.#options = { ...linkDefaults, ...options };
    const { silentMsMax, backoffMsMin, backoffMsMax } = this.#options;
    this.#flushes = new FlushPlanner(this.#env, () => this.#flush());
    this.#silence = new PeerSilence(silentMsMax);
    const backoff = new Backoff(deps.env, { msMin: backoffMsMin, msMax: backoffMsMax });
    this.#dialer = new Dialer(
      deps,
      { ...this.#options, backoff },
      {
        firstFrame: (hello) => {
          this.#dialedMs = this.#env.clock.monotonicMs();
          return encodeHandshake(deps.mapVersion(), hello, this.hasGoneSilent);
        },
        decode: (frame) => this.#decode(frame),
        check: (peer) => deps.checkStore?.(peer),
        opened: (peer) => this.#connected(peer),
        received: (response) => {
          if (response.hello === undefined) this.#end(response);
          else this.#dialer.malformed('a second handshake response');
        },
        progressed: () =>
          this.#end({
            replies: [],
            hello: undefined,
            diskDelayMs: this.pace.diskDelayMs(this.#env.clock.monotonicMs()),
          }),
        drained: () => this.#flush(),
        ended: (disconnect) => this.#disconnected(disconnect),
      },
    );
  }

  /** Starts connecting, and keeps retrying until `close` is called. */
  start(): void {
    this.#dialer.start();
  }

  /** Closes the link. At the end of this tick, queued calls end as `not-sent` and sent calls as `lost`. */
  close(): void {
    if (this.#dialer.isClosed) return;
    const wasConnected = this.connected;
    this.#dialer.close();
    this.#deadlineTimer?.cancel();
    this.#deadlineTimer = undefined;
    this.#env.timers.endOfTick(() => this.#endAll('closed', 'closed'));
    if (!wasConnected) return;
    this.counters.disconnects++;
    this.#notify({ kind: 'disconnected', reason: 'closed', message: 'closed by this node' });
  }

  /** Shortens the wait for the next connection attempt, because the peer is known to be reachable. Does nothing while connected. */
  redial(): void {
    this.#dialer.redial();
  }

  /** See `Dialer.reconnect`. */
  readonly reconnect = (process?: Hello): void => this.#dialer.reconnect(process);

  /**
   * Disconnects if `process` has replaced the connected process. A machine that loses power resets no connections, so this link would
   * otherwise look connected until it loses its next calls.
   */
  supersede(process: Hello): void {
    if (this.peer !== undefined && startedBefore(this.peer, process))
      this.#dialer.disconnect({ reason: 'reset', message: `${process.nodeId} has restarted` });
  }

  /** Disconnects if a change to this node's handshake has made the peer incompatible. */
  recheck(): void {
    const rejection = this.peer && incompatibility(this.peer, this.#deps.hello());
    if (rejection !== undefined) this.#dialer.disconnect({ reason: 'rejected', message: rejection });
  }

  /** Changes the size limits for later calls. */
  resize(limits: Required<Pick<PeerLinkOptions, 'queueBytesMax' | 'callBytesMax'>>): void {
    this.#options = { ...this.#options, ...limits };
  }

  get connected(): boolean {
    return this.#dialer.peer !== undefined;
  }

  /** The handshake of the connected process, or `undefined` while disconnected. */
  get peer(): Hello | undefined {
    return this.#dialer.peer;
  }

  /** The number of calls that are queued or waiting for a reply. */
  get callsInFlight(): number {
    return this.#calls.size;
  }

  /** True if large frames are moving. A full queue at either end is then worth waiting for. */
  get isTransferring(): boolean {
    return this.#env.clock.monotonicMs() - this.#progress.partArrivedMs < this.#options.silentMsMax;
  }

  /** The smoothed read latency, or the handshake latency before the first read. `undefined` before the first connection. */
  get latencyMs(): number | undefined {
    return this.#latency.smoothedMs ?? this.#handshakeMs;
  }

  /** The 95th percentile of recent read latencies, which is used for hedging. `undefined` if there are too few samples. */
  get latencyMsP95(): number | undefined {
    return this.#latency.percentile(0.95, this.#env.clock.monotonicMs());
  }

  onStateChange(listener: (state: LinkState) => void): void {
    this.#stateListeners.push(listener);
  }

  /**
   * Sends a call, batched with the other calls of this tick. `callback` is called exactly once, and never synchronously. The bytes
   * in `body` must not change until `callback` runs. Without a connection, the call fails at the end of this tick, so that the
   * caller can try other replicas without waiting.
   *
   * `mapVersion` is the version of the cluster map that was used to route the call. A peer with a different map doesn't execute it.
   */
  call(
    body: CallBody,
    timeoutMs: number,
    callback: (outcome: CallOutcome) => void,
    mapVersion: number = this.#deps.mapVersion(),
    trace?: TraceContext,
  ): void {
    assert(timeoutMs >= 0, 'the timeout of a call must not be negative');
    assert(
      this.#options.channel === 'background' || !peerCalls[body.$case].background,
      'background calls must use the background channel',
    );
    const bytes = callBytes(body, trace);
    const rejection = this.#rejectionOf(bytes, headroomOf(body, bytes));
    if (rejection !== undefined) {
      this.#fail(callback, { kind: 'not-sent', reason: rejection });
      return;
    }
    const startedMs = this.#env.clock.monotonicMs();
    const deadlineMs = startedMs + timeoutMs;
    const id = this.#nextId++;
    const call: Call = {
      id,
      timeoutMs,
      call: body,
      trace,
      name: body.$case,
      bytes,
      startedMs,
      deadlineMs,
      idleMsMax: this.#options.transferMsMax > 0 && isTransfer(body) ? timeoutMs : 0,
      mapVersion,
      callback,
      state: 'queued',
    };
    if (this.#calls.size === 0) this.#deps.onBusy?.();
    this.#calls.set(call.id, call);
    this.#queue.push(call);
    this.#queuedBytes += bytes;
    if (deadlineMs < this.#earliestDeadlineMs) this.#earliestDeadlineMs = deadlineMs;
    this.#watchDeadlines(startedMs);
    if (this.#dialer.isWritable) this.#flushes.plan(call.name, startedMs);
  }

  /** Sends a call that the peer rejects without doing any work. Any reply shows that the peer is responsive. */
  probe(): void {
    const nothing = { key: new Uint8Array(), requestId: new Uint8Array() };
    this.call({ $case: 'find', value: nothing }, this.#options.silentMsMax, () => {});
  }

  /** Times out all pending calls of one kind now. */
  timeOut(name: CallName): void {
    for (const call of this.#calls.values()) if (call.name === name) call.deadlineMs = 0;
    this.#earliestDeadlineMs = 0;
    this.#expire();
  }

  #rejectionOf(bytes: number, headroom: number): NotSentReason | undefined {
    if (!this.connected) return this.#dialer.isClosed ? 'closed' : 'not-connected';
    if (bytes > this.#options.callBytesMax) return 'too-large';
    if (this.#calls.size >= this.#options.callsInFlightMax * headroom) return 'queue-full';
    // A call that is larger than the limit is accepted when the queue is empty. Otherwise, it could never be sent.
    const bytesMax = this.#options.queueBytesMax * headroom;
    return this.#queuedBytes > 0 && this.#queuedBytes + bytes > bytesMax ? 'queue-full' : undefined;
  }

  /** Defers the callback to the end of the tick, because the caller may still be sending to other replicas. */
  #fail(callback: (outcome: CallOutcome) => void, outcome: CallOutcome): void {
    this.#failed.push({ callback, outcome });
    if (this.#failed.length > 1) return;
    this.#env.timers.endOfTick(() => {
      const failed = this.#failed;
      this.#failed = [];
      for (const { callback, outcome } of failed) callback(outcome);
    });
  }

  // ---- Sending

  #flush(): void {
    const dialer = this.#dialer;
    if (!this.connected || !dialer.isWritable) return;
    const queue = this.#queue;
    const nowMs = this.#env.clock.monotonicMs();
    let taken = 0;
    while (dialer.isWritable && taken < queue.length) {
      const calls: Call[] = [];
      let frameBytes = 0;
      let mapVersion = 0;
      for (; taken < queue.length; taken++) {
        const call = queue[taken]!;
        if (call.state !== 'queued') continue;
        // Fault injection is safe here, because calls are matched by ID regardless of their frame.
        const full =
          frameBytes + call.bytes > this.#options.frameBytesMax || this.#env.rarePath('peer-frame-cut-short');
        // All calls in a frame share one map version.
        if (calls.length > 0 && (full || call.mapVersion !== mapVersion)) break;
        mapVersion = call.mapVersion;
        frameBytes += call.bytes;
        call.state = 'sent';
        this.#progress.extend(call, this.#options.transferMsMax);
        call.timeoutMs = remainingMs(call, nowMs);
        calls.push(call);
      }
      if (calls.length === 0) break;
      this.#queuedBytes -= frameBytes;
      this.counters.callsSent += calls.length;
      this.#silence.sent(nowMs);
      this.pace.sent(nowMs);
      const frame = encodeCalls(mapVersion, calls, this.#deps.clock?.fence);
      this.#wan?.sentCalls(frame, calls);
      for (const call of calls) call.call = undefined;
      this.counters.framesSent++;
      dialer.send(frame);
    }
    this.#queue = taken === queue.length ? [] : queue.slice(taken);
  }

  // ---- Receiving

  #decode(frame: Uint8Array): ExchangeResponse {
    this.counters.framesReceived++;
    const response = ExchangeResponse.decode(frame);
    if (response.hello !== undefined && response.replies.length > 0)
      throw new Error('a handshake response contains replies');
    return response;
  }

  /** Completes the calls that these replies belong to. Without replies, it records that part of a frame has arrived. */
  #end({ replies, fence = 0, diskDelayMs, reachedTime }: ExchangeResponse): void {
    const nowMs = this.#env.clock.monotonicMs();
    this.#deps.clusterTime?.peerReached(reachedTime);
    this.#deps.clock?.raiseFence(fence);
    this.pace.heard(nowMs, this.#calls.size > replies.length, diskDelayMs);
    this.#silence.heard(nowMs, this.#calls.size > 0);
    if (replies.length === 0) this.#progress.partArrivedMs = nowMs;
    const [oldest] = this.#options.transferMsMax > 0 ? this.#calls.values() : [];
    for (const { id, reply } of replies) {
      if (id === oldest?.id) this.#progress.oldestEndedMs = nowMs;
      const call = this.#calls.get(id);
      if (call?.state !== 'sent') {
        this.counters.unknownReplies++;
        continue;
      }
      this.#calls.delete(id);
      call.state = 'ended';
      if (reply === undefined) {
        // This release doesn't recognize the reply type, so the outcome is unknown.
        call.callback({ kind: 'lost', reason: 'malformed' });
        continue;
      }
      if (call.name === 'read') this.#latency.add(nowMs - call.startedMs, nowMs);
      if (reply.$case === 'error') this.#noteMapVersion(reply.value.layoutVersion);
      call.callback({ kind: 'reply', reply });
    }
  }

  // ---- Deadlines

  /** Schedules a check for the earliest deadline, or sooner to detect silence. A fixed short period would keep waking the node. */
  #watchDeadlines(nowMs: number): void {
    const leftMs = Math.min(this.#earliestDeadlineMs - nowMs, this.#options.silentMsMax / silenceChecks);
    if (this.#deadlineTimer !== undefined && this.#checkAtMs <= nowMs + leftMs + deadlineStepMs) return;
    const delayMs = Math.max(deadlineStepMs, Math.ceil(leftMs));
    this.#deadlineTimer?.cancel();
    this.#checkAtMs = nowMs + delayMs;
    this.#deadlineTimer = this.#env.timers.after(delayMs, () => {
      const hasStalled = this.#env.clock.monotonicMs() - this.#checkAtMs > stallMs;
      this.#deadlineTimer = undefined;
      this.#expire();
      this.#disconnectIfSilent(hasStalled);
      if (this.#calls.size > 0) this.#watchDeadlines(this.#env.clock.monotonicMs());
    });
  }

  #expire(): void {
    const nowMs = this.#env.clock.monotonicMs();
    // Most checks return here, because calls usually complete long before their deadlines.
    if (nowMs < this.#earliestDeadlineMs) return;
    const expired: Call[] = [];
    let earliestMs = Number.POSITIVE_INFINITY;
    for (const call of this.#calls.values()) {
      this.#progress.extend(call, this.#options.transferMsMax);
      if (call.deadlineMs <= nowMs) expired.push(call);
      else if (call.deadlineMs < earliestMs) earliestMs = call.deadlineMs;
    }
    this.#earliestDeadlineMs = earliestMs;
    let dequeued = false;
    const sent = expired.map((call) => {
      const wasSent = call.state === 'sent';
      if (!wasSent) {
        this.#queuedBytes -= call.bytes;
        dequeued = true;
      }
      call.state = 'ended';
      this.#calls.delete(call.id);
      return wasSent;
    });
    // Remove expired calls from the queue, so that they don't pile up behind a blocked stream.
    if (dequeued) this.#queue = this.#queue.filter((call) => call.state === 'queued');
    this.counters.timedOut += expired.length;
    expired.forEach((call, index) => {
      call.callback({ kind: 'timed-out', sent: sent[index] === true });
    });
  }

  #disconnectIfSilent(hasStalled: boolean): void {
    if (!this.connected) return;
    const nowMs = this.#env.clock.monotonicMs();
    const verdict = this.#silence.check(nowMs, { isAwaited: this.#calls.size > 0, hasStalled });
    if (verdict.kind === 'probe') this.probe();
    else if (verdict.kind === 'silent') {
      const message = `no response from ${this.#dialer.address} for ${Math.round(verdict.silentMs)} ms`;
      this.hasGoneSilent = true;
      this.#dialer.disconnect({ reason: 'silent', message });
    }
  }

  // ---- Connecting and disconnecting

  #connected(peer: Hello): void {
    this.#handshakeMs = this.#env.clock.monotonicMs() - this.#dialedMs;
    this.hasGoneSilent = false;
    this.problem = undefined;
    this.counters.connects++;
    this.#wan = this.#deps.wanTrafficOf?.(this.#options.peer);
    if (this.#wan !== undefined) this.#dialer.widen(wanWindowBytes);
    this.#notify({ kind: 'connected', peer });
    this.#noteMapVersion(peer.mapNumber);
  }

  #disconnected({ reason, message, reply, dnsProblem }: Disconnect): void {
    const peer = reply?.self?.clusterId === this.#deps.hello().clusterId ? reply.self : undefined;
    this.problem = { dns: dnsProblem, rejectedAs: peer?.nodeId };
    this.counters.disconnects++;
    if (reason === 'malformed') this.counters.malformedFrames++;
    if (reason === 'rejected') {
      this.counters.rejections++;
      if (this.#isNewRejection(message)) this.#deps.onRejected?.(message);
    }
    this.#silence.heard(this.#env.clock.monotonicMs(), false);
    this.pace.heard(this.#env.clock.monotonicMs(), false);
    // Report the disconnect before failing the calls, so that their coordinators don't choose this peer again.
    this.#notify({ kind: 'disconnected', reason, message });
    this.#endAll('not-connected', reason === 'malformed' ? 'malformed' : 'reset');
    // The peer may have rejected the handshake because it has a newer cluster map that doesn't list this node.
    if (peer !== undefined) this.#noteMapVersion(peer.mapNumber);
  }

  #noteMapVersion(version: number): void {
    if (version > this.#deps.mapVersion()) this.#deps.onNewerMap?.(version);
  }

  #endAll(notSent: NotSentReason, lost: LostReason): void {
    const calls = [...this.#calls.values()];
    this.#calls.clear();
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#earliestDeadlineMs = Number.POSITIVE_INFINITY;
    for (const call of calls) {
      const wasQueued = call.state === 'queued';
      call.state = 'ended';
      call.callback(wasQueued ? { kind: 'not-sent', reason: notSent } : { kind: 'lost', reason: lost });
    }
  }

  #notify(state: LinkState): void {
    for (const listener of this.#stateListeners) listener(state);
  }
}

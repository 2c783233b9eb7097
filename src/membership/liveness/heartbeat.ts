/**
 * Sends heartbeats to one peer on the control channel (`heartbeat-server.ts` is the other side). Each response yields the
 * round-trip time and an NTP-style estimate of the clock offset (RFC 5905, section 8). The same streams carry indirect probes
 * (SWIM, section 3.1).
 */

import type { ClusterTime } from '../../core/causality/cluster-time.ts';
import { Backoff } from '../../env/backoff.ts';
import type { Timer } from '../../env/env.ts';
import {
  HeartbeatRequest,
  HeartbeatResponse,
  type Hello,
  type ProbeResult,
  type RunningReading,
} from '../../gen/kindred/peer/v1/peer.ts';
import { Dialer, type DialerDependencies, type DialTarget, type Disconnect } from '../../peer-link/dialer.ts';
import type { StoreWitness } from '../store-witness.ts';
import type { StoredMarks } from '../stored-watermarks.ts';
import type { HeartbeatSample } from './liveness.ts';

/** `stopping`: the peer closed the channel gracefully. `rejected`: the peer is alive, but the handshake was rejected. */
export type ChannelEnd = 'broken' | 'stopping' | 'rejected';

/** The state that each end of a control stream needs in order to report on its own store and validate the peer's store. */
export interface HeartbeatState {
  /** Returns this node's hybrid clock, in microseconds. */
  readonly hybridMicros: () => number;
  /** Returns the durable watermark of this node's store. */
  readonly storedMark?: () => number;
  readonly clusterTime?: Pick<ClusterTime, 'reachedMicros' | 'peerReached'>;
  /** Detects stores that were rolled back. */
  readonly witness?: StoreWitness;
  /** Records the watermarks of peers. */
  readonly marks?: StoredMarks;
  /**
   * Returns a rejection reason if the peer's store is outdated. A store is outdated if it missed a deletion
   * and this node has since garbage-collected the tombstone.
   */
  readonly outdated?: (peer: Hello) => string | undefined;
  /** Called with each watermark that the peer reports. */
  readonly onMark?: (peer: Hello, mark: number) => void;
}

export interface HeartbeatDependencies extends DialerDependencies, HeartbeatState {
  readonly onResponse: (sample: HeartbeatSample) => void;
  /** Reports the running time of this node's store, and takes the peer's evidence that it has stopped for a while. */
  readonly running?: { reading(): RunningReading; stopped(unstopped: RunningReading): void };
  /** Called with the results of the probes that `askToProbe` requested. */
  readonly onProbed?: (results: readonly ProbeResult[]) => void;
  /** Called when the peer has proof that this node's store was rolled back. */
  readonly onSetBack?: (reason: string) => void;
  /** Called when the peer has proof that this node's store is a copy of a member's store. */
  readonly onCopy?: (reason: string) => void;
  /**
   * Called when this node's store is outdated: it missed a deletion, and the peer has since garbage-collected
   * the tombstone.
   */
  readonly onOutdated?: (reason: string, peer: Hello) => void;
  readonly onOpen?: (peer: Hello) => void;
  /** Called for every rejected handshake, lost connection and failed connection attempt. */
  readonly onBroken?: (reason: string, end: ChannelEnd) => void;
}

export interface HeartbeatOptions extends DialTarget {
  /** The interval between heartbeats. A shorter interval detects failures sooner but causes more traffic. */
  readonly intervalMs: number;
  /** The maximum delay before the first attempt to reconnect. */
  readonly backoffMsMin: number;
  /** The maximum delay before subsequent reconnection attempts. */
  readonly backoffMsMax: number;
  /**
   * If a connection gets no heartbeat response for this long, it is replaced. After a network outage ends, TCP's exponential backoff
   * can keep the old connection silent for about as long as the outage lasted. A new connection has no such delay.
   */
  readonly silentMsMax: number;
}

/**
 * The maximum number of nodes in one probe request. The same limit applies to the concurrent probes that run
 * on behalf of one peer. See peer.proto.
 */
export const probesMax = 16;
/**
 * The maximum number of pending `probe` calls per peer. When a peer goes silent, many nodes may ask this node to probe it at once.
 */
const waitingMax = 256;
/** The number of unanswered heartbeats to track (about 30 s at the default interval). Responses to older ones are ignored. */
const outstandingMax = 64;
/** If the heartbeat timer fires late by more than this amount, the process is assumed to have stalled. */
const stallMs = 1_000;

interface Request {
  readonly hello?: Hello;
  readonly regular: boolean;
  readonly probe?: string[];
}

interface Sent {
  readonly sequence: number;
  /** True for a periodic heartbeat, and false for an on-demand one. */
  readonly regular: boolean;
  readonly monotonicMs: number;
  readonly wallMicros: number;
}

/** A pending `probe` call. */
interface Waiting {
  readonly sinceMs: number;
  readonly timer: Timer;
  readonly done: (reached: boolean) => void;
}

export class Heartbeat {
  readonly #deps: HeartbeatDependencies;
  readonly #options: HeartbeatOptions;
  readonly #dialer: Dialer<HeartbeatResponse>;
  readonly #outstanding: (Sent | undefined)[] = new Array<Sent | undefined>(outstandingMax).fill(undefined);
  #sequence = 0;
  readonly #waiting = new Set<Waiting>();
  #respondedMs = 0;
  #wasSeenUp = false;
  /** Sends the periodic heartbeats while connected. */
  #timer: Timer | undefined;

  constructor(deps: HeartbeatDependencies, options: HeartbeatOptions) {
    this.#deps = deps;
    this.#options = options;
    const { peer, address, backoffMsMin, backoffMsMax } = options;
    const backoff = new Backoff(deps.env, { msMin: backoffMsMin, msMax: backoffMsMax });
    this.#dialer = new Dialer(
      deps,
      { peer, address, channel: 'control', backoff },
      {
        // The handshake doubles as the first heartbeat, so a peer that reconnects is marked up after one round trip.
        firstFrame: (hello) => {
          this.#sequence = 0;
          this.#outstanding.fill(undefined);
          return this.#nextRequest({ hello, regular: true });
        },
        decode: (frame) => HeartbeatResponse.decode(frame),
        check: (hello) => deps.outdated?.(hello) ?? deps.witness?.setBack(hello),
        opened: (hello, response) => this.#connected(hello, response),
        received: (response, hello) => this.#receive(response, hello),
        ended: (disconnect) => this.#disconnected(disconnect),
      },
    );
  }

  /** The handshake of the process on the current connection, or `undefined` if no process has responded yet. */
  get peer(): Hello | undefined {
    return this.#dialer.peer;
  }

  /** True if the peer has ever treated this process as up. */
  get wasSeenUp(): boolean {
    return this.#wasSeenUp;
  }

  /**
   * Returns true if the peer responds, but has yet to treat this process as up. It then also asks the peer again, so that a caller that
   * polls doesn't wait for the next periodic heartbeat. `isReachable` is true if other machines are known to reach this process.
   */
  pollUnnoticed(isReachable: boolean): boolean {
    if (this.#wasSeenUp || this.peer === undefined) return false;
    // A node that starts later must not make the running ones unready.
    if (isReachable && this.peer.generation > this.#deps.hello().generation) return false;
    this.#send({ regular: false });
    return true;
  }

  /** Starts sending heartbeats, and keeps reconnecting until `close` is called. */
  start(): void {
    this.#dialer.start();
  }

  /** Stops sending heartbeats, and fails all pending probes. */
  close(): void {
    this.#timer?.cancel();
    this.#dialer.close();
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const { timer, done } of waiting) {
      timer.cancel();
      done(false);
    }
  }

  /**
   * Sends a heartbeat immediately and calls `done` exactly once. The result is true if the peer responds to this or any later
   * heartbeat within `timeoutMs`. If too many probes are pending, returns false and never calls `done`.
   */
  probe(timeoutMs: number, done: (reached: boolean) => void): boolean {
    if (this.#dialer.isClosed || this.#waiting.size >= waitingMax) return false;
    const { env } = this.#deps;
    const waiting: Waiting = {
      sinceMs: env.clock.monotonicMs(),
      timer: env.timers.after(timeoutMs, () => {
        this.#waiting.delete(waiting);
        done(false);
      }),
      done,
    };
    this.#waiting.add(waiting);
    if (this.peer !== undefined) this.#send({ regular: false });
    else this.redial();
    return true;
  }

  /** Asks the peer to probe up to 16 nodes. Results go to `onProbed`. Returns false if the request can't be sent now. */
  askToProbe(nodes: readonly string[]): boolean {
    if (this.peer === undefined || !this.#dialer.isWritable) return false;
    this.#send({ regular: false, probe: nodes.slice(0, probesMax) });
    return true;
  }

  /** Shortens the wait for the next connection attempt, because the peer is known to be reachable. */
  redial(): void {
    this.#dialer.redial();
  }

  /** See `Dialer.reconnect`. */
  reconnect(process?: Hello): void {
    this.#dialer.reconnect(process);
  }

  #send(request: Request): void {
    const frame = this.#nextRequest(request);
    // Drop heartbeats under backpressure, because they would only queue up behind each other.
    if (this.#dialer.isWritable) this.#dialer.send(frame);
  }

  #nextRequest({ hello, regular, probe = [] }: Request): Uint8Array {
    const { env, hybridMicros, storedMark, running } = this.#deps;
    const sequence = ++this.#sequence;
    const { clock } = env;
    const sent = { sequence, regular, monotonicMs: clock.monotonicMs(), wallMicros: clock.wallMicros() };
    this.#outstanding[sequence % outstandingMax] = sent;
    const request = { sequence, sentAt: hybridMicros(), hello, storedMark: storedMark?.() ?? 0, probe };
    return HeartbeatRequest.encode({ ...request, running: running?.reading() }).finish();
  }

  #receive(response: HeartbeatResponse, peer: Hello): void {
    this.#deps.witness?.heard(peer, response.storedMark);
    this.#deps.marks?.answered(peer, response.storedMark);
    this.#deps.onMark?.(peer, response.storedMark);
    this.#deps.clusterTime?.peerReached(response.reachedTime);
    if (response.unstopped !== undefined) this.#deps.running?.stopped(response.unstopped);
    if (response.probed.length > 0) this.#deps.onProbed?.(response.probed.slice(0, probesMax));
    const sent = this.#outstanding[response.sequence % outstandingMax];
    // Ignore a response that is too old or matches no heartbeat.
    if (sent === undefined || sent.sequence !== response.sequence) return;
    this.#outstanding[response.sequence % outstandingMax] = undefined;
    this.#respondedMs = this.#deps.env.clock.monotonicMs();
    this.#wasSeenUp ||= response.callerDown !== true;
    const { env, onResponse } = this.#deps;
    const middleMicros = (sent.wallMicros + env.clock.wallMicros()) / 2;
    const peerMicros = response.wallClock;
    onResponse({
      roundTripMs: env.clock.monotonicMs() - sent.monotonicMs,
      clockOffsetMicros: Math.round(peerMicros - middleMicros),
      clock: {
        earliestMicros: peerMicros - this.#respondedMs * 1000,
        // The peer's reading is rounded down to a millisecond.
        latestMicros: peerMicros + 1000 - sent.monotonicMs * 1000,
        ownMicros: sent.wallMicros - sent.monotonicMs * 1000,
      },
      // The hybrid clock adopts this time, so it must be a lower bound. An estimate would put it ahead of a peer that receives late.
      hybridOffsetMicros: response.answeredAt - env.clock.wallMicros(),
      regular: sent.regular,
    });
    for (const waiting of this.#waiting) {
      if (waiting.sinceMs > sent.monotonicMs) continue;
      this.#waiting.delete(waiting);
      waiting.timer.cancel();
      waiting.done(true);
    }
  }

  #connected(peer: Hello, response: HeartbeatResponse): void {
    this.#deps.onOpen?.(peer);
    this.#beat();
    // Send a new heartbeat for the pending probes. A probe accepts only responses to heartbeats that were sent after it started,
    // and the handshake may have been sent earlier.
    if (this.#waiting.size > 0) this.#send({ regular: false });
    this.#receive(response, peer);
  }

  #disconnected({ message, reply, isGraceful }: Disconnect): void {
    const { hello, onOutdated, onSetBack, onCopy, onBroken } = this.#deps;
    this.#timer?.cancel();
    if (reply === undefined) {
      onBroken?.(message, isGraceful ? 'stopping' : 'broken');
      return;
    }
    // A rejection can disable this node's store permanently, so act on it only if it comes from the expected peer.
    const { self: sender } = reply;
    const isFromPeer = sender?.nodeId === this.#options.peer && sender.clusterId === hello().clusterId;
    if (isFromPeer && reply.outdated) onOutdated?.(message, sender);
    else if (isFromPeer && reply.setBack) onSetBack?.(message);
    else if (isFromPeer && reply.copy === true) onCopy?.(message);
    if (!this.#dialer.isClosed) onBroken?.(`rejected: ${message}`, isFromPeer ? 'rejected' : 'broken');
  }

  #beat(): void {
    const { env } = this.#deps;
    this.#respondedMs = env.clock.monotonicMs();
    let lastMs = this.#respondedMs;
    const beat = (): void => {
      this.#timer = env.timers.after(this.#untilNextBeatMs(), beat);
      const nowMs = env.clock.monotonicMs();
      // This process stalled and its sockets may hold unread responses, so the silence says nothing about the peer.
      if (nowMs - lastMs > this.#options.intervalMs + stallMs) this.#respondedMs = nowMs;
      lastMs = nowMs;
      const silentMs = nowMs - this.#respondedMs;
      const message = `no heartbeat response from ${this.#dialer.address} for ${Math.round(silentMs)} ms`;
      if (silentMs < this.#options.silentMsMax) this.#send({ regular: true });
      else this.#dialer.disconnect({ reason: 'silent', message });
    };
    this.#timer = env.timers.after(this.#untilNextBeatMs(), beat);
  }

  /**
   * Heartbeats are due at multiples of the interval on the wall clock, so a node sends and receives all of them in one burst. Waking up
   * for each would cost an idle node more than the heartbeats do. The delay is 0.5 to 1.5 intervals, whatever the clock does.
   */
  #untilNextBeatMs(): number {
    const { intervalMs } = this.#options;
    const wallMs = this.#deps.env.clock.wallMicros() / 1000;
    return Math.round(wallMs / intervalMs + 1) * intervalMs - wallMs;
  }
}

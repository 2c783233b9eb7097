/**
 * Asks one peer for signs of life, on the control channel. The answers give the round trip, and the offset between the two clocks
 * as NTP estimates it (RFC 5905, section 8). The peer answers in `heartbeat-server.ts`.
 *
 * The same streams carry probes (SWIM, section 3.1): a node that gets no answer from a peer asks others whether they do.
 */

import { Backoff } from '../../env/backoff.ts';
import type { Timer } from '../../env/env.ts';
import {
  HeartbeatRequest,
  HeartbeatResponse,
  type Hello,
  type ProbeResult,
} from '../../gen/kindred/peer/v1/peer.ts';
import { Dialer, type DialerDependencies, type DialTarget, type Disconnect } from '../../peer-link/dialer.ts';
import type { StoreWitness } from '../store-witness.ts';
import type { StoredMarks } from '../stored-watermarks.ts';
import type { HeartbeatSample } from './liveness.ts';

/**
 * How the channel ended. `stopping`: the peer closed it in an orderly way. `refused`: the peer is alive, but the two must not
 * talk.
 */
export type ChannelEnd = 'broken' | 'stopping' | 'refused';

/** What both ends of a control stream report about their own store, and record about the other's. */
export interface HeartbeatState {
  /** Returns this node's hybrid clock, in microseconds. */
  readonly hybridMicros: () => number;
  /** Returns the durable watermark of this node's store. */
  readonly storedMark?: () => number;
  /** Detects stores that were rolled back. */
  readonly witness?: StoreWitness;
  /** Records the watermarks of peers. */
  readonly marks?: StoredMarks;
  /** Returns the reason to reject a peer's store, if it predates deletions that this node has garbage-collected. */
  readonly outdated?: (peer: Hello) => string | undefined;
}

export interface HeartbeatDependencies extends DialerDependencies, HeartbeatState {
  readonly onResponse: (sample: HeartbeatSample) => void;
  /** Called when the peer reports the results of probes that `askToProbe` asked for. */
  readonly onProbed?: (results: readonly ProbeResult[]) => void;
  /** The peer has proof that this node's store was put back to an earlier state. */
  readonly onSetBack?: (reason: string) => void;
  /** This node's store is older than what the peer has forgotten. */
  readonly onOutdated?: (reason: string, peer: Hello) => void;
  readonly onOpen?: (peer: Hello) => void;
  /** The channel was refused or broke. Called for every failed attempt. */
  readonly onBroken?: (reason: string, end: ChannelEnd) => void;
}

/** Whom to ask, and how often. */
export interface HeartbeatOptions extends DialTarget {
  /** Default 500 ms. A shorter interval notices failures sooner, but costs a frame each time for each peer. */
  readonly intervalMs?: number;
  /** Longest wait before the first reconnection. Default 100 ms. */
  readonly backoffMsMin?: number;
  /** Longest wait before later reconnections. Default 2 s. */
  readonly backoffMsMax?: number;
  /**
   * If no heartbeat was answered on a connection for this long, it is replaced. Default 3 s. After an interruption TCP waits
   * about as long again before it retries, while a new connection tries at once.
   */
  readonly silentMsMax?: number;
}

/** The most nodes in one request for probes, and the most probes under way for one peer. Stated in the proto file. */
export const probesMax = 16;
/**
 * The most callers that wait for a sign of life from one peer. When a peer falls silent, many nodes may ask the same helper about
 * it.
 */
const waitingMax = 256;
/**
 * The most unanswered heartbeats whose times are remembered: half a minute at one every 500 ms. Later answers say nothing about
 * the present.
 */
const outstandingMax = 64;
/** If a heartbeat timer fires this much too late, this process has stood still. */
const standstillMs = 1_000;

interface Request {
  readonly hello?: Hello;
  readonly regular: boolean;
  readonly probe?: string[];
}

interface Sent {
  readonly sequence: number;
  /** Sent by the timer, and not because a caller waits for a sign of life. */
  readonly regular: boolean;
  readonly monotonicMs: number;
  readonly wallMicros: number;
}

/** A caller that waits for a sign of life. */
interface Waiting {
  readonly sinceMs: number;
  readonly timer: Timer;
  readonly done: (reached: boolean) => void;
}

/** Asks one peer for signs of life. */
export class Heartbeat {
  readonly #deps: HeartbeatDependencies;
  readonly #options: Required<HeartbeatOptions>;
  readonly #dialer: Dialer<HeartbeatResponse>;
  readonly #outstanding: (Sent | undefined)[] = new Array<Sent | undefined>(outstandingMax).fill(undefined);
  #sequence = 0;
  readonly #waiting = new Set<Waiting>();
  /** When the last heartbeat was answered. */
  #respondedMs = 0;
  /** Sends the regular heartbeats while connected. */
  #timer: Timer | undefined;

  constructor(deps: HeartbeatDependencies, options: HeartbeatOptions) {
    this.#deps = deps;
    this.#options = {
      intervalMs: 500,
      backoffMsMin: 100,
      backoffMsMax: 2_000,
      silentMsMax: 3_000,
      ...options,
    };
    const { peer, address, backoffMsMin, backoffMsMax } = this.#options;
    const backoff = new Backoff(deps.env, { msMin: backoffMsMin, msMax: backoffMsMax });
    this.#dialer = new Dialer(
      deps,
      { peer, address, channel: 'control', backoff },
      {
        // The handshake is also the first heartbeat, so that a returning peer is up after one round trip.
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

  /** The process that answers on the current connection to the peer's address. `undefined`: none has answered yet. */
  get peer(): Hello | undefined {
    return this.#dialer.peer;
  }

  /** Begins to ask, and keeps trying until `close`. */
  start(): void {
    this.#dialer.start();
  }

  /** Stops asking. Callers that wait are told that there was no sign of life. */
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
   * Asks for a sign of life at once, and calls back once: with true at the first answer to anything sent since, or with false
   * after `timeoutMs`. Returns false if too many callers wait already. Then it never calls back.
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

  /** Asks the peer to probe these nodes, at most 16. The results go to `onProbed`. False: the peer cannot be asked now. */
  askToProbe(nodes: readonly string[]): boolean {
    if (this.peer === undefined || !this.#dialer.isWritable) return false;
    this.#send({ regular: false, probe: nodes.slice(0, probesMax) });
    return true;
  }

  /** The caller knows that the peer is there, so the next attempt comes after the shortest pause. Like `PeerLink.redial`. */
  redial(): void {
    this.#dialer.redial();
  }

  #send(request: Request): void {
    const frame = this.#nextRequest(request);
    // Heartbeats that the stream can't take are dropped, because they would only wait behind each other.
    if (this.#dialer.isWritable) this.#dialer.send(frame);
  }

  #nextRequest({ hello, regular, probe = [] }: Request): Uint8Array {
    const { env, hybridMicros, storedMark } = this.#deps;
    const sequence = ++this.#sequence;
    const { clock } = env;
    const sent = { sequence, regular, monotonicMs: clock.monotonicMs(), wallMicros: clock.wallMicros() };
    this.#outstanding[sequence % outstandingMax] = sent;
    const request = { sequence, sentAt: hybridMicros(), hello, storedMark: storedMark?.() ?? 0, probe };
    return HeartbeatRequest.encode(request).finish();
  }

  #receive(response: HeartbeatResponse, peer: Hello): void {
    this.#deps.witness?.heard(peer, response.storedMark);
    this.#deps.marks?.answered(peer, response.storedMark);
    if (response.probed.length > 0) this.#deps.onProbed?.(response.probed.slice(0, probesMax));
    const sent = this.#outstanding[response.sequence % outstandingMax];
    // The answer is too old, or does not belong to a heartbeat that was sent. It says nothing about the present.
    if (sent === undefined || sent.sequence !== response.sequence) return;
    this.#outstanding[response.sequence % outstandingMax] = undefined;
    this.#respondedMs = this.#deps.env.clock.monotonicMs();
    const { env, onResponse } = this.#deps;
    const middleMicros = (sent.wallMicros + env.clock.wallMicros()) / 2;
    onResponse({
      roundTripMs: env.clock.monotonicMs() - sent.monotonicMs,
      // A release that does not send its wall clock is compared by its hybrid clock.
      clockOffsetMicros: Math.round((response.wallClock || response.answeredAt) - middleMicros),
      hybridOffsetMicros: Math.round(response.answeredAt - middleMicros),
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
    // The handshake was sent before these callers began to wait, so its response doesn't count for them.
    if (this.#waiting.size > 0) this.#send({ regular: false });
    this.#receive(response, peer);
  }

  #disconnected({ message, reply, isGraceful }: Disconnect): void {
    const { hello, onOutdated, onSetBack, onBroken } = this.#deps;
    this.#timer?.cancel();
    if (reply === undefined) {
      onBroken?.(message, isGraceful ? 'stopping' : 'broken');
      return;
    }
    // A rejection can stop this node's store permanently, so it counts only if it comes from the dialed peer.
    const { self: sender } = reply;
    const isFromPeer = sender?.nodeId === this.#options.peer && sender.clusterId === hello().clusterId;
    if (isFromPeer && reply.outdated) onOutdated?.(message, sender);
    else if (isFromPeer && reply.setBack) onSetBack?.(message);
    if (!this.#dialer.isClosed) onBroken?.(`refused: ${message}`, isFromPeer ? 'refused' : 'broken');
  }

  #beat(): void {
    const { env } = this.#deps;
    this.#respondedMs = env.clock.monotonicMs();
    let lastMs = this.#respondedMs;
    this.#timer = env.timers.every(this.#options.intervalMs, () => {
      const nowMs = env.clock.monotonicMs();
      // This process has stood still, and answers may lie unread in its sockets. So the silence says nothing about the peer.
      if (nowMs - lastMs > this.#options.intervalMs + standstillMs) this.#respondedMs = nowMs;
      lastMs = nowMs;
      const silentMs = nowMs - this.#respondedMs;
      const message = `${this.#dialer.address} has answered no heartbeat for ${Math.round(silentMs)} ms`;
      if (silentMs < this.#options.silentMsMax) this.#send({ regular: true });
      else this.#dialer.disconnect({ reason: 'silent', message });
    });
  }
}

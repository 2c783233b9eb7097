/**
 * Asks one peer for signs of life, on the control channel. The answers give the round trip, and the offset between the two clocks
 * as NTP estimates it (RFC 5905, section 8). The peer answers in `heartbeat-server.ts`.
 *
 * The same streams carry probes (SWIM, section 3.1): a node that gets no answer from a peer asks others whether they do.
 */

import { assert } from '../../core/assert.ts';
import { Backoff } from '../../env/backoff.ts';
import type { Env, Timer } from '../../env/env.ts';
import type { FrameStream, Network } from '../../env/network.ts';
import {
  HeartbeatRequest,
  HeartbeatResponse,
  type Hello,
  type ProbeResult,
} from '../../gen/kindred/peer/v1/peer.ts';
import { rejectionIn } from '../../peer-link/hello.ts';
import type { StoreWitness } from '../store-witness.ts';
import type { StoredMarks } from '../stored-watermarks.ts';
import type { HeartbeatSample } from './liveness.ts';

/**
 * How the channel ended. `stopping`: the peer closed it in an orderly way. `refused`: the peer is alive, but the two must not
 * talk.
 */
export type ChannelEnd = 'broken' | 'stopping' | 'refused';

/** What the asking side needs. */
export interface HeartbeatDependencies {
  readonly network: Network;
  readonly env: Env;
  /** This node's greeting, asked for at each connection. */
  readonly hello: () => Hello;
  /** This node's hybrid clock, in microseconds. */
  readonly hybridMicros: () => number;
  /** The mark that this node's store holds on stable storage. 0: there is no store. */
  readonly storedMark?: () => number;
  readonly onResponse: (sample: HeartbeatSample) => void;
  /** Judges what the peer says about its own store. */
  readonly witness?: StoreWitness;
  /** Notes the marks that the peer sends. */
  readonly marks?: StoredMarks;
  /** Called when the peer reports the results of probes that `askToProbe` asked for. */
  readonly onProbed?: (results: readonly ProbeResult[]) => void;
  /** The peer has proof that this node's store was put back to an earlier state. */
  readonly onSetBack?: (reason: string) => void;
  /** Why the peer's store is older than what has been forgotten here. `undefined`: it is not. */
  readonly outdated?: (peer: Hello) => string | undefined;
  /** This node's store is older than what the peer has forgotten. */
  readonly onOutdated?: (reason: string, peer: Hello) => void;
  readonly onOpen?: (peer: Hello) => void;
  /** The channel was refused or broke. Called for every failed attempt. */
  readonly onBroken?: (reason: string, end: ChannelEnd) => void;
  /** Called once for each different reason for which the peer or this node refuses to talk. */
  readonly onRejected?: (reason: string) => void;
}

/** Whom to ask, and how often. */
export interface HeartbeatOptions {
  /** The id of the node that must answer at the address. */
  readonly peer: string;
  readonly address: { readonly host: string; readonly port: number };
  /** Default 500 ms. A shorter interval notices failures sooner, but costs a frame each time for each peer. */
  readonly intervalMs?: number;
  /** Longest wait before the first reconnection. Default 100 ms. */
  readonly backoffMsMin?: number;
  /** Longest wait before later reconnections. Default 2 s. */
  readonly backoffMsMax?: number;
  /** A peer must be connected and greeted within this time. Default 3 s. */
  readonly helloTimeoutMs?: number;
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
const rejectionsRemembered = 100;
/** If a heartbeat timer fires this much too late, this process has stood still. */
const standstillMs = 1_000;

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
  readonly #dependencies: HeartbeatDependencies;
  readonly #options: Required<HeartbeatOptions>;
  readonly #backoff: Backoff;
  readonly #rejections = new Set<string>();
  readonly #outstanding: (Sent | undefined)[] = new Array<Sent | undefined>(outstandingMax).fill(undefined);
  #stream: FrameStream | undefined;
  #greeted: Hello | undefined;
  #writable = false;
  #sequence = 0;
  readonly #waiting = new Set<Waiting>();
  /** When the last heartbeat was answered. */
  #respondedMs = 0;
  /** The timer for the greeting, or otherwise for the next heartbeat or the next attempt. */
  #timer: Timer | undefined;
  #closed = false;
  #malformedFrames = 0;

  constructor(dependencies: HeartbeatDependencies, options: HeartbeatOptions) {
    this.#dependencies = dependencies;
    this.#options = {
      intervalMs: 500,
      backoffMsMin: 100,
      backoffMsMax: 2_000,
      helloTimeoutMs: 3_000,
      silentMsMax: 3_000,
      ...options,
    };
    this.#backoff = new Backoff(dependencies.env, {
      msMin: this.#options.backoffMsMin,
      msMax: this.#options.backoffMsMax,
    });
  }

  /** The process that answers on the current connection to the peer's address. `undefined`: none has answered yet. */
  get peer(): Hello | undefined {
    return this.#greeted;
  }

  /** Begins to ask, and keeps trying until `close`. */
  start(): void {
    assert(this.#stream === undefined && !this.#closed, 'a heartbeat is started once');
    this.#dial();
  }

  /** Stops asking. Callers that wait are told that there was no sign of life. */
  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#stream?.close();
    this.#stream = undefined;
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
    if (this.#closed || this.#waiting.size >= waitingMax) return false;
    const { env } = this.#dependencies;
    const waiting: Waiting = {
      sinceMs: env.clock.monotonicMs(),
      timer: env.timers.after(timeoutMs, () => {
        this.#waiting.delete(waiting);
        done(false);
      }),
      done,
    };
    this.#waiting.add(waiting);
    if (this.#greeted !== undefined) this.#send(undefined, { regular: false });
    else this.redial();
    return true;
  }

  /** Asks the peer to probe these nodes, at most 16. The results go to `onProbed`. False: the peer cannot be asked now. */
  askToProbe(nodes: readonly string[]): boolean {
    if (this.#greeted === undefined || !this.#writable) return false;
    this.#send(undefined, { regular: false, probe: nodes.slice(0, probesMax) });
    return true;
  }

  /** The caller knows that the peer is there, so the next attempt comes after the shortest pause. Like `PeerLink.redial`. */
  redial(): void {
    this.#backoff.reset();
    if (this.#stream !== undefined || this.#closed || this.#timer === undefined) return;
    this.#dialAfter(this.#backoff.next());
  }

  /** Invalid frames. Each of them ended its stream. */
  get malformedFrames(): number {
    return this.#malformedFrames;
  }

  #dialAfter(delayMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#dependencies.env.timers.after(delayMs, () => this.#dial());
  }

  #dial(): void {
    const { network, env } = this.#dependencies;
    const stream = network.dial({ ...this.#options.address, node: this.#options.peer }, 'control');
    this.#stream = stream;
    this.#greeted = undefined;
    this.#writable = true;
    this.#sequence = 0;
    this.#outstanding.fill(undefined);
    this.#timer = env.timers.after(this.#options.helloTimeoutMs, () =>
      this.#abandon(`no greeting from ${this.#address()} in ${this.#options.helloTimeoutMs} ms`),
    );
    stream.onFrame((frame) => {
      if (this.#stream === stream) this.#receive(frame);
    });
    stream.onDrain(() => {
      if (this.#stream === stream) this.#writable = true;
    });
    stream.onClose((error) => {
      if (this.#stream !== stream) return;
      const stopping = error === undefined && this.#greeted !== undefined;
      this.#broken(
        error?.message ?? `${this.#address()} closed the stream`,
        stopping ? 'stopping' : 'broken',
      );
    });
    this.#send(this.#dependencies.hello(), { regular: true });
  }

  /** The greeting is the first heartbeat, so that a returned peer is up after one round trip. */
  #send(
    hello: Hello | undefined,
    { regular, probe = [] }: { readonly regular: boolean; readonly probe?: string[] },
  ): void {
    const { env, hybridMicros, storedMark } = this.#dependencies;
    const sequence = ++this.#sequence;
    const { clock } = env;
    const sent = { sequence, regular, monotonicMs: clock.monotonicMs(), wallMicros: clock.wallMicros() };
    this.#outstanding[sequence % outstandingMax] = sent;
    const request = { sequence, sentAt: hybridMicros(), hello, storedMark: storedMark?.() ?? 0, probe };
    const frame = HeartbeatRequest.encode(request).finish();
    // If the stream takes nothing now, more heartbeats would only wait behind each other.
    if (this.#writable) this.#writable = this.#stream?.send(frame) ?? false;
  }

  #receive(frame: Uint8Array): void {
    let response: HeartbeatResponse;
    try {
      response = HeartbeatResponse.decode(frame);
    } catch (error) {
      this.#malformedFrames++;
      this.#abandon(`${this.#address()} sent a frame that does not decode: ${(error as Error).message}`);
      return;
    }
    const peer = this.#greeted ?? this.#handshakeFrom(response);
    if (peer === undefined) return;
    this.#dependencies.witness?.heard(peer, response.storedMark);
    this.#dependencies.marks?.answered(peer, response.storedMark);
    if (response.probed.length > 0) this.#dependencies.onProbed?.(response.probed.slice(0, probesMax));
    const sent = this.#outstanding[response.sequence % outstandingMax];
    // The answer is too old, or does not belong to a heartbeat that was sent. It says nothing about the present.
    if (sent === undefined || sent.sequence !== response.sequence) return;
    this.#outstanding[response.sequence % outstandingMax] = undefined;
    this.#respondedMs = this.#dependencies.env.clock.monotonicMs();
    const { env, onResponse } = this.#dependencies;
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

  #handshakeFrom({ hello }: HeartbeatResponse): Hello | undefined {
    if (hello === undefined) {
      this.#malformedFrames++;
      this.#abandon(`${this.#address()} sent a first frame that is not the answer to the greeting`);
      return undefined;
    }
    const { peer } = this.#options;
    let rejection = rejectionIn(hello, { peer, address: this.#address(), own: this.#dependencies.hello() });
    // This node judges the peer's store, although the peer has accepted this node.
    if (rejection === undefined && hello.self !== undefined) {
      const { outdated, witness } = this.#dependencies;
      rejection = outdated?.(hello.self) ?? witness?.setBack(hello.self);
    }
    if (rejection !== undefined || hello.self === undefined) {
      const reason = rejection ?? 'no self';
      if (!this.#rejections.has(reason) && this.#rejections.size < rejectionsRemembered) {
        this.#rejections.add(reason);
        this.#dependencies.onRejected?.(reason);
      }
      // This answer stops this node's store for good, so it counts only if it comes from the peer itself.
      const { clusterId } = this.#dependencies.hello();
      const isPeer = hello.self?.nodeId === this.#options.peer && hello.self.clusterId === clusterId;
      const peer = isPeer ? hello.self : undefined;
      if (peer !== undefined && hello.outdated) this.#dependencies.onOutdated?.(reason, peer);
      else if (peer !== undefined && hello.setBack) this.#dependencies.onSetBack?.(reason);
      this.#abandon(`refused: ${reason}`, peer === undefined ? 'broken' : 'refused');
      return undefined;
    }
    this.#greeted = hello.self;
    this.#backoff.reset();
    this.#dependencies.onOpen?.(hello.self);
    this.#beat();
    // The greeting was sent before these callers began to wait, so its answer is no sign of life for them.
    if (this.#waiting.size > 0) this.#send(undefined, { regular: false });
    return hello.self;
  }

  #beat(): void {
    this.#timer?.cancel();
    const { env } = this.#dependencies;
    this.#respondedMs = env.clock.monotonicMs();
    let lastMs = this.#respondedMs;
    this.#timer = env.timers.every(this.#options.intervalMs, () => {
      const nowMs = env.clock.monotonicMs();
      // This process has stood still, and answers may lie unread in its sockets. So the silence says nothing about the peer.
      if (nowMs - lastMs > this.#options.intervalMs + standstillMs) this.#respondedMs = nowMs;
      lastMs = nowMs;
      const silentMs = nowMs - this.#respondedMs;
      if (silentMs < this.#options.silentMsMax) this.#send(undefined, { regular: true });
      else this.#abandon(`${this.#address()} has answered no heartbeat for ${Math.round(silentMs)} ms`);
    });
  }

  #abandon(reason: string, end: ChannelEnd = 'broken'): void {
    const stream = this.#stream;
    this.#broken(reason, end);
    stream?.close();
  }

  #broken(reason: string, end: ChannelEnd): void {
    this.#stream = undefined;
    this.#greeted = undefined;
    this.#timer?.cancel();
    if (this.#closed) return;
    this.#dialAfter(this.#backoff.next());
    this.#dependencies.onBroken?.(reason, end);
  }

  #address(): string {
    return `${this.#options.address.host}:${this.#options.address.port}`;
  }
}

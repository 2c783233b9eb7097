/**
 * Connects to a peer: dials, greets, and hands the stream to the link (`peer-link.ts`), which sends and receives on it. Dials
 * again whenever the stream ends. No call is sent to a peer that has not answered the greeting, or that this node must not talk
 * to.
 */

import { assert } from '../core/assert.ts';
import { Backoff } from '../env/backoff.ts';
import type { Env, Timer } from '../env/env.ts';
import type { FrameStream, Network, NetworkError } from '../env/network.ts';
import { ExchangeRequest, ExchangeResponse, type Hello } from '../gen/kindred/peer/v1/peer.ts';
import { incompatibility } from './compatibility.ts';
import { rejectionIn } from './hello.ts';

/** Why there is no connection. */
export type DisconnectReason =
  | 'unreachable' // nobody answers at the address
  | 'reset' // the stream broke: the peer's process died or the network did
  | 'refused' // the peer, or this node, found that they must not talk
  | 'malformed' // the peer sent what makes no sense, and was cut off
  | 'silent' // connected, but no answer to the greeting, or to any call, in time
  | 'closed'; // by this node

/** What a link has done since it was made. */
export interface LinkCounters {
  connects: number;
  disconnects: number;
  rejections: number;
  framesSent: number;
  framesReceived: number;
  bytesSent: number;
  bytesReceived: number;
  malformedFrames: number;
  callsSent: number;
  replies: number;
  notSent: number;
  lost: number;
  timedOut: number;
  /** Replies to calls that had already ended, or never existed. */
  unknownReplies: number;
}

export function newLinkCounters(): LinkCounters {
  return {
    connects: 0,
    disconnects: 0,
    rejections: 0,
    framesSent: 0,
    framesReceived: 0,
    bytesSent: 0,
    bytesReceived: 0,
    malformedFrames: 0,
    callsSent: 0,
    replies: 0,
    notSent: 0,
    lost: 0,
    timedOut: 0,
    unknownReplies: 0,
  };
}

/** What a connection needs. */
export interface PeerConnectionDependencies {
  readonly network: Network;
  readonly env: Env;
  /** This node's greeting, asked for at each connection. */
  readonly hello: () => Hello;
  /** The number of the cluster map by which this node places keys now. */
  readonly layoutVersion: () => number;
  /** Called whenever the peer reports a map with this number, which is greater than that of this node's map. */
  readonly onNewerMap?: (number: number) => void;
  /** Called once for each different reason for which a peer or this node refuses to talk. */
  readonly onRejected?: (reason: string) => void;
  /** Why the store of the answering peer must have been put back to an earlier state. `undefined`: it was not. */
  readonly setBack?: (hello: Hello) => string | undefined;
}

/** The destination of a link, its time limits, and its maximum sizes. */
export interface PeerLinkOptions {
  /** Node id that must answer at the address. */
  readonly peer: string;
  readonly address: { readonly host: string; readonly port: number };
  /** Default `data`. `background`: for calls that no client waits for. */
  readonly channel?: 'data' | 'background';
  /** Longest wait before the first reconnection. Default 100 ms. */
  readonly backoffMsMin?: number;
  /**
   * Longest wait before later reconnections. Default 5 s. A longer wait costs time after a peer returns, and a shorter one causes
   * more attempts.
   */
  readonly backoffMsMax?: number;
  /** After a refused greeting, the next attempt comes within half to all of this time. Default 5 s. */
  readonly rejectedRetryMs?: number;
  /** The peer must be connected and greeted within this time. Default 3 s. */
  readonly helloTimeoutMs?: number;
  /**
   * If calls wait and nothing has arrived for this long, the connection is given up. Default 5 s. Keepalive pings show that the
   * connection lives, but not that this stream does.
   */
  readonly silentMsMax?: number;
  /**
   * The maximum size of calls that wait for the stream. Default 16 MiB. Above that, calls end as `not-sent` with `queue-full`.
   */
  readonly queueBytesMax?: number;
  /**
   * The most calls that are queued or wait for their reply. Default 16,384. Above that, calls end as `not-sent` with
   * `queue-full`.
   */
  readonly callsInFlightMax?: number;
  /** A frame ends when it reaches this size. Default 256 KiB. Larger frames would delay small calls behind them. */
  readonly frameBytesMax?: number;
  /** Largest single call. Default 12 MiB; must stay below the network's largest frame. */
  readonly callBytesMax?: number;
  /** How late a time-out may be noticed. Default 10 ms. */
  readonly deadlineStepMs?: number;
}

export const linkDefaults: Required<Omit<PeerLinkOptions, 'peer' | 'address'>> = {
  channel: 'data',
  backoffMsMin: 100,
  backoffMsMax: 5_000,
  rejectedRetryMs: 5_000,
  helloTimeoutMs: 3_000,
  silentMsMax: 5_000,
  queueBytesMax: 16 * 1024 * 1024,
  callsInFlightMax: 16_384,
  frameBytesMax: 256 * 1024,
  callBytesMax: 12 * 1024 * 1024,
  deadlineStepMs: 10,
};

/** The link that uses the stream. */
export interface PeerConnectionEvents {
  /** A stream was opened. The link listens for its frames, and passes them to `answered` until `opened` is called. */
  dialled(stream: FrameStream): void;
  /** The peer has accepted the greeting on this stream. */
  opened(peer: Hello, stream: FrameStream): void;
  /** The open stream takes frames again. */
  writable(): void;
  /** An attempt failed, or the connection broke. The next attempt is already planned. Not called after `close`. */
  ended(reason: DisconnectReason, message: string): void;
}

type State =
  | { readonly kind: 'idle' }
  | { readonly kind: 'waiting'; readonly timer: Timer }
  | {
      readonly kind: 'greeting';
      readonly stream: FrameStream;
      readonly timer: Timer;
      readonly sinceMs: number;
    }
  | { readonly kind: 'open'; readonly stream: FrameStream; readonly peer: Hello }
  | { readonly kind: 'closed' };

const rejectionsRemembered = 100;

export class PeerConnection {
  readonly #deps: PeerConnectionDependencies;
  readonly #options: Required<PeerLinkOptions>;
  readonly #events: PeerConnectionEvents;
  readonly #backoff: Backoff;
  readonly #rejections = new Set<string>();
  readonly #counters: LinkCounters;
  #state: State = { kind: 'idle' };
  #handshakeMs: number | undefined;

  constructor(
    dependencies: PeerConnectionDependencies,
    options: Required<PeerLinkOptions>,
    events: PeerConnectionEvents,
    counters: LinkCounters,
  ) {
    this.#deps = dependencies;
    this.#options = options;
    this.#events = events;
    this.#counters = counters;
    this.#backoff = new Backoff(dependencies.env, {
      msMin: options.backoffMsMin,
      msMax: options.backoffMsMax,
    });
  }

  get state(): State['kind'] {
    return this.#state.kind;
  }

  /** The process that answered at the last connection, while connected. */
  get peer(): Hello | undefined {
    return this.#state.kind === 'open' ? this.#state.peer : undefined;
  }

  /** Milliseconds from the last dialling that succeeded to the answer to its greeting. */
  get handshakeMs(): number | undefined {
    return this.#handshakeMs;
  }

  /** Begins to connect, and keeps trying until `close`. */
  start(): void {
    assert(this.#state.kind === 'idle', 'a connection is started once');
    this.#dial();
  }

  close(): void {
    const before = this.#state;
    this.#state = { kind: 'closed' };
    if (before.kind === 'waiting' || before.kind === 'greeting') before.timer.cancel();
    if (before.kind === 'greeting' || before.kind === 'open') before.stream.close();
    if (before.kind === 'open') this.#counters.disconnects++;
  }

  /** The next attempt comes after the shortest pause. Has no effect while connected. */
  redial(): void {
    this.#backoff.reset();
    if (this.#state.kind !== 'waiting') return;
    this.#state.timer.cancel();
    this.#dialAfter(this.#backoff.next());
  }

  /**
   * Replaces the open stream by a new one. `what`: what the peer did or did not do, as the rest of a sentence that begins with
   * its address.
   */
  giveUp(reason: 'silent' | 'malformed', what: string): void {
    if (this.#state.kind !== 'open') return;
    this.#abandon(this.#state.stream, reason, `${this.#address()} ${what}`);
  }

  /** This node's greeting has changed. Closes the connection if the peer must not talk to it any more. */
  recheck(): void {
    if (this.#state.kind !== 'open') return;
    const rejection = incompatibility(this.#state.peer, this.#deps.hello());
    if (rejection !== undefined) this.#rejected(this.#state.stream, rejection);
  }

  /** The peer has said the number of its cluster map. */
  mapTold(number: number): void {
    if (number > this.#deps.layoutVersion()) this.#deps.onNewerMap?.(number);
  }

  /** A frame of a stream that is not open: either the answer to the greeting, or a late frame of a stream that was given up. */
  answered(stream: FrameStream, frame: Uint8Array): void {
    const state = this.#state;
    if (state.kind !== 'greeting' || state.stream !== stream) return;
    this.#counters.framesReceived++;
    this.#counters.bytesReceived += frame.byteLength;
    let response: ExchangeResponse;
    try {
      response = ExchangeResponse.decode(frame);
    } catch (error) {
      this.#cutOff(stream, `a frame that does not decode: ${(error as Error).message}`);
      return;
    }
    this.#greeted(state, response);
  }

  #dialAfter(delayMs: number): void {
    this.#state = { kind: 'waiting', timer: this.#deps.env.timers.after(delayMs, () => this.#dial()) };
  }

  #dial(): void {
    const { network, env, layoutVersion, hello } = this.#deps;
    const { address, channel, helloTimeoutMs } = this.#options;
    const stream = network.dial({ ...address, node: this.#options.peer }, channel);
    const timer = env.timers.after(helloTimeoutMs, () => {
      this.#abandon(stream, 'silent', `no greeting from ${this.#address()} in ${helloTimeoutMs} ms`);
    });
    this.#state = { kind: 'greeting', stream, timer, sinceMs: env.clock.monotonicMs() };
    this.#events.dialled(stream);
    stream.onDrain(() => {
      if (this.#state.kind !== 'open' || this.#state.stream !== stream) return;
      this.#events.writable();
    });
    stream.onClose((error) => this.#streamClosed(stream, error));
    stream.send(
      ExchangeRequest.encode({ layoutVersion: layoutVersion(), calls: [], hello: hello() }).finish(),
    );
  }

  #greeted(state: State & { kind: 'greeting' }, { hello, replies }: ExchangeResponse): void {
    if (hello === undefined || replies.length > 0) {
      this.#cutOff(state.stream, 'a first frame that is not the answer to the greeting');
      return;
    }
    const { peer } = this.#options;
    let rejection = rejectionIn(hello, { peer, address: this.#address(), own: this.#deps.hello() });
    if (rejection === undefined && hello.self !== undefined) rejection = this.#deps.setBack?.(hello.self);
    if (rejection !== undefined || hello.self === undefined) {
      this.#rejected(state.stream, rejection ?? 'no self');
      // Perhaps a newer map is the reason, which does not name this node any more.
      if (hello.self?.clusterId === this.#deps.hello().clusterId) this.mapTold(hello.self.mapNumber);
      return;
    }
    state.timer.cancel();
    this.#backoff.reset();
    this.#handshakeMs = this.#deps.env.clock.monotonicMs() - state.sinceMs;
    this.#state = { kind: 'open', stream: state.stream, peer: hello.self };
    this.#counters.connects++;
    this.#events.opened(hello.self, state.stream);
    this.mapTold(hello.self.mapNumber);
  }

  #rejected(stream: FrameStream, reason: string): void {
    this.#counters.rejections++;
    if (!this.#rejections.has(reason) && this.#rejections.size < rejectionsRemembered) {
      this.#rejections.add(reason);
      this.#deps.onRejected?.(reason);
    }
    this.#abandon(stream, 'refused', reason);
  }

  #cutOff(stream: FrameStream, what: string): void {
    this.#counters.malformedFrames++;
    this.#abandon(stream, 'malformed', `${this.#address()} sent ${what}`);
  }

  /** Gives a stream up from this side. */
  #abandon(stream: FrameStream, reason: DisconnectReason, message: string): void {
    this.#ended(stream, reason, message);
    stream.close();
  }

  #streamClosed(stream: FrameStream, error: NetworkError | undefined): void {
    const reason: DisconnectReason = error?.code === 'unreachable' ? 'unreachable' : 'reset';
    this.#ended(stream, reason, error?.message ?? `${this.#address()} closed the stream`);
  }

  #ended(stream: FrameStream, reason: DisconnectReason, message: string): void {
    const before = this.#state;
    if ((before.kind !== 'greeting' && before.kind !== 'open') || before.stream !== stream) return;
    if (before.kind === 'greeting') before.timer.cancel();
    const delayMs =
      reason === 'refused'
        ? this.#options.rejectedRetryMs * (0.5 + this.#deps.env.random.fraction() / 2)
        : this.#backoff.next();
    this.#dialAfter(delayMs);
    this.#counters.disconnects++;
    this.#events.ended(reason, message);
  }

  #address(): string {
    return `${this.#options.address.host}:${this.#options.address.port}`;
  }
}

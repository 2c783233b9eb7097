/** The dialing side of every peer channel: connects, performs the handshake (`hello.ts`), and reconnects when the stream ends. */

import { assert } from '../core/assert.ts';
import { hostPort } from '../core/host-port.ts';
import { isSameProcess } from '../core/store-process.ts';
import type { Backoff } from '../env/backoff.ts';
import type { Env, Timer } from '../env/env.ts';
import type { FrameStream, Network, NetworkError, PeerChannel } from '../env/network.ts';
import type { Hello, HelloReply } from '../gen/kindred/peer/v1/peer.ts';
import { handshakeTimeoutMs, rejectionIn, releaseConfiguration } from './hello.ts';

export interface DialerDependencies {
  readonly network: Network;
  readonly env: Env;
  /** Returns this node's current handshake. */
  readonly hello: () => Hello;
}

/** The node to connect to, and its address. */
export interface DialTarget {
  readonly peer: string;
  readonly address: { readonly host: string; readonly port: number };
}

export interface DialerOptions extends DialTarget {
  readonly channel: PeerChannel;
  /** The time limit for connecting. The handshake may take `busyPeerFactor` times as long. */
  readonly helloTimeoutMs?: number | undefined;
  /** The delays between connection attempts. If this is omitted, the dialer closes when its first stream ends. */
  readonly backoff?: Backoff;
  /** If set, the dialer waits 50% to 100% of this time after a rejection, instead of the backoff delay. */
  readonly rejectedRetryMs?: number;
}

export type DisconnectReason =
  | 'unreachable' // Nothing listens at the address.
  | 'reset' // The stream broke, or the peer closed it.
  | 'rejected' // One of the two nodes rejected the other.
  | 'malformed' // The peer sent an invalid frame.
  | 'silent' // The peer didn't respond in time.
  | 'closed'; // This node closed the link.

/** Describes why a connection attempt failed or an established connection ended. */
export interface Disconnect {
  readonly reason: DisconnectReason;
  readonly message: string;
  /** The peer's response, if the handshake ended in a rejection. */
  readonly reply?: HelloReply;
  /** Whether the peer closed an established connection cleanly. */
  readonly isGraceful?: boolean;
  /** Set if the attempt got no address from DNS. `message` then includes this text. */
  readonly dnsProblem?: string;
}

/** The channel-specific behavior of a connection. */
export interface DialedChannel<Response> {
  /** Returns the first frame of a new stream, which must carry `hello`. */
  firstFrame(hello: Hello): Uint8Array;
  /** Throws if the frame is invalid. */
  decode(frame: Uint8Array): Response;
  /** A channel-specific check that runs after the common checks have passed. Returns the reason to reject the peer, if any. */
  check?(peer: Hello): string | undefined;
  /** Called with the response that completed the handshake. */
  opened(peer: Hello, response: Response): void;
  /** Called with each later response. */
  received(response: Response, peer: Hello): void;
  /** Called when part of a later response has arrived. */
  progressed?(): void;
  /** Called when backpressure clears and the stream can accept frames again. */
  drained?(): void;
  /** Called for every failed attempt and lost connection, after the next attempt has been scheduled. `close` doesn't call it. */
  ended(disconnect: Disconnect): void;
}

/**
 * How much longer a peer may take to respond once its host has accepted the connection. The peer is then busy, not unreachable. A retry
 * would queue behind the abandoned connection, and a peer that is short of CPU would never get to a connection that is still open.
 */
const busyPeerFactor = 4;

/** Maintains one outgoing connection to one peer. */
export class Dialer<Response extends { readonly hello?: HelloReply | undefined }> {
  /** The peer's `host:port`, for messages. */
  readonly address: string;
  readonly #deps: DialerDependencies;
  readonly #options: DialerOptions;
  readonly #channel: DialedChannel<Response>;
  #stream: FrameStream | undefined;
  #peer: Hello | undefined;
  /** The handshake timeout while a stream is open, or the reconnection delay while there is no stream. */
  #timer: Timer | undefined;
  #isWritable = false;
  #isClosed = false;

  constructor(deps: DialerDependencies, options: DialerOptions, channel: DialedChannel<Response>) {
    this.#deps = deps;
    this.#options = options;
    this.#channel = channel;
    this.address = hostPort(options.address);
  }

  /** The handshake of the process at the other end, or `undefined` while no connection is established. */
  get peer(): Hello | undefined {
    return this.#peer;
  }

  /** Whether there is a stream with room for another frame. */
  get isWritable(): boolean {
    return this.#isWritable;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  start(): void {
    assert(this.#timer === undefined && !this.#isClosed, 'a dialer can be started only once');
    this.#dial();
  }

  close(): void {
    this.#isClosed = true;
    this.#detach()?.close();
  }

  /** Shortens the wait for the next attempt, because the peer is known to be reachable. */
  redial(): void {
    const { backoff } = this.#options;
    backoff?.reset();
    const isWaiting = this.#timer !== undefined && this.#stream === undefined && !this.#isClosed;
    if (isWaiting && backoff !== undefined) this.#dialAfter(backoff.next());
  }

  /**
   * Starts over, because the address now leads elsewhere. An attempt in progress is abandoned without being reported as a failure. An
   * established connection is closed only if `process` is given and is not the process at its other end.
   */
  reconnect(process?: Hello): void {
    if (this.#isClosed || this.#timer === undefined) return;
    if (this.#peer === undefined) {
      this.#detach()?.close();
      this.#dial();
    } else if (process !== undefined && !isSameProcess(this.#peer, process))
      this.disconnect({ reason: 'reset', message: `another process responds at ${this.address}` });
  }

  send(frame: Uint8Array): void {
    this.#isWritable = this.#stream?.send(frame) ?? false;
  }

  /** See `FrameStream.widen`. */
  widen(bytes: number): void {
    this.#stream?.widen?.(bytes);
  }

  /** Closes the current stream and schedules the next attempt. */
  disconnect(disconnect: Disconnect): void {
    const stream = this.#detach();
    if (stream === undefined) return;
    const { backoff, rejectedRetryMs } = this.#options;
    if (backoff === undefined) this.#isClosed = true;
    else if (disconnect.reason === 'rejected' && rejectedRetryMs !== undefined)
      this.#dialAfter(rejectedRetryMs * (0.5 + this.#deps.env.random.fraction() / 2));
    else this.#dialAfter(backoff.next());
    const dnsProblem = stream.isConnected?.() ? undefined : stream.lookupProblem?.()?.text;
    this.#channel.ended(
      dnsProblem === undefined
        ? disconnect
        : { ...disconnect, dnsProblem, message: `${disconnect.message}; ${dnsProblem}` },
    );
    stream.close();
  }

  /** Disconnects because of a protocol violation. `what` describes the frame that the peer sent. */
  malformed(what: string): void {
    this.disconnect({ reason: 'malformed', message: `${this.address} sent ${what}` });
  }

  #dialAfter(delayMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#deps.env.timers.after(delayMs, () => this.#dial());
  }

  #dial(): void {
    const { network, env, hello } = this.#deps;
    const { peer, address, channel, helloTimeoutMs = handshakeTimeoutMs } = this.#options;
    const stream = network.dial({ ...address, node: peer }, channel);
    this.#stream = stream;
    const giveUp = (waitedMs: number): void =>
      this.disconnect({ reason: 'silent', message: `no handshake from ${this.address} in ${waitedMs} ms` });
    this.#timer = env.timers.after(helloTimeoutMs, () => {
      const busyMs = busyPeerFactor * helloTimeoutMs;
      if (stream.isConnected?.())
        this.#timer = env.timers.after(busyMs - helloTimeoutMs, () => giveUp(busyMs));
      else giveUp(helloTimeoutMs);
    });
    stream.onFrame((frame) => {
      if (this.#stream === stream) this.#receive(frame);
    });
    stream.onProgress?.(() => {
      if (this.#stream === stream && this.#peer !== undefined) this.#channel.progressed?.();
    });
    stream.onDrain(() => {
      if (this.#stream !== stream) return;
      this.#isWritable = true;
      if (this.#peer !== undefined) this.#channel.drained?.();
    });
    stream.onClose((error) => {
      if (this.#stream === stream) this.#streamClosed(error);
    });
    this.send(this.#channel.firstFrame(hello()));
  }

  #receive(frame: Uint8Array): void {
    let response: Response;
    try {
      response = this.#channel.decode(frame);
    } catch (error) {
      this.malformed(`a frame that cannot be decoded: ${(error as Error).message}`);
      return;
    }
    if (this.#peer !== undefined) this.#channel.received(response, this.#peer);
    else if (response.hello !== undefined) this.#finishHandshake(response.hello, response);
    else this.malformed('a first frame that is not a handshake response');
  }

  #finishHandshake(reply: HelloReply, response: Response): void {
    const expected = { peer: this.#options.peer, address: this.address, own: this.#deps.hello() };
    // The cast is safe, because `rejectionIn` rejects a reply that doesn't identify its sender.
    const peer = reply.self as Hello;
    const rejection = rejectionIn(reply, expected) ?? this.#channel.check?.(peer);
    if (rejection !== undefined) {
      this.disconnect({ reason: 'rejected', message: rejection, reply });
      return;
    }
    this.#timer?.cancel();
    this.#options.backoff?.reset();
    releaseConfiguration(peer, expected.own);
    this.#peer = peer;
    this.#channel.opened(peer, response);
  }

  #streamClosed(error: NetworkError | undefined): void {
    this.disconnect({
      reason: error?.code === 'unreachable' ? 'unreachable' : 'reset',
      message: error?.message ?? `${this.address} closed the stream`,
      isGraceful: error === undefined && this.#peer !== undefined,
    });
  }

  /** Forgets the current stream and returns it. */
  #detach(): FrameStream | undefined {
    const stream = this.#stream;
    this.#timer?.cancel();
    this.#stream = undefined;
    this.#peer = undefined;
    this.#isWritable = false;
    return stream;
  }
}

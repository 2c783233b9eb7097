/**
 * Nodes communicate over streams of frames. A frame is one encoded `kindred.peer.v1` message. The network treats frames as opaque
 * bytes, so the simulator carries exactly what a socket would.
 */

/**
 * Separate channels keep heartbeats from queuing behind data, and client requests behind repairs. `control` carries heartbeats,
 * `data` carries client requests, and `background` carries hints and anti-entropy. `joining` is for nodes that aren't members yet.
 */
export type PeerChannel = 'control' | 'gossip' | 'data' | 'background' | 'joining';

export const peerChannels: readonly PeerChannel[] = ['control', 'gossip', 'data', 'background', 'joining'];

export type NetworkErrorCode =
  | 'address-unavailable' // the address can't be bound
  | 'unreachable' // the connection was never established, so nothing was sent
  | 'reset' // the connection broke, or the peer's process died
  | 'not-a-peer' // the remote side doesn't speak Kindred's peer protocol
  | 'frame-corrupt' // a frame is corrupt, so the connection can't be trusted
  | 'frame-too-large'; // a frame above the network's limit was sent or received

export class NetworkError extends Error {
  override readonly name = 'NetworkError';
  readonly code: NetworkErrorCode;
  constructor(code: NetworkErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** Describes a lookup of a peer's host name that is still running or has failed. */
export interface LookupProblem {
  readonly isPending: boolean;
  readonly text: string;
}

/** The IP addresses at the two ends of a connection, as this machine sees them. */
export interface StreamAddresses {
  readonly local: string;
  readonly remote: string;
}

export interface ListenAddress {
  readonly host: string;
  /** Use 0 for any free port. */
  readonly port: number;
  /** More addresses that the node's name resolves to on this machine. */
  readonly aliases?: readonly string[] | undefined;
}

/** A bidirectional stream between two nodes. Frames arrive intact and in order, or the stream closes. */
export interface FrameStream {
  /**
   * Queues a frame and takes ownership of its bytes. Returns false if the caller should wait for `onDrain`. Does nothing on a
   * closed stream.
   */
  send(frame: Uint8Array): boolean;
  /** Until a listener is set, incoming frames are buffered, which applies backpressure to the sender. */
  onFrame(listener: (frame: Uint8Array) => void): void;
  onDrain(listener: () => void): void;
  /** The listener is called whenever part of a frame has arrived. Absent on networks that deliver frames in one piece. */
  onProgress?(listener: () => void): void;
  /** Absent on networks without DNS. */
  lookupProblem?(): LookupProblem | undefined;
  /** The listener is called once, asynchronously, with an error if the stream failed. No frames are sent or received afterward. */
  onClose(listener: (error: NetworkError | undefined) => void): void;
  /** Returns true once the remote host has accepted the connection, which it does even if the process is too busy to read it. */
  isConnected?(): boolean;
  /** Returns why the peer's certificate doesn't match node `id`, or `undefined` if it does. Absent on unauthenticated streams. */
  impostor?(id: string): string | undefined;
  /** Only for accepted streams. Absent on networks without IP addresses. */
  readonly addresses?: StreamAddresses | undefined;
  /** Lifts the limits on unknown callers, once the caller's handshake has been accepted. Absent on networks without such limits. */
  trust?(): void;
  /** Enlarges the receive window to `bytes`, for a peer with a long round trip. Absent on streams without flow control. */
  widen?(bytes: number): void;
  /** Stops receiving, sends the queued frames and closes the stream. `onClose` then fires on both sides. */
  close(): void;
}

export interface Listener {
  /** The bound port, which the system chooses if 0 was requested. */
  readonly port: number;
  /** Closes every accepted stream and releases the address. */
  close(): Promise<void>;
}

export interface Network {
  /** Accepts peer streams on `host:port`. Throws NetworkError `address-unavailable`. */
  listen(
    address: ListenAddress,
    accept: (channel: PeerChannel, stream: FrameStream) => void,
  ): Promise<Listener>;
  /**
   * Opens a stream and returns immediately. Connection failures are reported through `onClose`. With TLS, the peer's certificate
   * must name `node`, or any node of the cluster if `node` is omitted.
   */
  dial(
    address: { readonly host: string; readonly port: number; readonly node?: string },
    channel: PeerChannel,
  ): FrameStream;
}

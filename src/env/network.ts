/**
 * How nodes reach each other: streams of frames. A frame is one encoded protobuf message of `kindred.peer.v1`. The network
 * transports bytes without knowing their meaning, so the simulator's network carries exactly what a socket would.
 */

/**
 * The channels to each peer. They are separate so that heartbeats never wait behind data, nor clients behind repairs: `control`
 * carries heartbeats, `gossip` what nodes know about each other, `data` what clients wait for, and `background` hints and
 * anti-entropy. `joining` is for nodes that are not members yet.
 */
export type PeerChannel = 'control' | 'gossip' | 'data' | 'background' | 'joining';

/** All of them. */
export const peerChannels: readonly PeerChannel[] = ['control', 'gossip', 'data', 'background', 'joining'];

/** Why a stream or an address failed, for code that must tell the cases apart. */
export type NetworkErrorCode =
  | 'address-unavailable' // cannot listen there
  | 'unreachable' // nobody answered at the address: nothing that was sent has left this process
  | 'reset' // the connection broke, or the peer's process died
  | 'not-a-peer' // something answered, but it does not speak Kindred's peer protocol
  | 'frame-damaged' // a frame is not what was sent: the connection cannot be trusted any more
  | 'frame-too-large'; // a frame above the network's limit was sent or received

/** A failure of the network. The message says what happened, to which address, and where possible what to do. */
export class NetworkError extends Error {
  override readonly name = 'NetworkError';
  readonly code: NetworkErrorCode;
  constructor(code: NetworkErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** A stream of frames in both directions between two nodes. Frames arrive complete and in order, or the stream closes. */
export interface FrameStream {
  /**
   * Queues a frame. False: too much is waiting, so stop until `onDrain`. From now on the bytes belong to the network. Has no
   * effect on a closed stream.
   */
  send(frame: Uint8Array): boolean;
  /** Until there is a listener, frames wait and hold the sender back. */
  onFrame(listener: (frame: Uint8Array) => void): void;
  onDrain(listener: () => void): void;
  /** Called once, never inside another call, with the reason if the stream broke. After it nothing is sent or received. */
  onClose(listener: (error: NetworkError | undefined) => void): void;
  /**
   * Why the other end cannot be the node `id`, according to its certificate. `undefined`: it can be. Absent: nobody has to prove
   * anything.
   */
  impostor?(id: string): string | undefined;
  /** Ends the stream after everything that was queued. `onClose` follows on both sides, and nothing is received here any more. */
  close(): void;
}

export interface Listener {
  /** The port in use (chosen by the system when 0 was asked for). */
  readonly port: number;
  /** Closes every accepted stream and releases the address. */
  close(): Promise<void>;
}

export interface Network {
  /** Accepts peer streams on `host:port`. Throws NetworkError `address-unavailable`. */
  listen(
    address: { readonly host: string; readonly port: number },
    accept: (channel: PeerChannel, stream: FrameStream) => void,
  ): Promise<Listener>;
  /**
   * Opens a stream. Returns at once. If the peer cannot be reached, `onClose` is called with an error. With TLS, the peer's
   * certificate must name `node`. If `node` is omitted, it may name any node of the cluster.
   */
  dial(
    address: { readonly host: string; readonly port: number; readonly node?: string },
    channel: PeerChannel,
  ): FrameStream;
}

/** The handlers for calls of peers, what they are told about a call, and the limits of what a node holds for its peers. */

import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import type { AcceptorDependencies, AcceptorOptions } from './acceptor.ts';
import type { BatchedCallName, CallName, CallOf, OriginalCallName, ReplyBody } from './peer-calls.ts';

/** What is known of a call besides its content. */
export interface CallContext {
  /** Node id of the caller. */
  readonly node: string;
  /** Monotonic milliseconds after which nobody waits for the reply any more. */
  readonly deadlineMs: number;
  /** The number of the cluster map by which the key was placed. This node served by that map when the call began. */
  readonly placedBy: number;
}

/** The parts of the cluster map that calls need. `ClusterLayout` in production. */
export interface ServedLayout {
  /** Only calls that were placed by the map with this number are served. 0: none are, until a newer map is on the disk. */
  readonly serving: number;
  /** The number of the newest map that this node has. */
  readonly newest: number;
  /** Resolves when this node serves by a map with this number or a greater one. */
  reached(number: number): Promise<void>;
}

/**
 * The answer to a call. If many calls wait for the same thing, such as a batch of the disk, the answer names its promise. If that
 * is rejected, the error becomes the reply.
 */
export type PeerResponse = ReplyBody | { readonly reply: ReplyBody; readonly after: Promise<void> };

/**
 * Answers one kind of call, now or later. The bytes in a call are part of its frame, so a handler must copy what it keeps. If it
 * throws or rejects, the error becomes a reply.
 */
export type PeerCallHandler<Call, Response = ReplyBody> = (
  call: Call,
  context: CallContext,
) => Response | Promise<Response>;

type Handlers = {
  readonly [Name in CallName]: PeerCallHandler<
    CallOf<Name>,
    Name extends BatchedCallName ? PeerResponse : ReplyBody
  >;
};

/** The handlers for the entries of `peerCalls`. A call without a handler gets the same error as from a release that lacks the call. */
export type PeerCallHandlers = Pick<Handlers, OriginalCallName> & Partial<Omit<Handlers, OriginalCallName>>;

/** What the incoming side has done since it was made. Read only. */
export interface PeerServerCounters {
  accepted: number;
  superseded: number;
  framesReceived: number;
  framesSent: number;
  calls: number;
  overloaded: number;
  expired: number;
  malformedFrames: number;
}

/** What the incoming side needs. */
export interface PeerServerDependencies extends AcceptorDependencies {
  /** Returns the reason to reject the caller's store, if it is outdated or was rolled back. */
  readonly checkStore?: (caller: Hello) => string | undefined;
  /** Returns the process that responds at the node's address, if one is known. Its connection may already be broken. */
  readonly responding?: (node: string) => Hello | undefined;
  /** Called for every accepted handshake. */
  readonly onHandshake?: (node: string) => void;
  /** Called once for each distinct rejection. */
  readonly onRejected?: (rejection: { readonly node: string; readonly reason: string }) => void;
  /** The earliest time at which a frame that is read now may have arrived, in monotonic milliseconds. Default: now. */
  readonly arrivedMs?: () => number;
  readonly handlers: PeerCallHandlers;
  /** Why this node does not answer such calls yet. `undefined`: it does. */
  readonly notServing?: (call: { readonly needsJoined: boolean }) => string | undefined;
  /** The code of a disk error. `undefined`: it is another error. */
  readonly storageFailure?: (error: unknown) => string | undefined;
  /** Called with errors of handlers that only a bug can cause. The peer only learns that the call failed. */
  readonly onUnexpected?: (error: unknown) => void;
  readonly layout: ServedLayout;
  /** Called for a caller whose map is newer than this node's. */
  readonly onNewerMap?: (node: string) => void;
  /** Called for every stream that was cut off because of invalid frames. */
  readonly onMalformed?: (fault: { readonly node: string | undefined; readonly message: string }) => void;
}

/** Bounds of the incoming side. */
export interface ServingLimits {
  /** The most calls of one stream that may be under way. Default 16,384. More are answered with OVERLOADED. */
  readonly callsInFlightMax: number;
  /** The maximum size of one stream's calls under way and waiting replies. Default 64 MiB. More are answered with OVERLOADED. */
  readonly bytesInFlightMax: number;
  /** A frame of replies is cut when it reaches this. Default 256 KiB. */
  readonly frameBytesMax: number;
  /** Largest single reply. Default 12 MiB; must stay below the network's largest frame. A larger one becomes an error. */
  readonly replyBytesMax: number;
}

export type PeerServerOptions = AcceptorOptions & Partial<ServingLimits>;

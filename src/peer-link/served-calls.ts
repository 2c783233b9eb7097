/** The types for serving peer calls: handlers, call contexts and limits. */

import type { HybridClock } from '../core/causality/clocks.ts';
import type { ClusterTime } from '../core/causality/cluster-time.ts';
import type { StreamAddresses } from '../env/network.ts';
import type { Hello, TraceContext } from '../gen/kindred/peer/v1/peer.ts';
import type { Span } from '../observe/tracing/span.ts';
import type { AcceptorDependencies, AcceptorOptions } from './acceptor.ts';
import type { BatchedCallName, CallName, CallOf, ReplyBody, RequiredCallName } from './peer-calls.ts';
import type { WanTrafficOf } from './wan-traffic.ts';

export interface CallContext {
  /** The caller's node ID. */
  readonly node: string;
  /** The monotonic time at which the caller stops waiting for the reply. */
  readonly deadlineMs: number;
  /**
   * The version of the cluster map that the caller used to route the call. This node was using the same map when the call started.
   */
  readonly mapVersion: number;
  /** True if the call arrived on the background channel, so that no client is waiting for it. */
  readonly isBackground?: boolean;
  /** The caller's span, if its request is sampled. */
  readonly trace?: TraceContext | undefined;
  /** This node's span for the call. See `tracedHandlers`. */
  readonly span?: Span | undefined;
}

/** The part of `ClusterLayout` that is needed to serve calls. */
export interface ServedLayout {
  /**
   * The map version that a call must use in order to be served. It's 0 while a newer map is being saved, and no calls are served
   * during that time.
   */
  readonly serving: number;
  /** The version of the newest map that this node has. */
  readonly newest: number;
  /** Resolves once this node is serving the given map version or a later one. */
  reached(number: number): Promise<void>;
}

/**
 * A handler's result. If `after` is set, the reply is delayed until that promise resolves. Many calls may share one promise, such
 * as that of a disk batch. If the promise rejects, the error becomes the reply.
 */
export type PeerResponse = ReplyBody | { readonly reply: ReplyBody; readonly after: Promise<void> };

/**
 * Handles one kind of call, synchronously or asynchronously. The call's bytes are a view of its frame, so the handler must copy
 * anything that it keeps. If the handler throws or rejects, the error becomes the reply.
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

/** The handlers for the entries of `peerCalls`. A call without a handler gets the same error as an unknown call. */
export type PeerCallHandlers = Pick<Handlers, RequiredCallName> & Partial<Omit<Handlers, RequiredCallName>>;

/** Cumulative statistics. Callers must not modify them. */
export type PeerServerCounters = typeof initialCounters;

export const initialCounters = {
  accepted: 0,
  superseded: 0,
  framesReceived: 0,
  framesSent: 0,
  calls: 0,
  overloaded: 0,
  expired: 0,
  malformedFrames: 0,
};

export interface PeerServerDependencies extends AcceptorDependencies {
  /** Returns the reason to reject the caller's store, if it is outdated or was rolled back. */
  readonly checkStore?: (caller: Hello) => string | undefined;
  /** Returns the handshake of the peer process that responds to heartbeats, if known. Its connection may already be broken. */
  readonly responding?: (node: string) => Hello | undefined;
  /** Called for every accepted handshake. */
  readonly onHandshake?: (node: string, hello: Hello, addresses: StreamAddresses | undefined) => void;
  /** Called once for each distinct rejection. */
  readonly onRejected?: (rejection: { readonly node: string; readonly reason: string }) => void;
  /** Returns the earliest monotonic time at which the current frame could have arrived. Defaults to the current time. */
  readonly arrivedMs?: () => number;
  readonly handlers: PeerCallHandlers;
  /** Returns the reason that this node can't serve the call yet, or `undefined` if it can. */
  readonly notServing?: (call: { readonly needsJoined: boolean }, name: CallName) => string | undefined;
  /** Returns the code of a storage error, or `undefined` for any other error. */
  readonly storageFailure?: (error: unknown) => string | undefined;
  /** Called with handler errors that indicate a bug. The peer learns only that the call failed. */
  readonly onUnexpected?: (error: unknown) => void;
  readonly layout: ServedLayout;
  /** Holds the fence, which every frame carries. See `start-window.ts`. */
  readonly clock?: Pick<HybridClock, 'fence' | 'raiseFence'>;
  readonly clusterTime?: Pick<ClusterTime, 'reachedMicros'>;
  /** Returns the value for `ExchangeResponse.disk_delay_ms`. */
  readonly diskDelayMs?: () => number;
  readonly wanTrafficOf?: WanTrafficOf;
  /** Called for a caller whose map is newer than this node's. */
  readonly onNewerMap?: (node: string) => void;
  /** Called for every stream that is closed because of an invalid frame. */
  readonly onMalformed?: (fault: { readonly node: string | undefined; readonly message: string }) => void;
}

export interface ServingLimits {
  /** The maximum number of calls in flight per stream. Default 16,384. Further calls get OVERLOADED. */
  readonly callsInFlightMax: number;
  /** The maximum total size of a stream's calls in flight and queued replies. Default 64 MiB. Further calls get OVERLOADED. */
  readonly bytesInFlightMax: number;
  /** The target size of a frame of replies. Default 256 KiB. */
  readonly frameBytesMax: number;
  /** The maximum size of one reply. A larger reply becomes an error. Default 12 MiB. Must stay below the network's frame limit. */
  readonly replyBytesMax: number;
}

export type PeerServerOptions = AcceptorOptions & Partial<ServingLimits>;

/** The calls that a node rejects while its disk's queue is full. */
export const storingCalls: ReadonlySet<CallName> = new Set<CallName>([
  'merge',
  'relay',
  'keepHint',
  'askOwner',
  'forwarded',
]);

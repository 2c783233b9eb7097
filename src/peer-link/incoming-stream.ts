/**
 * Serves one peer's stream of calls. Dispatches each call to its handler, and batches all replies from the same tick into a frame.
 * Memory use per peer is limited, and calls that would exceed the limit fail with OVERLOADED.
 */

import { MalformedError } from '../core/binary.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { SharedWait } from '../core/shared-wait.ts';
import type { FrameStream } from '../env/network.ts';
import {
  ExchangeRequest,
  ExchangeResponse,
  type Hello,
  type HelloReply,
  type ReplicaCall,
  ReplicaError_Kind,
  type ReplicaReply,
} from '../gen/kindred/peer/v1/peer.ts';
import { encodeReplies } from './call-frames.ts';
import {
  type CallBody,
  callBytes,
  headroomOf,
  peerCalls,
  type ReplyBody,
  replicaError,
  replyBytes,
  storageError,
} from './peer-calls.ts';
import type {
  PeerCallHandler,
  PeerResponse,
  PeerServerCounters,
  PeerServerDependencies,
  ServingLimits,
} from './served-calls.ts';
import { type WanTraffic, wanWindowBytes } from './wan-traffic.ts';

/**
 * A peer is disconnected when its queued replies exceed `bytesInFlightMax` times this factor, plus one reply of the largest size.
 * The queue can grow beyond `bytesInFlightMax` because errors and the replies to writes are always queued.
 */
const hardBoundFactor = 2;

/** While a large request is arriving, its sender hears from this node at this interval, which is well below `stalledPeerMs`. */
const progressMs = 100;

/** The replies to reads that return whole records. */
const readReplies: ReadonlySet<ReplyBody['$case']> = new Set([
  'stored',
  'scannedPartition',
  'recordRange',
  'followedChanges',
]);

/** Returns true if the call is served even when the two nodes have different maps. */
function isUnplaced({ call }: ReplicaCall): boolean {
  return call !== undefined && peerCalls[call.$case].unplaced === true;
}

/** A frame's arrival time, and the version of the cluster map that the caller used to route the frame's calls. */
interface ReceivedFrame {
  /** In monotonic milliseconds, like `arrivedMs`. */
  readonly receivedMs: number;
  /** See `PeerServerDependencies`. */
  readonly arrivedMs: number;
  readonly mapVersion: number;
}

export interface StreamServer {
  readonly isBackground: boolean;
  /** Checks the handshake in the first frame, and returns the reply. */
  handshake(hello: Hello | undefined): HelloReply;
  /** Called once, when the stream has ended or must be closed. */
  closed(): void;
}

export class IncomingStream {
  /** Set when the handshake is accepted. */
  caller: Hello | undefined;
  callsInFlight = 0;
  readonly #stream: FrameStream;
  readonly #deps: PeerServerDependencies;
  readonly #limits: ServingLimits;
  readonly #counters: PeerServerCounters;
  readonly #server: StreamServer;
  readonly #onUnexpected: (error: unknown) => void;
  #wan: WanTraffic | undefined;
  #callBytesInFlight = 0;
  readonly #waiting = new SharedWait<{
    readonly id: number;
    readonly bytes: number;
    readonly reply: ReplyBody;
  }>(({ id, bytes, reply }, error) =>
    this.#response(id, bytes, error === undefined ? reply : this.#failed(error)),
  );
  /** The number of calls that are on hold until this node has fetched the caller's newer cluster map. */
  #awaitingMap = 0;
  #replies: ReplicaReply[] = [];
  #replySizes: number[] = [];
  #replyBytesWaiting = 0;
  #writable = true;
  #flushPlanned = false;
  #ended = false;
  #progressReportedMs: number = Number.NEGATIVE_INFINITY;

  constructor(
    stream: FrameStream,
    dependencies: PeerServerDependencies,
    limits: ServingLimits,
    counters: PeerServerCounters,
    server: StreamServer,
  ) {
    this.#stream = stream;
    this.#deps = dependencies;
    this.#limits = limits;
    this.#counters = counters;
    this.#server = server;
    this.#onUnexpected = (error) => dependencies.onUnexpected?.(error);
    stream.onFrame((frame) => this.#receive(frame));
    stream.onProgress?.(() => this.#reportProgress());
    stream.onDrain(() => {
      this.#writable = true;
      this.#flush();
    });
    stream.onClose(() => this.#end());
  }

  close(): void {
    this.#flush();
    this.#end();
  }

  #end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#replies = [];
    this.#replySizes = [];
    this.#server.closed();
  }

  /** The sender can't see its bytes arrive, and its probes wait behind them, so it would take a narrow link for a frozen peer. */
  #reportProgress(): void {
    const { env, clock, diskDelayMs } = this.#deps;
    const nowMs = env.clock.monotonicMs();
    if (this.caller === undefined || !this.#writable || nowMs - this.#progressReportedMs < progressMs) return;
    this.#progressReportedMs = nowMs;
    this.#send(encodeReplies([], clock?.fence, diskDelayMs?.()));
  }

  #receive(bytes: Uint8Array): void {
    if (this.#ended) return;
    this.#counters.framesReceived++;
    let request: ExchangeRequest;
    try {
      request = ExchangeRequest.decode(bytes);
    } catch (error) {
      this.#cutOff(`a frame that cannot be decoded: ${(error as Error).message}`);
      return;
    }
    if (this.caller === undefined) {
      this.#handshake(request);
      return;
    }
    if (request.hello !== undefined) {
      this.#cutOff('a second handshake');
      return;
    }
    const { env, arrivedMs, layout, clock } = this.#deps;
    clock?.raiseFence(request.fence ?? 0);
    const receivedMs = env.clock.monotonicMs();
    const frame: ReceivedFrame = {
      receivedMs,
      arrivedMs: arrivedMs?.() ?? receivedMs,
      mapVersion: request.layoutVersion,
    };
    const { mapVersion } = frame;
    for (const call of request.calls) {
      if (this.#ended) return;
      this.#counters.calls++;
      if (mapVersion === layout.serving || isUnplaced(call)) this.#start(call, frame);
      else if (mapVersion < layout.newest) this.#wrongLayout(call.id, mapVersion);
      else this.#startLater(call, frame);
    }
  }

  /** Delays a call until this node has the caller's newer map. */
  #startLater(call: ReplicaCall, frame: ReceivedFrame): void {
    const { mapVersion } = frame;
    const { env, layout, onNewerMap } = this.#deps;
    const bytes = call.call === undefined ? 0 : callBytes(call.call);
    const held = this.#callBytesInFlight;
    if (
      this.#awaitingMap >= this.#limits.callsInFlightMax ||
      (held > 0 && held + bytes > this.#limits.bytesInFlightMax)
    ) {
      this.#counters.overloaded++;
      this.#reply(
        call.id,
        replicaError(ReplicaError_Kind.KIND_OVERLOADED, 'too many calls are waiting for a newer cluster map'),
      );
      return;
    }
    if (mapVersion > layout.newest) onNewerMap?.(this.caller?.nodeId ?? '');
    this.#awaitingMap++;
    this.#callBytesInFlight += bytes;
    let isOver = false;
    const end = (): boolean => {
      if (isOver) return false;
      isOver = true;
      this.#awaitingMap--;
      this.#callBytesInFlight -= bytes;
      timer.cancel();
      return true;
    };
    const timer = env.timers.after(call.timeoutMs, () => {
      if (end()) this.#wrongLayout(call.id, mapVersion);
    });
    layout.reached(mapVersion).then(() => {
      if (!end()) return;
      if (mapVersion === layout.serving) this.#start(call, frame);
      else this.#wrongLayout(call.id, mapVersion);
    }, this.#onUnexpected);
  }

  #handshake({ hello, calls, padding }: ExchangeRequest): void {
    if (calls.length > 0) {
      this.#cutOff('calls before its handshake was accepted');
      return;
    }
    const reply = this.#server.handshake(hello);
    const response = { replies: [], hello: reply, padding: reply.accepted ? padding : undefined };
    this.#send(ExchangeResponse.encode(response).finish());
    if (reply.accepted) this.caller = hello;
    else this.close();
    this.#wan = this.caller && this.#deps.wanTrafficOf?.(this.caller.nodeId);
    if (this.#wan !== undefined) this.#stream.widen?.(wanWindowBytes);
  }

  #wrongLayout(id: number, theirs: number): void {
    const ours = this.#deps.layout.newest;
    const message = `the call uses map version ${theirs}, but this node has version ${ours}`;
    this.#reply(id, replicaError(ReplicaError_Kind.KIND_WRONG_LAYOUT, message, ours));
  }

  #start(
    { id, timeoutMs, call, trace }: ReplicaCall,
    { receivedMs, arrivedMs, mapVersion }: ReceivedFrame,
  ): void {
    if (call === undefined || this.#deps.handlers[call.$case] === undefined) {
      this.#reply(
        id,
        replicaError(ReplicaError_Kind.KIND_INVALID, 'this node does not support this kind of call'),
      );
      return;
    }
    // For `needsJoined` calls, such as forwarded writes, measure the timeout from the earliest time that the frame could have
    // arrived. After the caller times out, another node may coordinate the same write, so starting late could apply the write
    // twice. Other calls, such as merges, are harmless if they start late.
    const isMade = peerCalls[call.$case].needsJoined;
    const deadlineMs = (isMade ? arrivedMs : receivedMs) + timeoutMs;
    const { env, handlers } = this.#deps;
    // Read the clock again, because earlier calls in the same frame may have taken a long time.
    if (timeoutMs === 0 || env.clock.monotonicMs() >= deadlineMs) {
      this.#counters.expired++;
      this.#reply(id, replicaError(ReplicaError_Kind.KIND_EXPIRED, `not started within ${timeoutMs} ms`));
      return;
    }
    const bytes = callBytes(call);
    const held = this.#callBytesInFlight + this.#replyBytesWaiting;
    const headroom = headroomOf(call, bytes);
    if (
      this.callsInFlight >= this.#limits.callsInFlightMax * headroom ||
      // A call that is larger than the limit is accepted when nothing else is in flight. Otherwise, it could never run.
      (held > 0 && held + bytes > this.#limits.bytesInFlightMax * headroom) ||
      // Fault injection is safe here, because the call hasn't started, and OVERLOADED tells the caller that it wasn't executed.
      env.rarePath('replica-overloaded')
    ) {
      this.#counters.overloaded++;
      const message = `this peer has ${this.callsInFlight} calls and ${held} bytes in flight`;
      this.#reply(id, replicaError(ReplicaError_Kind.KIND_OVERLOADED, message));
      return;
    }
    const rejection = this.#deps.notServing?.(peerCalls[call.$case], call.$case);
    if (rejection !== undefined) {
      this.#reply(id, replicaError(ReplicaError_Kind.KIND_OVERLOADED, rejection));
      return;
    }
    this.callsInFlight++;
    this.#callBytesInFlight += bytes;
    const handler = handlers[call.$case] as PeerCallHandler<CallBody['value'], PeerResponse>;
    let response: PeerResponse | Promise<PeerResponse>;
    try {
      const node = this.caller?.nodeId ?? '';
      response = handler(call.value, {
        node,
        deadlineMs,
        mapVersion,
        isBackground: this.#server.isBackground,
        trace,
      });
    } catch (error) {
      response = this.#failed(error);
    }
    if (response instanceof Promise) {
      response
        .catch((error: unknown) => this.#failed(error))
        .then((later) => this.#response(id, bytes, later))
        .catch(this.#onUnexpected);
    } else this.#response(id, bytes, response);
  }

  /** Completes a call. `bytes` is the size of its request. */
  #response(id: number, bytes: number, response: PeerResponse): void {
    if ('after' in response) {
      this.#waiting.add(response.after, { id, bytes, reply: response.reply });
      return;
    }
    this.callsInFlight--;
    this.#callBytesInFlight -= bytes;
    this.#reply(id, response);
  }

  #failed(error: unknown): ReplyBody {
    const code = this.#deps.storageFailure?.(error);
    if (code !== undefined) return storageError(code);
    if (error instanceof MalformedError) return replicaError(ReplicaError_Kind.KIND_INVALID, error.message);
    if (error instanceof WrongLayoutError) {
      const { newest } = this.#deps.layout;
      return replicaError(
        ReplicaError_Kind.KIND_WRONG_LAYOUT,
        'the cluster map changed during the call',
        newest,
      );
    }
    this.#onUnexpected(error);
    return replicaError(
      ReplicaError_Kind.KIND_STORAGE_FAILED,
      'unexpected error; see the log of the replica',
    );
  }

  #reply(id: number, result: ReplyBody): void {
    // Drop the reply if the stream is closed. The peer already considers the call lost.
    if (this.#ended) return;
    let reply = result;
    let bytes = replyBytes(reply);
    const waiting = this.#replyBytesWaiting;
    // Reject an oversized reply. It would exceed the frame limit, which would break the stream and fail every call in flight.
    if (bytes > this.#limits.replyBytesMax) {
      const message = `the reply is ${bytes} bytes, but the limit for a peer is ${this.#limits.replyBytesMax}`;
      reply = replicaError(ReplicaError_Kind.KIND_INVALID, message);
      bytes = replyBytes(reply);
    }
    // A small read request can produce a large reply, so check the limit again. Reads have no side effects, so they are the only
    // calls that can safely be rejected after running.
    if (waiting > 0 && waiting + bytes > this.#limits.bytesInFlightMax && readReplies.has(reply.$case)) {
      this.#counters.overloaded++;
      reply = replicaError(
        ReplicaError_Kind.KIND_OVERLOADED,
        `${waiting} bytes of replies are queued for this peer`,
      );
      bytes = replyBytes(reply);
    }
    this.#replies.push({ id, reply });
    this.#replySizes.push(bytes);
    this.#replyBytesWaiting += bytes;
    if (
      this.#replyBytesWaiting >
      this.#limits.bytesInFlightMax * hardBoundFactor + this.#limits.replyBytesMax
    ) {
      this.#cutOff(`calls without reading the replies: ${this.#replyBytesWaiting} bytes are queued`);
      return;
    }
    if (this.#flushPlanned || !this.#writable) return;
    this.#flushPlanned = true;
    this.#deps.env.timers.endOfTick(() => {
      this.#flushPlanned = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#ended) return;
    const replies = this.#replies;
    const sizes = this.#replySizes;
    let taken = 0;
    while (this.#writable && taken < replies.length) {
      const from = taken;
      let frameBytes = 0;
      while (
        taken < replies.length &&
        (taken === from || frameBytes + sizes[taken]! <= this.#limits.frameBytesMax)
      ) {
        frameBytes += sizes[taken]!;
        taken++;
        // Fault injection is safe here, because replies are matched by ID regardless of their frame.
        if (this.#deps.env.rarePath('peer-replies-cut-short')) break;
      }
      this.#replyBytesWaiting -= frameBytes;
      const sent = from === 0 && taken === replies.length ? replies : replies.slice(from, taken);
      const { clock, diskDelayMs, clusterTime } = this.#deps;
      const frame = encodeReplies(sent, clock?.fence, diskDelayMs?.(), clusterTime?.reachedMicros());
      this.#wan?.sentReplies(frame, sent);
      this.#send(frame);
    }
    this.#replies = taken === replies.length ? [] : replies.slice(taken);
    this.#replySizes = taken === replies.length ? [] : sizes.slice(taken);
  }

  #send(frame: Uint8Array): void {
    this.#counters.framesSent++;
    this.#writable = this.#stream.send(frame);
  }

  #cutOff(what: string): void {
    this.#counters.malformedFrames++;
    this.#deps.onMalformed?.({ node: this.caller?.nodeId, message: `sent ${what}` });
    this.#end();
  }
}

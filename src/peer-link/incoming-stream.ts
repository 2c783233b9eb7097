/**
 * One stream on which a peer calls this node. Gives each call to its handler, and sends the replies of one tick in one frame.
 * What it holds for the peer is limited. Above the limit it answers OVERLOADED instead of remembering more.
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
  peerCalls,
  type ReplyBody,
  replicaError,
  replyBytes,
} from './peer-calls.ts';
import type {
  PeerCallHandler,
  PeerResponse,
  PeerServerCounters,
  PeerServerDependencies,
  ServingLimits,
} from './served-calls.ts';

/** Refusals may make the waiting replies exceed `bytesInFlightMax`. A peer that causes this many times the limit is cut off. */
const hardBoundFactor = 2;

/** Whether a call is served whatever maps the two nodes have. */
function isUnplaced({ call }: ReplicaCall): boolean {
  return call !== undefined && peerCalls[call.$case].unplaced === true;
}

/** When a frame came, and the number of the map by which its calls were placed. */
interface ReceivedFrame {
  /** In monotonic milliseconds, like `arrivedMs`. */
  readonly receivedMs: number;
  /** See `PeerServerDependencies`. */
  readonly arrivedMs: number;
  readonly placedBy: number;
}

/** What a stream needs from its server. */
export interface StreamOwner {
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
  readonly #owner: StreamOwner;
  readonly #onUnexpected: (error: unknown) => void;
  #callBytesInFlight = 0;
  readonly #waiting = new SharedWait<{
    readonly id: number;
    readonly bytes: number;
    readonly reply: ReplyBody;
  }>(({ id, bytes, reply }, error) =>
    this.#response(id, bytes, error === undefined ? reply : this.#failed(error)),
  );
  /** Calls that wait until this node has the map by which they were placed. */
  #awaitingMap = 0;
  #replies: ReplicaReply[] = [];
  #replySizes: number[] = [];
  #replyBytesWaiting = 0;
  #writable = true;
  #flushPlanned = false;
  #ended = false;

  constructor(
    stream: FrameStream,
    dependencies: PeerServerDependencies,
    limits: ServingLimits,
    counters: PeerServerCounters,
    owner: StreamOwner,
  ) {
    this.#stream = stream;
    this.#deps = dependencies;
    this.#limits = limits;
    this.#counters = counters;
    this.#owner = owner;
    this.#onUnexpected = (error) => dependencies.onUnexpected?.(error);
    stream.onFrame((frame) => this.#receive(frame));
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
    this.#owner.closed();
  }

  #receive(bytes: Uint8Array): void {
    if (this.#ended) return;
    this.#counters.framesReceived++;
    let request: ExchangeRequest;
    try {
      request = ExchangeRequest.decode(bytes);
    } catch (error) {
      this.#cutOff(`a frame that does not decode: ${(error as Error).message}`);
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
    const { env, arrivedMs, layout } = this.#deps;
    const receivedMs = env.clock.monotonicMs();
    const frame: ReceivedFrame = {
      receivedMs,
      arrivedMs: arrivedMs?.() ?? receivedMs,
      placedBy: request.layoutVersion,
    };
    const { placedBy } = frame;
    for (const call of request.calls) {
      if (this.#ended) return;
      this.#counters.calls++;
      if (placedBy === layout.serving || isUnplaced(call)) this.#start(call, frame);
      else if (placedBy < layout.newest) this.#wrongLayout(call.id, placedBy);
      else this.#startLater(call, frame);
    }
  }

  /** The caller has a newer map, which this node must get first. */
  #startLater(call: ReplicaCall, frame: ReceivedFrame): void {
    const { placedBy } = frame;
    const { env, layout, onNewerMap } = this.#deps;
    const bytes = call.call === undefined ? 0 : callBytes(call.call);
    const held = this.#callBytesInFlight;
    if (
      this.#awaitingMap >= this.#limits.callsInFlightMax ||
      (held > 0 && held + bytes > this.#limits.bytesInFlightMax)
    ) {
      this.#counters.overloaded++;
      this.#reply(call.id, replicaError(ReplicaError_Kind.KIND_OVERLOADED, 'too many calls wait for a map'));
      return;
    }
    if (placedBy > layout.newest) onNewerMap?.(this.caller?.nodeId ?? '');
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
      if (end()) this.#wrongLayout(call.id, placedBy);
    });
    layout.reached(placedBy).then(() => {
      if (!end()) return;
      if (placedBy === layout.serving) this.#start(call, frame);
      else this.#wrongLayout(call.id, placedBy);
    }, this.#onUnexpected);
  }

  #handshake({ hello, calls }: ExchangeRequest): void {
    if (calls.length > 0) {
      this.#cutOff('calls before its handshake was accepted');
      return;
    }
    const reply = this.#owner.handshake(hello);
    this.#send(ExchangeResponse.encode({ replies: [], hello: reply }).finish());
    if (reply.accepted) this.caller = hello;
    else this.close();
  }

  #wrongLayout(id: number, theirs: number): void {
    const ours = this.#deps.layout.newest;
    const message = `placed by layout ${theirs}, this node is at ${ours}`;
    this.#reply(id, replicaError(ReplicaError_Kind.KIND_WRONG_LAYOUT, message, ours));
  }

  #start({ id, timeoutMs, call }: ReplicaCall, { receivedMs, arrivedMs, placedBy }: ReceivedFrame): void {
    if (call === undefined || this.#deps.handlers[call.$case] === undefined) {
      this.#reply(
        id,
        replicaError(ReplicaError_Kind.KIND_INVALID, 'a kind of call that this node does not know'),
      );
      return;
    }
    // If the caller has given up, another node may have made the write by now, and it must not count twice. Merging late is harmless.
    const isMade = peerCalls[call.$case].needsJoined;
    const deadlineMs = (isMade ? arrivedMs : receivedMs) + timeoutMs;
    const { env, handlers } = this.#deps;
    // Earlier calls in the same frame may have taken long.
    if (timeoutMs === 0 || env.clock.monotonicMs() >= deadlineMs) {
      this.#counters.expired++;
      this.#reply(id, replicaError(ReplicaError_Kind.KIND_EXPIRED, `not started within ${timeoutMs} ms`));
      return;
    }
    const bytes = callBytes(call);
    const held = this.#callBytesInFlight + this.#replyBytesWaiting;
    if (
      this.callsInFlight >= this.#limits.callsInFlightMax ||
      // A single call may exceed the limit, or it could never be carried out.
      (held > 0 && held + bytes > this.#limits.bytesInFlightMax) ||
      // Rare path, safe: nothing was begun, and the peer is told so.
      env.rarePath('replica-overloaded')
    ) {
      this.#counters.overloaded++;
      const message = `${this.callsInFlight} calls and ${held} bytes of this peer are under way`;
      this.#reply(id, replicaError(ReplicaError_Kind.KIND_OVERLOADED, message));
      return;
    }
    const rejection = this.#deps.notServing?.(peerCalls[call.$case]);
    if (rejection !== undefined) {
      this.#reply(id, replicaError(ReplicaError_Kind.KIND_OVERLOADED, rejection));
      return;
    }
    this.callsInFlight++;
    this.#callBytesInFlight += bytes;
    const handler = handlers[call.$case] as PeerCallHandler<CallBody['value'], PeerResponse>;
    let response: PeerResponse | Promise<PeerResponse>;
    try {
      response = handler(call.value, { node: this.caller?.nodeId ?? '', deadlineMs, placedBy });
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

  /** Ends a call with this many bytes. */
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
    if (code !== undefined) return replicaError(ReplicaError_Kind.KIND_STORAGE_FAILED, code);
    if (error instanceof MalformedError) return replicaError(ReplicaError_Kind.KIND_INVALID, error.message);
    if (error instanceof WrongLayoutError) {
      const { newest } = this.#deps.layout;
      return replicaError(ReplicaError_Kind.KIND_WRONG_LAYOUT, 'the map has changed meanwhile', newest);
    }
    this.#onUnexpected(error);
    return replicaError(
      ReplicaError_Kind.KIND_STORAGE_FAILED,
      'unexpected error, see the log of the replica',
    );
  }

  #reply(id: number, result: ReplyBody): void {
    // The stream is gone, and the peer already counts the call as lost.
    if (this.#ended) return;
    let reply = result;
    let bytes = replyBytes(reply);
    const waiting = this.#replyBytesWaiting;
    // A frame above the network's limit would break the stream, and every other call under way on it would be lost.
    if (bytes > this.#limits.replyBytesMax) {
      const message = `the answer has ${bytes} bytes, a peer is sent at most ${this.#limits.replyBytesMax}`;
      reply = replicaError(ReplicaError_Kind.KIND_INVALID, message);
      bytes = replyBytes(reply);
    }
    // Small calls can ask for large records. Only a read may be refused after it was carried out, because it changed nothing.
    if (reply.$case === 'stored' && waiting > 0 && waiting + bytes > this.#limits.bytesInFlightMax) {
      this.#counters.overloaded++;
      reply = replicaError(
        ReplicaError_Kind.KIND_OVERLOADED,
        `${waiting} bytes of replies to this peer wait`,
      );
      bytes = replyBytes(reply);
    }
    this.#replies.push({ id, reply });
    this.#replySizes.push(bytes);
    this.#replyBytesWaiting += bytes;
    if (this.#replyBytesWaiting > this.#limits.bytesInFlightMax * hardBoundFactor) {
      this.#cutOff(`calls without taking the replies: ${this.#replyBytesWaiting} bytes wait`);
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
        // Rare path, safe: replies are matched by id, whatever frame they are in.
        if (this.#deps.env.rarePath('peer-replies-cut-short')) break;
      }
      this.#replyBytesWaiting -= frameBytes;
      this.#send(
        encodeReplies(from === 0 && taken === replies.length ? replies : replies.slice(from, taken)),
      );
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

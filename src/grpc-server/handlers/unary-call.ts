/**
 * Plain unary calls on streams of Kindred's own HTTP/2: POST, `application/grpc` or `application/grpc+proto`, no compression, one
 * message. Error messages are those of grpc-js, which serves all other calls.
 *
 * No timer ends a call at its deadline. The node gives up before, and the client resets the stream when it stops waiting.
 */

import { type StatusObject, status } from '@grpc/grpc-js';
import type { Clock } from '../../env/env.ts';
import { frameMessage, prefixBytes } from '../../grpc/framing.ts';
import { RepeatedFields } from '../../http2/hpack-encoder.ts';
import type { RequestHead } from '../../http2/request-head.ts';
import type { ServeStream } from '../../http2/server-connection.ts';
import type { Http2Stream, Session, StreamReceiver } from '../../http2/stream.ts';
import { failureBlock, responseFields } from '../failure-block.ts';
import { isPlainType, ownHeaders, timeoutMsOf } from '../grpc-protocol.ts';
import {
  type CallRoutes,
  type CallStream,
  type IncomingUnaryCall,
  previousAttemptsHeader,
  type RejectUnread,
  type ShownHeaders,
  type TakeUnaryCall,
} from '../incoming-call.ts';

export interface UnaryCallsDependencies {
  readonly clock: Clock;
  readonly routes: CallRoutes;
  /** Serves all streams that are not plain unary calls. */
  readonly others: ServeStream;
}

/** Serves those streams of Kindred's own HTTP/2 that are plain unary calls. */
export function unaryCalls(
  { clock, routes, others }: UnaryCallsDependencies,
  { messageBytesMax }: { readonly messageBytesMax: number },
): ServeStream {
  return (stream, head, session) => {
    head.plan ??= unaryPlan(head, routes) ?? 'none';
    if (head.plan === 'none') others(stream, head, session);
    else stream.receiver = new UnaryCall({ stream, session, clock }, head.plan as UnaryPlan, messageBytesMax);
  };
}

/** What the headers of a plain call say. Calls with the same headers share one plan. */
interface UnaryPlan {
  readonly path: string;
  readonly take: TakeUnaryCall;
  readonly rejectUnread: RejectUnread;
  readonly timeoutMs: number;
  readonly headerBytes: number;
  readonly isRetry: boolean;
  readonly shown: ShownHeaders;
}

/** How to serve a request as a plain call. `undefined`: it is not one. */
function unaryPlan(
  { method, path, fields }: RequestHead,
  { unary, rejectUnread }: CallRoutes,
): UnaryPlan | undefined {
  const take = unary.get(path);
  if (take === undefined || method !== 'POST') return undefined;
  let isGrpc = false;
  let timeoutMs = Number.POSITIVE_INFINITY;
  let headerBytes = 0;
  let isRetry = false;
  let authorization: string | undefined;
  for (const { kind, name, value } of fields) {
    if (kind === 'pseudo') continue;
    if (!ownHeaders.has(name)) headerBytes += name.length + value.length;
    switch (name) {
      case 'content-type':
        if (!isPlainType(value)) return undefined;
        isGrpc = true;
        break;
      case 'grpc-encoding':
        if (value !== 'identity') return undefined;
        break;
      case 'grpc-timeout': {
        const ms = timeoutMsOf(value);
        // grpc-js answers calls whose header is malformed or repeated.
        if (ms === undefined || timeoutMs !== Number.POSITIVE_INFINITY) return undefined;
        timeoutMs = ms;
        break;
      }
      case previousAttemptsHeader:
        isRetry = Number(value) > 0;
        break;
      case 'authorization':
        authorization ??= value;
        break;
      default:
    }
  }
  const shown = { authorization };
  return isGrpc ? { path, take, rejectUnread, timeoutMs, headerBytes, isRetry, shown } : undefined;
}

const noBytes: Buffer = Buffer.alloc(0);

const responseHeading = new RepeatedFields(responseFields);
const okTrailers = new RepeatedFields([
  ['grpc-status', '0'],
  ['grpc-message', 'OK'],
]);

interface UnaryCallDependencies {
  readonly stream: Http2Stream;
  readonly session: Session;
  readonly clock: Clock;
}

class UnaryCall implements IncomingUnaryCall, StreamReceiver, CallStream {
  request: Buffer = noBytes;
  readonly #stream: Http2Stream;
  readonly #session: Session;
  readonly #plan: UnaryPlan;
  readonly #arrivedEpochMs: number;
  readonly #messageBytesMax: number;
  /** The part of the request that has arrived, in the first `#receivedBytes`. Most requests arrive at once. */
  #received: Buffer = noBytes;
  #receivedBytes = 0;
  #responded = false;
  #over = false;
  #onOver: (() => void) | undefined;

  constructor({ stream, session, clock }: UnaryCallDependencies, plan: UnaryPlan, messageBytesMax: number) {
    this.#stream = stream;
    this.#session = session;
    this.#plan = plan;
    this.#arrivedEpochMs = clock.wallMicros() / 1000;
    this.#messageBytesMax = messageBytesMax;
  }

  // ---- the request ----

  body(bytes: Buffer): void {
    if (this.#responded) return;
    if (this.#receivedBytes === 0) this.#received = bytes;
    else this.#append(bytes);
    this.#receivedBytes += bytes.length;
    if (this.#receivedBytes < prefixBytes) {
      this.#stream.credit(bytes.length);
      return;
    }
    const announced = this.#received.readUInt32BE(1);
    if (announced > this.#messageBytesMax) {
      this.#reject(
        status.RESOURCE_EXHAUSTED,
        `Received message larger than max (${announced} vs. ${this.#messageBytesMax})`,
      );
    } else if (this.#receivedBytes > prefixBytes + announced) {
      this.#reject(status.UNIMPLEMENTED, 'Received a second request message for a unary method');
    } else if (this.#receivedBytes < prefixBytes + announced) this.#stream.credit(bytes.length);
  }

  /** All frames share one array, because a frame may have a single byte. Each byte is copied a few times at most. */
  #append(bytes: Buffer): void {
    const needed = this.#receivedBytes + bytes.length;
    if (this.#received.length < needed) {
      const whole = this.#receivedBytes < prefixBytes ? needed : prefixBytes + this.#received.readUInt32BE(1);
      const larger = Buffer.allocUnsafe(Math.max(needed, Math.min(whole, 2 * this.#received.length)));
      this.#received.copy(larger, 0, 0, this.#receivedBytes);
      this.#received = larger;
    }
    bytes.copy(this.#received, this.#receivedBytes);
  }

  halfClosed(): void {
    if (this.#responded) return;
    const all = this.#received.subarray(0, this.#receivedBytes);
    this.#received = noBytes;
    if (all.length < prefixBytes || all.length < prefixBytes + all.readUInt32BE(1)) {
      this.#reject(status.UNIMPLEMENTED, 'Received no request message for a unary method');
    } else if (all[0] !== 0) {
      this.#reject(status.INTERNAL, 'Received a compressed message without a grpc-encoding');
    } else {
      this.request = all.subarray(prefixBytes);
      this.#plan.take(this);
    }
  }

  over(): void {
    this.#over = true;
    this.#received = noBytes;
    const listener = this.#onOver;
    this.#onOver = undefined;
    listener?.();
  }

  // ---- what the handler asks ----

  get connection(): object {
    return this.#session;
  }

  get shown(): ShownHeaders {
    return this.#plan.shown;
  }

  get stream(): CallStream {
    return this;
  }

  get writableEnded(): boolean {
    return this.#stream.closed;
  }

  get movedMs(): number {
    return this.#stream.movedMs;
  }

  /**
   * Gives up an answer that the client does not take. An answer that is already in the socket can only be stopped by closing the
   * connection.
   */
  close(code: number): void {
    if (!this.#stream.closed) this.#stream.close(code);
    else if (!this.#over) this.#session.socket.destroy();
  }

  get cancelled(): boolean {
    return this.#stream.closed;
  }

  headerBytes(): number {
    return this.#plan.headerBytes;
  }

  isRetry(): boolean {
    return this.#plan.isRetry;
  }

  deadlineEpochMs(): number {
    return this.#arrivedEpochMs + this.#plan.timeoutMs;
  }

  onceOver(listener: () => void): void {
    if (this.#over) listener();
    else this.#onOver = listener;
  }

  // ---- the answer ----

  response(message: Buffer): void {
    if (this.#responded || this.cancelled) return;
    this.#responded = true;
    const stream = this.#stream;
    if (stream.response(responseHeading, message, okTrailers)) return;
    // The answer has to wait for the client, or is too large for one frame.
    stream.respond(responseHeading, false);
    stream.write(frameMessage(message));
    stream.finish(okTrailers);
  }

  fail(status: StatusObject): void {
    if (this.#responded || this.cancelled) return;
    // The answer has trailers only.
    this.#responded = true;
    this.#stream.respond(failureBlock(status), true);
  }

  #reject(code: status, details: string): void {
    this.#received = noBytes;
    if (this.#responded || this.cancelled) return;
    const { path, isRetry, rejectUnread } = this.#plan;
    this.fail(rejectUnread({ path, isRetry, followsOthers: false, code, details }));
  }
}

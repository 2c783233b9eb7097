/**
 * Plain unary calls on the built-in HTTP/2 server: POST, `application/grpc` or `application/grpc+proto`, no compression, and one
 * message. Error messages match those of grpc-js, which serves all other calls except those of stream-call.ts.
 *
 * There is no deadline timer. The node responds before the deadline, and a client that stops waiting resets the stream.
 */

import type { StatusObject, status } from '@grpc/grpc-js';
import type { Clock } from '../../env/env.ts';
import { frameMessage } from '../../http2/grpc-framing.ts';
import { encodeFields, type Field } from '../../http2/hpack-encoder.ts';
import type { RequestHead } from '../../http2/request-head.ts';
import type { ServeStream } from '../../http2/server-connection.ts';
import type { Http2Stream, Session, StreamReceiver } from '../../http2/stream.ts';
import { credentialsOf } from '../caller-access.ts';
import { failureBlock, okTrailers, responseHeading } from '../failure-block.ts';
import { isPlainType, ownHeaders, PlainCall, type PlainCallLimits, timeoutMsOf } from '../grpc-protocol.ts';
import {
  type CallRoutes,
  type CallStream,
  type IncomingUnaryCall,
  nodeHeader,
  type PresentedCredentials,
  previousAttemptsHeader,
  type TakeStreamCall,
  type TakeUnaryCall,
} from '../incoming-call.ts';
import { type PlainHeaders, StreamCall } from './stream-call.ts';

export interface UnaryCallsDependencies {
  readonly clock: Clock;
  readonly routes: CallRoutes;
  /** Serves every stream that is not a plain call. */
  readonly others: ServeStream;
}

export function unaryCalls(
  { clock, routes, others }: UnaryCallsDependencies,
  limits: PlainCallLimits,
): ServeStream {
  return (stream, head, session) => {
    head.plan ??= planOf(head, routes, session) ?? 'none';
    const plan = head.plan as UnaryPlan | StreamPlan | 'none';
    if (plan === 'none') others(stream, head, session);
    else {
      const call =
        plan.kind === 'unary'
          ? new UnaryCall({ stream, session, clock }, plan, limits)
          : new StreamCall({ stream, session, take: plan.take }, plan, limits);
      stream.receiver = call;
      call.open();
    }
  };
}

interface UnaryPlan extends PlainHeaders {
  readonly kind: 'unary';
  readonly take: TakeUnaryCall;
  readonly timeoutMs: number;
  readonly node: string | undefined;
}

interface StreamPlan extends PlainHeaders {
  readonly kind: 'stream';
  readonly take: TakeStreamCall;
}

/** Returns undefined if the request is not a plain call. */
function planOf(
  { method, path, fields }: RequestHead,
  { unary, streams, rejectUnread }: CallRoutes,
  session: Session,
): UnaryPlan | StreamPlan | undefined {
  const take = unary.get(path);
  const takeStream = take === undefined ? streams?.get(path) : undefined;
  if ((take ?? takeStream) === undefined || method !== 'POST') return undefined;
  let isGrpc = false;
  let timeoutMs = Number.POSITIVE_INFINITY;
  let headerBytes = 0;
  let isRetry = false;
  let authorization: string | undefined;
  let traceparent: string | undefined;
  let tracestate: string | undefined;
  let node: string | undefined;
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
        // Fall back to grpc-js if the header is malformed or duplicated.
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
      case 'traceparent':
        traceparent = joined(traceparent, value);
        break;
      case 'tracestate':
        tracestate = joined(tracestate, value);
        break;
      case nodeHeader:
        node = joined(node, value);
        break;
      default:
    }
  }
  if (!isGrpc) return undefined;
  const shown = credentialsOf(session, authorization);
  if (take !== undefined)
    return {
      kind: 'unary',
      path,
      take,
      rejectUnread,
      timeoutMs,
      node,
      headerBytes,
      isRetry,
      shown,
      traceparent,
      tracestate,
    };
  // A stream with a deadline needs grpc-js to end it.
  if (takeStream === undefined || timeoutMs !== Number.POSITIVE_INFINITY) return undefined;
  return {
    kind: 'stream',
    path,
    take: takeStream,
    rejectUnread,
    headerBytes,
    isRetry,
    shown,
    traceparent,
    tracestate,
  };
}

/** Joins repeated headers with commas, as HTTP does. */
function joined(earlier: string | undefined, value: string): string {
  return earlier === undefined ? value : `${earlier},${value}`;
}

interface UnaryCallDependencies {
  readonly stream: Http2Stream;
  readonly session: Session;
  readonly clock: Clock;
}

class UnaryCall extends PlainCall implements IncomingUnaryCall, StreamReceiver, CallStream {
  readonly #stream: Http2Stream;
  readonly #session: Session;
  readonly #plan: UnaryPlan;
  readonly #arrivedEpochMs: number;
  #responded = false;

  constructor({ stream, session, clock }: UnaryCallDependencies, plan: UnaryPlan, limits: PlainCallLimits) {
    super(limits);
    this.#stream = stream;
    this.#session = session;
    this.#plan = plan;
    this.#arrivedEpochMs = clock.wallMicros() / 1000;
  }

  // ---- request ----

  body(bytes: Buffer): void {
    if (!this.#responded) this.receive(bytes);
  }

  protected credit(bytes: number): void {
    this.#stream.credit(bytes);
  }

  halfClosed(): void {
    if (!this.#responded && this.finishRequest()) this.#plan.take(this);
  }

  // ---- call state ----

  get connection(): object {
    return this.#session;
  }

  get shown(): PresentedCredentials {
    return this.#plan.shown;
  }

  get traceparent(): string | undefined {
    return this.#plan.traceparent;
  }

  get tracestate(): string | undefined {
    return this.#plan.tracestate;
  }

  get node(): string | undefined {
    return this.#plan.node;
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

  /** Aborts a response that the client isn't reading. Closes the connection if the response was already written to the socket. */
  close(code: number): void {
    if (!this.#stream.closed) this.#stream.close(code);
    else if (!this.isOver) this.#session.socket.destroy();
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

  // ---- response ----

  response(message: Buffer, trailer?: Field): void {
    if (this.#responded || this.cancelled) return;
    this.#responded = true;
    const stream = this.#stream;
    const trailers = trailer === undefined ? okTrailers : encodeFields([...okTrailers.fields, trailer]);
    if (stream.response(responseHeading, message, trailers)) return;
    // The response is blocked by flow control, or is too large for one frame.
    stream.respond(responseHeading, false);
    stream.write(frameMessage(message));
    stream.finish(trailers);
  }

  fail(status: StatusObject): void {
    if (this.#responded || this.cancelled) return;
    this.#responded = true;
    this.#stream.respond(failureBlock(status), true);
  }

  protected reject(code: status, details: string, isOverloaded: boolean): void {
    if (this.#responded || this.cancelled) return;
    const { path, isRetry, rejectUnread } = this.#plan;
    this.fail(
      rejectUnread({ path, isRetry, followsOthers: false, code, details, isOverloaded, carrier: this }),
    );
  }
}

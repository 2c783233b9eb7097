/**
 * Serves plain unary calls on node:http2 (`listen.http2: node`) without grpc-js, whose per-call objects cost as much as HTTP/2
 * itself (ADR 21). grpc-js serves all other calls on the same connections.
 *
 * There is no deadline timer. The node responds before the deadline, and a client that stops waiting resets the stream.
 */

import {
  constants,
  type Http2Server,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import type { Server, StatusObject, status } from '@grpc/grpc-js';
import { type UploadBudget, uploadWindow } from '../../core/admission/upload-window.ts';
import { slotOf } from '../../env/connection-slots.ts';
import type { Env } from '../../env/env.ts';
import { endWhenOld } from '../../http2/connection-age.ts';
import { initialWindow, windowMax } from '../../http2/frame.ts';
import { frameMessage } from '../../http2/grpc-framing.ts';
import { connectionWindow } from '../../http2/receive-window.ts';
import type { CallAuthenticator } from '../call-authenticator.ts';
import { credentialsOf } from '../caller-access.ts';
import { failureHeaders, responseHeaders } from '../failure-block.ts';
import { isPlainType, ownHeaders, PlainCall, timeoutMsOf } from '../grpc-protocol.ts';
import {
  type CallRoutes,
  type IncomingUnaryCall,
  nobody,
  type PresentedCredentials,
  previousAttemptsHeader,
  type RejectUnread,
  type TakeUnaryCall,
} from '../incoming-call.ts';
import { authenticatedNodeStreams, type ServeNodeStream } from './authenticated-streams.ts';
import { completeStatus, shortenTimeout } from './grpc-js-headers.ts';
import { ageGraceMs } from './own-connections.ts';

export interface NodeHttp2Options {
  readonly messageBytesMax: number;
  readonly connectionAgeMs: number;
}

export interface NodeHttp2Dependencies {
  readonly env: Env;
  readonly uploads: UploadBudget;
  readonly routes: CallRoutes;
  readonly authenticator: CallAuthenticator;
  /** Asks a connection's long-lived streams to finish. */
  readonly endStreamsOf: (connection: object) => void;
}

/** Private members of grpc-js. `server.test.ts` fails if one is removed. */
interface GrpcInternals {
  readonly http2Servers: ReadonlyMap<Http2Server, unknown>;
  /** Counts the stream as activity for the idle timeout. */
  onStreamOpened(stream: ServerHttp2Stream): void;
}

/** Intercepts plain unary calls before they reach grpc-js. Call this after creating the connection injector. */
export function serveNodeHttp2(
  grpc: Server,
  dependencies: NodeHttp2Dependencies,
  options: NodeHttp2Options,
): void {
  const internals = grpc as unknown as GrpcInternals;
  for (const http2 of internals.http2Servers.keys()) {
    http2.on('session', (session) => {
      const slot = slotOf(session.socket);
      if (slot?.isAuthenticated === false) {
        slot.onAuthenticated = () => widenWindows(session, dependencies.uploads);
        slot.shutdown = () => session.close();
      } else widenWindows(session, dependencies.uploads);
      endSessionWhenOld(session, dependencies, options);
    });
    const others = http2.listeners('stream') as ServeNodeStream[];
    http2.removeAllListeners('stream');
    const serve: ServeNodeStream = (stream, headers) => {
      const take = isPlain(headers) ? dependencies.routes.unary.get(headers[':path'] as string) : undefined;
      if (take === undefined) {
        shortenTimeout(headers);
        correctResponses(stream, headers, dependencies.routes.rejectUnread);
        for (const other of others) other(stream, headers);
        return;
      }
      internals.onStreamOpened(stream);
      new NodeUnaryCall(stream, headers, dependencies, options.messageBytesMax, take).listen();
    };
    http2.on('stream', authenticatedNodeStreams(dependencies.authenticator, serve));
  }
}

/**
 * Widens the flow control windows so that a high-latency client can send more per round trip. node:http2 can't set the window of an
 * individual stream, so the connection holds its share of the upload budget until it closes.
 */
function widenWindows(session: ServerHttp2Session, uploads: UploadBudget): void {
  session.setLocalWindowSize(connectionWindow);
  session.ping((error, roundTripMs) => {
    const window = uploadWindow(roundTripMs);
    if (error !== null || window <= initialWindow || !uploads.take(window)) return;
    session.settings({ initialWindowSize: window });
    session.on('close', () => uploads.giveBack(window));
  });
}

/** Enforces the maximum connection age. grpc-js has an option for this, but it aborts long-lived streams without a status. */
function endSessionWhenOld(
  session: ServerHttp2Session,
  { env, endStreamsOf }: NodeHttp2Dependencies,
  { connectionAgeMs: ageMs }: NodeHttp2Options,
): void {
  const ageing = endWhenOld(
    env,
    {
      shutdown() {
        // A session is destroyed slightly before its `close` event fires, so it may already be gone.
        if (session.destroyed) return;
        session.goaway(constants.NGHTTP2_NO_ERROR, windowMax, Buffer.from('max_age'));
        session.close();
      },
      endStreams: () => endStreamsOf(session),
      destroy: () => session.destroy(),
    },
    { ageMs, ageGraceMs },
  );
  session.on('close', () => ageing.cancel());
}

function correctResponses(
  stream: ServerHttp2Stream,
  request: IncomingHttpHeaders,
  rejectUnread: RejectUnread,
): void {
  const { respond, sendTrailers } = stream;
  const complete = (response: OutgoingHttpHeaders): OutgoingHttpHeaders =>
    completeStatus(response, request, stream, rejectUnread);
  stream.respond = (headers, options) =>
    respond.call(stream, complete(headers as OutgoingHttpHeaders), options);
  stream.sendTrailers = (trailers) => sendTrailers.call(stream, complete(trailers));
}

function isPlain(headers: IncomingHttpHeaders): boolean {
  if (!isPlainType(headers['content-type'] ?? '')) return false;
  if (headers[':method'] !== 'POST') return false;
  const encoding = headers['grpc-encoding'];
  if (encoding !== undefined && encoding !== 'identity') return false;
  const timeout = headers['grpc-timeout'];
  return timeout === undefined || timeoutMsOf(timeout as string) !== undefined;
}

const withTrailers = { waitForTrailers: true };
const okTrailers: OutgoingHttpHeaders = { 'grpc-status': '0', 'grpc-message': 'OK' };

class NodeUnaryCall extends PlainCall implements IncomingUnaryCall {
  readonly stream: ServerHttp2Stream;
  readonly #headers: IncomingHttpHeaders;
  readonly #arrivedEpochMs: number;
  readonly #take: TakeUnaryCall;
  readonly #rejectUnread: RejectUnread;
  #responded = false;
  #shown: PresentedCredentials | undefined;

  constructor(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    { env, routes }: NodeHttp2Dependencies,
    messageBytesMax: number,
    take: TakeUnaryCall,
  ) {
    super(messageBytesMax);
    this.stream = stream;
    this.#headers = headers;
    this.#arrivedEpochMs = env.clock.wallMicros() / 1000;
    this.#take = take;
    this.#rejectUnread = routes.rejectUnread;
  }

  listen(): void {
    const { stream } = this;
    // Ignore stream errors. The `close` event follows and ends the call.
    stream.on('error', ignore);
    stream.on('close', () => this.over());
    stream.on('data', (bytes: Buffer) => {
      if (!this.#responded) this.receive(bytes);
    });
    stream.on('end', () => {
      if (!this.#responded && !this.cancelled && this.finishRequest()) this.#take(this);
    });
  }

  protected reject(code: status, details: string): void {
    const path = this.#headers[':path'] as string;
    this.fail(this.#rejectUnread({ path, isRetry: this.isRetry(), followsOthers: false, code, details }));
  }

  // ---- call state ----

  get connection(): object {
    return this.stream.session ?? nobody;
  }

  get shown(): PresentedCredentials {
    this.#shown ??= credentialsOf(this.connection, this.#headers.authorization);
    return this.#shown;
  }

  get traceparent(): string | undefined {
    return this.#headers['traceparent'] as string | undefined;
  }

  get tracestate(): string | undefined {
    return this.#headers['tracestate'] as string | undefined;
  }

  get cancelled(): boolean {
    return this.isOver || this.stream.closed || this.stream.destroyed;
  }

  headerBytes(): number {
    const headers = this.#headers;
    let bytes = 0;
    for (const name in headers) {
      if (name.charCodeAt(0) === colon || ownHeaders.has(name)) continue;
      const values = headers[name];
      if (Array.isArray(values)) for (const value of values) bytes += name.length + value.length;
      else bytes += name.length + (values as string).length;
    }
    return bytes;
  }

  isRetry(): boolean {
    const attempts = this.#headers[previousAttemptsHeader];
    return attempts !== undefined && Number(attempts) > 0;
  }

  deadlineEpochMs(): number {
    const timeout = this.#headers['grpc-timeout'] as string | undefined;
    if (timeout === undefined) return Number.POSITIVE_INFINITY;
    return this.#arrivedEpochMs + (timeoutMsOf(timeout) as number);
  }

  // ---- response ----

  response(message: Buffer): void {
    if (this.#responded || this.cancelled) return;
    this.#responded = true;
    const { stream } = this;
    stream.respond(responseHeaders, withTrailers);
    stream.once('wantTrailers', sendOkTrailers);
    stream.end(frameMessage(message));
  }

  /** Sends a trailers-only response. Any further request data is discarded. */
  fail(status: StatusObject): void {
    if (this.#responded || this.cancelled) return;
    this.#responded = true;
    this.stream.respond(failureHeaders(status), { endStream: true });
  }
}

const colon = 58;

function ignore(): void {}

function sendOkTrailers(this: ServerHttp2Stream): void {
  this.sendTrailers(okTrailers);
}

/** Serves the client port with node:http2 and the grpc-js server (`listen.http2: node`). This is the fallback in ADR 21. */

import {
  constants,
  type Http2Server,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type ServerOptions,
} from 'node:http2';
import type { Server } from '@grpc/grpc-js';
import { type UploadBudget, uploadWindow } from '../../core/admission/upload-window.ts';
import { slotOf } from '../../env/connection-slots.ts';
import type { Env } from '../../env/env.ts';
import { endWhenOld } from '../../http2/connection-age.ts';
import { initialWindow, windowMax } from '../../http2/frame.ts';
import { fieldsMax, listBytesMax } from '../../http2/hpack-decoder.ts';
import { connectionWindow } from '../../http2/receive-window.ts';
import type { CallAuthenticator } from '../call-authenticator.ts';
import { timeoutMsOf } from '../grpc-protocol.ts';
import type { CallRoutes, RejectUnread } from '../incoming-call.ts';
import { type Addressee, addressedNodeStreams } from './addressed-streams.ts';
import { authenticatedNodeStreams, type ServeNodeStream } from './authenticated-streams.ts';
import { setDeadline } from './grpc-js-call.ts';
import { completeStatus, headerRejection, shortenTimeout } from './grpc-js-headers.ts';
import {
  ageGraceMs,
  type OwnConnectionsDependencies,
  type OwnConnectionsOptions,
} from './own-connections.ts';

export interface NodeHttp2Dependencies extends OwnConnectionsDependencies {
  readonly routes: CallRoutes;
  readonly authenticator: CallAuthenticator;
  readonly addressee: Addressee;
}

/** Private members of grpc-js. The server's tests fail if one is removed. */
interface GrpcInternals {
  readonly http2Servers: ReadonlyMap<Http2Server, unknown>;
  readonly commonServerOptions: ServerOptions;
}

/**
 * node:http2 resets a stream whose headers exceed its limits, so they must be higher than those that fail a call with a status. Call this
 * before creating the connection injector.
 */
export function raiseHeaderLimits(grpc: Server): void {
  const options = (grpc as unknown as GrpcInternals).commonServerOptions;
  options.maxHeaderListPairs = 16 * fieldsMax;
  options.settings = { ...options.settings, maxHeaderListSize: 2 * listBytesMax };
}

/** Adds authentication and connection limits to grpc-js. Call this after creating the connection injector. */
export function serveNodeHttp2(
  grpc: Server,
  dependencies: NodeHttp2Dependencies,
  options: OwnConnectionsOptions,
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
    const listeners = http2.listeners('stream') as ServeNodeStream[];
    http2.removeAllListeners('stream');
    const serve: ServeNodeStream = (stream, headers) => {
      const { env, routes } = dependencies;
      const rejection = headerRejection(headers, routes.rejectUnread);
      if (rejection !== undefined) {
        // Ignore stream errors, because the call is already over.
        stream.on('error', () => {}).respond(rejection, { endStream: true });
        // node:http2 closes a stream automatically only if nothing has read from it.
        if (stream.readableFlowing === true) stream.close();
        return;
      }
      const isCompressed = (headers['grpc-encoding'] ?? 'identity') !== 'identity';
      if (!isCompressed && routes.unary.has(headers[':path'] ?? '')) correctUnaryCall(stream, headers, env);
      shortenTimeout(headers);
      correctResponses(stream, headers, routes.rejectUnread);
      for (const listener of listeners) listener(stream, headers);
    };
    const { addressee, authenticator } = dependencies;
    http2.on('stream', addressedNodeStreams(addressee, authenticatedNodeStreams(authenticator, serve)));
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
  { connectionAgeMs: ageMs }: OwnConnectionsOptions,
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

/** Makes grpc-js treat an uncompressed unary call as the built-in server does (`unary-call.ts`). */
function correctUnaryCall(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, { clock }: Env): void {
  const timeoutMs = timeoutMsOf(String(headers['grpc-timeout']));
  if (timeoutMs !== undefined) {
    // Hide the deadline from grpc-js. Its timer would end the call without reporting whether a write was applied.
    delete headers['grpc-timeout'];
    setDeadline(stream, clock.wallMicros() / 1000 + timeoutMs);
  }
}

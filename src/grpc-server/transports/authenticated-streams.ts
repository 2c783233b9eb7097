/** Puts `CallAuthenticator` in front of the streams of both HTTP/2 implementations. */

import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import type { RequestHead } from '../../http2/request-head.ts';
import type { ServeStream } from '../../http2/server-connection.ts';
import type { Http2Stream, StreamReceiver } from '../../http2/stream.ts';
import type { CallAuthenticator, CallMeter } from '../call-authenticator.ts';
import { credentialsOf } from '../caller-access.ts';
import { failureBlock, failureHeaders } from '../failure-block.ts';
import { nobody, type PresentedCredentials, previousAttemptsHeader } from '../incoming-call.ts';
import { HeldRequest } from './held-request.ts';

export type ServeNodeStream = (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void;

export function authenticatedStreams(authenticator: CallAuthenticator, serve: ServeStream): ServeStream {
  return (stream, head, connection) => {
    head.credentials ??= credentialsOf(connection, headerOf(head, 'authorization'));
    const shown = head.credentials as PresentedCredentials;
    if (authenticator.authenticate({ connection, shown })) {
      serve(stream, head, connection);
      return;
    }
    const held = new HeldRequest();
    stream.receiver = held;
    stream.mayWiden = false;
    authenticator.screen({
      connection,
      shown,
      stream,
      path: head.path,
      traceparent: joinedHeader(head, 'traceparent'),
      tracestate: joinedHeader(head, 'tracestate'),
      isRetry: () => Number(headerOf(head, previousAttemptsHeader)) > 0,
      isCompressed: head.fields.some(({ name, value }) => name === 'grpc-encoding' && value !== 'identity'),
      headerBytes: () => head.fields.reduce((sum, { name, value }) => sum + name.length + value.length, 0),
      fail(status) {
        held.over();
        stream.respond(failureBlock(status), true);
      },
      peek: (done) => held.onceComplete(done),
      serve(meter) {
        serve(stream, head, connection);
        if (meter === undefined) stream.mayWiden = true;
        else stream.receiver = metered(stream, meter);
        held.deliver(stream);
      },
    });
  };
}

export function authenticatedNodeStreams(
  authenticator: CallAuthenticator,
  serve: ServeNodeStream,
): ServeNodeStream {
  return (stream, headers) => {
    const connection = stream.session ?? nobody;
    const shown = credentialsOf(connection, headers.authorization);
    if (authenticator.authenticate({ connection, shown })) {
      serve(stream, headers);
      return;
    }
    // Ignore stream errors. The `close` event follows and ends the call.
    stream.on('error', () => {});
    const held = new HeldRequest();
    authenticator.screen({
      connection,
      shown,
      stream,
      path: headers[':path'] ?? '',
      traceparent: headers['traceparent'] as string | undefined,
      tracestate: headers['tracestate'] as string | undefined,
      isRetry: () => Number(headers[previousAttemptsHeader]) > 0,
      isCompressed: (headers['grpc-encoding'] ?? 'identity') !== 'identity',
      headerBytes: () =>
        Object.entries(headers).reduce((sum, [name, value]) => sum + name.length + String(value).length, 0),
      fail(status) {
        held.over();
        stream.respond(failureHeaders(status), { endStream: true });
        // node:http2 closes a stream automatically only if nothing has read from it.
        if (stream.readableFlowing === true) stream.close();
      },
      peek(done) {
        held.onceComplete(done);
        stream.on('data', (bytes: Buffer) => held.body(bytes));
        stream.on('end', () => held.halfClosed()).on('close', () => held.over());
      },
      serve(meter) {
        serve(stream, headers);
        if (meter === undefined) return;
        // Unlike `on`, `prependListener` doesn't start reading the stream.
        stream
          .prependListener('data', (bytes: Buffer) => meter.received(bytes.length))
          .on('close', meter.over);
      },
    });
  };
}

export function headerOf({ fields }: RequestHead, name: string): string | undefined {
  return fields.find((field) => field.name === name)?.value;
}

function joinedHeader({ fields }: RequestHead, name: string): string | undefined {
  return fields.flatMap((field) => (field.name === name ? field.value : [])).join(',') || undefined;
}

function metered(stream: Http2Stream, meter: CallMeter): StreamReceiver {
  const { receiver } = stream;
  return {
    body(bytes) {
      meter.received(bytes.length);
      // Copy the bytes, because a view would keep the socket's whole chunk in memory.
      if (!stream.closed) receiver.body(Buffer.from(bytes));
    },
    halfClosed: () => receiver.halfClosed(),
    over(code) {
      meter.over();
      receiver.over(code);
    },
  };
}

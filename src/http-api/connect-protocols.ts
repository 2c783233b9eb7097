/**
 * The wire formats of Connect (https://connectrpc.com/docs/protocol) and gRPC-Web
 * (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-WEB.md), built from the codecs of @connectrpc/connect.
 */

import type { IncomingMessage, ServerResponse } from 'node:http';
import { createFileRegistry, type DescMessage, type FileRegistry, fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { type Code, ConnectError } from '@connectrpc/connect';
import { encodeEnvelope } from '@connectrpc/connect/protocol';
import * as connect from '@connectrpc/connect/protocol-connect';
import * as grpcWeb from '@connectrpc/connect/protocol-grpc-web';
import { descriptors } from '../gen/descriptors.ts';
import { ErrorDetail } from '../gen/kindred/v1/types.ts';
import type { RpcError } from '../grpc-server/rpc-error.ts';
import { codingOf } from './body-reader.ts';
import { problemOf } from './problem.ts';
import { traceError } from './request-span.ts';

export const registry: FileRegistry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors));
const errorDetail = registry.getMessage('kindred.v1.ErrorDetail') as DescMessage;

export interface Protocol {
  /** Unary Connect calls send bare messages. The other protocols wrap each message in an envelope. */
  readonly kind: 'connect-unary' | 'connect-stream' | 'grpc-web';
  readonly isBinary: boolean;
  /** The content type of the response. */
  readonly contentType: string;
}

/** Returns undefined if the request uses neither Connect nor gRPC-Web. */
export function protocolOf({ method, headers }: IncomingMessage): Protocol | undefined {
  if (method !== 'POST') return undefined;
  const type = headers['content-type'] ?? null;
  const own = connect.parseContentType(type);
  if (own !== undefined) {
    const contentType = `application/${own.stream ? 'connect+' : ''}${own.binary ? 'proto' : 'json'}`;
    return { kind: own.stream ? 'connect-stream' : 'connect-unary', isBinary: own.binary, contentType };
  }
  const web = grpcWeb.parseContentType(type);
  if (web === undefined || web.text) return undefined;
  const contentType = web.binary ? grpcWeb.contentTypeProto : grpcWeb.contentTypeJson;
  return { kind: 'grpc-web', isBinary: web.binary, contentType };
}

/** Sends the headers of a streamed response. Later calls do nothing. */
export function startEnvelopes(response: ServerResponse, { contentType }: Protocol): void {
  // Without X-Accel-Buffering, nginx would hold back the messages of a stream.
  if (!response.headersSent)
    response.writeHead(200, { 'Content-Type': contentType, 'X-Accel-Buffering': 'no' });
}

/** Ends a call with its status. A successful unary Connect call has no status, so it doesn't use this function. */
export function endCall(response: ServerResponse, protocol: Protocol, error: RpcError | undefined): void {
  if (error !== undefined) traceError(response, error);
  const failure = error && connectErrorOf(error);
  if (protocol.kind === 'connect-unary' && error !== undefined && failure !== undefined) {
    const body = connect.errorToJsonBytes(failure, undefined);
    const { status, headers } = problemOf(error, 'POST');
    // Connect's usual status, 429, would invite proxies to retry a gzip bomb. Connect clients read the code from the body.
    const isOversizedGzip = status === 413 && codingOf(response.req.headers['content-encoding']) === 'gzip';
    response.writeHead(isOversizedGzip ? 413 : connect.codeToHttpStatus(failure.code), {
      ...headers,
      'Content-Type': connect.contentTypeUnaryJson,
      'Content-Length': body.length,
    });
    response.end(body);
    return;
  }
  startEnvelopes(response, protocol);
  const metadata = new Headers();
  if (protocol.kind === 'grpc-web') {
    response.end(
      encodeEnvelope(
        grpcWeb.trailerFlag,
        grpcWeb.trailerSerialize(grpcWeb.setTrailerStatus(metadata, failure)),
      ),
    );
  } else {
    const end = JSON.stringify(connect.endStreamToJson(metadata, failure, undefined));
    response.end(encodeEnvelope(connect.endStreamFlag, Buffer.from(end)));
  }
}

/** Attaches the ErrorDetail with its schema, so that the JSON form of the error includes a readable `debug` field. */
function connectErrorOf({ code, message, detail }: RpcError): ConnectError {
  const value = detail && fromBinary(errorDetail, ErrorDetail.encode(detail).finish());
  return new ConnectError(
    message,
    code as number as Code,
    undefined,
    value && [{ desc: errorDetail, value }],
  );
}

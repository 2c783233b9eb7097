/**
 * Serves the unary and server-streaming RPCs of `kindred.v1` over Connect and gRPC-Web. Binary messages pass through without being
 * decoded. The library's own request handler isn't used, because its errors for malformed requests can't carry a write outcome.
 */

import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { type DescMethod, fromJson, type JsonValue, toBinary } from '@bufbuild/protobuf';
import { compressedFlag, encodeEnvelope } from '@connectrpc/connect/protocol';
import { timeoutMsOf } from '../grpc-server/grpc-protocol.ts';
import { prefixBytes } from '../http2/grpc-framing.ts';
import { codingOf, unsupportedCoding } from './body-reader.ts';
import { boundedJsonText } from './bounded-json.ts';
import { endCall, type Protocol, protocolOf, registry, startEnvelopes } from './connect-protocols.ts';
import { duplicateProblem, duplicatesIn, parseExactly } from './exact-json.ts';
import type { Exchange } from './exchange.ts';
import { bufferOf } from './keys/url-bytes.ts';
import { messageJson } from './message-json.ts';
import { Rejection, rpcErrorOf, sendProblem } from './problem.ts';
import type { Target } from './request-span.ts';

export const connectPrefix = '/kindred.v1.';

const methods: ReadonlyMap<string, DescMethod> = new Map(
  [...registry]
    .flatMap((type) => (type.kind === 'service' ? type.methods : []))
    .map((method) => [`/${method.parent.typeName}/${method.name}`, method]),
);

/** JSON may be this many times larger than the message limit, because it encodes bytes in base64 and spells out field names. */
const jsonGrowth = 1.5;

/** The header in which a client names its compression, and the header in which the server lists what it supports. */
const codingHeaders: Readonly<Record<Protocol['kind'], { used: string; accepted: string }>> = {
  'connect-unary': { used: 'content-encoding', accepted: 'Accept-Encoding' },
  'connect-stream': { used: 'connect-content-encoding', accepted: 'Connect-Accept-Encoding' },
  'grpc-web': { used: 'grpc-encoding', accepted: 'Grpc-Accept-Encoding' },
};

const noBytes: Buffer = Buffer.alloc(0);

export function connectTarget(request: IncomingMessage, path: string): Target {
  if (!methods.has(path)) return {};
  const kind = protocolOf(request)?.kind;
  if (kind === undefined) return { route: path };
  return { route: path, rpc: path.slice(1), system: kind === 'grpc-web' ? 'grpc' : 'connect_rpc' };
}

export async function serveConnect(exchange: Exchange, messageBytesMax: number): Promise<void> {
  const { request, response, context } = exchange;
  const [path = ''] = (request.url ?? '').split('?', 1);
  const protocol = protocolOf(request);
  if (protocol === undefined) {
    if (request.method !== 'POST') response.setHeader('Allow', 'POST');
    const problem =
      'call an RPC with POST and the content type of Connect or gRPC-Web, such as application/json';
    sendProblem(response, new Rejection(request.method === 'POST' ? 415 : 405, problem));
    return;
  }
  const rejection = context.transport.rejectionOf(path, exchange);
  if (rejection !== undefined) {
    endCall(response, protocol, rejection);
    return;
  }
  let method: DescMethod;
  let message: Buffer;
  try {
    method = methodAt(path, protocol);
    exchange.timeoutMs = timeoutOf(request.headers, protocol);
    message = await readMessage(exchange, method, protocol, messageBytesMax);
  } catch (error) {
    endCall(response, protocol, context.transport.rejected(path, rpcErrorOf(error, exchange)));
    return;
  }
  const encode = (bytes: Uint8Array): Uint8Array =>
    protocol.isBinary ? bytes : Buffer.from(messageJson(method.output, bytes));
  try {
    if (protocol.kind === 'connect-unary') {
      const body = encode(await context.transport.unary(path, message, exchange));
      response
        .writeHead(200, { 'Content-Type': protocol.contentType, 'Content-Length': body.length })
        .end(body);
      return;
    }
    const messages =
      method.methodKind === 'unary'
        ? [await context.transport.unary(path, message, exchange)]
        : context.transport.stream(path, message, exchange);
    // The call drops the parts of the request that it doesn't need, so this function must not keep them.
    message = noBytes;
    for await (const bytes of messages) {
      startEnvelopes(response, protocol);
      await exchange.write(encodeEnvelope(0, encode(bytes)));
    }
    endCall(response, protocol, undefined);
  } catch (error) {
    endCall(response, protocol, rpcErrorOf(error, exchange));
  }
}

/** Returns the request in its binary form. This is a separate function so that a stream doesn't keep the JSON body in memory. */
async function readMessage(
  exchange: Exchange,
  method: DescMethod,
  { kind, isBinary }: Protocol,
  messageBytesMax: number,
): Promise<Buffer> {
  const { used, accepted } = codingHeaders[kind];
  const coding = codingOf(exchange.request.headers[used]?.toString());
  if (coding === 'unsupported') {
    exchange.response.setHeader(accepted, 'gzip');
    // An envelope may be uncompressed regardless of the header, so its flag decides.
    if (kind === 'connect-unary') throw unsupportedCoding(501, used);
  }
  const bytesMax = isBinary ? messageBytesMax + prefixBytes : Math.ceil(messageBytesMax * jsonGrowth);
  const body = await exchange.body(bytesMax);
  let message = kind === 'connect-unary' ? body : openEnvelope(body);
  if (kind !== 'connect-unary' && body[0] === compressedFlag) {
    if (coding === 'unsupported') throw unsupportedCoding(501, used);
    if (coding === 'identity')
      throw new Rejection(400, `a compressed message requires the header ${used}: gzip`, used);
    message = await exchange.gunzip(message, bytesMax);
  }
  return isBinary ? message : binaryOf(method, message);
}

function methodAt(path: string, { kind }: Protocol): DescMethod {
  const method = methods.get(path);
  if (method === undefined) throw new Rejection(501, `there is no RPC at ${path}`);
  const { name, methodKind } = method;
  if (methodKind !== 'unary' && methodKind !== 'server_streaming') {
    throw new Rejection(
      501,
      `${name} streams its requests, so it is available over gRPC only. Call it on the client port`,
    );
  }
  if (kind === 'connect-unary' && methodKind !== 'unary') {
    throw new Rejection(
      415,
      `${name} streams its responses: use a Connect client, or the content type application/connect+json`,
    );
  }
  if (kind === 'connect-stream' && methodKind === 'unary') {
    throw new Rejection(
      415,
      `${name} is a unary RPC: use the content type application/json or application/proto`,
    );
  }
  return method;
}

function timeoutOf(headers: IncomingHttpHeaders, { kind }: Protocol): number {
  const name = kind === 'grpc-web' ? 'grpc-timeout' : 'connect-timeout-ms';
  const text = headers[name] as string | undefined;
  if (text === undefined) return Number.POSITIVE_INFINITY;
  const timeoutMs = kind === 'grpc-web' ? timeoutMsOf(text) : Number(/^\d{1,10}$/.exec(text)?.[0]);
  if (timeoutMs !== undefined && !Number.isNaN(timeoutMs)) return timeoutMs;
  throw new Rejection(
    400,
    `invalid ${name} header: use a value such as ${kind === 'grpc-web' ? '500m' : '500'}`,
    name,
  );
}

/** Returns the message in a body that must consist of exactly one envelope. */
function openEnvelope(body: Buffer): Buffer {
  const hasPrefix = body.length >= prefixBytes && (body[0] === 0 || body[0] === compressedFlag);
  if (hasPrefix && body.readUInt32BE(1) === body.length - prefixBytes) {
    return body.subarray(prefixBytes);
  }
  throw new Rejection(
    400,
    'the request body must contain exactly one message, preceded by a flag byte (0 or 1) and its 4-byte length',
    'body',
  );
}

/** Unknown fields are errors, because ignoring a misspelled condition or consistency level would change the meaning of a write. */
function binaryOf({ input }: DescMethod, body: Buffer): Buffer {
  const text = boundedJsonText(body);
  try {
    // The library's own `fromJsonString` would round a 64-bit integer that is written as a number.
    const json = parseExactly(text) as JsonValue;
    const [duplicate] = duplicatesIn(body);
    if (duplicate !== undefined) throw new Error(`the request ${duplicateProblem(duplicate)}`);
    return bufferOf(toBinary(input, fromJson(input, json)));
  } catch (error) {
    throw new Rejection(400, (error as Error).message, 'body');
  }
}

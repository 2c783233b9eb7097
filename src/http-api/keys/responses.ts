/** Sends the responses of the key routes, and describes their shared parts for the OpenAPI document. */

import type { OutgoingHttpHeaders } from 'node:http';
import { type RouteConfig, z } from '@hono/zod-openapi';
import { OperationError } from '../../core/failure.ts';
import { RpcError } from '../../grpc-server/rpc-error.ts';
import type { Exchange } from '../exchange.ts';
import { type ProblemDocument, problemContentType, Rejection, rpcErrorOf } from '../problem.ts';
import { isOnePiece, jsonPieces, writePieces } from './json-pieces.ts';
import { tokenText } from './url-bytes.ts';

export type ResponseConfig = RouteConfig['responses'][string];

/** Returns the headers of any response that contains stored data. The dispatcher adds `X-Content-Type-Options`. */
export function dataHeaders(): OutgoingHttpHeaders {
  return {
    'Cache-Control': 'no-store',
    'Content-Security-Policy': "sandbox; default-src 'none'",
    // Browsers send Sec-Fetch-Site only over HTTPS and to loopback. Elsewhere, only this header stops a page from embedding a value.
    'Cross-Origin-Resource-Policy': 'same-origin',
  };
}

export function keyHeaders(context: Uint8Array, revision?: number): OutgoingHttpHeaders {
  const headers = dataHeaders();
  headers['Kindred-Context'] = tokenText(context);
  if (revision !== undefined) headers['ETag'] = `"${revision}"`;
  return headers;
}

export async function sendJson(
  exchange: Exchange,
  status: number,
  headers: OutgoingHttpHeaders,
  json: object,
  contentType = 'application/json',
): Promise<void> {
  const { request, response } = exchange;
  headers['Content-Type'] = contentType;
  if (isOnePiece(json)) {
    const body = `${JSON.stringify(json)}\n`;
    headers['Content-Length'] = Buffer.byteLength(body);
    response.writeHead(status, headers).end(body);
    return;
  }
  // Measuring a large body takes as long as writing it. HTTP/1.0 has no chunks, so only a length reveals a truncated body.
  if (request.method === 'HEAD' || request.httpVersion === '1.0') {
    let bytes = 1;
    for (const piece of jsonPieces(json)) bytes += Buffer.byteLength(piece);
    headers['Content-Length'] = bytes;
  }
  response.writeHead(status, headers);
  if (request.method !== 'HEAD') await writePieces(exchange, jsonPieces(json));
  response.end('\n');
}

/** Returns an error that is caused by the state of a key. Like every such error, it carries the key's context. */
export function stateError(status: 404 | 409 | 412, message: string, context: Uint8Array): Rejection {
  const error = new Rejection(status, message);
  if (error.detail !== undefined) error.detail.context = context;
  return error;
}

/** The HTTP names of the RPC fields that an error can mention. */
const httpNames: ReadonlyMap<string, string> = new Map(
  Object.entries({
    'key.key': 'key',
    'key.group_key': 'key',
    'key.group': 'group',
    'range.group': 'group',
    'range.prefix': 'prefix',
    'range.start': 'start',
    'range.end': 'end',
    'options.consistency': 'level',
    'options.replicas': 'replicas',
    'options.durability': 'durability',
    'options.handoff': 'handoff',
    'options.fallback': 'fallback',
    'options.min_context': 'min-context',
    'options.request_id': 'Idempotency-Key',
    'value.data': 'body',
    'value.content_type': 'Content-Type',
    'value.metadata': 'Kindred-Metadata',
    context: 'Kindred-Context',
    conflicts_only: 'conflicts',
    consistency: 'level',
    whole_bucket: 'whole-bucket',
    written_before: 'written-before',
    report_expiry: 'report-expiry',
    resume_token: 'resume',
  }),
);

/** Converts any thrown error, and names the rejected field as it appears in the HTTP request. */
export function httpErrorOf(thrown: unknown, exchange: Exchange): RpcError {
  if (thrown instanceof OperationError && thrown.failure.kind === 'invalid') {
    const { field, problem, reason } = thrown.failure;
    return new Rejection(reason === 'too-large' ? 413 : 400, `${field}: ${problem}`, field);
  }
  const error = rpcErrorOf(thrown, exchange);
  const { code, message, detail } = error;
  if (detail === undefined) return error;
  const condition = 'if-match' in exchange.request.headers ? 'If-Match' : 'If-None-Match';
  const field = detail.field === 'condition' ? condition : httpNames.get(detail.field);
  if (field === undefined) return error;
  return new RpcError(code, message.replace(`${detail.field}:`, `${field}:`), { ...detail, field });
}

const problemSchema = z
  .object({
    type: z.string(),
    title: z.string(),
    status: z.int(),
    detail: z.string(),
    code: z.string().openapi({ description: 'The name of the gRPC status code, such as `UNAVAILABLE`.' }),
    reason: z
      .string()
      .optional()
      .openapi({ description: 'The specific cause, such as `NOT_ENOUGH_REPLICAS`.' }),
    outcome: z
      .enum(['not_applied', 'unknown'])
      .optional()
      .openapi({ description: 'The outcome of a write.' }),
    region: z
      .string()
      .optional()
      .openapi({ description: 'The region that has too few replicas for the level.' }),
    safeToRetry: z
      .boolean()
      .openapi({ description: 'Whether a retry is free of the risk of applying a write twice.' }),
    retryAfterMs: z.int().optional(),
    field: z
      .string()
      .optional()
      .openapi({ description: 'The rejected part of the request, or the missing permission.' }),
  } satisfies Record<keyof ProblemDocument, z.ZodType>)
  .openapi('Problem', { description: 'A problem document (RFC 9457).' });

const headerDescriptions = {
  'Kindred-Context': "The key's context. Send it with the next write to replace the versions that it covers.",
  'Kindred-Versions':
    'The number of versions right after the write, or 0 if unknown. More than 1 means siblings.',
  'Kindred-Existed':
    'Whether the key had a value just before the deletion. It is missing if that is unknown.',
  'Kindred-Metadata': "The value's metadata, encoded like a query string.",
  'Kindred-Content-Type':
    "The stored content type, percent-encoded, if it isn't a valid `Content-Type` header.",
  'Kindred-Expires': 'When the value expires, in RFC 3339 format.',
  'Kindred-Kind': '`crdt` if the body is the JSON form of a CRDT.',
  ETag: 'The revision of a key in a linearizable bucket.',
  'Retry-After': 'How many seconds to wait before retrying.',
} as const;

export const binarySchema: z.ZodString = z.string().openapi({ format: 'binary' });

/** Describes a response. `content` maps each media type to its schema. */
export function described(
  description: string,
  headers: readonly (keyof typeof headerDescriptions)[],
  content?: Readonly<Record<string, z.ZodType | undefined>>,
): ResponseConfig {
  const header = (name: keyof typeof headerDescriptions) =>
    [name, { description: headerDescriptions[name], schema: { type: 'string' } }] as const;
  const media = Object.entries(content ?? {}).map(([type, schema]) => [type, schema ? { schema } : {}]);
  return {
    description,
    headers: Object.fromEntries(headers.map(header)),
    ...(content && { content: Object.fromEntries(media) }),
  };
}

export function problem(
  description: string,
  ...headers: (keyof typeof headerDescriptions)[]
): ResponseConfig {
  return described(description, headers, { [problemContentType]: problemSchema });
}

/** The errors that any route can return. */
export const problemResponses: RouteConfig['responses'] = {
  400: problem('The request is invalid.'),
  401: problem('The access token or client certificate is missing or invalid.'),
  403: problem("The caller lacks a permission, or the request's host or origin is not allowed."),
  404: problem("The bucket doesn't exist."),
  413: problem('A part of the request exceeds its limit.'),
  429: problem('The node is overloaded, or a quota is exhausted.', 'Retry-After'),
  431: problem('The headers are too large.'),
  '5XX': problem("The cluster can't serve the request. For a write, check `outcome`.", 'Retry-After'),
};

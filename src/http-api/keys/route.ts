/**
 * Declares a route once, for both validation and the OpenAPI document.
 *
 * The schemas run on the raw request instead of in Hono's validators, which see only a normalized URL and lose bytes that aren't UTF-8.
 */

import { type RouteConfig, z } from '@hono/zod-openapi';
import type { Exchange } from '../exchange.ts';
import { problemResponses } from './responses.ts';
import { parsePairs, percentDecode } from './url-bytes.ts';
import { validate } from './validate.ts';

export interface Route {
  readonly config: RouteConfig;
  /** The path of the RPC that the route calls. */
  readonly rpc: string;
  /** `params` and `query` are still percent-encoded. Throws or rejects with OperationError or RpcError. */
  serve(exchange: Exchange, params: Readonly<Record<string, string>>, query: string): Promise<void>;
}

export type Parsed<Shape extends z.ZodRawShape> = z.output<z.ZodObject<Shape>>;

interface RouteSpec<Params, Query, Headers> extends Pick<RouteConfig, 'method' | 'path' | 'responses'> {
  readonly operationId: string;
  readonly rpc: string;
  readonly summary: string;
  readonly params: Params;
  readonly query: Query;
  readonly headers: Headers;
  readonly body?: NonNullable<NonNullable<RouteConfig['request']>['body']>;
}

export function route<
  Params extends z.ZodRawShape,
  Query extends z.ZodRawShape,
  Headers extends z.ZodRawShape,
>(
  spec: RouteSpec<Params, Query, Headers>,
  handle: (
    exchange: Exchange,
    params: Parsed<Params>,
    query: Parsed<Query>,
    headers: Parsed<Headers>,
  ) => Promise<void>,
): Route {
  const { params, query, headers, body, responses, rpc, ...operation } = spec;
  const schemas = { params: z.object(params), query: z.strictObject(query), headers: z.object(headers) };
  const headerNames = Object.keys(headers).map((name) => [name, name.toLowerCase()] as const);
  return {
    rpc,
    config: {
      ...operation,
      request: { ...schemas, ...(body && { body }) },
      responses: { ...problemResponses, ...responses },
    },
    serve(exchange, rawParams, rawQuery) {
      const decoded: Record<string, string> = {};
      for (const name in rawParams) decoded[name] = percentDecode(rawParams[name] as string, name);
      const sent: Record<string, unknown> = {};
      for (const [name, lowercase] of headerNames) sent[name] = exchange.request.headers[lowercase];
      return handle(
        exchange,
        validate(schemas.params, decoded),
        validate(schemas.query, rawQuery === '' ? {} : Object.fromEntries(parsePairs(rawQuery, 'query'))),
        validate(schemas.headers, sent),
      );
    },
  };
}

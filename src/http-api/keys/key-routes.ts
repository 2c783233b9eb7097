/** The plain routes for keys, and their OpenAPI document. The routes only translate: the RPCs make every decision. */

import type { IncomingMessage } from 'node:http';
import { PatternRouter } from 'hono/router/pattern-router';
import { ErrorReason } from '../../gen/kindred/v1/types.ts';
import type { Exchange } from '../exchange.ts';
import { Rejection, sendProblem } from '../problem.ts';
import type { Target } from '../request-span.ts';
import { endEvents } from './event-stream.ts';
import { getKey } from './get-key.ts';
import { getHistory, revertKey, revertRange } from './history-routes.ts';
import { listKeys } from './list-keys.ts';
import { openApiDocument } from './openapi-document.ts';
import { dataHeaders, httpErrorOf, sendJson } from './responses.ts';
import type { Route } from './route.ts';
import { transact } from './transact.ts';
import { tokenText } from './url-bytes.ts';
import { watchKeys } from './watch-keys.ts';
import { deleteKey, putKey, touchKey, updateKey } from './write-key.ts';

const routes: readonly Route[] = [
  getKey,
  putKey,
  updateKey,
  deleteKey,
  touchKey,
  listKeys,
  watchKeys,
  transact,
  getHistory,
  revertKey,
  revertRange,
];
let document: object | undefined;

type Handler = Pick<Route, 'rpc' | 'serve'>;
/** The handlers of one path, by method. */
type Resource = Map<string, Handler>;

const resources = new Map<string, Resource>();

function add(method: string, path: string, handler: Handler): void {
  const resource = resources.get(path) ?? new Map();
  resources.set(path, resource.set(method, handler));
  // node:http omits the body of a response to HEAD.
  if (method === 'GET') resource.set('HEAD', handler);
}

for (const route of routes) add(route.config.method.toUpperCase(), route.config.path, route);
add('GET', '/v1/openapi.json', {
  rpc: '',
  async serve(exchange) {
    document ??= openApiDocument(routes);
    await sendJson(exchange, 200, dataHeaders(), document);
  },
});

/** Maps a path to its template, which is a key of `resources`. */
const router = new PatternRouter<string>();
for (const path of resources.keys())
  router.add('ALL', path.replace('{bucket}', ':bucket').replace('{key}', ':key{.*}'), path);

/** Most clients shorten `/v1/buckets/../keys` to `/v1/keys`, so such a path refers to the bucket named `..`. */
const shortenedPrefix = /^\/v1\/(?=keys|watch|transaction|touch|history|revert)/;

function matchOf(path: string): [template: string, params: Record<string, string>] | undefined {
  const match =
    router.match('ALL', path)[0][0] ??
    router.match('ALL', path.replace(shortenedPrefix, '/v1/buckets/../'))[0][0];
  return match as [string, Record<string, string>] | undefined;
}

export function keysTarget({ method = '' }: IncomingMessage, path: string): Target {
  const [route] = matchOf(path) ?? [];
  if (route === undefined) return {};
  return { route, rpc: resources.get(route)?.get(method)?.rpc.slice(1) || undefined };
}

/** Serves a request whose URL starts with `/v1/`. Never rejects. */
export async function serveKeys(exchange: Exchange): Promise<void> {
  const { url = '', method = '' } = exchange.request;
  const { response } = exchange;
  let handler: Handler | undefined;
  try {
    const split = url.includes('?') ? url.indexOf('?') : url.length;
    const match = matchOf(url.slice(0, split));
    if (match === undefined) throw unknownPath();
    const [template, params] = match;
    const resource = resources.get(template) as Resource;
    handler = resource.get(method);
    if (handler === undefined) {
      const allowed = [...resource.keys()].join(', ');
      response.setHeader('Allow', allowed);
      throw new Rejection(405, `the method ${method} is not allowed here; use ${allowed}`);
    }
    const rejection =
      handler.rpc === '' ? undefined : exchange.context.transport.rejectionOf(handler.rpc, exchange);
    if (rejection !== undefined) throw rejection;
    await handler.serve(exchange, params, url.slice(split + 1));
  } catch (thrown) {
    let error = httpErrorOf(thrown, exchange);
    if (error.detail?.reason === ErrorReason.ERROR_REASON_BUCKET_UNKNOWN && shortenedPrefix.test(url))
      error = unknownPath();
    // Count only the requests that never reached the RPC. A 404 or 412 follows a call that the metrics already include.
    if (
      handler !== undefined &&
      error instanceof Rejection &&
      error.httpStatus !== 404 &&
      error.httpStatus !== 412
    )
      exchange.context.transport.rejected(handler.rpc, error);
    if (endEvents(response, error)) return;
    const context = error.detail?.context;
    if (context?.length && !response.headersSent) response.setHeader('Kindred-Context', tokenText(context));
    sendProblem(response, error);
  }
}

function unknownPath(): Rejection {
  return new Rejection(
    404,
    'not found. Keys are under /v1/buckets/{bucket}/keys/, and /v1/openapi.json lists all routes',
  );
}

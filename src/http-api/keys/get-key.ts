/** GET and HEAD of one key. */

import { z } from '@hono/zod-openapi';
import { type GetHistoryRequest, HistoryServiceDefinition } from '../../gen/kindred/v1/history.ts';
import { type GetResponse, GetResponse_State, KeyValueServiceDefinition } from '../../gen/kindred/v1/kv.ts';
import { ConflictMode, type ConsistencyLevel, Version } from '../../gen/kindred/v1/types.ts';
import { timestampText } from '../../grpc-server/protobuf-time.ts';
import type { Exchange } from '../exchange.ts';
import { problemContentType, problemOf } from '../problem.ts';
import { traceError } from '../request-span.ts';
import { unaryRpc } from '../rpc.ts';
import { matches } from './conditions.ts';
import { point } from './history-json.ts';
import { crdtJson, stateJson, stateSchema } from './key-json.ts';
import {
  choice,
  exclusive,
  keyOf,
  keyPath,
  keyQuery,
  levels,
  noBytes,
  strengthOf,
  strengthQuery,
  token,
} from './parameters.ts';
import { binarySchema, described, keyHeaders, problem, sendJson, stateError } from './responses.ts';
import { type Route, route } from './route.ts';
import { addValueHeaders } from './stored-headers.ts';

const get = unaryRpc(KeyValueServiceDefinition, 'get');
const getHistory = unaryRpc(HistoryServiceDefinition, 'getHistory');

const conflictModes = new Map([
  ['all', ConflictMode.CONFLICT_MODE_RETURN_ALL],
  ['latest', ConflictMode.CONFLICT_MODE_PICK_LATEST],
  ['fail', ConflictMode.CONFLICT_MODE_FAIL],
]);
const levelName = `(?:${[...levels.keys()].join('|')})`;

const query = {
  ...keyQuery,
  ...strengthQuery,
  'min-context': token('Returns data at least as recent as this context, to read your own writes.'),
  fallback: z
    .string()
    .regex(new RegExp(`^${levelName}(?:,${levelName})*$`), 'must be a list of levels, such as two,one')
    .transform((names) => names.split(',').map((name) => levels.get(name) as ConsistencyLevel))
    .optional()
    .openapi({ description: "Weaker levels to try in order if the requested level can't be met." }),
  'on-conflict': choice(
    conflictModes,
    'Whether to list all siblings, return the latest, or fail. By default, the read fails and lists them, unless `format` is `json`.',
  ),
  at: point(
    "Reads the key's state at this point of its history. The response has the context of the current state, and no ETag.",
  ),
  format: z
    .enum(['raw', 'json'])
    .optional()
    .openapi({ description: '`json` returns a `KeyState` even if the key has one version. Default: `raw`.' }),
};

const headers = {
  'If-Match': z
    .string()
    .optional()
    .openapi({ description: 'Fails with 412 unless the key has one of these ETags.' }),
  'If-None-Match': z
    .string()
    .optional()
    .openapi({ description: 'Returns 304 if the key has one of these ETags.' }),
};

export const getKey: Route = route(
  {
    method: 'get',
    path: '/v1/buckets/{bucket}/keys/{key}',
    operationId: 'getKey',
    rpc: '/kindred.v1.KeyValueService/Get',
    summary: 'Read a key',
    params: keyPath,
    query,
    headers,
    responses: {
      200: described(
        'The value with its stored content type, a `Crdt`, or a `KeyState` if `format` is `json`.',
        [
          'Kindred-Context',
          'ETag',
          'Kindred-Metadata',
          'Kindred-Content-Type',
          'Kindred-Expires',
          'Kindred-Kind',
        ],
        { '*/*': undefined, 'application/octet-stream': binarySchema },
      ),
      300: described(
        'The key has siblings, and `on-conflict` is `all` or `format` is `json`.',
        ['Kindred-Context'],
        {
          'application/json': stateSchema,
        },
      ),
      304: described('The key matches `If-None-Match`.', ['Kindred-Context', 'ETag']),
      404: problem(
        "The key is absent. If `reason` is `BUCKET_UNKNOWN`, the bucket doesn't exist.",
        'Kindred-Context',
      ),
      409: problem(
        'The key has siblings. Unless `on-conflict` is `fail`, the body also has the fields of a `KeyState`.',
        'Kindred-Context',
      ),
      412: problem("The key doesn't match `If-Match`.", 'Kindred-Context'),
    },
  },
  async (exchange, params, query, { 'If-Match': ifMatch, 'If-None-Match': ifNoneMatch }) => {
    const options = {
      strength: strengthOf(query),
      minContext: query['min-context'] ?? noBytes,
      onConflict: query['on-conflict'] ?? ConflictMode.CONFLICT_MODE_UNSPECIFIED,
      // A HEAD response needs the length of the value.
      omitData: false,
      fallback: query.fallback ?? [],
    };
    const key = keyOf(params, query);
    const { at } = query;
    if (at !== undefined && query['on-conflict'] === ConflictMode.CONFLICT_MODE_PICK_LATEST)
      throw exclusive('at', 'on-conflict=latest');
    const found = await (at === undefined
      ? get(exchange, { key, options })
      : getAt(exchange, {
          key,
          at,
          options: { ...options, onConflict: ConflictMode.CONFLICT_MODE_UNSPECIFIED },
        }));
    const { state, context, revision } = found;
    if (state === GetResponse_State.STATE_ABSENT)
      throw stateError(
        404,
        at === undefined
          ? 'the key was never written, was deleted, or has expired'
          : 'the key had no value at that point',
        context,
      );
    if (state === GetResponse_State.STATE_CONFLICT)
      return sendSiblings(exchange, found, query['on-conflict'] !== undefined || query.format === 'json');
    if (ifMatch !== undefined && !matches(ifMatch, revision))
      throw stateError(
        412,
        "the key doesn't match If-Match. Only keys in linearizable buckets have an ETag, and a weak ETag never matches",
        context,
      );
    if (ifNoneMatch === undefined || !matches(ifNoneMatch.replaceAll('W/', ''), revision))
      return sendFound(exchange, found, query.format === 'json');
    exchange.response.writeHead(304, keyHeaders(context, revision)).end();
  },
);

async function getAt(
  exchange: Exchange,
  request: Pick<GetHistoryRequest, 'key' | 'at' | 'options'>,
): Promise<GetResponse> {
  const { entries, context } = await getHistory(exchange, { ...request, limit: 0, omitData: false });
  const hasValue = entries.some(({ body }) => body?.$case === 'value');
  const state = entries.length > 1 ? GetResponse_State.STATE_CONFLICT : GetResponse_State.STATE_FOUND;
  const versions = entries.map((entry) => Version.create(entry));
  return { state: hasValue ? state : GetResponse_State.STATE_ABSENT, versions, context, report: undefined };
}

/** Many HTTP clients treat status 300 as a success, so a program that hasn't asked for a list gets the siblings as a part of an error. */
function sendSiblings(exchange: Exchange, found: GetResponse, expectsList: boolean): Promise<void> {
  const headers = keyHeaders(found.context);
  if (expectsList) return sendJson(exchange, 300, headers, stateJson(found));
  const message = `the key has ${found.versions.length} concurrent versions. Merge them, and put the result with this context`;
  const error = stateError(409, message, found.context);
  traceError(exchange.response, error);
  const { status, document } = problemOf(error, exchange.request.method);
  return sendJson(exchange, status, headers, { ...document, ...stateJson(found) }, problemContentType);
}

function sendFound(exchange: Exchange, found: GetResponse, isJson: boolean): Promise<void> | undefined {
  const headers = keyHeaders(found.context, found.revision);
  const { body, expireTime } = found.versions[0] ?? {};
  if (expireTime !== undefined) headers['Kindred-Expires'] = timestampText(expireTime);
  if (!isJson && body?.$case === 'value') {
    addValueHeaders(headers, body.value);
    headers['Content-Length'] = body.value.data.length;
    exchange.response.writeHead(200, headers).end(body.value.data);
    return undefined;
  }
  if (isJson || body?.$case !== 'merged') return sendJson(exchange, 200, headers, stateJson(found));
  headers['Kindred-Kind'] = 'crdt';
  return sendJson(exchange, 200, headers, crdtJson(body.value));
}

/** The routes that write one key. */

import type { OutgoingHttpHeaders } from 'node:http';
import { z } from '@hono/zod-openapi';
import { invalid } from '../../core/failure.ts';
import {
  type Change,
  type DeleteResponse,
  type GetResponse,
  KeyValueServiceDefinition,
  type PutRequest,
} from '../../gen/kindred/v1/kv.ts';
import { BlindWrite } from '../../gen/kindred/v1/types.ts';
import { boundedJsonText } from '../bounded-json.ts';
import { parseExactly } from '../exact-json.ts';
import type { Exchange } from '../exchange.ts';
import { unaryRpc } from '../rpc.ts';
import { conditionHeaders, conditionOf, falseCondition, rejectConditions } from './conditions.ts';
import { changesOf, changesSchema } from './crdt-changes.ts';
import { crdtJson, crdtSchema, stateJson, stateSchema } from './key-json.ts';
import {
  choice,
  exclusive,
  flag,
  keyOf,
  keyPath,
  noBytes,
  spellings,
  ttl,
  writeHeaders,
  writeOptionsOf,
  writeQuery,
} from './parameters.ts';
import {
  binarySchema,
  described,
  keyHeaders,
  problem,
  type ResponseConfig,
  sendJson,
  stateError,
} from './responses.ts';
import { type Parsed, type Route, route } from './route.ts';
import { contentTypeOf, metadataOf } from './stored-headers.ts';

const put = unaryRpc(KeyValueServiceDefinition, 'put');
const remove = unaryRpc(KeyValueServiceDefinition, 'delete');
const touch = unaryRpc(KeyValueServiceDefinition, 'touch');
const update = unaryRpc(KeyValueServiceDefinition, 'update');

const path = '/v1/buckets/{bucket}/keys/{key}';

const blind = choice(
  spellings(BlindWrite, 'BLIND_WRITE_'),
  "What a write without a context does to an existing value. Default: the bucket's setting.",
);

const returnPrevious = flag(
  'Returns the state that the write replaces. Requires permission to read the key.',
);

const conditionalHeaders = { ...writeHeaders, ...conditionHeaders };

const conflict = problem('The state of the key prevents the write. See `reason`.', 'Kindred-Context');
const conditionFailed = problem('The condition is false, so nothing was written.', 'Kindred-Context');
export const bodyProblems: Record<408 | 415, ResponseConfig> = {
  408: problem('The body did not arrive in time.'),
  415: problem('The body has a `Content-Encoding` other than gzip.'),
};

export const putKey: Route = route(
  {
    method: 'put',
    path,
    operationId: 'putKey',
    rpc: '/kindred.v1.KeyValueService/Put',
    summary: 'Store a value',
    params: keyPath,
    query: {
      ...writeQuery,
      blind,
      ttl: ttl("Expires the value after this long, such as `30s` or `1h30m`. Default: the bucket's TTL."),
      'keep-ttl': flag('Keeps the expiration time of the value that this write replaces.'),
      'return-previous': returnPrevious,
      'content-type': z
        .string()
        .optional()
        .openapi({ description: 'The content type to store, instead of the header.' }),
    },
    headers: {
      ...conditionalHeaders,
      'Kindred-Metadata': z.string().optional().openapi({
        description: 'Metadata to store with the value, encoded like a query string.',
        example: 'owner=ann',
      }),
    },
    body: {
      description:
        "The value. Its content type is stored too, unless it is curl's default, `application/x-www-form-urlencoded`.",
      // Some generators skip an operation whose only media type is a wildcard.
      content: { '*/*': { schema: binarySchema }, 'application/octet-stream': { schema: binarySchema } },
    },
    responses: {
      200: described(
        'The value was stored. The body is the previous state, because of `return-previous`.',
        ['Kindred-Context', 'Kindred-Versions', 'ETag'],
        { 'application/json': stateSchema },
      ),
      204: described('The value was stored.', ['Kindred-Context', 'Kindred-Versions', 'ETag']),
      409: conflict,
      412: conditionFailed,
      ...bodyProblems,
    },
  },
  async (exchange, params, query, headers) => {
    const { 'content-type': sentType, 'content-range': range } = exchange.request.headers;
    if (range !== undefined) throw invalid('Content-Range', 'is not supported; send the whole value');
    const request = {
      key: keyOf(params, query),
      causality: causalityOf(query.blind, headers),
      expiry: expiryOf(query.ttl, query['keep-ttl']),
      options: writeOptionsOf(query, headers),
      returnPrevious: query['return-previous'],
    };
    const contentType = contentTypeOf(query['content-type'], sentType);
    const metadata = metadataOf(headers['Kindred-Metadata'], exchange.request);
    const condition = conditionOf(exchange, request.key, headers);
    const written = await put(exchange, {
      ...request,
      condition: condition && (await condition),
      value: { data: await exchange.body(), contentType, metadata },
    });
    await sendWritten(exchange, written, written.revision);
  },
);

export const deleteKey: Route = route(
  {
    method: 'delete',
    path,
    operationId: 'deleteKey',
    rpc: '/kindred.v1.KeyValueService/Delete',
    summary: 'Delete a key',
    params: keyPath,
    query: {
      ...writeQuery,
      blind,
      'return-previous': returnPrevious,
      purge: flag("Also erases the key's history."),
    },
    headers: conditionalHeaders,
    responses: {
      200: described(
        'The key was deleted. The body is the previous state, because of `return-previous`.',
        ['Kindred-Context', 'Kindred-Versions', 'Kindred-Existed'],
        { 'application/json': stateSchema },
      ),
      204: described('The key was deleted, or was already absent.', [
        'Kindred-Context',
        'Kindred-Versions',
        'Kindred-Existed',
      ]),
      409: conflict,
      412: conditionFailed,
    },
  },
  async (exchange, params, query, headers) => {
    const key = keyOf(params, query);
    const written = await remove(exchange, {
      key,
      causality: causalityOf(query.blind, headers),
      condition: await conditionOf(exchange, key, headers),
      options: writeOptionsOf(query, headers),
      returnPrevious: query['return-previous'],
      purge: query.purge,
    });
    await sendWritten(exchange, written, undefined);
  },
);

export const touchKey: Route = route(
  {
    method: 'post',
    path: '/v1/buckets/{bucket}/touch/{key}',
    operationId: 'touchKey',
    rpc: '/kindred.v1.KeyValueService/Touch',
    summary: 'Change when a key expires',
    params: keyPath,
    query: {
      ...writeQuery,
      ttl: ttl('Expires the value after this long, such as `30s` or `1h30m`.'),
      never: flag('Removes the expiration time, instead of `ttl`.'),
      'return-value': flag('Returns the state of the key. Requires permission to read it.'),
    },
    headers: writeHeaders,
    responses: {
      200: described(
        'The key was touched. The body is its state, because of `return-value`.',
        ['Kindred-Context'],
        { 'application/json': stateSchema },
      ),
      204: described('The key was touched.', ['Kindred-Context']),
      404: problem(
        "The key is absent. If `reason` is `BUCKET_UNKNOWN`, the bucket doesn't exist.",
        'Kindred-Context',
      ),
      409: conflict,
    },
  },
  async (exchange, params, query, headers) => {
    rejectConditions(exchange, 'a touch; send Kindred-Context instead');
    if (query.ttl !== undefined && query.never === true) throw exclusive('ttl', 'never');
    if (query.ttl === undefined && query.never !== true)
      throw invalid('ttl', 'is required; to remove the expiration time, pass never=true');
    const { applied, context, current } = await touch(exchange, {
      key: keyOf(params, query),
      context: headers['Kindred-Context'] ?? noBytes,
      expiry: query.ttl === undefined ? { $case: 'never', value: true } : { $case: 'ttl', value: query.ttl },
      options: writeOptionsOf(query, headers),
      returnValue: query['return-value'],
    });
    if (!applied) throw stateError(404, 'the key is absent, so there is nothing to touch', context);
    await sendState(exchange, keyHeaders(context), current);
  },
);

export const updateKey: Route = route(
  {
    method: 'patch',
    path,
    operationId: 'updateKey',
    rpc: '/kindred.v1.KeyValueService/Update',
    summary: 'Update a counter, set or other CRDT',
    params: keyPath,
    query: {
      ...writeQuery,
      ttl: ttl('If this update creates the value, expires it after this long, such as `30s`.'),
    },
    headers: writeHeaders,
    body: { required: true, content: { 'application/json': { schema: changesSchema } } },
    responses: {
      200: described('The new value.', ['Kindred-Context'], { 'application/json': crdtSchema }),
      204: described(
        "The update was applied, but the new value is too large or isn't known. Read it with GET.",
        ['Kindred-Context'],
      ),
      409: conflict,
      ...bodyProblems,
    },
  },
  async (exchange, params, query, headers) => {
    rejectConditions(exchange, 'PATCH, because updates merge instead of replacing each other');
    const { value, context } = await update(exchange, {
      key: keyOf(params, query),
      context: headers['Kindred-Context'] ?? noBytes,
      ttl: query.ttl,
      options: writeOptionsOf(query, headers),
      // The content type is ignored, so that `curl -d` works.
      changes: await readChanges(exchange),
    });
    if (value === undefined) exchange.response.writeHead(204, keyHeaders(context)).end();
    else await sendJson(exchange, 200, keyHeaders(context), crdtJson(value));
  },
);

async function readChanges(exchange: Exchange): Promise<Change[]> {
  const body = await exchange.body();
  return changesOf(jsonOf(body, 'changes such as {"count": 1}'), body);
}

export function jsonOf(body: Buffer, example: string): unknown {
  const text = boundedJsonText(body);
  try {
    return parseExactly(text);
  } catch {
    // The parser's message quotes the body, which may contain a secret.
    throw invalid('body', `is not valid JSON; send ${example}`);
  }
}

function causalityOf(
  mode: BlindWrite | undefined,
  { 'Kindred-Context': context }: Parsed<typeof writeHeaders>,
): PutRequest['causality'] {
  if (context === undefined) return mode === undefined ? undefined : { $case: 'blind', value: mode };
  if (mode !== undefined) throw exclusive('blind', 'Kindred-Context');
  return { $case: 'context', value: context };
}

function expiryOf(
  after: z.output<ReturnType<typeof ttl>>,
  isKept: boolean | undefined,
): PutRequest['expiry'] {
  if (after === undefined) return isKept === true ? { $case: 'keepExpiry', value: true } : undefined;
  if (isKept === true) throw exclusive('ttl', 'keep-ttl');
  return { $case: 'ttl', value: after };
}

function sendWritten(
  exchange: Exchange,
  { applied, context, versionsHeld, existed, previous }: Omit<DeleteResponse, 'dot'>,
  revision: number | undefined,
): Promise<void> | undefined {
  if (applied === false) throw falseCondition(exchange, context);
  const headers = keyHeaders(context, revision);
  headers['Kindred-Versions'] = versionsHeld;
  if (existed !== undefined) headers['Kindred-Existed'] = String(existed);
  return sendState(exchange, headers, previous);
}

function sendState(
  exchange: Exchange,
  headers: OutgoingHttpHeaders,
  state: GetResponse | undefined,
): Promise<void> | undefined {
  if (state !== undefined) return sendJson(exchange, 200, headers, stateJson(state));
  exchange.response.writeHead(204, headers).end();
  return undefined;
}

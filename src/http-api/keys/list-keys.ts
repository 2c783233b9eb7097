/** Lists keys. Each page is one Scan call, and the page token is the scan's resume token. */

import { z } from '@hono/zod-openapi';
import { KeyValueServiceDefinition, ScanRequest_Content } from '../../gen/kindred/v1/kv.ts';
import { ErrorReason, ReadOptions } from '../../gen/kindred/v1/types.ts';
import { RpcError } from '../../grpc-server/rpc-error.ts';
import { streamRpc } from '../rpc.ts';
import { unescapedLength } from './json-pieces.ts';
import { keyJson, keySchema, stateJson, stateSchema } from './key-json.ts';
import {
  bucketPath,
  count,
  flag,
  noBytes,
  rangeOf,
  rangeQuery,
  strengthOf,
  strengthQuery,
  token,
} from './parameters.ts';
import { dataHeaders, described, sendJson } from './responses.ts';
import { type Route, route } from './route.ts';
import { bytesOf, tokenText } from './url-bytes.ts';

const scan = streamRpc(KeyValueServiceDefinition, 'scan');

const limitDefault = 100;
const limitMax = 1000;
/** A page is held in memory, so it ends early once its keys and values have reached this length. */
const pageLength = 1024 * 1024;
/** A page also ends early if the scan finds few keys, so that the response arrives before a proxy times out. */
const pageMs = 1000;
/** The same limit for a scan that keeps finding keys, but that a quota slows down. */
const pacedPageMs = 5000;

const rowSchema = keySchema.extend({
  ...stateSchema.partial().shape,
  folder: z.literal(true).optional().openapi({
    description:
      'The row is a folder, and `key` is its prefix. If the folder is a whole key group, `key` is empty.',
  }),
});

const pageSchema = z
  .object({
    keys: z.array(rowSchema),
    resume: z
      .string()
      .optional()
      .openapi({ description: 'The token for the next page. The last page has none.' }),
  })
  .openapi('KeyPage');

export const listKeys: Route = route(
  {
    method: 'get',
    path: '/v1/buckets/{bucket}/keys',
    operationId: 'listKeys',
    rpc: '/kindred.v1.KeyValueService/Scan',
    summary: 'List keys in byte order',
    params: bucketPath,
    query: {
      ...rangeQuery,
      ...strengthQuery,
      values: flag('Includes the versions and the context of each key.'),
      conflicts: flag('Includes only the keys that have siblings.'),
      delimiter: z.string().min(1, 'is empty; omit it to list every key').optional().openapi({
        description:
          'Lists one level. Keys that are the same up to the next delimiter after `prefix` form one folder. In a listing of a whole bucket, each key group is a folder too.',
        example: '/',
      }),
      reverse: flag('Lists the keys in descending order.'),
      limit: count(limitMax, `The maximum number of keys in the page. Default: ${limitDefault}.`),
      resume: token('The `resume` token of the previous page.'),
    },
    headers: {},
    responses: {
      200: described("One page of keys. A page can be short or empty even if it isn't the last.", [], {
        'application/json': pageSchema,
      }),
    },
  },
  async (exchange, { bucket }, query) => {
    const { clock } = exchange.context.env;
    const startMs = clock.monotonicMs();
    const messages = scan(exchange, {
      range: rangeOf(bucket, query),
      content:
        query.values === true ? ScanRequest_Content.CONTENT_VERSIONS : ScanRequest_Content.CONTENT_KEYS,
      options: ReadOptions.create({ strength: strengthOf(query) }),
      resumeToken: query.resume ?? noBytes,
      limit: query.limit ?? limitDefault,
      reverse: query.reverse ?? false,
      conflictsOnly: query.conflicts,
      delimiter:
        query.delimiter === undefined ? undefined : bytesOf(query.delimiter, query.encoding, 'delimiter'),
    });
    const page: z.output<typeof pageSchema> = { keys: [] };
    let length = 0;
    try {
      for await (const { rows, resumeToken, done } of messages) {
        const found = rows.flatMap(({ key, result, folder }) =>
          key ? [{ ...keyJson(key), ...(result && stateJson(result)), ...(folder && { folder }) }] : [],
        );
        page.keys.push(...found);
        page.resume = done ? undefined : tokenText(resumeToken);
        length += unescapedLength(found);
        const isLate = clock.monotonicMs() - startMs >= (rows.length === 0 ? pageMs : pacedPageMs);
        if (!done && (length >= pageLength || isLate)) break;
      }
    } catch (error) {
      // If a page were all or nothing, a busy node could interrupt a long one on every retry.
      const isOverloaded =
        error instanceof RpcError && error.detail?.reason === ErrorReason.ERROR_REASON_NODE_OVERLOADED;
      if (!isOverloaded || page.resume === undefined) throw error;
    }
    exchange.context.transport.hold(exchange, length);
    await sendJson(exchange, 200, dataHeaders(), page);
  },
);

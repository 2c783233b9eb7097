/** Reads the history of a key, and reverts a key or a range. */

import { z } from '@hono/zod-openapi';
import {
  GetHistoryResponse_Cut,
  HistoryServiceDefinition,
  RevertOutcome,
  type RevertRangeResponse,
} from '../../gen/kindred/v1/history.ts';
import { type Key, ReadOptions } from '../../gen/kindred/v1/types.ts';
import { timestampText } from '../../grpc-server/protobuf-time.ts';
import { streamRpc, unaryRpc } from '../rpc.ts';
import { rejectConditions } from './conditions.ts';
import { eventLines, eventStreamType, startEvents } from './event-stream.ts';
import { entryJson, entrySchema, point, time } from './history-json.ts';
import { writePieces } from './json-pieces.ts';
import { keyJson, keySchema } from './key-json.ts';
import {
  bucketPath,
  count,
  flag,
  keyOf,
  keyPath,
  keyQuery,
  noBytes,
  rangeOf,
  rangeQuery,
  spellings,
  strengthOf,
  strengthQuery,
  token,
  writeHeaders,
  writeOptionsOf,
  writeQuery,
} from './parameters.ts';
import { described, keyHeaders, problem, sendJson } from './responses.ts';
import { type Route, route } from './route.ts';
import { decodedText, tokenText } from './url-bytes.ts';

const read = unaryRpc(HistoryServiceDefinition, 'getHistory');
const revertOne = unaryRpc(HistoryServiceDefinition, 'revert');
const revertMany = streamRpc(HistoryServiceDefinition, 'revertRange');

const cuts = spellings(GetHistoryResponse_Cut, 'CUT_');
const outcomes = spellings(RevertOutcome, 'REVERT_OUTCOME_');
const outcomeSchema = z.enum([...outcomes.keys()]);
const dryRun = flag('Reports the result without writing anything.');
const noHistory = problem('The bucket keeps no history.');

function nameOf<Value>(names: ReadonlyMap<string, Value>, value: Value): string | undefined {
  return [...names].find(([, each]) => each === value)?.[0];
}

const historySchema = z
  .object({
    entries: z.array(entrySchema).openapi({ description: 'The writes, newest first.' }),
    reaches: z.iso
      .datetime()
      .optional()
      .openapi({ description: "The earliest time for which the history knows the key's state." }),
    cut: z
      .enum([...cuts.keys()])
      .optional()
      .openapi({ description: 'Why earlier writes are missing.' }),
  })
  .openapi('History');

export const getHistory: Route = route(
  {
    method: 'get',
    path: '/v1/buckets/{bucket}/history/{key}',
    operationId: 'getHistory',
    rpc: '/kindred.v1.HistoryService/GetHistory',
    summary: 'List the writes of a key',
    params: keyPath,
    query: {
      ...keyQuery,
      ...strengthQuery,
      at: point("Includes only the writes that made up the key's state at this point."),
      limit: count(1_000_000, 'The maximum number of writes. Default: all.'),
    },
    headers: {},
    responses: {
      200: described('The history.', ['Kindred-Context'], { 'application/json': historySchema }),
      409: noHistory,
    },
  },
  async (exchange, params, query) => {
    const { entries, reaches, cut, context } = await read(exchange, {
      key: keyOf(params, query),
      options: ReadOptions.create({ strength: strengthOf(query) }),
      at: query.at,
      limit: query.limit ?? 0,
      omitData: false,
    });
    const history: z.output<typeof historySchema> = {
      entries: entries.map(entryJson),
      reaches: reaches && timestampText(reaches),
      cut: nameOf(cuts, cut),
    };
    await sendJson(exchange, 200, keyHeaders(context), history);
  },
);

const revertedSchema = z
  .object({
    outcome: outcomeSchema,
    restored: z.array(entrySchema).openapi({ description: 'The writes whose state the revert restored.' }),
    replayed: z.boolean().openapi({
      description: 'Whether an earlier request with the same `Idempotency-Key` made the revert.',
    }),
  })
  .openapi('RevertResult');

export const revertKey: Route = route(
  {
    method: 'post',
    path: '/v1/buckets/{bucket}/revert/{key}',
    operationId: 'revertKey',
    rpc: '/kindred.v1.HistoryService/Revert',
    summary: 'Restore an earlier state of a key',
    params: keyPath,
    query: {
      ...writeQuery,
      to: point('The state to restore. Default: the state before the latest write.'),
      'dry-run': dryRun,
    },
    headers: {
      ...writeHeaders,
      'Kindred-Context': token('Fails with 409 if the key has changed since the response with this context.'),
    },
    responses: {
      200: described('What the revert did.', ['Kindred-Context'], { 'application/json': revertedSchema }),
      409: problem('The key has changed, or the bucket keeps no history.', 'Kindred-Context'),
    },
  },
  async (exchange, params, query, headers) => {
    rejectConditions(exchange, 'a revert; send Kindred-Context instead');
    const { outcome, restored, replayed, context } = await revertOne(exchange, {
      key: keyOf(params, query),
      to: query.to,
      context: headers['Kindred-Context'] ?? noBytes,
      options: writeOptionsOf(query, headers),
      dryRun: query['dry-run'] ?? false,
    });
    const result = { outcome: nameOf(outcomes, outcome), restored: restored.map(entryJson), replayed };
    await sendJson(exchange, 200, keyHeaders(context), result);
  },
);

const progressSchema = z
  .object({
    keys: z.array(keySchema.extend({ outcome: outcomeSchema, reason: z.string().optional() })),
    unchanged: z.int().openapi({ description: 'The number of keys that already had the earlier state.' }),
    writtenBefore: z.iso.datetime().optional(),
    resume: z
      .string()
      .optional()
      .openapi({ description: 'Resumes after this event. The last event has none.' }),
  })
  .openapi('RevertProgress', { description: 'The data of a `progress` or `done` event.' });

/** No response refers to this schema, because events are text. */
export const revertEventSchema: z.ZodType = progressSchema;

export const revertRange: Route = route(
  {
    method: 'post',
    path: '/v1/buckets/{bucket}/revert',
    operationId: 'revertRange',
    rpc: '/kindred.v1.HistoryService/RevertRange',
    summary: 'Restore the earlier state of a range of keys',
    params: bucketPath,
    query: {
      ...rangeQuery,
      'whole-bucket': flag('Confirms that you want to revert every key in the bucket.'),
      to: time('The time whose state to restore.'),
      'written-before': time(
        'Skips the keys that were written at or after this time. Default: now.',
      ).optional(),
      'deletions-only': flag('Brings back deleted keys with their last values, and changes no other key.'),
      author: z
        .string()
        .min(1, 'is empty; specify an identity, or omit it')
        .optional()
        .openapi({ description: 'Undoes only the writes of this identity.' }),
      local: flag("Uses only the replicas in the node's region."),
      'dry-run': dryRun,
      resume: token('The `resume` token of the last event that you received.'),
    },
    headers: {},
    responses: {
      200: described(
        'A stream of `progress` events with a `RevertProgress`. The last event is `done` with a `RevertProgress`, or `problem` with a `Problem`.',
        [],
        { [eventStreamType]: undefined },
      ),
      409: noHistory,
    },
  },
  async (exchange, { bucket }, query) => {
    const { response } = exchange;
    rejectConditions(exchange, 'a revert; use written-before instead');
    const messages = revertMany(exchange, {
      range: rangeOf(bucket, query),
      wholeBucket: query['whole-bucket'] ?? false,
      to: query.to,
      writtenBefore: query['written-before'],
      deletionsOnly: query['deletions-only'] ?? false,
      author: query.author && decodedText(query.author, 'author'),
      local: query.local ?? false,
      dryRun: query['dry-run'] ?? false,
      resumeToken: query.resume ?? noBytes,
    });
    for await (const message of messages) {
      if (!response.headersSent) startEvents(response);
      await writePieces(exchange, progressEvent(message));
    }
    response.end();
  },
);

function* progressEvent(message: RevertRangeResponse): Generator<string, void> {
  const { keys, unchanged, writtenBefore, resumeToken, done } = message;
  const progress: z.output<typeof progressSchema> = {
    keys: keys.map(({ key, outcome, reason }) => ({
      ...keyJson(key as Key),
      outcome: nameOf(outcomes, outcome) as string,
      reason: reason || undefined,
    })),
    unchanged,
    writtenBefore: writtenBefore && timestampText(writtenBefore),
    resume: done ? undefined : tokenText(resumeToken),
  };
  yield* eventLines(done ? 'done' : 'progress', progress);
  yield '\n';
}

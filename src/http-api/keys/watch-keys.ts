/** Streams the changes of a watch as server-sent events. The event ID is the resume token. */

import { z } from '@hono/zod-openapi';
import { type WatchRequest, type WatchResponse, WatchServiceDefinition } from '../../gen/kindred/v1/watch.ts';
import { streamRpc } from '../rpc.ts';
import { eventLines, eventStreamType, startEvents } from './event-stream.ts';
import { writePieces } from './json-pieces.ts';
import { keyJson, keySchema, stateJson, stateSchema } from './key-json.ts';
import {
  bucketPath,
  choice,
  exclusive,
  flag,
  keyOf,
  levels,
  noBytes,
  rangeOf,
  rangeQuery,
  token,
} from './parameters.ts';
import { described } from './responses.ts';
import { type Parsed, type Route, route } from './route.ts';
import { tokenText } from './url-bytes.ts';

const watch = streamRpc(WatchServiceDefinition, 'watch');

export const changeSchema = keySchema
  .extend({
    ...stateSchema.shape,
    replayed: z
      .literal(true)
      .optional()
      .openapi({ description: 'You may have already received this state.' }),
  })
  .openapi('KeyChange', { description: 'The data of a `change` event.' });

const query = {
  key: z
    .string()
    .min(1, 'must not be empty')
    .optional()
    .openapi({ description: 'Watches this key instead of a range.' }),
  ...rangeQuery,
  'include-current': flag('Sends the current state of all watched keys at the start and after every gap.'),
  'report-expiry': flag(
    'Reports a key as absent as soon as it or its lease expires. It implies `include-current`, and a resumed watch starts with a gap if any key has an expiration time.',
  ),
  level: choice(
    levels,
    "The level of the reads that the `synced` event refers to. A local level never waits for another region. Default: the bucket's setting.",
  ),
  resume: token('The ID of the last event that you received.'),
};

export const watchKeys: Route = route(
  {
    method: 'get',
    path: '/v1/buckets/{bucket}/watch',
    operationId: 'watchKeys',
    rpc: '/kindred.v1.WatchService/Watch',
    summary: 'Watch keys for changes',
    params: bucketPath,
    query,
    headers: { 'Last-Event-ID': token('The same as `resume`, and takes precedence over it.') },
    responses: {
      200: described(
        'An endless stream of events: `change` with a `KeyChange`, `synced` when the watch has caught up, and `gap` if it may have missed changes. If an error ends the stream, the last event is `problem` with a `Problem`.',
        [],
        { [eventStreamType]: undefined },
      ),
    },
  },
  async (exchange, { bucket }, query, headers) => {
    const { request, response } = exchange;
    const messages = watch(exchange, {
      target: targetOf(bucket, query),
      // EventSource reconnects to its original URL, so the header is more recent than the parameter.
      resumeToken: headers['Last-Event-ID'] ?? query.resume ?? noBytes,
      includeCurrent: query['include-current'] === true || query['report-expiry'] === true,
      reportExpiry: query['report-expiry'],
      omitData: false,
      consistency: query.level,
    });
    for await (const message of messages) {
      if (!response.headersSent) startEvents(response);
      if (request.method === 'HEAD') break;
      await writePieces(exchange, eventsOf(message));
    }
    response.end();
  },
);

function targetOf(bucket: string, { key, ...range }: Parsed<typeof query>): WatchRequest['target'] {
  if (key === undefined) return { $case: 'range', value: rangeOf(bucket, range) };
  for (const name of ['prefix', 'start', 'end'] as const)
    if (range[name] !== undefined) throw exclusive('key', name);
  return { $case: 'key', value: keyOf({ bucket, key }, { ...range, group: range.group || undefined }) };
}

function* eventsOf({ changes, gap, synced, resumeToken }: WatchResponse): Generator<string, void> {
  const events = gap ? [eventLines('gap', {})] : [];
  for (const { key, state, replayed } of changes) {
    if (key === undefined || state === undefined) continue;
    const change: z.output<typeof changeSchema> = {
      ...keyJson(key),
      ...stateJson(state),
      replayed: replayed || undefined,
    };
    events.push(eventLines('change', change));
  }
  if (synced) events.push(eventLines('synced', {}));
  if (events.length === 0) yield ': heartbeat\n';
  for (const [at, event] of events.entries()) {
    if (at > 0) yield '\n';
    yield* event;
  }
  // The token resumes after the whole message, so only the last event has it. A heartbeat advances the ID without an event.
  yield `id: ${tokenText(resumeToken)}\n\n`;
}

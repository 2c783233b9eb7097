/** Runs a transaction, or reads several keys at a single instant. */

import { z } from '@hono/zod-openapi';
import { KeyValueServiceDefinition } from '../../gen/kindred/v1/kv.ts';
import { type Key, WriteOutcome } from '../../gen/kindred/v1/types.ts';
import { RpcError } from '../../grpc-server/rpc-error.ts';
import { Rejection } from '../problem.ts';
import { unaryRpc } from '../rpc.ts';
import { conditionHeaders } from './conditions.ts';
import { keyJson, keySchema, stateJson, stateSchema } from './key-json.ts';
import { bucketPath, writeHeaders, writeOptionsOf } from './parameters.ts';
import { dataHeaders, described, problem, sendJson } from './responses.ts';
import { type Route, route } from './route.ts';
import {
  countsJson,
  notAppliedOf,
  transactionOf,
  transactionSchema,
  withJsonNames,
} from './transaction-json.ts';
import { bodyProblems, jsonOf } from './write-key.ts';

const write = unaryRpc(KeyValueServiceDefinition, 'transact');
const read = unaryRpc(KeyValueServiceDefinition, 'transactGet');

const resultSchema = z
  .object({
    applied: z.literal(true),
    revisions: z
      .array(z.int())
      .openapi({ description: 'The new revision of each written key. It is empty if `replayed` is true.' }),
    replayed: z
      .boolean()
      .openapi({ description: 'Whether an earlier request with the same `Idempotency-Key` applied it.' }),
    counts: z.array(z.object({ write: z.int(), path: z.array(z.string()), count: z.string() })).openapi({
      description: 'The new count of each counter that the caller may read, with its position in `writes`.',
    }),
    results: z.array(keySchema.extend(stateSchema.shape)),
  })
  .partial()
  .openapi('TransactionResult', {
    description: 'The response to `get` has only `results`. Any other response has the other members.',
  });

export const transact: Route = route(
  {
    method: 'post',
    path: '/v1/buckets/{bucket}/transaction',
    operationId: 'transact',
    rpc: '/kindred.v1.KeyValueService/Transact',
    summary: 'Change or read several keys of a linearizable bucket atomically',
    params: bucketPath,
    query: {},
    headers: { 'Idempotency-Key': writeHeaders['Idempotency-Key'] },
    body: { required: true, content: { 'application/json': { schema: transactionSchema } } },
    responses: {
      200: described('The transaction was applied, or the keys were read.', [], {
        'application/json': resultSchema,
      }),
      409: problem('The state of a key or of the cluster prevents the transaction. See `reason`.'),
      412: problem('Nothing was written. `field` names the cause, such as `checks[0]` or `lease`.'),
      ...bodyProblems,
    },
  },
  async (exchange, { bucket }, query, headers) => {
    const send = (result: z.output<typeof resultSchema>): Promise<void> =>
      sendJson(exchange, 200, dataHeaders(), result);
    // Ignoring a condition would apply writes that the caller meant to guard.
    const condition = Object.keys(conditionHeaders).find(
      (name) => name.toLowerCase() in exchange.request.headers,
    );
    if (condition !== undefined)
      throw new Rejection(400, `${condition}: a transaction takes its conditions in "checks"`, condition);
    const body = await exchange.body();
    const json = jsonOf(body, 'a transaction such as {"writes": [{"key": "a", "add": 1}]}');
    const transaction = transactionOf(bucket, json, body);
    const rethrow = (error: unknown): never => {
      if (!(error instanceof RpcError) || error.detail === undefined) throw error;
      const detail = { ...error.detail, field: withJsonNames(error.detail.field) };
      // Every failed POST reports an outcome, which would otherwise be unknown for a read.
      if (transaction.kind === 'read') detail.writeOutcome = WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
      throw new RpcError(error.code, withJsonNames(error.message), detail);
    };
    if (transaction.kind === 'read') {
      const { keys } = transaction;
      const { results } = await read(exchange, { keys }).catch(rethrow);
      return send({
        results: results.map((state, at) => ({ ...keyJson(keys[at] as Key), ...stateJson(state) })),
      });
    }
    const options = writeOptionsOf(query, headers);
    const response = await write(exchange, { ...transaction.request, options }).catch(rethrow);
    const { applied, revisions, replayed } = response;
    if (applied) return send({ applied, revisions, replayed, counts: countsJson(response) });
    const { message, field } = notAppliedOf(response);
    throw new Rejection(412, message, field);
  },
);

/** Conditional requests (RFC 9110, section 13). A key's ETag is its revision in quotation marks. */

import { z } from '@hono/zod-openapi';
import { invalid } from '../../core/failure.ts';
import { type Condition, GetResponse_State, KeyValueServiceDefinition } from '../../gen/kindred/v1/kv.ts';
import { type Key, ReadOptions, WriteOutcome } from '../../gen/kindred/v1/types.ts';
import { RpcError } from '../../grpc-server/rpc-error.ts';
import type { Exchange } from '../exchange.ts';
import type { Rejection } from '../problem.ts';
import { unaryRpc } from '../rpc.ts';
import { exclusive } from './parameters.ts';
import { stateError } from './responses.ts';
import type { Parsed } from './route.ts';

const get = unaryRpc(KeyValueServiceDefinition, 'get');

const entityTag = String.raw`(?:W/)?"[!#-~\x80-\xff]*"`;
const tagList = new RegExp(String.raw`^(?:\*|(?:,[ \t]*)*${entityTag}(?:[ \t]*,(?:[ \t]*${entityTag})?)*)$`);
const revisionTag = /^"[0-8]?[0-9]{1,15}"$/;

export const conditionHeaders = {
  'If-Match': z
    .string()
    .regex(tagList, 'must be * or a list of ETags with their quotation marks, such as "17"')
    .optional()
    .openapi({
      description:
        'Writes only if the key has one of these ETags, or any value for `*`. A weak ETag never matches. Requires a linearizable bucket.',
    }),
  'If-None-Match': z
    .enum(['*'])
    .optional()
    .openapi({ description: 'Writes only if the key has no value. Requires a linearizable bucket.' }),
};

/** Returns the condition that the write must check atomically. Only a list, or a tag that isn't a revision, needs a read first. */
export function conditionOf(
  exchange: Exchange,
  key: Key,
  { 'If-Match': tags, 'If-None-Match': none }: Parsed<typeof conditionHeaders>,
): Condition | Promise<Condition> | undefined {
  if (tags === undefined) return none === undefined ? undefined : { test: { $case: 'absent', value: true } };
  if (none !== undefined) throw exclusive('If-Match', 'If-None-Match');
  if (tags === '*') return { test: { $case: 'present', value: true } };
  if (revisionTag.test(tags)) return hasRevision(Number(tags.slice(1, -1)));
  return chooseRevision(exchange, key, revisionsOf(tags));
}

/** Throws OperationError if the request has a condition, because ignoring it would apply a write that the caller meant to guard. */
export function rejectConditions({ request }: Exchange, what: string): void {
  for (const name of Object.keys(conditionHeaders))
    if (name.toLowerCase() in request.headers) throw invalid(name, `is not supported with ${what}`);
}

/** Compares a list of tags with the revision of a key that has a value. Weak tags never match. */
export function matches(tags: string, revision: number | undefined): boolean {
  return tags === '*' || (revision !== undefined && revisionsOf(tags).includes(revision));
}

export function falseCondition({ request }: Exchange, context: Uint8Array): Rejection {
  const advice = request.headers['if-match']?.includes('W/')
    ? '. A weak ETag never matches. If a proxy added the W/ prefix when it compressed the response, remove the prefix'
    : '';
  return stateError(412, `the condition is false, so nothing was written${advice}`, context);
}

/** An RPC can check only one revision, so this reads the key to find out which of the listed revisions to send. */
async function chooseRevision(exchange: Exchange, key: Key, listed: readonly number[]): Promise<Condition> {
  const { state, revision, context } = await get(exchange, {
    key,
    options: ReadOptions.create({ omitData: true }),
  }).catch(throwNotApplied);
  // The bucket isn't linearizable, so the write rejects any condition and explains why.
  if (revision === undefined) return hasRevision(0);
  if (state === GetResponse_State.STATE_FOUND && listed.includes(revision)) return hasRevision(revision);
  // An earlier attempt of this request may have replaced a listed revision. A past revision can't match, but sending the write lets
  // the leader recognize the retry. With the oldest revision, the leader also reports if it can no longer tell.
  const oldest = Math.min(...listed);
  if (oldest < revision) return hasRevision(oldest);
  throw falseCondition(exchange, context);
}

/** A read's error has no outcome, but the client sent a write and needs one. */
function throwNotApplied({ code, message, detail }: RpcError): never {
  throw new RpcError(
    code,
    message,
    detail && { ...detail, writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  );
}

function hasRevision(value: number): Condition {
  return { test: { $case: 'revision', value } };
}

/** Returns the revisions in a list, and skips every tag that Kindred can't have issued. */
function revisionsOf(tags: string): number[] {
  return tags
    .split(',')
    .map((tag) => Number(/^"([1-9]\d*)"$/.exec(tag.trim())?.[1]))
    .filter(Number.isSafeInteger);
}

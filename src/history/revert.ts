/** Implements Revert. */

import { type Dot, sameDot } from '../core/causality/clocks.ts';
import {
  clockReaches,
  contextAfterWrite,
  contextCovers,
  contextOf,
  emptyContext,
  sameBody,
} from '../core/causality/record.ts';
import { quorumAtLeast } from '../core/consistency-level.ts';
import { OperationError } from '../core/failure.ts';
import { requestHash } from '../core/history/entry.ts';
import { previousState } from '../core/history/key-history.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { RevertRequest, RevertResponse } from '../gen/kindred/v1/history.ts';
import { ConsistencyLevel, ReadOptions, type WriteOptions } from '../gen/kindred/v1/types.ts';
import type { Call } from '../grpc-server/service.ts';
import { StatusError } from '../grpc-server/status.ts';
import { checkWriteOptions } from '../key-value/linearizable/linearizable-options.ts';
import { namedKey } from '../key-value/named-key.ts';
import { execute, fromClient, fromThisNode, type OperationDependencies } from '../key-value/operation.ts';
import { levelMessage, requestIdOf } from '../key-value/request-options.ts';
import { getWriteOutcome } from '../key-value/write-outcome.ts';
import { planRevert, type Reachable } from './core/revert-plan.ts';
import {
  checkPoint,
  entryMessage,
  outcomeMessages,
  requireHistory,
  stateAtPoint,
  unknownState,
} from './history-messages.ts';
import { contextToken, type ReadHistory, readHistory, restore } from './key-revert.ts';

/** Reads the key again, at least as far as `minContext`. The caller's quota has paid for the first read. */
type Reread = (minContext?: Uint8Array) => Promise<ReadHistory>;

/** Rejects with OperationError or StatusError. */
export async function revert(
  request: RevertRequest,
  call: Call,
  node: OperationDependencies,
): Promise<RevertResponse> {
  const { key, to, options, dryRun } = request;
  const { bucket, recordKey } = namedKey(key, node.buckets, node.limits);
  requireHistory(bucket);
  if (to !== undefined) checkPoint(to, 'to');
  const seen = node.tokens.decode(request.context, recordKey, 'context');
  const requestId = requestIdOf(options?.requestId, 'options.request_id');
  // A second revert would undo the first.
  if (call.isRetry && requestId === undefined && !dryRun)
    throw new OperationError({ kind: 'retried-without-id' });
  const readOptions = readOptionsOf(options, bucket);
  const how = fromClient(call, '');
  const own = fromThisNode(call.deadlineMs);
  const reread: Reread = (minContext = readOptions.minContext) =>
    readHistory({ key, options: { ...readOptions, minContext } }, own, node);

  let read = await readHistory({ key, options: readOptions }, how, node);
  if (seen !== undefined && read.record !== undefined && !clockReaches(read.record.clock, seen))
    read = await reread(request.context);
  // The lookup follows the read. An attempt that it misses isn't in the read either, so both attempts restore the same state.
  if (requestId !== undefined && !dryRun) {
    const isOwn = ({ request: hash, write }: Span): boolean => hash === requestHash(requestId, write.dot);
    if (read.history.spans.some(isOwn)) return replayResponse(read, isOwn, node);
    const { dot, context } = await execute(
      getWriteOutcome,
      { key, requestId, options: readOptions },
      own,
      node,
    );
    if (dot !== undefined)
      return replayResponse(await reread(context), ({ write }) => sameDot(write.dot, dot as Dot), node);
  }

  const { history, record, nowMicros } = read;
  if (seen !== undefined && record?.versions.some(({ dot }) => !contextCovers(seen, dot)) === true) {
    const problem = 'the key has changed since the context was read';
    throw new OperationError({ kind: 'conflict', record, problem, advice: conflictAdvice });
  }
  const plan = planRevert(
    history,
    to === undefined ? previousState(history) : stateAtPoint(history, to, 'to', nowMicros),
  );
  if (!('entries' in plan)) throw unknownState(history, plan.kind, to, 'to');
  if (dryRun || plan.kind === 'unchanged') return responseOf(plan, read, node);
  const written = await restore(read, plan, options, how, node);
  if (written === undefined) return responseOf(plan, await afterSiblings(plan, read, reread), node);
  const { context, revision, report } = written;
  return { ...responseOf(plan, read, node), context, revision, replayed: report?.replayed === true };
}

type Span = ReadHistory['history']['spans'][number];

const conflictAdvice = 'Read its history again, and then decide what to revert';

/** A revert reads at the level at which it writes. By default, it reads a quorum, which has the write that it should undo. */
function readOptionsOf(options: WriteOptions | undefined, bucket: Bucket): ReadOptions {
  if (bucket.conflictPolicy === 'linearizable') {
    checkWriteOptions(options);
    return ReadOptions.create();
  }
  const { strength } = options ?? {};
  const { CONSISTENCY_LEVEL_UNSPECIFIED: unspecified, CONSISTENCY_LEVEL_ANY: any } = ConsistencyLevel;
  const isDefault =
    strength === undefined ||
    (strength.$case === 'consistency' && (strength.value === unspecified || strength.value === any));
  const quorum = levelMessage(quorumAtLeast(bucket.readLevel, bucket.replication));
  return ReadOptions.create({ strength: isDefault ? { $case: 'consistency', value: quorum } : strength });
}

function responseOf(
  { kind, entries }: Reachable,
  read: ReadHistory,
  node: OperationDependencies,
): RevertResponse {
  return {
    outcome: outcomeMessages[kind],
    restored: entries.map((write) => entryMessage(write)),
    context: contextToken(read, node),
    revision: read.revision,
    replayed: false,
  };
}

/** Describes a revert that an earlier attempt has made. Its context covers no later write, which the caller hasn't seen. */
function replayResponse(
  read: ReadHistory,
  isOwn: (span: Span) => boolean,
  node: OperationDependencies,
): RevertResponse {
  node.metrics.replayedWrites.add();
  const { spans, entries } = read.history;
  const own = spans.find(isOwn);
  if (own === undefined) {
    const context = node.tokens.encode(emptyContext, read.key.recordKey);
    return { outcome: outcomeMessages.unchanged, restored: [], context, replayed: true };
  }
  const { dot, value, writtenAt } = own.write;
  const isDeletion = value === undefined && own.kind !== 'expired';
  const source = entries.find((write) => write.writtenAt < writtenAt && sameBody(write.value, value));
  const restored = own.kind === 'expired' ? undefined : (source ?? (isDeletion ? undefined : own.write));
  const isLatest = own === spans[0];
  const context = isLatest ? contextOf(read.record) : contextAfterWrite(emptyContext, dot, writtenAt);
  return {
    outcome: outcomeMessages[isDeletion ? 'deleted' : 'restored'],
    restored: restored === undefined ? [] : [entryMessage(restored)],
    context: node.tokens.encode(context, read.key.recordKey),
    revision: read.revision === undefined ? undefined : dot.counter,
    replayed: true,
  };
}

/** Returns a read whose context covers the restored siblings, unless that context would also cover a write that the caller hasn't seen. */
async function afterSiblings(
  { entries }: Reachable,
  before: ReadHistory,
  reread: Reread,
): Promise<ReadHistory> {
  try {
    const after = await reread();
    return planRevert(after.history, { kind: 'known', entries }).kind === 'unchanged' ? after : before;
  } catch (error) {
    // The write has succeeded, and the earlier context is safe to use.
    if (error instanceof StatusError) return before;
    throw error;
  }
}

/**
 * Touch changes a value's expiration time. It first reads a quorum, which shows what kind of value the key has. If that changes before
 * the write, the touch starts over. A retry is detected before the key is read, because the value may have been replaced since the
 * first attempt.
 *
 * For a plain value, see core/causality/coordinated-touch.ts. A CRDT gets an update without changes, which must reach a quorum in
 * every region.
 *
 * A touch succeeds only if it is stored before the old expiry, so no reader can have found the value expired. It doesn't even start if
 * too little time is left (core/causality/touch-margin.ts).
 */

import type { ReadOperation, WriteOperation, WriteResult } from '../coordinator/operation.ts';
import { contextOfReplayedTouch } from '../core/causality/coordinated-touch.ts';
import {
  contextAfterWrite,
  contextOf,
  emptyContext,
  expirySetAt,
  hasExpiry,
  hasLiveState,
  type VersionedRecord,
} from '../core/causality/record.ts';
import { touchFingerprint } from '../core/causality/request-memory.ts';
import { isAboutToExpire } from '../core/causality/touch-margin.ts';
import type { TouchIntent, UpdateIntent } from '../core/causality/write-intent.ts';
import {
  crdtTouchLevelOf,
  isLocalLevel,
  quorumLevelOf,
  quorumOf,
  responsesNeeded,
  type Strength,
} from '../core/consistency-level.ts';
import { nextExpiry } from '../core/crdt/typed-state.ts';
import { invalid, OperationError } from '../core/failure.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { matchesSum, type RequestSum } from '../core/request-sum.ts';
import { sleep } from '../env/async.ts';
import type { TouchResponse } from '../gen/kindred/v1/kv.ts';
import { expirySumOf, requestSumOf } from './expiry-sum.ts';
import { touchLinearizable } from './linearizable/linearizable-writes.ts';
import type { ClientOperation, OperationDependencies, OperationRun } from './operation.ts';
import { readStateOf } from './read-response.ts';
import { requestIdOf } from './request-options.ts';
import { agreedMicros, expiryFromNow } from './request-time.ts';
import { isUnseenEverywhere } from './write-outcome.ts';
import { stateMessage, writeReportMessage } from './write-response.ts';

/** The maximum number of attempts when other clients keep deleting and creating the key. */
const attemptsMax = 5;

type CurrentOf = (record: VersionedRecord | undefined, nowMicros: number) => TouchResponse['current'];

export const touch: ClientOperation<'touch'> = {
  name: 'touch',
  kind: 'write',
  verb: 'write',
  isRenewal: ({ key, context, expiry }, { buckets }) =>
    context.length > 0 &&
    expiry?.$case === 'ttl' &&
    buckets.get(key?.bucket || 'default')?.conflictPolicy === 'linearizable',
  async execute(request, run) {
    const { node } = run;
    const { coordination, tokens, clusterTime } = node;
    const { options } = request;
    if (request.returnValue === true) run.requireRead();
    const key = run.key(request.key);
    const { bucket, recordKey } = key;
    if (request.expiry === undefined) throw invalid('expiry', 'is required; set ttl, expire_time or never');
    const expiry = expiryFromNow(request.expiry, bucket, node);
    if (bucket.conflictPolicy === 'linearizable') return await touchLinearizable(request, key, run);
    const context = tokens.decode(request.context, recordKey, 'context');
    const requestId = requestIdOf(options?.requestId, 'options.request_id');
    const expiresAt = expiry.kind === 'at' ? expiry.micros : undefined;
    const intent: TouchIntent = {
      kind: 'touch',
      context: emptyContext,
      condition: context,
      expiresAt,
      expirySum: expirySumOf(request.expiry),
      requestId,
      startByMicros: options?.startByMicros,
    };
    const write = run.write(key, intent, options);
    const sum = requestSumOf(0, request.expiry);
    const currentOf: CurrentOf = (record, nowMicros) =>
      request.returnValue === true ? stateMessage(record, recordKey, node, nowMicros) : undefined;
    const earlier = await replayedTouch(write, intent, { sum, currentOf }, run);
    if (earlier !== undefined && earlier !== 'known-id') return earlier;
    const update: Omit<UpdateIntent, 'context'> = {
      kind: 'update',
      changes: [],
      setsExpiry: true,
      expiresAt,
      requestId,
      fingerprint: sum.body,
      otherFingerprint: sum.otherBody,
      isRetry: earlier !== undefined,
    };
    const read: ReadOperation = {
      bucket,
      recordKey,
      strength: readStrength(write.strength, bucket),
      fallback: [],
      // The read must reflect every write that the caller has seen.
      minContext: context,
      deadlineMs: write.deadlineMs,
      span: write.span,
    };
    for (let conflicts = 0; ; ) {
      const { record } = await coordination
        .read(read)
        .catch((error) => explainQuorum(error, bucket.replication, 'A touch reads a quorum'));
      const nowMicros = hasExpiry(record) ? agreedMicros(node) : clusterTime.nowMicros();
      const state = readStateOf(record, nowMicros);
      const seen = contextOf(record);
      if (state.kind === 'absent') {
        // This lookup must follow the read, because the first attempt can reach a replica until the value expires.
        // An expired value comes back if any replica has stored a touch of it, and a local quorum may not have received it at all.
        const mayReturn = hasExpiry(record) || isLocalLevel(read.strength);
        const retried = earlier === undefined && mayReturn ? run.retriedId : undefined;
        if (retried !== undefined && !(await isUnseenEverywhere(node, write, retried)))
          throw new OperationError({ kind: 'may-be-touched' });
        return {
          applied: false,
          context: tokens.encode(seen, recordKey),
          report: undefined,
          current: currentOf(record, nowMicros),
        };
      }
      if (state.kind === 'conflict') {
        const count = state.versions.length + (state.state === undefined ? 0 : 1);
        const problem = `the key has ${count} concurrent versions, and Touch requires a single version`;
        throw new OperationError({ kind: 'conflict', record, problem });
      }
      const old =
        state.kind === 'merged'
          ? nextExpiry(state.state, nowMicros)
          : { setAt: expirySetAt(state.version), expiresAt: state.version.expiresAt };
      const oldEnd = old.expiresAt ?? Number.POSITIVE_INFINITY;
      if (isAboutToExpire(old, nowMicros)) {
        // `applied: false` means that the key is absent, so wait until it is. Another write may still extend the value.
        await waitWithin(write.deadlineMs, Math.ceil((oldEnd - nowMicros) / 1_000), node);
        continue;
      }
      let result: WriteResult;
      try {
        // The context orders this touch after the touches that the read found, even on a stale replica.
        if (state.kind === 'merged') result = await touchCrdt(write, { ...update, context: seen }, node);
        else result = await coordination.write({ ...write, intent: { ...intent, context: seen } });
      } catch (error) {
        const moved = error instanceof OperationError && error.failure.kind === 'conflict';
        // With a context, one more read shows whether the value has changed or has just expired.
        if (!moved || ++conflicts === (context === undefined ? attemptsMax : 2)) throw error;
        continue;
      }
      if (result.kind === 'forwarded') return run.forwarded(result);
      if (oldEnd <= clusterTime.nowMicros())
        throw new OperationError({ kind: 'expired', outcome: 'unknown' });
      return {
        applied: true,
        context: tokens.encode(result.context, recordKey),
        report: writeReportMessage(result.report),
        current: currentOf(result.record, nowMicros),
      };
    }
  },
};

/** Rejects with OperationError if the deadline would pass first. */
async function waitWithin(deadlineMs: number, waitMs: number, { env }: OperationDependencies): Promise<void> {
  if (env.clock.monotonicMs() + waitMs >= deadlineMs)
    throw new OperationError({ kind: 'expired', outcome: 'not-applied' });
  await sleep(env.timers, waitMs);
}

/** Replaces the usual advice to use a weaker level if too few replicas are up for any touch. */
function explainQuorum(error: unknown, replication: number, need: string, needsEveryRegion = false): never {
  if (!(error instanceof OperationError) || error.failure.kind !== 'not-enough-replicas') throw error;
  const { region, alive, advice = `${need} at any level. Retry when more replicas are up` } = error.failure;
  if (region === undefined && alive >= quorumOf(replication)) throw error;
  throw new OperationError({ ...error.failure, advice, needsEveryRegion });
}

/** Rejects with OperationError. */
async function touchCrdt(
  write: WriteOperation,
  intent: UpdateIntent,
  { coordination }: OperationDependencies,
): Promise<WriteResult> {
  const strength = crdtTouchLevelOf(write.strength, write.bucket.replication);
  try {
    // A hint on a fallback node doesn't count, because a quorum read wouldn't find it.
    return await coordination.write({ ...write, intent, strength, handoff: 'strict' });
  } catch (error) {
    const isRegional = strength.region !== undefined;
    const need = `A touch of a CRDT value needs a quorum${isRegional ? ' in every region' : ''}`;
    return explainQuorum(error, write.bucket.replication, need, isRegional);
  }
}

/**
 * Returns the response to a retried touch, or `undefined` if no replica has seen its request ID. `known-id` leaves the decision
 * to the write: either a different request has used the ID, or the touch of a CRDT must be replicated again, because its first attempt may
 * not have reached enough replicas. Rejects with OperationError.
 */
async function replayedTouch(
  { bucket, recordKey, strength, deadlineMs, span }: WriteOperation,
  { requestId, condition = emptyContext, expirySum }: TouchIntent,
  { sum, currentOf }: { readonly sum: RequestSum; readonly currentOf: CurrentOf },
  { node, mayBeRetry }: OperationRun<'touch'>,
): Promise<TouchResponse | 'known-id' | undefined> {
  if (requestId === undefined) return undefined;
  const { coordination, tokens, env, clusterTime, metrics, mapVersion } = node;
  const nowMs = env.clock.monotonicMs();
  const read: ReadOperation = {
    bucket,
    recordKey,
    strength: readStrength(strength, bucket),
    fallback: [],
    minContext: undefined,
    // Leave time for the touch itself in case a replica does not respond.
    deadlineMs: nowMs + (deadlineMs - nowMs) / 2,
    span,
  };
  const found = await coordination.findWrite(read, requestId);
  if (found.kind === 'not-seen') {
    if (mayBeRetry && found.isImported) throw new OperationError({ kind: 'request-forgotten' });
    return undefined;
  }
  const { fingerprint = sum.body } = found;
  if (fingerprint !== touchFingerprint(expirySum) && !matchesSum(fingerprint, sum)) return 'known-id';
  // The first attempt may have reached only one replica. This read returns only after read repair has copied it to a quorum.
  const minContext = contextAfterWrite(emptyContext, found.dot, 0);
  const current = await coordination.read({ ...read, minContext, deadlineMs }).catch(withUnknownOutcome);
  if (hasLiveState(current.record, clusterTime.nowMicros())) return 'known-id';
  metrics.replayedWrites.add();
  return {
    applied: true,
    context: tokens.encode(contextOfReplayedTouch(current.record, found.dot, condition), recordKey),
    current: currentOf(current.record, clusterTime.nowMicros()),
    // Report one acknowledgment, because only one replica is known to have the write. The consistency level that the first attempt
    // achieved is unknown.
    report: {
      achieved: 0,
      acked: 1,
      hinted: 0,
      synced: 0,
      replayed: true,
      coordinator: current.report.coordinator,
      topologyEpoch: mapVersion(),
      region: strength.region,
    },
  };
}

/** Turns the failure of a read into that of a touch which some replica has stored. */
function withUnknownOutcome(error: unknown): never {
  if (!(error instanceof OperationError)) throw error;
  const { failure } = error;
  if ('outcome' in failure) throw new OperationError({ ...failure, outcome: 'unknown' });
  if (!('required' in failure)) throw error;
  const shortfall = { answered: 0, failures: [], ...failure };
  throw new OperationError({ ...shortfall, kind: 'replica-failure', outcome: 'unknown' });
}

/** Returns the level for a touch's read. It is at least a quorum, because the touch must find the latest value. */
function readStrength(write: Strength, bucket: Bucket): Strength {
  const isRegional = isLocalLevel(write) || (write.kind === 'level' && write.level === 'each-quorum');
  if (isRegional && write.region !== undefined) return quorumLevelOf(write);
  const n = bucket.replication;
  const needed = responsesNeeded(write, n, 'write');
  const responses = needed.kind === 'required' ? needed.responses : 0;
  return { kind: 'replicas', count: Math.max(responses, quorumOf(n)) };
}

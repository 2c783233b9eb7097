/**
 * Touch changes a value's expiration time. It reads the key, then rewrites the value on the condition that the key has not changed.
 * If another write intervenes, the touch starts over. A retry is detected before the key is read, because the value may have been
 * replaced since the first attempt.
 *
 * A CRDT isn't rewritten. It gets an update without changes, which must reach a quorum in every region.
 *
 * If the value's old TTL ends while the touch is in flight, another replica may start a new value. The touch then reads the key again to
 * find out which of the two writes has won.
 */

import type { ReadOperation, WriteOperation, WriteResult } from '../coordinator/operation.ts';
import type { UpdateIntent } from '../core/causality/coordinated-update.ts';
import type { WriteIntent } from '../core/causality/coordinated-write.ts';
import {
  type CausalContext,
  contextAfterWrite,
  contextOf,
  emptyContext,
  hasLiveState,
  type VersionedRecord,
} from '../core/causality/record.ts';
import {
  crdtTouchLevelOf,
  isLocalLevel,
  quorumLevelOf,
  quorumOf,
  responsesNeeded,
  type Strength,
} from '../core/consistency-level.ts';
import { exists } from '../core/crdt/fields.ts';
import { invalid, OperationError } from '../core/failure.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { TouchResponse } from '../gen/kindred/v1/kv.ts';
import { touchLinearizable } from './linearizable/linearizable-writes.ts';
import type { ClientOperation, OperationDependencies } from './operation.ts';
import { readStateOf } from './read-response.ts';
import { expiryOf, requestIdOf } from './request-options.ts';
import { readAfterFound } from './write-outcome.ts';
import { writeReportMessage } from './write-response.ts';

/** The maximum number of attempts when other clients keep writing the key. */
const attemptsMax = 5;

/** A placeholder that is used until the current value has been read and the real `WriteIntent` can be built. */
const notYetRead: WriteIntent = {
  value: undefined,
  causality: { kind: 'blind', mode: 'reject' },
  expiry: { kind: 'never' },
  requestId: undefined,
};

/** The empty update that is used to touch a CRDT. Unlike rewriting the value, an update preserves concurrent changes. */
const noChanges = { changes: [], setsExpiry: true, fingerprint: 0 } as const;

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
    const { coordination, tokens, env } = node;
    const { options } = request;
    const key = run.key(request.key);
    const { bucket, recordKey } = key;
    if (request.expiry === undefined) throw invalid('expiry', 'is required; set ttl, expire_time or never');
    const expiry = expiryOf(request.expiry, bucket, env.clock.wallMicros());
    if (bucket.conflictPolicy === 'linearizable') return await touchLinearizable(request, key, run);
    const context = tokens.decode(request.context, recordKey, 'context');
    const requestId = requestIdOf(options?.requestId, 'options.request_id');
    const write = run.write(key, notYetRead, options);
    const earlier = requestId && (await replayedTouch(write, requestId, context, node));
    if (earlier !== undefined && earlier !== 'replicate-again') return earlier;
    const isRetry = earlier !== undefined;
    const expiresAt = expiry.kind === 'at' ? expiry.micros : undefined;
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
    for (let attempt = 1; ; attempt++) {
      const { record } = await coordination
        .read(read)
        .catch((error) => explainQuorum(error, bucket.replication, 'A touch reads a quorum'));
      const state = readStateOf(record, env.clock.wallMicros());
      const seen = contextOf(record);
      if (state.kind === 'absent') {
        return { applied: false, context: tokens.encode(seen, recordKey), report: undefined };
      }
      if (state.kind === 'conflict') {
        const count = state.versions.length + (state.state === undefined ? 0 : 1);
        const problem = `the key has ${count} concurrent versions, and Touch requires a single version`;
        throw new OperationError({ kind: 'conflict', record, problem });
      }
      let result: WriteResult;
      try {
        if (state.kind === 'merged') {
          // The context orders this touch after the touches that the read found, even on a stale replica.
          result = await touchCrdt(
            write,
            { ...noChanges, context: seen, expiresAt, requestId, isRetry },
            node,
          );
        } else {
          const intent: WriteIntent = {
            value: state.version.value,
            // The copy must be later than its original, even if the caller's context is older.
            causality: {
              kind: 'context',
              context: { ...(context ?? seen), writtenAt: seen.writtenAt },
              exact: true,
            },
            expiry,
            requestId,
            startByMicros: options?.startByMicros,
          };
          result = await coordination.write({ ...write, intent });
        }
      } catch (error) {
        const moved = error instanceof OperationError && error.failure.kind === 'conflict';
        // A caller that passed a context expects a conflict error if the key has changed.
        if (!moved || context !== undefined || attempt === attemptsMax) throw error;
        continue;
      }
      if (result.kind === 'forwarded') return run.forwarded(result);
      const oldEnd = (state.kind === 'merged' ? state.state.expiry : state.version).expiresAt;
      if (oldEnd !== undefined && oldEnd <= env.clock.wallMicros()) {
        const after = await readAfterFound(coordination, { ...read, minContext: result.context });
        if (after === undefined) throw new OperationError({ kind: 'expired', outcome: 'unknown' });
        if (!hasSurvived(after.record, oldEnd, expiresAt))
          return {
            applied: false,
            context: tokens.encode(contextOf(after.record), recordKey),
            report: undefined,
          };
      }
      return {
        applied: true,
        context: tokens.encode(result.context, recordKey),
        report: writeReportMessage(result.report),
      };
    }
  },
};

/**
 * Returns true if the touch took effect on a value that would have expired at `oldEnd`. A value whose expiry was set before that time
 * comes from a concurrent touch or put, which simply followed this touch.
 */
function hasSurvived(
  record: VersionedRecord | undefined,
  oldEnd: number,
  expiresAt: number | undefined,
): boolean {
  const { versions = [], state } = record ?? {};
  const expiries = versions
    .filter(({ value }) => value !== undefined)
    .map((version) => ({ setAt: version.writtenAt, expiresAt: version.expiresAt }));
  if (state?.fields.some(exists)) expiries.push(state.expiry);
  return expiries.some((expiry) => expiry.expiresAt === expiresAt || expiry.setAt < oldEnd);
}

/** Replaces the usual advice to use a weaker level if too few replicas are up for any touch. */
function explainQuorum(error: unknown, replication: number, need: string): never {
  if (!(error instanceof OperationError) || error.failure.kind !== 'not-enough-replicas') throw error;
  const { region, alive, advice = `${need} at any level. Retry when more replicas are up` } = error.failure;
  if (region === undefined && alive >= quorumOf(replication)) throw error;
  throw new OperationError({ ...error.failure, advice });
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
    const scope = strength.region === undefined ? '' : ' in every region';
    return explainQuorum(error, write.bucket.replication, `A touch of a CRDT value needs a quorum${scope}`);
  }
}

/**
 * Returns the response to a retried touch, or `undefined` if no replica has seen its request ID. The touch of a CRDT must be
 * replicated again, because its first attempt may not have reached enough replicas. Rejects with OperationError.
 */
async function replayedTouch(
  { bucket, recordKey, strength, deadlineMs, span }: WriteOperation,
  requestId: Uint8Array,
  context: CausalContext | undefined,
  { coordination, tokens, env, metrics, mapVersion }: OperationDependencies,
): Promise<TouchResponse | 'replicate-again' | undefined> {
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
  if (found.kind === 'not-seen') return undefined;
  // The first attempt may have reached only one replica. This read returns only after read repair has copied it to a quorum.
  const minContext = contextAfterWrite(emptyContext, found.dot, 0);
  const current = await coordination.read({ ...read, minContext, deadlineMs }).catch(withUnknownOutcome);
  if (hasLiveState(current.record, env.clock.wallMicros())) return 'replicate-again';
  const latest = contextOf(current.record).writtenAt;
  metrics.replayedWrites.add();
  return {
    applied: true,
    context: tokens.encode(contextAfterWrite(context ?? emptyContext, found.dot, latest), recordKey),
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

/** Returns the level for a touch's read. It is at least a quorum, because a touch writes back the value that it reads. */
function readStrength(write: Strength, bucket: Bucket): Strength {
  const isRegional = isLocalLevel(write) || (write.kind === 'level' && write.level === 'each-quorum');
  if (isRegional && write.region !== undefined) return quorumLevelOf(write);
  const n = bucket.replication;
  const needed = responsesNeeded(write, n, 'write');
  const responses = needed.kind === 'required' ? needed.responses : 0;
  return { kind: 'replicas', count: Math.max(responses, quorumOf(n)) };
}

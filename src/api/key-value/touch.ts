/**
 * Touch: changes when the value of a key expires.
 *
 * A touch reads the key and writes the same value with the new expiry, on condition that the key still holds what was read. When
 * another write comes between, the touch does both again. A retry of a touch is recognised before the key is read, because by then
 * the key may hold another value.
 */

import type { ReadOperation, WriteOperation, WriteResult } from '../../coordinator/operation.ts';
import type { ClientIntent, UpdateIntent } from '../../core/causality/coordinated-update.ts';
import type { WriteIntent } from '../../core/causality/coordinated-write.ts';
import {
  type CausalContext,
  contextAfterWrite,
  contextOf,
  emptyContext,
} from '../../core/causality/record.ts';
import { quorumOf, responsesNeeded, type Strength } from '../../core/coordinator/consistency-level.ts';
import { invalid, OperationError } from '../../core/coordinator/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { TouchResponse } from '../../gen/kindred/v1/kv.ts';
import { touchLinearizable } from '../linearizable/linearizable-writes.ts';
import type { ClientOperation, OperationDependencies } from './operation.ts';
import { readStateOf } from './read-response.ts';
import { expiryOf, requestIdOf } from './request-options.ts';
import { readAfterFound } from './write-outcome.ts';
import { writeReportMessage } from './write-response.ts';

/** A touch reads the key at most this often while other clients write it. */
const attemptsMax = 5;

/** Takes the place of the intent until the value has been read. */
const notYetRead: WriteIntent = {
  value: undefined,
  causality: { kind: 'blind', mode: 'reject' },
  expiry: { kind: 'never' },
  requestId: undefined,
};

/**
 * How a touch changes a value that merges by itself. Concurrent changes by others are kept, so nothing has to be read and written
 * again.
 */
const noChanges: Omit<UpdateIntent, 'expiresAt' | 'requestId'> = {
  changes: [],
  context: undefined,
  setsExpiry: true,
  fingerprint: 0,
  isRetry: false,
};

export const touch: ClientOperation<'touch'> = {
  name: 'touch',
  kind: 'write',
  verb: 'write',
  async execute(request, run) {
    const { node } = run;
    const { coordination, tokens, env } = node;
    const { options } = request;
    const key = run.key(request.key);
    const { bucket, recordKey } = key;
    if (request.expiry === undefined) throw invalid('expiry', 'is required: ttl, expire_time or never');
    const expiry = expiryOf(request.expiry, bucket, env.clock.wallMicros());
    if (bucket.conflictPolicy === 'linearizable') return await touchLinearizable(request, key, run);
    const context = tokens.decode(request.context, recordKey, 'context');
    const requestId = requestIdOf(options?.requestId, 'options.request_id');
    const write = run.write(key, notYetRead, options);
    if (requestId !== undefined) {
      const replayed = await replayedTouch(write, requestId, context, node);
      if (replayed !== undefined) return replayed;
    }
    const read: ReadOperation = {
      bucket,
      recordKey,
      strength: readStrength(write.strength, bucket),
      fallback: [],
      // What is touched must include all that the caller has seen.
      minContext: context,
      deadlineMs: write.deadlineMs,
    };
    for (let attempt = 1; ; attempt++) {
      const { record } = await coordination.read(read);
      const state = readStateOf(record, env.clock.wallMicros());
      const seen = contextOf(record);
      if (state.kind === 'absent') {
        return { applied: false, context: tokens.encode(seen, recordKey), report: undefined };
      }
      if (state.kind === 'conflict') {
        const count = state.versions.length + (state.state === undefined ? 0 : 1);
        const problem = `the key holds ${count} concurrent versions, and only one can be touched`;
        throw new OperationError({ kind: 'conflict', record, problem });
      }
      const intent: ClientIntent =
        state.kind === 'merged'
          ? { ...noChanges, expiresAt: expiry.kind === 'at' ? expiry.micros : undefined, requestId }
          : {
              value: state.version.value,
              causality: { kind: 'context', context: context ?? seen, exact: true },
              expiry,
              requestId,
            };
      let result: WriteResult;
      try {
        result = await coordination.write({ ...write, intent });
      } catch (error) {
        const moved = error instanceof OperationError && error.failure.kind === 'conflict';
        // A caller that gave a context asked to be refused when the key has changed since.
        if (!moved || context !== undefined || attempt === attemptsMax) throw error;
        continue;
      }
      if (result.kind === 'forwarded') return run.forwarded(result);
      return {
        applied: true,
        context: tokens.encode(result.context, recordKey),
        report: writeReportMessage(result.report),
      };
    }
  },
};

/** The answer to a touch whose request id a replica knows already. `undefined`: none does. */
async function replayedTouch(
  { bucket, recordKey, strength, deadlineMs }: WriteOperation,
  requestId: Uint8Array,
  context: CausalContext | undefined,
  { coordination, tokens, env, metrics, layoutVersion }: OperationDependencies,
): Promise<TouchResponse | undefined> {
  const nowMs = env.clock.monotonicMs();
  const read: ReadOperation = {
    bucket,
    recordKey,
    strength: readStrength(strength, bucket),
    fallback: [],
    minContext: undefined,
    // If a replica does not answer, there must be time left for the touch itself.
    deadlineMs: nowMs + (deadlineMs - nowMs) / 2,
  };
  const found = await coordination.findWrite(read, requestId);
  if (found.kind === 'not-seen') return undefined;
  // The read also repairs: it copies what the first attempt left on one replica to the others.
  const current = await readAfterFound(coordination, { ...read, deadlineMs });
  const latest = contextOf(current?.record).writtenAt;
  metrics.replayedWrites.add();
  return {
    applied: true,
    context: tokens.encode(contextAfterWrite(context ?? emptyContext, found.dot, latest), recordKey),
    // We know that one replica has the write. We don't know which level the first attempt reached.
    report: {
      achieved: 0,
      acked: 1,
      hinted: 0,
      synced: 0,
      replayed: true,
      coordinator: current?.report.coordinator ?? '',
      topologyEpoch: layoutVersion(),
    },
  };
}

/** A touch writes the value that it has read, so it reads from a quorum at least. */
function readStrength(write: Strength, bucket: Bucket): Strength {
  const n = bucket.replication;
  const needed = responsesNeeded(write, n, 'write');
  const responses = needed.kind === 'required' ? needed.responses : 0;
  return { kind: 'replicas', count: Math.max(responses, quorumOf(n)) };
}

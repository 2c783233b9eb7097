/** Reads a key's other replicas for a write that depends on them. core/causality/read-first.ts decides which writes do. */

import { covers, emptyClock, sameDot } from '../core/causality/clocks.ts';
import { mayBeUnmarkedRetry, withKnownEpochs } from '../core/causality/coordinated-write.ts';
import type { ReadNeed } from '../core/causality/read-first.ts';
import { type CausalContext, emptyContext, type VersionedRecord } from '../core/causality/record.ts';
import { type FoundAttempt, mayHaveReplacedDuplicate } from '../core/causality/request-memory.ts';
import {
  areMajorities,
  nodesWithin,
  quorumLevelOf,
  quorumOf,
  type ResponseGroup,
} from '../core/consistency-level.ts';
import { OperationError, requireLevel, shortfallOf, unmetLevel } from '../core/failure.ts';
import { mayBeRetry } from '../core/possible-retry.ts';
import type { PeerRecords } from '../replica/core/write-outcome.ts';
import { isForgotten, isImported, type LookupResponses, rankOfAttempt } from './core/attempt-lookup.ts';
import { askForWrite } from './inspection.ts';
import type { WriteOperation } from './operation.ts';
import { type ReadCoordinator, readFailure } from './read-coordinator.ts';
import type { Repairs } from './read-repair.ts';
import type { CoordinatingReplica, CoordinatorParts } from './replica-client.ts';
import { winsByTimestamp } from './restamp.ts';
import type { WritePlan } from './write-plan.ts';

export interface ReadBeforeWriteDependencies
  extends Pick<CoordinatorParts, 'env' | 'self' | 'lists' | 'clientOf' | 'slow'> {
  readonly replica: Pick<CoordinatingReplica, 'mayBeRetry'>;
  readonly repairs: Pick<Repairs, 'later'>;
  readonly readsFor: (operation: WriteOperation) => Pick<ReadCoordinator, 'peek' | 'read'>;
}

/** The fractions of the remaining time for the steps that a write may be able to do without. */
const shares = { findAttempt: 0.25, optionalRead: 0.5, findContext: 0.75 };
/** A required read times out before its write does, because only the read's error names the replicas that didn't respond. */
const requiredShare = 0.9;
/** A longer deadline doesn't make those steps wait longer. */
const sharedMsMax = 5_000;

function timeFor(step: keyof typeof shares, leftMs: number): number {
  return Math.min(leftMs, sharedMsMax) * shares[step];
}

interface ReadRecords extends PeerRecords {
  readonly merged: VersionedRecord | undefined;
  /** The replicas that the write's level draws its quorum from. */
  readonly quorum: readonly ResponseGroup[];
  /** True if the write must fail unless a quorum responds. */
  readonly isStrict: boolean;
}

/**
 * Rejects with OperationError if the write's own level needs a quorum, and none responds. Any other write continues with the records
 * that it has got.
 */
export async function readBeforeWrite(
  deps: ReadBeforeWriteDependencies,
  operation: WriteOperation,
  plan: WritePlan,
  need: ReadNeed,
): Promise<PeerRecords> {
  const { intent, bucket } = operation;
  const { clock } = deps.env;
  const isBackdated = intent.requestId !== undefined && winsByTimestamp(intent, bucket);
  const startedMs = isBackdated ? clock.monotonicMs() : undefined;
  let read = await readRecords(deps, operation, plan, need, undefined);
  if (mayRejectForDuplicate(operation, read)) read = await repaired(deps, operation, read);
  const { peers, found } = read;
  const asFirstAttempt = (): PeerRecords => ({
    peers,
    found,
    readMs: startedMs && clock.monotonicMs() - startedMs,
  });
  // The lookup follows the read, so that it knows about every attempt that those records have replaced.
  const retry = operation.outranked ? undefined : (need.retry ?? unmarkedRetry(deps, operation, plan, read));
  if (retry === undefined || !deps.lists.isCurrent(plan.placed)) return asFirstAttempt();
  const { attempt, responses } = await findEarlierAttempt(deps, operation, plan, read, retry);
  if (attempt === undefined) {
    // An overflow leaves a gap for as long as the load lasts, so such a gap must not stop an unmarked write.
    const hasGap = need.retry !== undefined && read.isStrict && isForgotten(read.quorum, responses);
    if (
      hasGap ||
      (intent.kind === 'write' && mayBeRetry(intent.isRetry, intent.startByMicros) && isImported(responses))
    )
      throw new OperationError({ kind: 'request-forgotten' });
    return asFirstAttempt();
  }
  const hasAttempt = covers(read.merged?.clock ?? emptyClock, attempt.dot);
  const last = hasAttempt ? read : await readRecords(deps, operation, plan, need, attempt);
  const isAttemptOutranked = isOutranked(operation, plan, last, attempt, responses);
  return { peers: last.peers, found: last.found, attempt, isAttemptOutranked };
}

/** Returns true if the write requires an absent key, and one of the versions that it has found may be a replaced attempt. */
function mayRejectForDuplicate({ intent }: WriteOperation, { merged, isStrict }: ReadRecords): boolean {
  if (intent.kind !== 'write' || intent.causality.kind !== 'blind' || intent.causality.mode !== 'reject')
    return false;
  return isStrict && merged !== undefined && mayHaveReplacedDuplicate(merged);
}

/** Rejects with OperationError. */
async function repaired(
  { readsFor }: ReadBeforeWriteDependencies,
  operation: WriteOperation,
  read: ReadRecords,
): Promise<ReadRecords> {
  const { bucket, recordKey, deadlineMs } = operation;
  const strength = quorumLevelOf(operation.strength);
  const reading = { bucket, recordKey, strength, fallback: [], minContext: undefined, deadlineMs };
  const { record } = await readsFor(operation).read(reading);
  return { ...read, found: record, merged: record };
}

/** An unmarked write looks for an earlier attempt only if its read can't rule one out. */
function unmarkedRetry(
  { replica }: ReadBeforeWriteDependencies,
  { intent, recordKey }: WriteOperation,
  { placed: { partition } }: WritePlan,
  { found, merged }: ReadRecords,
): ReadNeed['retry'] {
  if (intent.kind !== 'write' || intent.requestId === undefined || !mayBeUnmarkedRetry(intent))
    return undefined;
  const { requestId, value } = intent;
  // A replica doesn't note the writes that it skips while a key has a CRDT.
  const deletesCrdt = value === undefined && merged?.state !== undefined;
  const mustAsk = deletesCrdt || replica.mayBeRetry({ recordKey, partition }, requestId, found);
  return mustAsk ? { requestId, mustFind: false } : undefined;
}

/** Returns true if the retry must get a later timestamp than its first attempt. Throws OperationError if the replicas can't tell. */
function isOutranked(
  { intent, bucket }: WriteOperation,
  { alive }: WritePlan,
  { merged, quorum, isStrict }: ReadRecords,
  { dot }: FoundAttempt,
  responses: LookupResponses,
): boolean {
  const latest = merged?.versions[0];
  if (!isStrict || !winsByTimestamp(intent, bucket) || latest === undefined) return false;
  if (sameDot(latest.dot, dot) || covers(latest.clock, dot)) return false;
  const rank = rankOfAttempt(quorum, responses, latest.writtenAt);
  if (rank !== 'unknown') return rank === 'outranked';
  const shortfall = shortfallOf({ responses: responses.size + 1 }, responses.size);
  throw unmetLevel({ outcome: 'unknown', ...shortfall, alive, failures: [] });
}

/** With `attempt`, the read looks for a replica that has that attempt. */
async function readRecords(
  deps: ReadBeforeWriteDependencies,
  operation: WriteOperation,
  { placed, groups, alive }: WritePlan,
  need: ReadNeed,
  attempt: FoundAttempt | undefined,
): Promise<ReadRecords> {
  const { env, self, lists, repairs } = deps;
  const { bucket, recordKey, strength, deadlineMs } = operation;
  const isMajority = areMajorities(groups);
  const isStrict = isMajority && operation.handoff === 'strict';
  const isQuorum = groups.every(({ nodes, responses }) => responses === quorumOf(nodes.length));
  const quorum = isQuorum ? groups : requireLevel(quorumLevelOf(strength), placed, 'read').groups;
  const levels = need.asksWriteLevel && isMajority && !isQuorum ? [groups, quorum] : [quorum];
  if (need.asksAll === true) levels.unshift([{ nodes: placed.replicas, responses: placed.replicas.length }]);
  const minContext = wantedContext(need, attempt);
  if (minContext !== undefined && !isStrict) levels.push([{ nodes: placed.replicas, responses: 1 }]);

  const nowMs = env.clock.monotonicMs();
  const leftMs = deadlineMs - nowMs;
  const step = minContext !== undefined ? 'findContext' : 'optionalRead';
  const readMs = isStrict && minContext === undefined ? leftMs * requiredShare : timeFor(step, leftMs);
  const reading = { bucket, recordKey, minContext, deadlineMs: nowMs + readMs };
  const { kind, core } = await deps.readsFor(operation).peek(reading, placed, levels);
  if (kind === 'wrong-layout' && !(await lists.waitForNewerMap(placed, deadlineMs)))
    throw new OperationError({ kind: 'expired', outcome: 'not-applied' });
  const isMet = kind === 'answer' || kind === 'context-not-reached';
  // The write starts over under a new cluster map, and it restores a corrupt local record from the other replicas.
  if (!isMet && isStrict && lists.isCurrent(placed) && !core.isCorrupt(self)) {
    if (core.behind().length > 0) repairs.later(bucket, recordKey);
    throw readFailure(kind, core, alive, 'not-applied');
  }
  const hasQuorum = isMet && (isStrict || core.hasResponses(quorum));
  return {
    peers: hasQuorum ? 'quorum' : 'asked',
    found: core.holdsMerge(self) ? undefined : core.merged,
    merged: core.merged,
    quorum,
    isStrict,
  };
}

/** With `mustFind`, the lookup also waits for stalled replicas and other regions. Rejects with OperationError. */
async function findEarlierAttempt(
  { env, lists, clientOf, slow }: ReadBeforeWriteDependencies,
  { recordKey, deadlineMs, intent, bucket }: WriteOperation,
  { placed, alive }: WritePlan,
  { quorum, isStrict }: ReadRecords,
  { requestId, mustFind }: NonNullable<ReadNeed['retry']>,
): Promise<{ readonly attempt: FoundAttempt | undefined; readonly responses: LookupResponses }> {
  const { replicas, mapVersion } = placed;
  const ask = (timeOf: (leftMs: number) => number): ReturnType<typeof askForWrite> =>
    askForWrite(
      lists.up(mustFind ? replicas : nodesWithin(quorum, replicas)).map(clientOf),
      { recordKey, mapVersion },
      requestId,
      {
        groups: isStrict ? quorum : [],
        timeoutMs: Math.max(1, timeOf(deadlineMs - env.clock.monotonicMs())),
        slow: mustFind ? undefined : slow,
        asksAll: winsByTimestamp(intent, bucket),
      },
    );
  let { result, responses } = await ask((leftMs) => timeFor('findAttempt', leftMs));
  if (result.kind === 'unmet' && result.failures.some(({ reason }) => reason === 'timed-out'))
    ({ result, responses } = await ask((leftMs) => leftMs * requiredShare));
  if (result.kind === 'unmet') {
    const { shortfall, failures } = result;
    const isMisplaced = failures.some(({ reason }) => reason === 'wrong-layout');
    // The write starts over under a new cluster map.
    if (isMisplaced) await lists.waitForNewerMap(placed, deadlineMs);
    if (lists.isCurrent(placed)) throw unmetLevel({ outcome: 'not-applied', ...shortfall, alive, failures });
  }
  return { attempt: result.kind === 'applied' ? result : undefined, responses };
}

/** Returns the writes to search for. A replica can have all writes of a compacted epoch without having compacted it. */
function wantedContext({ context }: ReadNeed, attempt: FoundAttempt | undefined): CausalContext | undefined {
  if (context === undefined && attempt === undefined) return undefined;
  const seen = withKnownEpochs(context ?? emptyContext, emptyClock);
  return attempt === undefined ? seen : { ...seen, dots: [...seen.dots, attempt.dot] };
}

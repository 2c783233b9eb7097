/** Reads a key's other replicas for a write that depends on them. core/causality/read-first.ts decides which writes do. */

import { emptyClock } from '../core/causality/clocks.ts';
import { withKnownEpochs } from '../core/causality/coordinated-write.ts';
import type { ReadNeed } from '../core/causality/read-first.ts';
import { type CausalContext, emptyContext } from '../core/causality/record.ts';
import type { FoundAttempt } from '../core/causality/request-memory.ts';
import {
  areMajorities,
  nodesWithin,
  quorumLevelOf,
  quorumOf,
  type ResponseGroup,
} from '../core/consistency-level.ts';
import { OperationError, requireLevel } from '../core/failure.ts';
import type { PeerRecords } from '../replica/core/write-outcome.ts';
import { findWrite } from './inspection.ts';
import type { WriteOperation } from './operation.ts';
import { type ReadCoordinator, readFailure } from './read-coordinator.ts';
import type { Repairs } from './read-repair.ts';
import type { CoordinatorParts } from './replica-client.ts';
import type { WritePlan } from './write-plan.ts';

export interface ReadBeforeWriteDependencies
  extends Pick<CoordinatorParts, 'env' | 'self' | 'lists' | 'clientOf' | 'slow'> {
  readonly repairs: Pick<Repairs, 'later'>;
  readonly readsFor: (operation: WriteOperation) => Pick<ReadCoordinator, 'peek'>;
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

/**
 * Rejects with OperationError if the write's own level needs a quorum, and none responds. Any other write continues with the records
 * that it has got.
 */
export async function readBeforeWrite(
  deps: ReadBeforeWriteDependencies,
  operation: WriteOperation,
  { placed, groups, alive }: WritePlan,
  need: ReadNeed,
): Promise<PeerRecords> {
  const { env, self, lists, repairs } = deps;
  const { bucket, recordKey, strength, deadlineMs } = operation;
  const isMajority = areMajorities(groups);
  const isStrict = isMajority && operation.handoff === 'strict';
  const isQuorum = groups.every(({ nodes, responses }) => responses === quorumOf(nodes.length));
  const quorum = isQuorum ? groups : requireLevel(quorumLevelOf(strength), placed, 'read').groups;
  const levels = need.asksWriteLevel && isMajority && !isQuorum ? [groups, quorum] : [quorum];
  // Look up the earlier attempt first, so that the records include it.
  const attempt = need.retry && (await findEarlierAttempt(deps, operation, placed, quorum, need.retry));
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
    attempt,
  };
}

/** With `mustFind`, the lookup also waits for stalled replicas and other regions. */
async function findEarlierAttempt(
  { env, lists, clientOf, slow }: ReadBeforeWriteDependencies,
  { recordKey, deadlineMs }: WriteOperation,
  { replicas, mapVersion }: WritePlan['placed'],
  quorum: readonly ResponseGroup[],
  { requestId, mustFind }: NonNullable<ReadNeed['retry']>,
): Promise<FoundAttempt | undefined> {
  const clients = lists.up(mustFind ? replicas : nodesWithin(quorum, replicas)).map(clientOf);
  const timeoutMs = Math.max(1, timeFor('findAttempt', deadlineMs - env.clock.monotonicMs()));
  const found = await findWrite(
    clients,
    { recordKey, mapVersion },
    requestId,
    [],
    timeoutMs,
    mustFind ? undefined : slow,
  );
  return found.kind === 'applied' ? found : undefined;
}

/** Returns the writes to search for. A replica can have all writes of a compacted epoch without having compacted it. */
function wantedContext({ context }: ReadNeed, attempt: FoundAttempt | undefined): CausalContext | undefined {
  if (context === undefined && attempt === undefined) return undefined;
  const seen = withKnownEpochs(context ?? emptyContext, emptyClock);
  return attempt === undefined ? seen : { ...seen, dots: [...seen.dots, attempt.dot] };
}

/**
 * Runs before an update creates a CRDT, because the other replicas may already have a value for the key. Without this step, the two
 * values would have different expiration times, and the one that ends first could erase increments of the other.
 */

import { areMajorities } from '../core/consistency-level.ts';
import { OperationError } from '../core/failure.ts';
import { failureOfWrite } from '../replica/core/write-outcome.ts';
import type { WriteOperation } from './operation.ts';
import type { RepairOutcome, Repairs } from './read-repair.ts';
import type { CoordinatorParts } from './replica-client.ts';
import type { WritePlan } from './write-plan.ts';

export interface ConfirmAbsenceDependencies extends Pick<CoordinatorParts, 'env' | 'lists'> {
  readonly repairs: Pick<Repairs, 'catchUp'>;
}

export type CatchUpReason = 'corrupt' | 'context-not-reached' | 'may-be-stale' | 'unconfirmed';

/** Returns true if a write that failed for this reason may succeed once the local replica has read the others. */
export function needsCatchUp(why: string): why is CatchUpReason {
  return (
    why === 'corrupt' || why === 'context-not-reached' || why === 'may-be-stale' || why === 'unconfirmed'
  );
}

/**
 * Catches up with a quorum, or rejects with OperationError. An update that doesn't need a quorum of replicas must stay available without
 * one, so it waits for only half of its time and then proceeds anyway.
 */
export async function confirmAbsence(
  { env, lists, repairs }: ConfirmAbsenceDependencies,
  operation: WriteOperation,
  { groups, placed }: WritePlan,
): Promise<RepairOutcome> {
  const needsQuorum = operation.handoff === 'strict' && areMajorities(groups);
  const reservedMs = needsQuorum ? 0 : (operation.deadlineMs - env.clock.monotonicMs()) / 2;
  const repaired = await repairs.catchUp(
    { ...operation, deadlineMs: operation.deadlineMs - reservedMs },
    true,
  );
  // If the cluster map has changed, the write starts over with the new replicas.
  if (repaired.hasQuorum || !needsQuorum || !lists.isCurrent(placed)) return repaired;
  const rejected = { kind: 'rejected', why: 'may-be-stale', record: undefined } as const;
  throw new OperationError(failureOfWrite(rejected, operation.bucket));
}

/** Like `confirmAbsence`, but for a write that depends on the local value. A level below a majority accepts a stale value. */
export async function confirmValue(
  dependencies: ConfirmAbsenceDependencies,
  operation: WriteOperation,
  plan: WritePlan,
): Promise<RepairOutcome> {
  if (!areMajorities(plan.groups)) return { restorable: false, isLost: false, hasQuorum: false };
  return await confirmAbsence(dependencies, operation, plan);
}

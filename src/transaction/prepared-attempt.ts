import { mapKeyOf } from '../core/bytes.ts';
import { invalid } from '../core/failure.ts';
import type { Attempt, Lease, LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import type { CommitAttempt, KeyStepResult } from '../gen/kindred/peer/v1/transaction.ts';
import { receipts } from '../linearizable/core/key-receipt.ts';
import type { CheckedLease } from '../linearizable/core/key-request.ts';
import { checkLease } from '../linearizable/core/lease.ts';
import type { TaggedRequest } from './core/request-tag.ts';
import { countsLengthMax, joinCounts, outcomes } from './core/status-record.ts';
import type { KeySteps } from './key-steps.ts';
import { type Transaction, writtenKeys } from './transaction.ts';

/** What an attempt has learned while holding all of its locks. */
export interface Prepared {
  /** The result for each of the transaction's keys. */
  readonly results: readonly KeyStepResult[];
  readonly hasLeaseEnded: boolean;
}

/** Leases must be read last. A lease that is alive now was also alive when the keys were locked and checked. */
export async function checkLeases(
  steps: KeySteps,
  transaction: Transaction,
  attempt: Attempt,
  results: readonly KeyStepResult[],
  endedLeases: Lease[],
): Promise<Prepared | undefined> {
  const { lease } = transaction;
  const leaseKeys = await readLeases(steps, transaction, attempt, results);
  const keyOf = ({ recordKey }: Lease): LinearizableRecord =>
    leaseKeys.get(mapKeyOf(recordKey)) as LinearizableRecord;
  const hasLeaseEnded = lease !== undefined && !checkLease(lease, keyOf(lease)).isAlive;
  if (lease !== undefined && !hasLeaseEnded && keyOf(lease).expiresAt === undefined)
    throw invalid(
      'lease.key',
      'must have a TTL of its own; use a lock, or put the key with a TTL and without a lease',
    );
  const checked = results.map((each) => each.lease && checkLease(each.lease, keyOf(each.lease)));
  for (const [at, each] of checked.entries()) if (each?.isAlive === false) endedLeases[at] = each;
  if (!hasLeaseEnded && checked.some((each) => each?.isAlive === false)) return undefined;
  const prepared = { results, hasLeaseEnded };
  if (transaction.bucket.history !== undefined && outcomeOf(transaction, prepared) === outcomes.applied)
    await keepLeasedEntries(steps, transaction, attempt, results, checked);
  return prepared;
}

/** The entry of an attached value expires with its lease, which the key's leader didn't know when it staged the history. */
async function keepLeasedEntries(
  steps: KeySteps,
  transaction: Transaction,
  attempt: Attempt,
  locks: readonly KeyStepResult[],
  leases: readonly (CheckedLease | undefined)[],
): Promise<void> {
  const updates = writtenKeys(transaction).flatMap(({ recordKey }, at) => {
    const lease = leases[at];
    // A dry run has no intents.
    if (lease === undefined || locks[at]?.intentStamp === 0) return [];
    const options = { endedLease: undefined, isDryRun: false, leaseExpiresAt: lease.expiresAt ?? 0 };
    return steps.lock(transaction, recordKey, attempt, undefined, options);
  });
  await Promise.all(updates);
}

async function readLeases(
  steps: KeySteps,
  transaction: Transaction,
  attempt: Attempt,
  results: readonly KeyStepResult[],
): Promise<ReadonlyMap<string, LinearizableRecord>> {
  const leases = new Map<string, Lease>();
  for (const { lease } of [transaction, ...results])
    if (lease !== undefined) leases.set(mapKeyOf(lease.recordKey), lease);
  // Read a lease key even if this attempt has locked it. The lock may have been broken, and its result would then make a newer
  // lease appear to have ended.
  const reads = [...leases].map(
    async ([name, lease]) => [name, await steps.readLease(transaction, lease, attempt)] as const,
  );
  return new Map(await Promise.all(reads));
}

export function outcomeOf({ keys }: Transaction, { results, hasLeaseEnded }: Prepared): number {
  if (hasLeaseEnded) return outcomes.leaseEnded;
  const failed = results.flatMap(({ failedCheck }, at) =>
    failedCheck === undefined ? [] : (keys[at]?.checks[failedCheck] as number),
  );
  return failed.length === 0 ? outcomes.applied : outcomes.checkFailed + Math.min(...failed);
}

/** Returns the step that commits an attempt, and what its caller gets if that succeeds. */
export function commitOf(
  transaction: Transaction,
  { id, body, expiries }: TaggedRequest,
  outcome: number,
  results: readonly KeyStepResult[],
): {
  readonly value: CommitAttempt;
  readonly stamps: readonly number[];
  readonly counts: string | undefined;
} {
  const intents = writtenKeys(transaction).map(({ recordKey }, index) => ({
    recordKey,
    stamp: (results[index] as KeyStepResult).intentStamp,
  }));
  const counts = outcome === outcomes.applied ? joinCounts(results.map((each) => each.counts)) : undefined;
  const isKept = transaction.keepsCounts === true && (counts?.length ?? 0) <= countsLengthMax;
  const resolvesIntents = transaction.running?.wasBlocked === true;
  const value = {
    id,
    body,
    expiries,
    outcome,
    intents,
    resolvesIntents,
    counts: isKept ? counts : undefined,
  };
  return { value, stamps: intents.map(({ stamp }) => stamp), counts };
}

export function receiptIn(locks: readonly KeyStepResult[]): number | undefined {
  const found = locks.flatMap(({ receipt }) => receipt ?? []);
  return found.find((receipt) => receipt !== receipts.unknown) ?? found[0];
}

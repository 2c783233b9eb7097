/**
 * If a journal entry's result is unknown, the transaction falls back to two-phase commit, and may find its own receipt there. The call is
 * not a retry, so it must return its revisions. A receipt holds only that of the first key.
 */

import type { KeyStepResult } from '../../gen/kindred/peer/v1/transaction.ts';
import { hasOwnWriteTime } from '../core/staged-entry.ts';
import { joinCounts, outcomes } from '../core/status-record.ts';
import type { TransactionResult } from '../transaction.ts';

const unknown = { kind: 'unknown' } as const;

/** What a transaction has in an entry whose result is unknown. */
export interface Proposed {
  readonly stamps: readonly number[];
  readonly counts?: string | undefined;
}

/** Returns the result of a transaction whose lock has found its receipt. A new leader doesn't remember its counts, but the keys show them until one changes. */
export function replayedResult(outcome: number, locks: readonly KeyStepResult[]): TransactionResult {
  const isIntact = currentRevisions(locks) !== undefined && locks[0]?.revision === locks[0]?.receiptStamp;
  const current = isIntact ? joinCounts(locks.map(({ currentCounts }) => currentCounts)) : undefined;
  const counts = locks.find(({ replayedCounts }) => replayedCounts !== undefined)?.replayedCounts ?? current;
  return { kind: 'decided', outcome, stamps: undefined, locks, counts };
}

/** `fallback` is the result of two-phase commit, and `proposed` has the entry's revisions if its leader has reported them. */
export function resultAfterFallback(
  fallback: TransactionResult,
  proposed: Proposed | undefined,
): TransactionResult {
  if (fallback.kind !== 'decided') return unknown;
  const { outcome, locks } = fallback;
  if (locks === undefined) return fallback;
  if (outcome !== outcomes.applied) return { kind: 'decided', outcome, stamps: [] };
  const receiptStamp = locks[0]?.receiptStamp;
  const stamps = proposed?.stamps ?? currentRevisions(locks);
  // If the revisions are lost, the client retries, and that call is replayed.
  if (stamps === undefined) return unknown;
  const isOtherCopy = receiptStamp !== undefined && receiptStamp !== stamps[0];
  const counts = (isOtherCopy ? undefined : proposed?.counts) ?? fallback.counts;
  // Only a replayed transaction may lack its counts.
  if (
    counts === undefined &&
    !isOtherCopy &&
    proposed === undefined &&
    locks.some((lock) => lock.currentCounts !== undefined)
  )
    return unknown;
  return { kind: 'decided', outcome, stamps: isOtherCopy ? undefined : stamps, counts };
}

/** Returns the keys' revisions, unless a later write has replaced one that is needed. */
function currentRevisions([first, ...others]: readonly KeyStepResult[]): readonly number[] | undefined {
  if (first?.receiptStamp === undefined) return undefined;
  const { receiptStamp, revision, writtenAt } = first;
  const isIntact = revision === receiptStamp && hasOwnWriteTime(writtenAt);
  if (!others.every((other) => isIntact && other.writtenAt === writtenAt)) return undefined;
  return [receiptStamp, ...others.map((other) => other.revision)];
}

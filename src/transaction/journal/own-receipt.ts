/**
 * If a journal entry's result is unknown, the transaction falls back to two-phase commit, and may find its own receipt there. The call is
 * not a retry, so it must return its revisions. A receipt holds only that of the first key.
 */

import type { KeyStepResult } from '../../gen/kindred/peer/v1/transaction.ts';
import { hasOwnWriteTime } from '../core/staged-entry.ts';
import { outcomes } from '../core/status-record.ts';
import type { TransactionResult } from '../transaction.ts';

const unknown = { kind: 'unknown' } as const;

/** `fallback` is the result of two-phase commit, and `proposed` has the entry's revisions if its leader has reported them. */
export function resultAfterFallback(
  fallback: TransactionResult,
  proposed: readonly number[] | undefined,
): TransactionResult {
  if (fallback.kind !== 'decided') return unknown;
  const { outcome, locks } = fallback;
  if (locks === undefined) return fallback;
  if (outcome !== outcomes.applied) return { kind: 'decided', outcome, stamps: [] };
  const receiptStamp = locks[0]?.receiptStamp;
  const stamps = proposed ?? currentRevisions(locks);
  // If the revisions are lost, the client retries, and that call is replayed.
  if (stamps === undefined) return unknown;
  const isOtherCopy = receiptStamp !== undefined && receiptStamp !== stamps[0];
  return { kind: 'decided', outcome, stamps: isOtherCopy ? undefined : stamps };
}

/** Returns the keys' revisions, unless a later write has replaced one that is needed. */
function currentRevisions([first, ...others]: readonly KeyStepResult[]): readonly number[] | undefined {
  if (first?.receiptStamp === undefined) return undefined;
  const { receiptStamp, revision, writtenAt } = first;
  const isIntact = revision === receiptStamp && hasOwnWriteTime(writtenAt);
  if (!others.every((other) => isIntact && other.writtenAt === writtenAt)) return undefined;
  return [receiptStamp, ...others.map((other) => other.revision)];
}

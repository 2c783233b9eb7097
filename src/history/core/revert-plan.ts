/** Decides what a revert does with one key. The decision depends only on the key's history, so a rerun continues where a run stopped. */

import { equalBytes } from '../../core/bytes.ts';
import { sameBody } from '../../core/causality/record.ts';
import {
  type KeyHistory,
  type PastState,
  type PastWrite,
  stateAtTime,
} from '../../core/history/key-history.ts';

/** `entries` made up the state to restore. */
export interface Reachable {
  readonly kind: 'restored' | 'deleted' | 'unchanged';
  readonly entries: readonly PastWrite[];
}

export type RevertPlan = Reachable | { readonly kind: 'out-of-reach' | 'expired' };

/** The writes that the revert of a range undoes. Times are in Unix microseconds, and the bounds themselves are excluded. */
export interface UndoneWrites {
  readonly after: number;
  readonly before: number;
  readonly deletionsOnly: boolean;
  readonly author: Uint8Array | undefined;
}

export type RangePlan = RevertPlan | { readonly kind: 'changed-since' };

const unchanged: Reachable = { kind: 'unchanged', entries: [] };
const outOfReach: RevertPlan = { kind: 'out-of-reach' };
const changedSince: RangePlan = { kind: 'changed-since' };

export function planRevert(history: KeyHistory, past: PastState): RevertPlan {
  if (history.hasCrdt || past.kind === 'out-of-reach') return outOfReach;
  const current = currentWrites(history);
  // Restoring an expired value would only delete the key, which is hardly what the caller expects.
  if (past.kind === 'expired') return hasValue(current) ? past : unchanged;
  const { entries } = past;
  if (!hasValue(entries)) return { kind: hasValue(current) ? 'deleted' : 'unchanged', entries };
  return {
    kind: includes(current, entries) && includes(entries, current) ? 'unchanged' : 'restored',
    entries,
  };
}

export function planInRange(history: KeyHistory, undone: UndoneWrites): RangePlan {
  if (undone.deletionsOnly || undone.author !== undefined) return planSelected(history, undone);
  const plan = planRevert(history, stateAtTime(history, undone.after));
  const isLater = history.spans.some(({ write }) => write.writtenAt >= undone.before);
  return isLater && plan.kind !== 'unchanged' ? changedSince : plan;
}

/** Undoes the latest unbroken run of selected writes, so the key keeps every other write that came before them. */
function planSelected(
  history: KeyHistory,
  { after, before, deletionsOnly, author }: UndoneWrites,
): RangePlan {
  const { spans, reaches, hasCrdt } = history;
  const selected = spans.map(
    ({ write, kind }) =>
      write.writtenAt > after &&
      write.writtenAt < before &&
      (!deletionsOnly || (kind !== 'expired' && write.value === undefined)) &&
      (author === undefined || equalBytes(write.author, author)),
  );
  const isExempt = deletionsOnly && (hasCrdt || hasValue(currentWrites(history)));
  const newest = selected.indexOf(true);
  if (newest < 0) return isExempt || (reaches <= after && !hasCrdt) ? unchanged : outOfReach;
  const end = selected.indexOf(false, newest);
  const oldest = spans.at(end < 0 ? -1 : end - 1)?.write as PastWrite;
  const plan = planRevert(history, stateAtTime(history, oldest.writtenAt - 1));
  return plan.kind !== 'unchanged' && (newest > 0 || isExempt) ? changedSince : plan;
}

function currentWrites({ entries }: KeyHistory): readonly PastWrite[] {
  return entries.filter(({ isCurrent }) => isCurrent);
}

function hasValue(writes: readonly PastWrite[]): boolean {
  return writes.some(({ value }) => value !== undefined);
}

function includes(writes: readonly PastWrite[], wanted: readonly PastWrite[]): boolean {
  return wanted.every(({ value, expiresAt }) =>
    writes.some((one) => one.expiresAt === expiresAt && sameBody(one.value, value)),
  );
}

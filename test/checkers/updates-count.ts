/**
 * Checks CRDT values (docs/develop/data-types.md). An acknowledged update is never lost, an update reported as NOT_APPLIED never
 * counts, and each update is atomic. An update counts exactly once, however often it is retried. A removal
 * clears everything acknowledged before it and nothing after it.
 *
 * The clients are in test/workload/profiles/updater-profile.ts.
 */

import type { Violation } from './history.ts';
import type { Request } from './regional-quorums.ts';

export interface UpdateAttempt {
  readonly bucket: string;
  readonly key: string;
  /** The member to add. If `undefined`, the update removes the counter `removed`. */
  readonly member: string | undefined;
  /** True if a removal affects only what its client has seen. It then leaves a counter that has since changed intact. */
  readonly hasContext: boolean;
  readonly invokedMs: number;
  returnedMs: number;
  /** The attempts that may have been applied. */
  attempts: number;
  /** With regions, the level and region of the latest attempt. */
  request?: Request | undefined;
  /** With regions, the first attempt. */
  first?: (Request & { readonly returnedMs: number }) | undefined;
  outcome: 'done' | 'not-applied' | 'unknown';
}

/** The key's final value. */
export interface Tally {
  readonly count: number;
  readonly up: number;
  readonly removed: number;
  readonly members: ReadonlySet<string>;
}

export function updatesCount(
  { bucket, key }: { readonly bucket: string; readonly key: string },
  updates: readonly UpdateAttempt[],
  { count, up, removed, members }: Tally,
  atMs: number,
): readonly Violation[] {
  const problems: string[] = [];
  const additions = updates.filter(({ member }) => member !== undefined);
  const lost = additions.filter(
    ({ member, outcome }) => outcome === 'done' && !members.has(member as string),
  );
  if (lost.length > 0)
    problems.push(`acknowledged additions are lost: ${lost.map(({ member }) => member).join(', ')}`);
  const possible = new Map(additions.map((addition) => [addition.member, addition]));
  const wrong = [...members].filter(
    (member) => (possible.get(member)?.outcome ?? 'not-applied') === 'not-applied',
  );
  if (wrong.length > 0) problems.push(`additions reported as not applied were counted: ${wrong.join(', ')}`);
  if (count !== up) problems.push(`counters that were updated together differ: ${count} and ${up}`);
  if (count !== members.size) problems.push(`the counter is ${count} after ${members.size} additions`);
  problems.push(...removalProblems(updates, members, removed));
  return problems.map((message) => ({ checker: 'updates-count', message, bucket, key, attempts: [], atMs }));
}

function removalProblems(
  updates: readonly UpdateAttempt[],
  members: ReadonlySet<string>,
  value: number,
): readonly string[] {
  const removals = updates.filter(({ member }) => member === undefined);
  const done = removals.filter(({ outcome, hasContext }) => outcome === 'done' && !hasContext);
  const isAfterAll = ({ invokedMs }: UpdateAttempt): boolean =>
    removals.every(
      ({ outcome, returnedMs }) =>
        outcome === 'not-applied' || (outcome === 'done' && returnedMs < invokedMs),
    );
  const isBeforeOne = (addition: UpdateAttempt): boolean =>
    addition.outcome === 'done' &&
    done.some((removal) => addition.returnedMs < removal.invokedMs && overlap(addition, removal));
  const additions = updates.filter(({ member }) => member !== undefined && members.has(member));
  const least = additions.filter(isAfterAll).length;
  const most = additions.filter((addition) => !isBeforeOne(addition)).length;
  if (value >= least && value <= most) return [];
  return [`the removed counter is ${value}, but must be from ${least} to ${most}`];
}

/** Returns true if the quorums of two updates must share a replica. A retry may have been resolved to another region's attempt. */
function overlap(addition: UpdateAttempt, removal: UpdateAttempt): boolean {
  const [a, b] = [addition.request, removal.request];
  if (a === undefined || b === undefined) return true;
  if (a.level === 'each-quorum' || b.level === 'each-quorum') return true;
  return a.level === b.level && (a.level === 'quorum' || (a.region === b.region && removal.attempts === 1));
}

/**
 * CRDT values (docs/develop/data-types.md): an acknowledged update is never lost, one that was reported as NOT_APPLIED never counts,
 * and the changes of one update are made together or not at all. An update without retries counts exactly once, and one with retries at most
 * once for each attempt. A removal takes away what was acknowledged before it, and nothing that came after it.
 *
 * The clients are those of test/workload/profiles/updater-profile.ts.
 */

import type { Violation } from './history.ts';

export interface UpdateAttempt {
  readonly bucket: string;
  readonly key: string;
  /** What it adds. `undefined`: it removes the counter `removed`. */
  readonly member: string | undefined;
  /** Of a removal: it affects only what its client has seen, and a counter that has changed since not at all. */
  readonly hasContext: boolean;
  readonly invokedMs: number;
  returnedMs: number;
  attempts: number;
  outcome: 'done' | 'not-applied' | 'unknown';
}

/** What the key holds in the end. Absent: nothing. */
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
  if (wrong.length > 0) problems.push(`additions count that were not applied: ${wrong.join(', ')}`);
  if (count !== up) problems.push(`of changes that were made together, ${count} and ${up} count`);
  const repeats = [...members].reduce((sum, member) => sum + (possible.get(member)?.attempts ?? 1) - 1, 0);
  if (count < members.size || count > members.size + repeats)
    problems.push(
      `the counter is ${count} after ${members.size} additions with ${repeats} repeated attempts`,
    );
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
  const isBeforeOne = ({ outcome, returnedMs }: UpdateAttempt): boolean =>
    outcome === 'done' && done.some(({ invokedMs }) => returnedMs < invokedMs);
  const additions = updates.filter(({ member }) => member !== undefined && members.has(member));
  const least = additions.filter(isAfterAll).length;
  // A removal has seen the attempt that was answered before it, and perhaps none of those that were repeated: a replica that was away has them.
  const most = additions.reduce(
    (sum, addition) => sum + addition.attempts - (isBeforeOne(addition) ? 1 : 0),
    0,
  );
  if (value >= least && value <= most) return [];
  return [`the counter that was removed is ${value}, and must be from ${least} to ${most}`];
}

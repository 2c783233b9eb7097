/**
 * Checks that the operations on each key of a linearizable bucket are linearizable. This includes conditions: a rejected write
 * returns the state in which its condition was false.
 *
 * Revisions must also be unique and increasing, because fencing tokens rely on that.
 *
 * A write with an unknown outcome may take effect later or never. The same applies to the deletion of an expired value.
 */

import type { Violation } from './history.ts';
import { checkLinearizable, type SequentialModel, type TimedOperation } from './linearizability.ts';

const name = 'linearizable';

/** The number of the write whose value the key holds, starting at 1. Zero means that the key is absent. */
export type KeyState = number;

export type KeyTest =
  | { readonly kind: 'absent' | 'present' }
  /** The key has a revision that it never reported, such as another key's. This is always false, even if the key is absent. */
  | { readonly kind: 'foreign' }
  /** The key has not been written since a client saw this state. */
  | { readonly kind: 'unchanged'; readonly since: KeyState };

/** One request, including its retries. */
export interface KeyAttempt {
  readonly bucket: string;
  readonly key: string;
  readonly client: string;
  readonly kind: 'read' | 'put' | 'delete' | 'touch';
  /** The state after a put. */
  readonly write: KeyState;
  readonly test: KeyTest | undefined;
  readonly ttlMs: number | undefined;
  readonly invokedMs: number;
  returnedMs: number;
  /** `shows` is the result of a read, or the state in which a write was rejected. */
  outcome:
    | { readonly kind: 'unknown' | 'not-applied' }
    | { readonly kind: 'applied'; readonly revision: number }
    | { readonly kind: 'shows'; readonly state: KeyState };
}

type Operation = Pick<KeyAttempt, 'kind' | 'write' | 'test'> & {
  /** `undefined` if the write was applied or may have been. */
  readonly shown: KeyState | undefined;
  /** True for the expiry of a TTL that a touch has set, which can delete only a value that was touched. */
  readonly needsTouch?: boolean;
};

/** The model adds this to the state of a value that has been touched. */
const touched = 0.5;

/** The sequential specification of one key. */
export const linearizableKey: SequentialModel<KeyState, Operation> = {
  init: 0,
  step: (before, { kind, write, test, shown, needsTouch }) => {
    const state = Math.floor(before);
    if (needsTouch === true && before === state) return undefined;
    if (kind === 'read') return shown === state ? before : undefined;
    if (shown !== undefined) {
      // A condition on an absent key may fail even though the key is still absent, because deleting other keys raises its revision.
      const mayReject = !holds(state, test) || (test?.kind === 'unchanged' && test.since === 0);
      return mayReject && shown === state ? before : undefined;
    }
    if (!holds(state, test)) return undefined;
    return kind === 'put' ? write : kind === 'delete' ? 0 : state + touched;
  },
  equal: (a, b) => a === b,
  hash: (state) => 2 * state,
};

function holds(state: KeyState, test: KeyTest | undefined): boolean {
  switch (test?.kind) {
    case undefined:
      return true;
    case 'absent':
      return state === 0;
    case 'present':
      return state !== 0;
    case 'foreign':
      return false;
    case 'unchanged':
      return state === test.since;
  }
}

/** The search limit for one key. Beyond it, the result is undecided. */
const stepsMax = 2_000_000;

/** `clockErrorMs` is how early a value may appear to expire. */
export function linearizableKeys(
  attempts: readonly KeyAttempt[],
  clockErrorMs: number,
): readonly Violation[] {
  return checkLinearizableKeys(attempts, clockErrorMs).violations;
}

/** Like `linearizableKeys`, but also returns the number of undecided keys. */
export function checkLinearizableKeys(
  attempts: readonly KeyAttempt[],
  clockErrorMs: number,
): { readonly violations: readonly Violation[]; readonly undecided: number } {
  const violations: Violation[] = [];
  let undecided = 0;
  for (const ofKey of Map.groupBy(attempts, ({ bucket, key }) => `${bucket}/${key}`).values()) {
    violations.push(...unorderedRevisions(ofKey));
    const found = unexplained(ofKey, clockErrorMs);
    if (found === 'undecided') undecided++;
    else violations.push(...found);
  }
  return { violations, undecided };
}

function unexplained(
  attempts: readonly KeyAttempt[],
  clockErrorMs: number,
): readonly Violation[] | 'undecided' {
  const operations: TimedOperation<Operation>[] = [];
  const behind: KeyAttempt[] = [];
  for (const attempt of attempts) {
    const { kind, write, test, outcome, invokedMs, returnedMs, ttlMs } = attempt;
    if (outcome.kind === 'not-applied' || (kind === 'read' && outcome.kind !== 'shows')) continue;
    const shown = outcome.kind === 'shows' ? outcome.state : undefined;
    const returnMs = outcome.kind === 'unknown' ? Number.POSITIVE_INFINITY : returnedMs;
    operations.push({ op: { kind, write, test, shown }, callMs: invokedMs, returnMs });
    behind.push(attempt);
    if (ttlMs === undefined || (kind === 'touch' && shown !== undefined)) continue;
    const expiry: Operation = {
      kind: 'delete',
      write: 0,
      test: kind === 'put' ? { kind: 'unchanged', since: write } : undefined,
      shown: undefined,
      needsTouch: kind === 'touch',
    };
    const callMs = invokedMs + Math.max(0, ttlMs - clockErrorMs);
    operations.push({ op: expiry, callMs, returnMs: Number.POSITIVE_INFINITY });
    behind.push(attempt);
  }
  const verdict = checkLinearizable(linearizableKey, operations, { stepsMax });
  if (verdict.kind === 'undecided') return verdict.kind;
  if (verdict.kind !== 'violated') return [];
  const blocked = behind[verdict.blocked] as KeyAttempt;
  return [violationOf(blocked, `no order of the operations explains ${textOf(blocked)}`)];
}

function unorderedRevisions(attempts: readonly KeyAttempt[]): readonly Violation[] {
  const writes = attempts.flatMap((attempt) =>
    attempt.outcome.kind === 'applied' && attempt.kind !== 'touch'
      ? [{ attempt, revision: attempt.outcome.revision }]
      : [],
  );
  const byRevision = Map.groupBy(writes, ({ revision }) => revision);
  const violations: Violation[] = [];
  for (const [revision, same] of byRevision) {
    const [one, other] = same;
    if (one === undefined || other === undefined) continue;
    const message = `${textOf(one.attempt)} and ${textOf(other.attempt)} have the same revision ${revision}`;
    violations.push(violationOf(other.attempt, message));
  }
  const ended = [...writes].sort((a, b) => a.attempt.returnedMs - b.attempt.returnedMs);
  const begun = [...writes].sort((a, b) => a.attempt.invokedMs - b.attempt.invokedMs);
  let greatest: (typeof writes)[number] | undefined;
  let next = 0;
  for (const write of begun) {
    for (; (ended[next]?.attempt.returnedMs ?? Number.POSITIVE_INFINITY) < write.attempt.invokedMs; next++) {
      const before = ended[next] as (typeof writes)[number];
      if (greatest === undefined || before.revision > greatest.revision) greatest = before;
    }
    if (greatest === undefined || greatest.revision < write.revision) continue;
    const message = `${textOf(write.attempt)} has revision ${write.revision}, less than the ${greatest.revision} of ${textOf(greatest.attempt)} before it`;
    violations.push(violationOf(write.attempt, message));
  }
  return violations;
}

function textOf({ client, kind, write, test, outcome, invokedMs, returnedMs }: KeyAttempt): string {
  const what = kind === 'put' ? `put ${write}` : kind;
  const condition =
    test === undefined ? '' : ` if ${test.kind === 'unchanged' ? `still ${test.since}` : test.kind}`;
  const shows = outcome.kind === 'shows' ? `shows ${outcome.state}` : outcome.kind;
  return `${what}${condition} of ${client} (${Math.round(invokedMs)} to ${Math.round(returnedMs)} ms, ${shows})`;
}

function violationOf({ bucket, key, returnedMs }: KeyAttempt, message: string): Violation {
  return { checker: name, message, bucket, key, attempts: [], atMs: returnedMs };
}

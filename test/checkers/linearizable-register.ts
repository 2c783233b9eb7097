/**
 * Checks that a key with a single writer is a linearizable register. QUORUM writes and QUORUM reads with blocking read repair
 * implement the algorithm of Attiya, Bar-Noy and Dolev ("Sharing Memory Robustly in Message-Passing Systems", 1995).
 *
 * The guarantee applies if the bucket keeps siblings and one client writes the key sequentially, always with its latest context and
 * at a quorum or higher. The register's value is the newest write that the read's context covers. The read must return that write,
 * unless it is a deletion or has a TTL. Older writes may remain as siblings, for example when a write with an unknown outcome
 * arrives late, but they don't count as the value.
 *
 * A write with an unknown outcome may take effect later or never. The attempts of a logical write form one operation, from the
 * first call to the first acknowledgment. Writes reported as not applied and reads below a quorum are ignored.
 *
 * Not checked: blind writes, keys whose replicas lost any data (quorums may then not intersect, see `quorum-reads-never-go-back`),
 * and keys with a write whose outcome and dot are unknown, unless that write was never seen. If the search reaches its limit, the
 * key is `undecided`, which `registerCounts` counts but is not a violation.
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { withCollected } from './collected.ts';
import { lossesOfReplicas } from './copies-left.ts';
import type { Attempt, KeyHistory, RunHistory, SeenContext, Violation, WriteAttempt } from './history.ts';
import { seenCovers } from './history.ts';
import { type DoneRead, type KnownVersions, knownVersions } from './known-versions.ts';
import { checkLinearizable, type SequentialModel, type TimedOperation } from './linearizability.ts';
import { isLocal, isQuorum } from './regional-quorums.ts';

const name = 'linearizable-register';

/** `position` is that of the newest write, or 0 if nothing was written. */
type RegisterOperation = { readonly kind: 'write' | 'read'; readonly position: number };

export const register: SequentialModel<number, RegisterOperation> = {
  init: 0,
  step: (state, { kind, position }) => {
    if (kind === 'write') return position;
    return state === position ? state : undefined;
  },
  equal: (a, b) => a === b,
  hash: (state) => state,
};

export type RegisterAssessment =
  | { readonly kind: 'not-applicable'; readonly why: string }
  | { readonly kind: 'linearizable' }
  | { readonly kind: 'undecided'; readonly steps: number }
  | { readonly kind: 'violated'; readonly violation: Violation };

/** The search limit for one key. Beyond it, the result is undecided. */
const stepsMax = 200_000;

export function linearizableRegister(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const assessment = checkRegister(key, run);
  return assessment.kind === 'violated' ? [assessment.violation] : [];
}

/** Counts the keys that were checked as registers and those that were undecided. */
export function registerCounts(run: RunHistory): {
  readonly checked: number;
  readonly undecided: number;
  readonly notApplicable: number;
} {
  let checked = 0;
  let undecided = 0;
  let notApplicable = 0;
  for (const key of run.keys) {
    const { kind } = checkRegister(key, run);
    if (kind === 'not-applicable') notApplicable++;
    else if (kind === 'undecided') undecided++;
    else checked++;
  }
  return { checked, undecided, notApplicable };
}

const evaluated = new WeakMap<KeyHistory, RegisterAssessment>();

export function checkRegister(key: KeyHistory, run: RunHistory): RegisterAssessment {
  const before = evaluated.get(key);
  if (before !== undefined) return before;
  const assessment = check(key, run);
  evaluated.set(key, assessment);
  return assessment;
}

interface OrderedWrite {
  readonly attempts: readonly WriteAttempt[];
  readonly position: number;
  readonly callMs: number;
  /** The time of the first acknowledgment. */
  readonly returnMs: number;
}

function check(key: KeyHistory, run: RunHistory): RegisterAssessment {
  if (key.conflictPolicy !== 'siblings')
    return { kind: 'not-applicable', why: 'the bucket uses last-write-wins' };
  if (lossesOfReplicas(key, run).length > 0) return { kind: 'not-applicable', why: 'a replica lost data' };
  const known = knownVersions(key);
  const writes = orderOf(known, key);
  if (typeof writes === 'string') return { kind: 'not-applicable', why: writes };

  if (!haveCommonQuorums(key)) return { kind: 'not-applicable', why: 'its quorums do not overlap' };

  const operations: TimedOperation<RegisterOperation>[] = [];
  const behind: { readonly write?: OrderedWrite; readonly read?: DoneRead }[] = [];
  const positionsRead = new Set<number>();
  for (const read of known.doneReads) {
    if (!sharesQuorums(key, read)) continue;
    if (!isQuorum(key, read)) continue;
    const context = withCollected(key, read.outcome.context, read.returnedMs);
    const position = newestSeen(known, writes, read, context);
    positionsRead.add(position);
    operations.push({ op: { kind: 'read', position }, callMs: read.invokedMs, returnMs: read.returnedMs });
    behind.push({ read });
  }
  if (operations.length === 0) return { kind: 'not-applicable', why: 'it is never read at a quorum' };
  for (const write of writes) {
    // A write with an unknown outcome that was never read can be assumed not to have happened.
    if (write.returnMs === Number.POSITIVE_INFINITY && !positionsRead.has(write.position)) continue;
    const { position, callMs, returnMs } = write;
    operations.push({ op: { kind: 'write', position }, callMs, returnMs });
    behind.push({ write });
  }

  const verdict = checkLinearizable(register, operations, { stepsMax });
  switch (verdict.kind) {
    case 'linearizable':
      return verdict;
    case 'undecided':
      return verdict;
    case 'violated': {
      const { read, write } = behind[verdict.blocked] ?? {};
      const attempts = read === undefined ? (write?.attempts ?? []) : [read];
      const position = operations[verdict.blocked]?.op.position ?? 0;
      const newest = writes.find((one) => one.position === position)?.attempts[0];
      const none = position < 0 ? 'covered by its context, but not shown' : 'nothing';
      const value = newest === undefined ? none : attemptText(newest);
      const [blocked] = attempts;
      const what = blocked === undefined ? 'the operations' : attemptText(blocked);
      const message =
        read === undefined
          ? `no order of the operations is valid: ${what} returned, but conflicts with the surrounding reads`
          : `no order of the operations explains ${what}, whose newest write is ${value}`;
      const involved = newest === undefined ? attempts : [...attempts, newest];
      return {
        kind: 'violated',
        violation: violationOf(name, key, involved, blocked?.returnedMs ?? run.endedMs, message),
      };
    }
  }
}

/** Returns true unless the key's writes mix kinds of quorums, such as the local quorums of two regions. */
function haveCommonQuorums(key: KeyHistory): boolean {
  return knownVersions(key).writes.every((write) => sharesQuorums(key, write));
}

/** Returns true if the attempt uses the same kind of quorum as the key's first write. Without regions, there is only one kind. */
function sharesQuorums(key: KeyHistory, attempt: Attempt): boolean {
  const kindOf = ({ level, region }: Attempt): string =>
    isLocal(level) ? `local ${region}` : level === 'each-quorum' ? level : 'global';
  return key.placements === undefined || kindOf(attempt) === kindOf(knownVersions(key).writes[0] ?? attempt);
}

/** Returns the logical writes in the writer's order, or the reason why there is no such order. */
function orderOf(known: KnownVersions, key: KeyHistory): readonly OrderedWrite[] | string {
  const ordered: OrderedWrite[] = [];
  let client: string | undefined;
  /** When the writer's previous writes had all returned. */
  let lastEndMs = 0;
  for (const attempts of known.attemptsOf.values()) {
    let returnMs = Number.POSITIVE_INFINITY;
    let endMs = 0;
    let happened = false;
    for (const attempt of attempts) {
      client ??= attempt.client;
      if (attempt.client !== client) return 'it has several writers';
      // A client that gets no response eventually gives up, which leaves an unknown outcome.
      if (attempt.returnedMs !== Number.POSITIVE_INFINITY) endMs = Math.max(endMs, attempt.returnedMs);
      if (attempt.outcome.kind === 'not-applied') continue;
      if (attempt.action === 'touch') return 'it is touched';
      if (attempt.causality !== 'context') return 'it is written without a context';
      if (attempt.sloppy === true) return 'its writes use fallback nodes';
      if (attempt.level === 'any' || !isQuorum(key, attempt)) return 'it is written below the quorum';
      happened = true;
      if (attempt.outcome.kind === 'done') returnMs = Math.min(returnMs, attempt.returnedMs);
    }
    const callMs = (attempts[0] as WriteAttempt).invokedMs;
    if (lastEndMs > callMs) return 'its writer does not wait for its own writes';
    lastEndMs = Math.max(lastEndMs, endMs);
    if (happened) ordered.push({ attempts, position: ordered.length + 1, callMs, returnMs });
  }
  if (ordered.length === 0) return 'it is never written';
  return ordered;
}

/** Returns the position of the newest write that the read's context covers: 0 if none, or -1 if the read wrongly omits it. */
function newestSeen(
  known: KnownVersions,
  writes: readonly OrderedWrite[],
  { outcome }: DoneRead,
  context: SeenContext,
): number {
  for (let i = writes.length - 1; i >= 0; i--) {
    const { attempts, position } = writes[i] as OrderedWrite;
    const versions = known.byWrite.get((attempts[0] as WriteAttempt).write) ?? [];
    if (!versions.some((version) => seenCovers(context, version.dot))) continue;
    // A later write with an unknown dot may have superseded it.
    if (known.unseen.length > 0 || versions.some((version) => version.mayBeHidden)) return position;
    const isShown = versions.some((version) => outcome.versions.some((shown) => shown.dot === version.dot));
    return isShown ? position : -1;
  }
  return 0;
}

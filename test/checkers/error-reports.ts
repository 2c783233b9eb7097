/**
 * Checks responses against docs/reference/errors.md and ErrorDetail in kindred/v1/types.proto.
 *
 * A failure must have a documented code, reason and outcome. If a gRPC library may have retried the write, it may instead be
 * ABORTED with an unknown outcome and the reason of its last attempt. UNAVAILABLE, INVALID_ARGUMENT, FAILED_PRECONDITION and
 * RESOURCE_EXHAUSTED mean that nothing was applied. DEADLINE_EXCEEDED and ABORTED mean an unknown outcome, except in a few
 * documented cases. A marked retry has an unknown outcome under any code, unless the request itself is invalid. The reason must match the request: for example, RETRY_UNSAFE requires a write without a request ID,
 * and REQUEST_FORGOTTEN requires a marked retry and a replica that has lost data. An unknown
 * outcome is safe to retry if and only if every write that it describes has a request ID. Codes that only the server produces must have a detail.
 * INTERNAL with a detail is always a violation.
 *
 * A success must report the responses that its level requires and the fsyncs that its durability requires. Hints count only at ANY
 * or with sloppy handoff, where each counts for its target replica.
 *
 * Not checked: whether a write reported as not applied really wasn't (`not-applied-never-read`), failures without a detail that a
 * broken connection or the client's deadline could cause, replica counts in failures, and the report of a replayed touch, which
 * covers only one replica.
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { responsesOf } from './copies-left.ts';
import type { Attempt, KeyHistory, ReadAttempt, RunHistory, Violation, WriteAttempt } from './history.ts';
import type { DoneRead, DoneWrite } from './known-versions.ts';
import { responsesNeeded } from './regional-quorums.ts';

const name = 'error-reports';

/** gRPC status codes. */
const code = {
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  resourceExhausted: 8,
  failedPrecondition: 9,
  aborted: 10,
  internal: 13,
  unavailable: 14,
} as const;

/** ErrorReason values from kindred/v1/types.proto. */
const reason = {
  notEnoughReplicas: 1,
  quorumTimeout: 2,
  replicaFailure: 3,
  contextNotReached: 4,
  contextInvalid: 5,
  conflict: 6,
  tooManySiblings: 7,
  requestIdReused: 9,
  tooLarge: 10,
  nodeOverloaded: 13,
  diskFull: 14,
  keyExists: 20,
  invalidRequest: 21,
  bucketUnknown: 22,
  nodeDraining: 23,
  storageFailed: 24,
  retryUnsafe: 25,
  notReady: 28,
  requestForgotten: 30,
  lateWrite: 40,
} as const;

type Outcome = 'not-applied' | 'unknown' | 'read';

interface Row {
  readonly code: number;
  readonly reason: number;
  readonly outcomes: readonly Outcome[];
}

function row(of: number, why: number, ...outcomes: readonly Outcome[]): Row {
  return { code: of, reason: why, outcomes };
}

/** The table in docs/reference/errors.md. */
const table: readonly Row[] = [
  row(code.invalidArgument, reason.invalidRequest, 'not-applied', 'read'),
  row(code.invalidArgument, reason.contextInvalid, 'not-applied', 'read'),
  row(code.invalidArgument, reason.tooLarge, 'not-applied', 'read'),
  row(code.resourceExhausted, reason.tooLarge, 'not-applied', 'read'),
  row(code.invalidArgument, reason.requestIdReused, 'not-applied'),
  row(code.notFound, reason.bucketUnknown, 'not-applied', 'read'),
  row(code.unavailable, reason.notEnoughReplicas, 'not-applied', 'read'),
  row(code.unavailable, reason.nodeDraining, 'not-applied', 'read'),
  row(code.unavailable, reason.lateWrite, 'not-applied'),
  row(code.unavailable, reason.storageFailed, 'not-applied', 'read'),
  row(code.unavailable, reason.contextNotReached, 'not-applied', 'read'),
  row(code.resourceExhausted, reason.nodeOverloaded, 'not-applied', 'read'),
  row(code.resourceExhausted, reason.diskFull, 'not-applied'),
  row(code.failedPrecondition, reason.conflict, 'not-applied', 'read'),
  row(code.failedPrecondition, reason.keyExists, 'not-applied'),
  row(code.failedPrecondition, reason.notReady, 'not-applied'),
  row(code.failedPrecondition, reason.tooManySiblings, 'not-applied'),
  row(code.deadlineExceeded, reason.quorumTimeout, 'not-applied', 'unknown', 'read'),
  row(code.aborted, reason.replicaFailure, 'not-applied', 'unknown', 'read'),
  row(code.aborted, reason.storageFailed, 'unknown'),
  row(code.aborted, reason.diskFull, 'unknown'),
  row(code.aborted, reason.retryUnsafe, 'unknown'),
  row(code.aborted, reason.requestForgotten, 'unknown'),
];

/** The reasons allowed for the last attempt of a write that a gRPC library retried transparently. */
const repeated: ReadonlyMap<number, Row> = new Map(
  table
    .filter((one) => one.outcomes.includes('not-applied'))
    .map((one) => [one.reason, row(code.aborted, one.reason, 'unknown')]),
);

const rows: ReadonlyMap<number, Row> = new Map(table.map((one) => [one.code * 100 + one.reason, one]));

/** Codes that only the server produces, never a gRPC library or a broken connection. */
const neverTheLibrary: ReadonlySet<number> = new Set([
  code.invalidArgument,
  code.notFound,
  code.failedPrecondition,
  code.aborted,
]);

export function errorReports(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const violations: Violation[] = [];
  for (const attempt of key.attempts) {
    const problem =
      attempt.kind === 'write'
        ? (writeProblem(key, attempt) ?? gapProblem(key, attempt, run))
        : readProblem(key, attempt);
    if (problem === undefined) continue;
    violations.push(
      violationOf(name, key, [attempt], attempt.returnedMs, `${attemptText(attempt)}: ${problem}`),
    );
  }
  return violations;
}

function writeProblem(key: KeyHistory, attempt: WriteAttempt): string | undefined {
  const { outcome, requestId, batchLacksId } = attempt;
  const hasIds = requestId !== undefined && batchLacksId !== true;
  switch (outcome.kind) {
    case 'done':
      return writeReportProblem(key, attempt as DoneWrite);
    case 'not-applied':
      return failureProblem(key, attempt, outcome.code, outcome.reason, 'not-applied');
    case 'unknown':
      if (outcome.safeToRetry && !hasIds) {
        return 'its outcome is unknown and it has no request ID, but it is marked safe to retry';
      }
      if (!outcome.safeToRetry && hasIds && outcome.reason !== undefined) {
        return 'it has a request ID, but is marked unsafe to retry';
      }
      return failureProblem(key, attempt, outcome.code, outcome.reason, 'unknown');
  }
}

/** No run overflows a history, and these keys aren't imported, so only a loss can leave a gap. New replicas can inherit it. */
function gapProblem(
  { bucket, key }: KeyHistory,
  { outcome, returnedMs }: WriteAttempt,
  run: RunHistory,
): string | undefined {
  if (outcome.kind !== 'unknown' || outcome.reason !== reason.requestForgotten) return undefined;
  const hasCause = (run.ignoredLosses ?? run.memoryLosses).some(
    ({ atMs, lost, keys }) =>
      atMs <= returnedMs && (lost === 'records' || (keys?.has(`${bucket}/${key}`) ?? true)),
  );
  return hasCause ? undefined : 'REQUEST_FORGOTTEN, but no replica had lost data';
}

function readProblem(key: KeyHistory, attempt: ReadAttempt): string | undefined {
  const { outcome } = attempt;
  return outcome.kind === 'done'
    ? readReportProblem(key, attempt as DoneRead)
    : failureProblem(key, attempt, outcome.code, outcome.reason, 'read');
}

function failureProblem(
  key: KeyHistory,
  attempt: Attempt,
  failed: number,
  why: number | undefined,
  outcome: Outcome,
): string | undefined {
  if (why === undefined) {
    return neverTheLibrary.has(failed)
      ? `failed with code ${failed} and no detail, although only the server returns that code`
      : undefined;
  }
  if (failed === code.internal) return `internal server error: code ${failed}, reason ${why}`;
  const known = rows.get(failed * 100 + why) ?? (failed === code.aborted ? repeated.get(why) : undefined);
  if (known === undefined)
    return `failed with code ${failed} for reason ${why}, which docs/reference/errors.md does not list`;
  if (!outcomesOf(known, attempt, key).includes(outcome)) {
    const said = outcome === 'read' ? 'on a read' : `with the outcome ${outcome}`;
    return `failed with code ${failed} for reason ${why} ${said}, which docs/reference/errors.md does not allow`;
  }
  return misfit(key, attempt, why);
}

/** A marked retry keeps its code and reason, but it is `not-applied` only if every attempt must fail in the same way. */
function outcomesOf(
  { code: failed, reason: why, outcomes }: Row,
  attempt: Attempt,
  { upgradedMs = 0 }: KeyHistory,
): readonly Outcome[] {
  if (attempt.kind === 'read') return outcomes;
  const isResent = attempt.endedBatch === 'resent';
  if (!isResent && (attempt.isRetry !== true || attempt.requestId === undefined)) return outcomes;
  // The previous release doesn't look at the items of a batch that it rejects.
  if (isResent && attempt.invokedMs < upgradedMs) return ['not-applied', 'unknown'];
  // Only the error's field says whether the request is too large, or the key's record.
  if (why === reason.tooLarge) return ['not-applied', 'unknown'];
  // The previous release asks all replicas for an earlier attempt instead. `not-applied-never-read` checks what it concludes.
  if (failed === code.failedPrecondition && attempt.invokedMs < upgradedMs) return ['not-applied', 'unknown'];
  return failed === code.invalidArgument || failed === code.notFound ? outcomes : ['unknown'];
}

/** Describes why the reason can't apply to this request, if it can't. */
function misfit(key: KeyHistory, attempt: Attempt, why: number): string | undefined {
  if (attempt.kind === 'read') {
    const unasked = why === reason.contextNotReached && attempt.minContext === undefined;
    return unasked ? 'CONTEXT_NOT_REACHED, but the read has no min_context' : undefined;
  }
  const { causality, context, action, requestId, isRetry } = attempt;
  const isTouch = action === 'touch';
  switch (why) {
    case reason.keyExists:
      return causality === 'reject' ? undefined : 'KEY_EXISTS, but the write allows an existing key';
    case reason.conflict:
      return isTouch ? undefined : 'CONFLICT, but only a touch requires a single version';
    case reason.contextNotReached:
      return isTouch || (action === 'delete' && isWeak(key, attempt)) || context !== undefined
        ? undefined
        : 'CONTEXT_NOT_REACHED, but it has no context';
    case reason.contextInvalid:
      return isTouch || context !== undefined ? undefined : 'CONTEXT_INVALID, but it has no context';
    case reason.requestIdReused:
      return requestId !== undefined ? undefined : 'REQUEST_ID_REUSED, but it has no request ID';
    case reason.requestForgotten:
      return requestId !== undefined && isRetry === true
        ? undefined
        : 'REQUEST_FORGOTTEN, but it is not a marked retry';
    case reason.retryUnsafe:
      return requestId === undefined ? undefined : 'RETRY_UNSAFE, but it has a request ID';
    case reason.tooManySiblings:
      return key.conflictPolicy === 'siblings' ? undefined : 'TOO_MANY_SIBLINGS in a last-write-wins bucket';
    default:
      return undefined;
  }
}

/** Returns true if the write's own level doesn't make it read a quorum. A delete may need one anyway. */
function isWeak(key: KeyHistory, { level, sloppy }: WriteAttempt): boolean {
  const replicas = ownersMax(key);
  return sloppy === true || 2 * responsesOf(level, replicas) <= replicas;
}

function writeReportProblem(key: KeyHistory, write: DoneWrite): string | undefined {
  const { outcome, action, level, sloppy, durability } = write;
  const { acked, synced, hinted, replayed } = outcome;
  if (action === 'touch' && (replayed || outcome.dot === undefined)) return undefined;
  const owners = ownersMax(key);
  if (acked > owners || synced > acked)
    return `reported ${acked} acknowledgments (${synced} fsynced) from ${owners} replicas`;
  if (hinted > 0 && level !== 'any' && sloppy !== true)
    return `reported ${hinted} hints, which do not count at ${level}`;
  if (level === 'any' && hinted > 0) return undefined;
  if (acked + hinted > owners)
    return `reported ${acked} acknowledgments and ${hinted} hints, but there are only ${owners} replicas`;
  const needed = neededBy(key, write);
  if (acked + hinted < needed)
    return `succeeded with ${acked} acknowledgments and ${hinted} hints, but its level needs ${needed}`;
  const mustSync = durability === 'sync-quorum' ? needed : durability === 'sync-one' ? 1 : 0;
  return synced + hinted < mustSync
    ? `succeeded with ${synced} fsynced replicas and ${hinted} hints, but ${durability} needs ${mustSync}`
    : undefined;
}

function readReportProblem(key: KeyHistory, read: DoneRead): string | undefined {
  // The rows of a scan have no report.
  if (read.node === '') return undefined;
  const { answered: responded, agreed } = read.outcome;
  const owners = ownersMax(key);
  if (responded > owners || agreed > responded)
    return `reported ${responded} responses (${agreed} matching) from ${owners} replicas`;
  const needed = neededBy(key, read);
  return responded < needed
    ? `succeeded with ${responded} responses, but its level needs ${needed}`
    : undefined;
}

function neededBy(key: KeyHistory, attempt: Attempt): number {
  if (key.placements !== undefined) return responsesNeeded(key, attempt);
  return responsesOf(attempt.level, key.replicasLeast ?? key.currentReplicas.length);
}

/** During a membership change, requests go to both the old and the new replicas. */
function ownersMax({ currentReplicas: replicas, formerReplicas = [] }: KeyHistory): number {
  return replicas.length + formerReplicas.length;
}

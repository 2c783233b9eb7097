/**
 * Guarantee 2 (docs/guarantees.md): a write reported as NOT_APPLIED is never read or stored.
 *
 * Every value that is read or stored must come from an attempt that succeeded or had an unknown outcome. A later attempt with the same
 * request ID can account for the value, once it has started. So can an earlier one, unless the rejected attempt was marked as a retry:
 * that rejection covers all earlier attempts ("The outcome of a retry" in docs/reference/errors.md).
 *
 * Deletes have no value and are identified by request ID. Those without an ID are counted instead: each attempt creates at most one
 * version, so unexplained deletions must not outnumber deletes with an unknown outcome. Under last-write-wins, a delete that is stamped again (ADR 4)
 * creates two versions on one replica, and returns only the second.
 *
 * Not checked: touches, which create no version, and deletes if there is no disk observer.
 */

import { attemptsText, attemptText, violationOf } from './attempt-text.ts';
import type { DotName, KeyHistory, ReadAttempt, RunHistory, Violation, WriteAttempt } from './history.ts';
import { type KnownVersions, knownVersions } from './known-versions.ts';

const name = 'not-applied-never-read';

/** Evidence that a write took effect. */
interface Sighting {
  readonly value: string | undefined;
  readonly requestId?: string | undefined;
  readonly atMs: number;
  readonly where: () => string;
  readonly read?: ReadAttempt;
}

export function notAppliedNeverRead(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const known = knownVersions(key);
  const rejected = known.writes.filter((write) => write.outcome.kind === 'not-applied');
  const sightings = rejected.length === 0 ? [] : sightingsOf(key, run, known);
  const violations: Violation[] = [];
  for (const attempts of Map.groupBy(rejected, ({ write }) => write).values()) {
    for (const attempt of attempts) {
      const first = sightings.find(
        ({ value, requestId }) =>
          (value !== undefined && value === attempt.value) ||
          (requestId !== undefined && requestId === attempt.requestId),
      );
      if (first === undefined || isExplained(key, attempt, first)) continue;
      const message = `${attemptsText([attempt])} was reported as not applied (${attemptText(attempt)}), but ${first.where()}`;
      const evidence = [...(known.attemptsOf.get(attempt.write) ?? []), ...(first.read ? [first.read] : [])];
      violations.push(violationOf(name, key, evidence, first.atMs, message));
      break;
    }
  }
  if (run.omniscient) countDeletions(key, known, violations);
  return violations;
}

/** Returns the sightings of all versions, oldest first. */
function sightingsOf(key: KeyHistory, run: RunHistory, known: KnownVersions): readonly Sighting[] {
  const stored = key.witnessed.map(({ value, requestId, dot, node, atMs }): Sighting => {
    return {
      value,
      requestId,
      atMs,
      where: () => `${node} stored it at ${atMs} ms as ${dot}`,
    };
  });
  const shown = known.doneReads.flatMap((read) =>
    read.outcome.versions.map(({ value, dot }): Sighting => {
      return { value, atMs: read.returnedMs, read, where: () => `${attemptText(read)} shows it as ${dot}` };
    }),
  );
  const kept = key.replicas.flatMap(({ node, versions }) =>
    versions.map(({ value, dot }): Sighting => {
      return { value, atMs: run.endedMs, where: () => `${node} holds it at the end as ${dot}` };
    }),
  );
  return [...stored, ...shown, ...kept].sort((a, b) => a.atMs - b.atMs);
}

/** Returns true if another attempt of the same write accounts for its first sighting, and the rejection didn't rule that attempt out. */
function isExplained(key: KeyHistory, rejected: WriteAttempt, first: Sighting): boolean {
  const sources = (knownVersions(key).attemptsOf.get(rejected.write) ?? []).filter(
    ({ outcome, value, invokedMs }) =>
      outcome.kind !== 'not-applied' && value === rejected.value && invokedMs <= first.atMs,
  );
  if (sources.length === 0) return false;
  return rejected.isRetry !== true || sources.some(({ id }) => id > rejected.id);
}

function countDeletions(key: KeyHistory, known: KnownVersions, violations: Violation[]): void {
  const unexplained = new Map<DotName, number>();
  for (const { dot, value, expiresAtMicros, atMs } of key.witnessed) {
    if (value !== undefined || expiresAtMicros !== undefined || unexplained.has(dot)) continue;
    unexplained.set(dot, atMs);
  }
  if (unexplained.size === 0) return;
  const deletes = known.writes.filter(({ action }) => action === 'delete');
  const mayRestamp = key.conflictPolicy === 'last-write-wins';
  const returned = deletes.flatMap(({ outcome, invokedMs, returnedMs }) =>
    outcome.kind === 'done' && outcome.dot !== undefined ? { dot: outcome.dot, invokedMs, returnedMs } : [],
  );
  for (const { dot } of returned) unexplained.delete(dot);
  for (const { dot, invokedMs, returnedMs } of mayRestamp ? returned : []) {
    const first = [...unexplained].find(
      ([other, atMs]) => other.split('/')[0] === dot.split('/')[0] && atMs >= invokedMs && atMs <= returnedMs,
    );
    if (first !== undefined) unexplained.delete(first[0]);
  }
  const possible = deletes.filter(({ outcome }) => outcome.kind === 'unknown').length;
  if (unexplained.size <= possible * (mayRestamp ? 2 : 1)) return;
  const rejected = known.writes.filter((w) => w.action === 'delete' && w.outcome.kind === 'not-applied');
  const atMs = Math.max(...unexplained.values());
  const dots = [...unexplained.keys()].join(', ');
  const message = `the deletions ${dots} were stored, but no delete returned their dots and only ${possible} have an unknown outcome, so a delete reported as not applied took effect (${rejected.length === 0 ? 'no such delete was sent' : attemptsText(rejected)})`;
  violations.push(violationOf(name, key, rejected, atMs, message));
}

/**
 * Guarantee 2 (docs/guarantees.md): a write reported as NOT_APPLIED is never read or stored.
 *
 * Every value that is read or stored must come from an attempt that succeeded or had an unknown outcome. NOT_APPLIED describes one
 * attempt only, so another attempt with the same request ID can account for the value. Deletes and touches have no value and are
 * identified by request ID. Deletes without an ID are counted instead: each attempt creates at most one version, so unexplained
 * deletions must not outnumber deletes with an unknown outcome. Under last-write-wins, a delete that is stamped again (ADR 4)
 * creates two versions on one replica, and returns only the second.
 *
 * Not checked: touches without a request ID, and any write without a value if there is no disk observer.
 */

import { attemptsText, attemptText, violationOf } from './attempt-text.ts';
import type { DotName, KeyHistory, ReadAttempt, RunHistory, Violation, WriteAttempt } from './history.ts';
import { type KnownVersions, knownVersions } from './known-versions.ts';

const name = 'not-applied-never-read';

export function notAppliedNeverRead(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const known = knownVersions(key);
  const rejected = known.writes.filter((write) => write.outcome.kind === 'not-applied');
  const violations: Violation[] = [];
  if (rejected.length > 0) {
    const byValue = new Map<string, WriteAttempt[]>();
    const byRequest = new Map<string, WriteAttempt[]>();
    for (const write of rejected) {
      if (mayHaveHappened(known, write)) continue;
      if (write.value !== undefined) push(byValue, write.value, write);
      if (write.requestId !== undefined) push(byRequest, write.requestId, write);
    }
    const reported = new Set<WriteAttempt>();
    const report = (
      attempts: readonly WriteAttempt[] | undefined,
      where: string,
      atMs: number,
      read?: ReadAttempt,
    ): void => {
      const [first] = attempts ?? [];
      if (attempts === undefined || first === undefined || reported.has(first)) return;
      reported.add(first);
      const message = `${attemptsText(attempts)} ${attempts.length === 1 ? 'was' : 'were'} reported as not applied (${attemptText(first)}), but ${where}`;
      violations.push(
        violationOf(name, key, read === undefined ? attempts : [...attempts, read], atMs, message),
      );
    };
    for (const read of known.doneReads) {
      for (const { value, dot } of read.outcome.versions) {
        if (value !== undefined)
          report(byValue.get(value), `${attemptText(read)} shows it as ${dot}`, read.returnedMs, read);
      }
    }
    for (const { value, requestId, dot, node, atMs } of key.witnessed) {
      const where = `${node} stored it at ${atMs} ms as ${dot}`;
      if (value !== undefined) report(byValue.get(value), where, atMs);
      if (requestId !== undefined) report(byRequest.get(requestId), where, atMs);
    }
    for (const { versions, node } of key.replicas) {
      for (const { value, dot } of versions) {
        if (value !== undefined)
          report(byValue.get(value), `${node} holds it at the end as ${dot}`, run.endedMs);
      }
    }
  }
  if (run.omniscient) countDeletions(key, known, violations);
  return violations;
}

/** Returns true if another attempt of the same write, with the same content, may have been applied. */
function mayHaveHappened(known: KnownVersions, rejected: WriteAttempt): boolean {
  const attempts = known.attemptsOf.get(rejected.write) ?? [];
  return attempts.some((other) => other.outcome.kind !== 'not-applied' && other.value === rejected.value);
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

function push<V>(map: Map<string, V[]>, key: string, value: V): void {
  const list = map.get(key);
  if (list === undefined) map.set(key, [value]);
  else list.push(value);
}

/**
 * Checks that a write retried with the same request ID is applied once (docs/develop/retries.md). No response may contain two
 * versions of one request (docs/internals/causality.md, "Request ids"). A record may hold several, because the next write with a
 * context supersedes them all. Only a request that was sent more than once may be reported as replayed.
 *
 * Not checked: touches, unless there is a disk observer, because they carry another write's value.
 */

import { attemptsText, attemptText, violationOf } from './attempt-text.ts';
import type { KeyHistory, SeenVersion, Violation } from './history.ts';
import { type KnownVersions, knownVersions } from './known-versions.ts';

export function requestCountsOnce(key: KeyHistory): readonly Violation[] {
  const violations: Violation[] = [];
  const known = knownVersions(key);
  for (const write of known.doneWrites) {
    const others = (known.attemptsOf.get(write.write) ?? []).filter(
      ({ invokedMs }) => invokedMs <= write.returnedMs,
    );
    if (!write.outcome.replayed || others.length > 1) continue;
    const message = `${attemptText(write)} was sent once, but its response says that it was replayed`;
    violations.push(violationOf('request-counts-once', key, [write], write.returnedMs, message));
  }
  for (const read of known.doneReads) {
    for (const [write, attempted] of requestsShownTwice(known, read.outcome.versions)) {
      const attempts = known.attemptsOf.get(write) ?? [];
      const dots = attempted.map((version) => version.dot).join(' and ');
      const message = `${attemptsText(attempts)} are one request, but ${attemptText(read)} shows it twice, as ${dots}`;
      violations.push(violationOf('request-counts-once', key, [...attempts, read], read.returnedMs, message));
    }
  }
  return violations;
}

/** Finds the requests that appear more than once in a read. */
function requestsShownTwice(
  known: KnownVersions,
  versions: readonly SeenVersion[],
): readonly (readonly [number, readonly SeenVersion[]])[] {
  if (versions.length < 2) return [];
  const byWrite = new Map<number, SeenVersion[]>();
  for (const version of versions) {
    const write = known.byDot.get(version.dot)?.write;
    if (write === undefined || known.attemptsOf.get(write)?.[0]?.requestId === undefined) continue;
    const list = byWrite.get(write);
    if (list === undefined) byWrite.set(write, [version]);
    else list.push(version);
  }
  return [...byWrite].filter(([, attempted]) => attempted.length > 1);
}

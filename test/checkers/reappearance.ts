/**
 * Finds superseded versions that reappear, for `superseded-stays-superseded` and `deleted-stays-deleted`.
 *
 * A read that starts after a write's acknowledgment and intersects its replicas (later-reads.ts) must not return a version that the
 * write had seen. At the end of the run, no replica may hold such a version, whatever the write's level. One surviving copy of the
 * write is enough, because replicas exchange whole records. Duplicates of a superseded request must be gone too. The same
 * rules apply under last-write-wins, where a write is later than everything it has seen (ADR 4).
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { ClockFloor, partsOf } from './clock-floor.ts';
import { copiesOf, lossesOfReplicas } from './copies-left.ts';
import type { Attempt, KeyHistory, RunHistory, SeenVersion, Violation, WitnessedVersion } from './history.ts';
import { type DoneWrite, knownVersions, supersededBy } from './known-versions.ts';
import { checkLaterReads, type Source } from './later-reads.ts';
import { copiesKept } from './regional-quorums.ts';

export function reappearances(
  checker: string,
  key: KeyHistory,
  run: RunHistory,
  isChecked: (write: DoneWrite) => boolean,
): readonly Violation[] {
  const violations: Violation[] = [];
  const known = knownVersions(key);
  const sources: Source[] = [];
  for (const write of known.doneWrites) {
    if (!isChecked(write)) continue;
    const seen = supersededBy(write);
    if (seen === undefined || (seen.clock.length === 0 && seen.dots.length === 0)) continue;
    sources.push({ attempt: write, copies: copiesOf(key, write), clock: seen.clock, dots: seen.dots });
  }
  if (sources.length === 0) return violations;

  checkLaterReads(key, run, sources, (read, floor) => {
    for (const { dot, value } of read.outcome.versions) {
      const write = floor.sourceOf(dot, partsOf(dot));
      if (write === undefined) continue;
      const message = `${attemptText(write)} superseded ${dot}${valueText(value)}, but ${attemptText(read)} shows it again`;
      violations.push(violationOf(checker, key, [write, read], read.returnedMs, message));
    }
  });

  const left = new ClockFloor<Attempt>();
  const losses = lossesOfReplicas(key, run);
  for (const { attempt, copies, clock, dots } of sources) {
    if (copiesKept(key, losses, { attempt, copies }, run.endedMs) === 0) continue;
    left.raise(clock, attempt);
    for (const dot of dots) left.addDot(dot, attempt);
  }
  // Check identical replicas only once.
  const nodes = new Map<string, { readonly nodes: string[]; readonly versions: readonly SeenVersion[] }>();
  for (const { node, record, versions } of key.replicas) {
    const same = nodes.get(record ?? '');
    if (same === undefined) nodes.set(record ?? '', { nodes: [node], versions });
    else same.nodes.push(node);
  }
  for (const { nodes: holders, versions } of nodes.values()) {
    for (const version of versions) {
      const duplicates = duplicatesOf(version, key);
      for (const dot of [version.dot, ...duplicates.map((duplicate) => duplicate.dot)]) {
        const write = left.sourceOf(dot, partsOf(dot));
        if (write === undefined) continue;
        const what = dot === version.dot ? 'it' : `its duplicate ${version.dot}`;
        const message = `${attemptText(write)} superseded ${dot}${valueText(version.value)}, but ${holders.join(', ')} hold ${what} at the end`;
        violations.push(violationOf(checker, key, [write], run.endedMs, message));
        break;
      }
    }
  }
  return violations;
}

/** Returns the other versions of this version's request. */
function duplicatesOf({ dot }: SeenVersion, { witnessed }: KeyHistory): readonly WitnessedVersion[] {
  const requestId = witnessed.find((version) => version.dot === dot)?.requestId;
  if (requestId === undefined) return [];
  return witnessed.filter((other) => other.requestId === requestId && other.dot !== dot);
}

function valueText(value: string | undefined): string {
  return value === undefined ? '' : ` ("${value}")`;
}

/**
 * What an acknowledged write superseded and is shown nevertheless: the mechanism behind `superseded-stays-superseded` and
 * `deleted-stays-deleted`.
 *
 * A read that began after the acknowledgement, and asked so many replicas that it met one that acknowledged (later-reads.ts),
 * must not show what the write had seen. At rest nothing of it may be left on any home, whatever the level of the write:
 * one surviving copy is enough, because replicas exchange whole records. The same is demanded there of the twins of what was
 * superseded, which are other attempts at the same request, if the replica that had seen the superseded one has run ever since. In buckets where the last write wins the same
 * holds: a write is later than all that it has seen (ADR 4).
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { ClockFloor, partsOf } from './clock-floor.ts';
import { copiesLeft, copiesOf, lossesOfReplicas } from './copies-left.ts';
import type {
  Attempt,
  ClockEntries,
  DotName,
  KeyHistory,
  RunHistory,
  SeenVersion,
  Violation,
} from './history.ts';
import { type DoneWrite, knownVersions, supersededBy } from './known-versions.ts';
import { checkLaterReads, type Source } from './later-reads.ts';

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
    if (copiesLeft(losses, key.homes.length, copies, attempt.invokedMs, run.endedMs) === 0) continue;
    left.raise(clock, attempt);
    for (const dot of dots) left.addDot(dot, attempt);
  }
  // Homes that hold the same are looked at once.
  const nodes = new Map<string, { readonly nodes: string[]; readonly versions: readonly SeenVersion[] }>();
  for (const { node, record, versions } of key.replicas) {
    const same = nodes.get(record ?? '');
    if (same === undefined) nodes.set(record ?? '', { nodes: [node], versions });
    else same.nodes.push(node);
  }
  for (const { nodes: holders, versions } of nodes.values()) {
    for (const version of versions) {
      for (const dot of [version.dot, ...rememberedDuplicates(version, key, run)]) {
        const write = left.sourceOf(dot, partsOf(dot));
        if (write === undefined) continue;
        const what = dot === version.dot ? 'it' : `its twin ${version.dot}`;
        const message = `${attemptText(write)} superseded ${dot}${valueText(version.value)}, but ${holders.join(', ')} hold ${what} at rest`;
        violations.push(violationOf(checker, key, [write], run.endedMs, message));
        break;
      }
    }
  }
  return violations;
}

/** Other attempts at the version's request that had seen the same, and that some replica remembers. */
function rememberedDuplicates(
  { dot, clock }: SeenVersion,
  { witnessed, conflictPolicy, homes: replicas }: KeyHistory,
  { startedMs }: RunHistory,
): readonly DotName[] {
  const requestId = witnessed.find((version) => version.dot === dot)?.requestId;
  if (requestId === undefined || startedMs === undefined || conflictPolicy !== 'siblings') return [];
  // A home that remembers no attempts keeps one of them, and gives it back to the others.
  if (!replicas.every((replica) => startedMs.has(replica))) return [];
  const duplicates = witnessed.filter(
    (other) =>
      other.requestId === requestId &&
      other.dot !== dot &&
      clockText(other.clock) === clockText(clock) &&
      (startedMs.get(other.node) ?? Number.POSITIVE_INFINITY) <= other.atMs,
  );
  return duplicates.map((duplicate) => duplicate.dot);
}

function clockText(clock: ClockEntries): string {
  return clock.map((entry) => entry.join('/')).join(' ');
}

function valueText(value: string | undefined): string {
  return value === undefined ? '' : ` ("${value}")`;
}

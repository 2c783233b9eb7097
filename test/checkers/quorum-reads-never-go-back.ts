/**
 * Guarantee 4 (docs/guarantees.md): consecutive QUORUM reads never go back in time, and a read of R replicas sees an
 * earlier write acknowledged by W replicas if R + W > N.
 *
 * A read at a quorum or higher repairs before it responds, so as many replicas as its level requires hold its result. The second
 * read's context must therefore cover the first's, and it must not return a version that the first saw superseded. A read below a
 * quorum can be the second read (ONE after ALL), but never the first, because it repairs nothing.
 *
 * If disks are lost between the start of the first read and the end of the second, only the remaining copies count
 * (`copies-left.ts`), except that a majority must tolerate one emptied disk. Read repairs count as fsynced only if every write to the key used SYNC_QUORUM, in which case the bucket is
 * assumed not to be buffered. A tombstone may be forgotten once it can be collected (`collected.ts`), but the values that it
 * deleted must stay deleted.
 *
 * With regions, the same holds for any two levels that overlap (`regional-quorums.ts`).
 *
 * Not checked: overlapping reads, individual dots in a response's context other than the write itself, and whether a hidden value
 * had really expired, because clocks differ.
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { coversParts } from './clock-floor.ts';
import { withCollected } from './collected.ts';
import { copiesOf, lossesOfReplicas } from './copies-left.ts';
import type { DotName, KeyHistory, RunHistory, Violation } from './history.ts';
import { type DoneRead, type KnownVersions, knownVersions } from './known-versions.ts';
import { checkLaterReads, type Source } from './later-reads.ts';
import { isQuorum, mustSee, responsesNeeded } from './regional-quorums.ts';

const name = 'quorum-reads-never-go-back';

export function quorumReadsNeverGoBack(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const violations: Violation[] = [];
  const known = knownVersions(key);
  const allSynced = known.writes.every((write) => write.durability === 'sync-quorum');
  const sources: Source[] = [];
  const repairing: DoneRead[] = [];
  for (const read of known.doneReads) {
    if (!isQuorum(key, read)) continue;
    const acked = responsesNeeded(key, read);
    repairing.push(read);
    const copies = { acked, synced: allSynced ? acked : 0 };
    sources.push({ attempt: read, copies, clock: read.outcome.context.clock, dots: [] });
  }
  for (const write of known.doneWrites) {
    const { dot, acked, context } = write.outcome;
    // A write that exists only in hints is not readable yet.
    if (acked === 0) continue;
    // A touch has no version, but the clock of its response includes its dot.
    const dots = dot === undefined ? [] : [dot];
    sources.push({ attempt: write, copies: copiesOf(key, write), clock: context.clock, dots });
  }
  checkLaterReads(key, run, sources, (read, floor) => {
    const missing = floor.missingIn(withCollected(key, read.outcome.context, read.returnedMs));
    if (missing === undefined) return;
    const { dot, source } = missing;
    const message = `${attemptText(source)} saw ${dot}, but ${attemptText(read)}, which started later, did not`;
    violations.push(violationOf(name, key, [source, read], read.returnedMs, message));
  });
  shownAgain(key, run, known, repairing, allSynced, violations);
  return violations;
}

/** Finds versions that one read saw superseded and a later read returned. */
function shownAgain(
  key: KeyHistory,
  run: RunHistory,
  known: KnownVersions,
  repairing: readonly DoneRead[],
  allSynced: boolean,
  violations: Violation[],
): void {
  const losses = lossesOfReplicas(key, run);
  const lastShown = new Map<DotName, DoneRead>();
  for (const read of known.doneReads) {
    for (const { dot } of read.outcome.versions) {
      const last = lastShown.get(dot);
      if (last === undefined || last.invokedMs < read.invokedMs) lastShown.set(dot, read);
    }
  }
  for (const [dot, later] of lastShown) {
    const version = known.byDot.get(dot);
    // Deletions and expired values can be hidden without being superseded.
    if (version === undefined || version.mayBeHidden) continue;
    for (const read of repairing) {
      if (read.returnedMs > later.invokedMs) continue;
      if (!coversParts(read.outcome.context.clock, version.parts)) continue;
      // The attempts of a retried write share their value, and a read shows only one of them.
      if (read.outcome.versions.some((shown) => shown.dot === dot || shown.value === version.value)) continue;
      const acked = responsesNeeded(key, read);
      const copies = { acked, synced: allSynced ? acked : 0 };
      if (!mustSee(key, losses, { attempt: read, copies }, later)) continue;
      const message = `${attemptText(read)} saw that ${dot} was superseded, but ${attemptText(later)}, which started later, shows it`;
      violations.push(violationOf(name, key, [read, later], later.returnedMs, message));
      break;
    }
  }
}

/**
 * Guarantee 5 (docs/guarantees.md): a deleted key stays deleted. Versions that an acknowledged delete had seen never
 * reappear (see `reappearance.ts`), and an expired value is never read as live.
 *
 * A blind delete at a majority level has seen every write that a read at its level must return.
 *
 * A value written concurrently with the delete survives by design. A recreated key has a new dot, and so does a retry that the
 * delete had not seen (docs/internals/causality.md, "Request ids").
 *
 * Nodes compare expiry times with the cluster's time, so the check allows for the error of that time (`time-error.ts`).
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { copiesOf, lossesOfReplicas } from './copies-left.ts';
import { isExempt } from './exemptions.ts';
import type { KeyHistory, RunHistory, Violation } from './history.ts';
import { type DoneWrite, knownVersions } from './known-versions.ts';
import { reappearances } from './reappearance.ts';
import { isQuorum, mustSee, type Stored } from './regional-quorums.ts';
import { timeErrorMs } from './time-error.ts';

const name = 'deleted-stays-deleted';

export function deletedStaysDeleted(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const violations = [...reappearances(name, key, run, (write) => write.action === 'delete')];
  violations.push(...survivorsOfBlindDeletes(key, run));
  const { wallClocks } = run;
  if (wallClocks === undefined) return violations;
  const microsAt = (ms: number): number => wallClocks.microsAtZero + ms * 1_000;
  for (const read of knownVersions(key).doneReads) {
    const errorMs =
      read.invokedMs >= run.healedMs
        ? wallClocks.errorMsAfterHeal
        : timeErrorMs(wallClocks, read.invokedMs, read.returnedMs);
    const errorMicros = 1_000 * errorMs;
    for (const { dot, value, expiresAtMicros } of read.outcome.versions) {
      if (expiresAtMicros === undefined) continue;
      const offMicros =
        value === undefined
          ? expiresAtMicros - microsAt(read.returnedMs)
          : microsAt(read.invokedMs) - expiresAtMicros;
      if (offMicros <= 0 || isExempt('wrong-clock', offMicros <= errorMicros)) continue;
      const offMs = Math.floor((offMicros - errorMicros) / 1_000);
      const message =
        value === undefined
          ? `${dot} has at least ${offMs} ms left by the cluster's time, but ${attemptText(read)} shows it as expired`
          : `${dot} expired at least ${offMs} ms ago by the cluster's time, but ${attemptText(read)} shows "${value}"`;
      violations.push(violationOf(name, key, [read], read.returnedMs, message));
    }
  }
  return violations;
}

function survivorsOfBlindDeletes(key: KeyHistory, run: RunHistory): readonly Violation[] {
  const losses = lossesOfReplicas(key, run);
  // With regions, a delete settles for stores that are still syncing if it finds no others.
  if (key.placements !== undefined && losses.length > 0) return [];
  const { doneWrites, doneReads, attemptsOf } = knownVersions(key);
  const storedBy = (attempt: DoneWrite): Stored => ({ attempt, copies: copiesOf(key, attempt) });
  const violations: Violation[] = [];
  for (const deletion of doneWrites) {
    if (deletion.action !== 'delete' || deletion.causality !== 'overwrite' || deletion.sloppy === true)
      continue;
    if (!isQuorum(key, deletion)) continue;
    // A retry may return the result of an earlier attempt.
    const begunMs = attemptsOf.get(deletion.write)?.[0]?.invokedMs ?? deletion.invokedMs;
    const asRead = deletion.level === 'all' ? { ...deletion, level: 'quorum' as const } : deletion;
    const earlier = doneWrites.filter(
      (put) =>
        put.action === 'put' && put.returnedMs < begunMs && mustSee(key, losses, storedBy(put), asRead),
    );
    for (const read of doneReads) {
      if (read.invokedMs <= deletion.returnedMs) continue;
      const put = earlier.find(({ outcome }) => read.outcome.versions.some(({ dot }) => dot === outcome.dot));
      if (put === undefined || !mustSee(key, losses, storedBy(deletion), read)) continue;
      const message = `${attemptText(deletion)} started after ${attemptText(put)}, but ${attemptText(read)} still shows its value`;
      violations.push(violationOf(name, key, [put, deletion, read], read.returnedMs, message));
      break;
    }
  }
  return violations;
}

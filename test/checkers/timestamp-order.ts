/**
 * Under last-write-wins, a write must replace every write that finished before it started, whatever their timestamps are (ADR 4). This
 * file has the exceptions, for `acknowledged-not-lost` and `scan-finds-all`.
 */

import { copiesOf, lossesOfReplicas } from './copies-left.ts';
import type { ExemptionName } from './exemptions.ts';
import type { KeyHistory, RunHistory, WriteAttempt } from './history.ts';
import { type DoneWrite, endOf, knownVersions } from './known-versions.ts';
import { hasLostMajority } from './lost-data.ts';
import { isLocal, isQuorum, mustSee } from './regional-quorums.ts';

export const timestampExemptions: readonly ExemptionName[] = ['lost-disks', 'weaker-settings', 'local-level'];

/** Returns how long before the first attempt of `write` the other attempt had finished. It is positive only if they didn't overlap. */
export function leadMsOf(key: KeyHistory, other: WriteAttempt, write: WriteAttempt): number {
  // The response to a retry describes the version that an earlier attempt created.
  const [first = write] = knownVersions(key).attemptsOf.get(write.write) ?? [];
  return first.invokedMs - endOf(other);
}

/** Returns the exemption that lets `write` lose to an attempt that had finished before it started, if there is one. */
export function excuseForLosing(
  key: KeyHistory,
  run: RunHistory,
  earlier: DoneWrite,
  write: DoneWrite,
): ExemptionName | undefined {
  if (!meetAtQuorum(key, earlier, write)) {
    const isRegional = key.placements !== undefined && (isLocal(earlier.level) || isLocal(write.level));
    return isRegional ? 'local-level' : 'weaker-settings';
  }
  const losses = lossesOfReplicas(key, { memoryLosses: run.ignoredLosses ?? run.memoryLosses }).filter(
    ({ atMs }) => atMs >= earlier.invokedMs && atMs <= write.returnedMs,
  );
  if (hasLostMajority(key, { memoryLosses: losses })) return 'lost-disks';
  const isUnsynced = earlier.durability !== 'sync-quorum' && losses.some(({ lost }) => lost === 'unsynced');
  return isUnsynced ? 'weaker-settings' : undefined;
}

/** Returns true if the write's level requires a replica that has the earlier write. */
function meetAtQuorum(key: KeyHistory, earlier: DoneWrite, write: DoneWrite): boolean {
  if (write.sloppy === true || !isQuorum(key, write)) return false;
  const asRead = write.level === 'all' ? { ...write, level: 'quorum' as const } : write;
  return mustSee(key, [], { attempt: earlier, copies: copiesOf(key, earlier) }, asRead);
}

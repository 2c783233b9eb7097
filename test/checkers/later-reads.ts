/**
 * Matches acknowledged operations with later reads, for guarantees that rely on quorum intersection. A read of R out of N replicas
 * sees data held by `copies` replicas if `copies + R > N`.
 *
 * Times are compared with `<=`, because a read that starts at the instant of a response comes after it. Times must therefore not be
 * rounded.
 */

import { ClockFloor } from './clock-floor.ts';
import { type Copies, copiesLeft, lossesOfReplicas, responsesOf } from './copies-left.ts';
import type { Attempt, ClockEntries, DotName, KeyHistory, RunHistory } from './history.ts';
import { type DoneRead, knownVersions } from './known-versions.ts';

/** An operation that later reads must reflect. */
export interface Source {
  readonly attempt: Attempt;
  readonly copies: Copies;
  readonly clock: ClockEntries;
  readonly dots: readonly DotName[];
}

interface Group {
  readonly copies: Copies;
  readonly fromMs: number;
  readonly floor: ClockFloor<Attempt>;
}

/**
 * Calls `judge` for each successful read with the join of the sources that it must have seen, once for each group of sources with
 * the same number of copies and the same losses. Linear in the number of attempts, apart from losses.
 */
export function checkLaterReads(
  key: KeyHistory,
  run: RunHistory,
  sources: readonly Source[],
  check: (read: DoneRead, floor: ClockFloor<Attempt>) => void,
): void {
  if (sources.length === 0) return;
  const replicas = key.homes.length;
  const losses = lossesOfReplicas(key, run);
  const inOrder = [...sources].sort((a, b) => a.attempt.returnedMs - b.attempt.returnedMs);
  const reads = [...knownVersions(key).doneReads].sort((a, b) => a.invokedMs - b.invokedMs);
  const groups = new Map<number, Group>();
  let next = 0;
  for (const read of reads) {
    for (; next < inOrder.length; next++) {
      const { attempt, copies, clock, dots } = inOrder[next] as Source;
      if (attempt.returnedMs > read.invokedMs) break;
      let epoch = 0;
      while (epoch < losses.length && (losses[epoch]?.atMs ?? 0) < attempt.invokedMs) epoch++;
      const name = (epoch * 64 + copies.acked) * 64 + copies.synced;
      let group = groups.get(name);
      if (group === undefined) {
        group = { copies, fromMs: attempt.invokedMs, floor: new ClockFloor() };
        groups.set(name, group);
      }
      group.floor.raise(clock, attempt);
      for (const dot of dots) group.floor.addDot(dot, attempt);
    }
    const responses = responsesOf(read.level, replicas);
    for (const { copies, fromMs, floor } of groups.values()) {
      if (copiesLeft(losses, replicas, copies, fromMs, read.returnedMs) + responses > replicas)
        check(read, floor);
    }
  }
}

/**
 * Guarantee 6 (docs/concepts/regions.md): after a barrier, every replica in the region durably holds every write to its keys that was
 * acknowledged before the barrier began. That includes writes that only hints acknowledged, and nodes that were becoming replicas.
 *
 * Not checked: writes that the losses may have destroyed, and replicas that lost data after the barrier began.
 */

import { copiesOrHintsKept } from './acknowledged-not-lost.ts';
import { attemptText, violationOf } from './attempt-text.ts';
import { lossesOfReplicas } from './copies-left.ts';
import type { RunHistory, Violation } from './history.ts';
import { isMissing, type KeyNow } from './lag-is-a-bound.ts';

export interface FinishedBarrier {
  readonly region: string;
  readonly startedMs: number;
  readonly endedMs: number;
}

/** `key.replicas` holds the durable state of the key's replicas in the region. */
export function barrierHolds(
  key: KeyNow,
  run: Pick<RunHistory, 'memoryLosses'>,
  { region, startedMs, endedMs }: FinishedBarrier,
): readonly Violation[] {
  const losses = lossesOfReplicas(key, run).filter(({ lost }) => lost !== 'unsynced');
  const replicas = key.replicas.filter(({ node }) =>
    losses.every((loss) => loss.node !== node || (loss.atMs < startedMs && loss.lost !== 'records')),
  );
  return key.writes.flatMap((write) => {
    const lacking = replicas.filter((state) => isMissing(key, state, write.outcome.dot, endedMs));
    if (lacking.length === 0 || write.returnedMs > startedMs) return [];
    if (copiesOrHintsKept(key, run, write, endedMs) === 0) return [];
    const nodes = lacking.map(({ node }) => node).join(', ');
    const message = `the barrier for ${region} from ${startedMs} ms succeeded, but ${attemptText(write)} is not durable on ${nodes}`;
    return [violationOf('barrier-holds', key, [write], endedMs, message)];
  });
}

/**
 * Under last-write-wins, a coordinating replica that has missed a write may stamp the next one below it. The other replicas then report
 * that the new version is outranked, and the write runs a second time after reading a quorum. See ADR 4.
 */

import type { ClientIntent } from '../core/causality/write-intent.ts';
import { OperationError, type StartGate, unmetLevel } from '../core/failure.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { PeerRecords } from '../replica/core/write-outcome.ts';
import type { WriteOperation, WriteResult } from './operation.ts';
import type { CoordinatorParts } from './replica-client.ts';
import type { OutrankedWrite, WriteEnd, WritePlan } from './write-plan.ts';

/** How long a write that some replicas have outranked waits for the others, beyond their usual latency. */
const outrankedWaitMs = 50;

/** Readers may have seen a version that a majority has kept, so the write waits a little before it creates a second one. */
export class RankWait {
  isOver = false;

  constructor({ env, lists }: CoordinatorParts, { groups }: WritePlan, leftMs: number, onOver: () => void) {
    const usualMs = lists.usualMs(groups.flatMap(({ nodes }) => nodes)) ?? 0;
    env.timers.after(Math.min(outrankedWaitMs + usualMs, leftMs / 4), () => {
      this.isOver = true;
      onOver();
    });
  }
}

/** Returns true if the write must replace every write that finished before it began, and relies on its timestamp to do so. */
export function winsByTimestamp(intent: ClientIntent, { conflictPolicy }: Bucket): boolean {
  return conflictPolicy === 'last-write-wins' && intent.kind === 'write' && intent.keepsLater !== true;
}

/**
 * Returns true if the write's version is later than those of a quorum, so that a retry must not stamp it again. The other replicas
 * note that. A replayed version is known to be the latest only if the read has found nothing new.
 */
export function hasRanked(
  { intent, bucket }: WriteOperation,
  { peers, found }: PeerRecords,
  replayed: boolean,
): true | undefined {
  const isLatest = peers === 'quorum' && (!replayed || found === undefined);
  return isLatest && intent.requestId !== undefined && winsByTimestamp(intent, bucket) ? true : undefined;
}

/** `write` runs an operation on this node, and returns `misplaced` only if it can't. Rejects with OperationError. */
export async function restamp(
  operation: WriteOperation,
  { first, shortfall }: OutrankedWrite,
  write: (operation: WriteOperation) => Promise<WriteEnd>,
): Promise<WriteResult> {
  try {
    const gate = operation.gate && withoutStartDeadline(operation.gate);
    const second = await write({ ...operation, gate, outranked: first.dot });
    if (second.kind === 'written')
      return second.report.replayed ? { ...first, report: { ...second.report, replayed: false } } : second;
  } catch (error) {
    if (!(error instanceof OperationError)) throw error;
    if ('outcome' in error.failure && error.failure.outcome === 'unknown') throw error;
  }
  // The first version is stored, so no error may claim that the write wasn't applied.
  throw unmetLevel({ outcome: 'unknown', ...shortfall, alive: first.report.acked, failures: [] });
}

/** The write has started in time. A caller that has canceled it may have written again, so the gate still checks for that. */
function withoutStartDeadline(gate: StartGate): StartGate {
  return {
    obstacle() {
      const obstacle = gate.obstacle();
      return obstacle?.kind === 'late' ? undefined : obstacle;
    },
    abandon: () => false,
  };
}

/** Decides whether the renewal of a lease may wait for a batch. */

import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';

/** The longest time that a renewal waits. */
export const batchIntervalMs = 50;
/** The lease and the call must both have this much time left. */
const leftMsMin = 40 * batchIntervalMs;
/** The client libraries allow at least 400 ms for a write to start. */
const startMsMin = 6 * batchIntervalMs;
/** The client libraries renew a lease after 30% of its TTL. */
const scheduledShare = { min: 0.2, max: 0.5 };

export interface Renewal {
  /** The revision of the lease that the caller holds. */
  readonly revision: number;
  readonly ttlMs: number;
  /** The time until the call's deadline. */
  readonly timeoutMs: number;
  /** The time until the call's start deadline, which may be infinite. */
  readonly startMs: number;
}

/**
 * Only a routine renewal waits: it repeats the TTL, and it arrives on schedule. Any other touch is either running out of time, or has
 * a caller that waits for it. `ageMs` is how long this node has stored `lease`.
 */
export function mayWait(
  { revision, ttlMs, timeoutMs, startMs }: Renewal,
  lease: Pick<LinearizableRecord, 'revision' | 'writtenAt' | 'expiresAt'>,
  ageMs: number,
  nowMicros: number,
): boolean {
  if (lease.revision !== revision || lease.expiresAt === undefined) return false;
  if (Math.abs((lease.expiresAt - lease.writtenAt) / 1000 - ttlMs) >= 1) return false;
  // Either measure can be too low: this node may have been down, or its clock may be behind the leader's.
  const usedMs = Math.max(ageMs, (nowMicros - lease.writtenAt) / 1000);
  const isOnSchedule = usedMs >= scheduledShare.min * ttlMs && usedMs <= scheduledShare.max * ttlMs;
  return isOnSchedule && Math.min(ttlMs - usedMs, timeoutMs) >= leftMsMin && startMs >= startMsMin;
}

/** Finds out whether a retry that has nothing to write may tell its caller that the write wasn't applied. */

import type { Coordination, WriteOperation } from '../coordinator/operation.ts';
import { OperationError } from '../core/failure.ts';
import type { Env } from '../env/env.ts';

/** A replica that is frozen, but not yet known to be down, delays the response by at most this long. */
const lookupMsMax = 1_000;

/**
 * Returns true if no replica has stored an attempt with this request ID. One replica is enough for a write to take effect later, so
 * all of them must respond, also in other regions.
 */
export async function isUnseenEverywhere(
  { coordination, env }: { readonly coordination: Coordination; readonly env: Env },
  { bucket, recordKey, deadlineMs, span }: WriteOperation,
  requestId: Uint8Array,
): Promise<boolean> {
  const nowMs = env.clock.monotonicMs();
  try {
    const lookup = {
      bucket,
      recordKey,
      strength: { kind: 'level', level: 'all' },
      fallback: [],
      minContext: undefined,
      deadlineMs: nowMs + Math.min((deadlineMs - nowMs) / 2, lookupMsMax),
      span,
    } as const;
    return (await coordination.findWrite(lookup, requestId)).kind === 'not-seen';
  } catch (error) {
    if (error instanceof OperationError) return false;
    throw error;
  }
}

/** Returns true if an attempt may exist only as hints on a node that isn't a replica, where no lookup finds it. */
export function mayBeHinted({ strength, handoff }: WriteOperation): boolean {
  return handoff === 'sloppy' || (strength.kind === 'level' && strength.level === 'any');
}

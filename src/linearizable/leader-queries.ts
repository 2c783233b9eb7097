/** Turns the calls that a leader's generators yield into requests to the acceptors. */

import { encodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { crc32 } from '../env/crc32.ts';
import type { Env } from '../env/env.ts';
import type { AskedAcceptor } from '../replica/core/acceptor-query.ts';
import type { AcceptorsQueryOptions, AcceptorsQueryParts } from './acceptors-query.ts';
import type { AcceptorsCall, Asking } from './core/key-agreement.ts';
import type { LedKey } from './core/leadership.ts';
import { quorumReadMs } from './quorum-read.ts';

/** Calls `done` once, either when the key is no longer held or at the deadline. */
export function whenFree(
  { clock, timers }: Pick<Env, 'clock' | 'timers'>,
  led: LedKey,
  deadlineMs: number,
  done: (isFree: boolean) => void,
): void {
  let isExpired = false;
  const timer = timers.after(Math.max(0, deadlineMs - clock.monotonicMs()), () => {
    isExpired = true;
    done(false);
  });
  const retry = (): void => {
    if (isExpired || led.held?.push(retry) !== undefined) return;
    timer.cancel();
    done(true);
  };
  retry();
}

/** Returns the result that a request has if no acceptor responds. */
export function withoutAcceptors<Result>(steps: Asking<Result>): Result {
  for (;;) {
    const step = steps.next(undefined);
    if (step.done === true) return step.value;
  }
}

/** Returns a function that builds the request to send to each acceptor for the given call. */
export function queriesOf(
  call: Exclude<AcceptorsCall, { readonly kind: 'wait' }>,
  round: number,
  ageOfValue: (record: Uint8Array) => number | undefined,
): (store: number) => AskedAcceptor['query'] {
  switch (call.kind) {
    case 'read':
      return () => ({ kind: 'show', round, isStampEnough: false });
    case 'confirm':
    case 'compare':
      return () => ({ kind: 'show', round, isStampEnough: true });
    case 'recall':
      return () => ({ kind: 'show', round, isStampEnough: false, recalls: call.id });
    case 'write': {
      const { mends } = call;
      const record = encodeLinearizableRecord(call.record, crc32);
      // Only a rewrite has a value that is older than its record.
      const ownAgeMs = call.record.stamp === call.record.revision ? undefined : ageOfValue(record);
      const ageMs = Math.max(ownAgeMs ?? 0, call.ageMs ?? 0) || undefined;
      return (store) => ({
        kind: 'store',
        record,
        ageMs,
        mends: mends?.acceptor === store ? mends.corruptionId : 0,
      });
    }
    case 'remove': {
      const { stamp, revision } = call.record;
      return () => ({ kind: 'remove', round, stamp, revision });
    }
    case 'raise-floor':
      throw new Error('assertion failed: new acceptors learn revision floors through anti-entropy');
  }
}

/**
 * Returns a deadline that is at most halfway between now and the request's. If an acceptor hangs during the query, the
 * request still has time for its write.
 */
export function recallDeadline(
  { clock, regions }: Pick<AcceptorsQueryParts, 'clock' | 'regions'>,
  { key, deadlineMs }: Pick<AcceptorsQueryOptions, 'key' | 'deadlineMs'>,
  isBrief = false,
): number {
  const nowMs = clock.monotonicMs();
  const halfwayMs = (nowMs + deadlineMs) / 2;
  return isBrief ? Math.min(halfwayMs, nowMs + quorumReadMs + regions.allowanceMs(key)) : halfwayMs;
}

/**
 * Checks a bucket's storage quota against the history of its only writer.
 *
 * The live values never add up to far more than the quota. Each replica estimates the bucket's size from its own partitions, and may
 * have missed writes, so the limit is `overshootFactor` times the quota.
 *
 * Dead data doesn't keep rejecting writes: once the faults have ended and all values have been dead for `noticedWithinMs`, the
 * bucket accepts data again. A value is dead if it was deleted, if it expired, or if its lease ended.
 *
 * Not checked: rate quotas, and rejections during faults, when a replica may have missed a delete.
 */

import type { Violation } from './history.ts';

export interface MeteredValue {
  readonly bytes: number;
  /** When the write was acknowledged. It is infinite if the outcome is unknown. */
  readonly storedMs: number;
  /** The value is certainly live until this time. */
  liveUntilMs: number;
  /** The value is certainly dead from this time on. */
  deadFromMs: number;
}

export interface QuotaHistory {
  readonly bucket: string;
  readonly quotaBytes: number;
  readonly values: readonly MeteredValue[];
  /** When each write that the quota rejected was sent. */
  readonly rejectionsMs: readonly number[];
  readonly healedMs: number;
}

const overshootFactor = 3;
/** The time in which every replica learns that a value is dead. */
export const noticedWithinMs = 15_000;

export function quotaHolds(history: QuotaHistory): readonly Violation[] {
  const place = { checker: 'quota-holds', bucket: history.bucket, key: '', attempts: [] };
  return [overshoot(history), needlessRejection(history)].flatMap((found) =>
    found === undefined ? [] : { ...place, ...found },
  );
}

type Finding = Pick<Violation, 'message' | 'atMs'>;

function overshoot({ values, quotaBytes }: QuotaHistory): Finding | undefined {
  for (const { storedMs: atMs } of values) {
    const live = values.filter(({ storedMs, liveUntilMs }) => storedMs <= atMs && atMs < liveUntilMs);
    const bytes = live.reduce((sum, value) => sum + value.bytes, 0);
    if (bytes > overshootFactor * quotaBytes)
      return { atMs, message: `the bucket holds ${bytes} live bytes, but its quota is ${quotaBytes}` };
  }
  return undefined;
}

function needlessRejection({ values, rejectionsMs, healedMs }: QuotaHistory): Finding | undefined {
  const emptyMs = Math.max(healedMs, ...values.map(({ deadFromMs }) => deadFromMs));
  const atMs = rejectionsMs.find((sentMs) => sentMs > emptyMs + noticedWithinMs);
  if (atMs === undefined) return undefined;
  return {
    atMs,
    message: `the quota rejected a write ${Math.round(atMs - emptyMs)} ms after all values had died`,
  };
}

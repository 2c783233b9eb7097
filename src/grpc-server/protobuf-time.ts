/** Converts times and durations between protobuf (google.protobuf.Timestamp and Duration) and the store's own units. */

import { invalid } from '../core/coordinator/failure.ts';
import type { Duration } from '../gen/google/protobuf/duration.ts';
import type { Timestamp } from '../gen/google/protobuf/timestamp.ts';

const nanosMax = 999_999_999;

/** `micros`: microseconds since 1970. */
export function timestampOf(micros: number): Timestamp {
  const seconds = Math.floor(micros / 1_000_000);
  return { seconds, nanos: (micros - seconds * 1_000_000) * 1000 };
}

/** Microseconds since 1970. Throws OperationError, which names `field`. */
export function microsOfTimestamp(timestamp: Timestamp, field: string): number {
  const { seconds, nanos } = timestamp;
  if (nanos < 0 || nanos > nanosMax) throw invalid(field, 'is no timestamp: nanos must be 0 to 999,999,999');
  return seconds * 1_000_000 + Math.floor(nanos / 1000);
}

export function durationOfMs(ms: number): Duration {
  const seconds = Math.trunc(ms / 1000);
  return { seconds, nanos: Math.round((ms - seconds * 1000) * 1_000_000) };
}

/** Microseconds, rounded up so that a positive span stays positive. Throws OperationError, which names `field`. */
export function microsOfDuration(duration: Duration, field: string): number {
  const { seconds, nanos } = duration;
  if (Math.abs(nanos) > nanosMax || (seconds > 0 && nanos < 0) || (seconds < 0 && nanos > 0)) {
    throw invalid(field, 'is no duration: nanos must be below a second and of the sign of seconds');
  }
  return seconds * 1_000_000 + Math.ceil(nanos / 1000);
}

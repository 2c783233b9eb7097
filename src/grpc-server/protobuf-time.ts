import { invalid } from '../core/failure.ts';
import type { Duration } from '../gen/google/protobuf/duration.ts';
import type { Timestamp } from '../gen/google/protobuf/timestamp.ts';

const nanosMax = 999_999_999;

/** `micros` is Unix time in microseconds. */
export function timestampOf(micros: number): Timestamp {
  const seconds = Math.floor(micros / 1_000_000);
  return { seconds, nanos: Math.floor(micros - seconds * 1_000_000) * 1000 };
}

/** Returns Unix time in microseconds. Throws an OperationError that names `field` if the timestamp is invalid. */
export function microsOfTimestamp(timestamp: Timestamp, field: string): number {
  const { seconds, nanos } = timestamp;
  if (nanos < 0 || nanos > nanosMax)
    throw invalid(field, 'invalid timestamp: nanos must be between 0 and 999,999,999');
  return seconds * 1_000_000 + Math.floor(nanos / 1000);
}

/** Formats a timestamp with the store's microsecond precision: `2026-01-31T12:00:00.123456Z`. */
export function timestampText({ seconds, nanos }: Timestamp): string {
  const micros = String(Math.floor(nanos / 1000)).padStart(6, '0');
  return `${new Date(seconds * 1000).toISOString().slice(0, 19)}.${micros}Z`;
}

const timePattern = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(?::\d\d(?:\.(\d+))?)?(?:Z|[+-]\d\d:?\d\d)$/;

/**
 * Returns Unix microseconds, or `undefined` if the text is not a valid time. It requires a time zone, because a guess could select a state
 * from after the mistake that the user wants to undo.
 */
export function microsOfTimeText(text: string): number | undefined {
  const [, day, fraction = ''] = timePattern.exec(text) ?? [];
  const ms = Date.parse(text);
  // Date.parse turns February 30 into a day in March.
  if (day === undefined || Number.isNaN(ms) || !new Date(day).toISOString().startsWith(day)) return undefined;
  return ms * 1000 + Number(fraction.slice(3, 6).padEnd(3, '0'));
}

export function durationMsOf({ seconds, nanos }: Duration): number {
  return seconds * 1000 + nanos / 1e6;
}

export function durationOfMs(ms: number): Duration {
  const seconds = Math.trunc(ms / 1000);
  return { seconds, nanos: Math.round((ms - seconds * 1000) * 1_000_000) };
}

/**
 * Converts to microseconds, rounding up so that a positive duration stays positive. Throws an OperationError that names `field` if
 * the duration is invalid.
 */
export function microsOfDuration(duration: Duration, field: string): number {
  const { seconds, nanos } = duration;
  if (Math.abs(nanos) > nanosMax || (seconds > 0 && nanos < 0) || (seconds < 0 && nanos > 0)) {
    throw invalid(
      field,
      'invalid duration: nanos must be less than one second and have the same sign as seconds',
    );
  }
  return seconds * 1_000_000 + Math.ceil(nanos / 1000);
}

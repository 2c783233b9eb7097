/** Formats numbers, sizes and durations for display. */

import { type Duration, durationMs } from '@bufbuild/protobuf/wkt';

const whole = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 });

export function countText(count: number | bigint): string {
  return whole.format(count);
}

/** Returns "1 key" or "2 keys". */
export function plural(count: number | bigint, noun: string, nouns = `${noun}s`): string {
  return `${countText(count)} ${Number(count) === 1 ? noun : nouns}`;
}

export function percentText(fraction: number): string {
  return `${short.format(100 * fraction)}%`;
}

export function sizeText(bytes: number | bigint): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, Number(bytes))) / 10));
  return `${short.format(Number(bytes) / 1024 ** power)} ${units[power]}`;
}

export function durationText(duration: Duration | number): string {
  const ms = typeof duration === 'number' ? duration : durationMs(duration);
  if (ms < 1000) return `${short.format(ms)} ms`;
  const seconds = Math.round(ms / 1000);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.round(seconds / 3600)} h`;
  return plural(Math.round(seconds / 86_400), 'day');
}

/** Returns the local time as in "17:05:09". It avoids `Intl.DateTimeFormat`, which takes long to load its time zone data. */
export function clockText(ms: number): string {
  return new Date(ms).toTimeString().slice(0, 8);
}

/** Joins names as in "n1, n2 and n3". */
export function listText(names: readonly string[]): string {
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;
}

/** Sorts n2 before n10. */
export const compareNames: (a: string, b: string) => number = new Intl.Collator('en-US', { numeric: true })
  .compare;

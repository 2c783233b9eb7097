/** Reads an expiration time or a TTL from a field. */

import { shellWord } from '../core/shell-words.ts';
import { type Field, roundedNumber } from './row.ts';
import type { TimeZone } from './time-zone.ts';

export const TTL_UNITS = [
  'nanoseconds',
  'microseconds',
  'milliseconds',
  'seconds',
  'minutes',
  'hours',
  'days',
  'weeks',
] as const;
export type TtlUnit = (typeof TTL_UNITS)[number];
export const DATE_ORDERS = ['day-first', 'month-first'] as const;
export type DateOrder = (typeof DATE_ORDERS)[number];
export type ExpiryFormat = TtlUnit | DateOrder;

interface TimeOptions {
  readonly order?: DateOrder | undefined;
  /** The zone of the times that have none. */
  readonly zone?: TimeZone | undefined;
}

export type RowExpiry =
  | { readonly kind: 'none' }
  | { readonly kind: 'time'; readonly ms: number }
  | { readonly kind: 'ttl'; readonly ms: number }
  /** `reason` completes the phrase "the value, which". A value is `ambiguous` if an option would settle its meaning. */
  | { readonly kind: 'invalid'; readonly reason: string }
  | { readonly kind: 'ambiguous'; readonly reason: string };

const unitMs: Readonly<Record<TtlUnit, number>> = {
  nanoseconds: 1e-6,
  microseconds: 1e-3,
  milliseconds: 1,
  seconds: 1000,
  minutes: 60_000,
  hours: 3_600_000,
  days: 86_400_000,
  weeks: 604_800_000,
};
/** As a Unix time, this is September 2001. As a TTL, it is almost 32 years. */
const unixSecondsMin = 1e9;
/** Nodes accept no later expiration time. Applications write such a time, usually in the year 9999, to mean "never". */
const centuryMs = 100 * 365.25 * unitMs.days;
/** No time zone is further behind UTC. */
const zoneLagMsMax = 12 * unitMs.hours;
/** 2262 is the year of the largest 64-bit integer, in nanoseconds. */
const placeholderYears = [2262, 9999, 10_000];
const zero = /^0(\.0+)?$/;
/** The ways in which SQL exports, Redis and Memcached say that a value doesn't expire. */
const noExpiry = /^(|null|\\N|infinity|(0|-1)(\.0+)?|0000-00-00( 00:00:00(\.0+)?)?)$/i;
const mongoWrapper = /^\{"\$(?:date|numberLong|numberInt)":"?(.*?)"?\}$/;
/** Go writes the name of the zone after the offset. */
const yearFirst =
  /^(\d{4})[-/.](\d\d?)[-/.](\d\d?)(?:(?:T|,? )(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?)(?:\s?([AP])M)? ?(Z|UTC|GMT|([+-]\d\d)(?::?(\d\d)(?: [a-z]{3,5})?)?)?)?$/i;
const yearLast = /^(\d\d?)[-/.](\d\d?)[-/.](?=\d{4}\b)(\d{4})/;
const httpDate = /^(?:[a-z]{3}, )?(\d\d?)[ -]([a-z]{3})[ -](\d{4})/i;
const months = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];

const invalid = (reason: string): RowExpiry => ({ kind: 'invalid', reason });

export function isTtlUnit(text: string | undefined): text is TtlUnit {
  return TTL_UNITS.includes(text as TtlUnit);
}

/** Returns the unit of a TTL, if an option or the end of the field's name states it. */
export function ttlUnitOf(name: string, format?: ExpiryFormat): TtlUnit | undefined {
  if (isTtlUnit(format)) return format;
  const words = name.replace(/(?<=[a-z])(?=[A-Z])|\W+/g, '_').toLowerCase();
  if (/(^|_)(pttl|ttlms|ms|millis|milliseconds)_?$/.test(words)) return 'milliseconds';
  return /(?<!milli|micro|nano)_(secs?|seconds)_?$/.test(words) ? 'seconds' : undefined;
}

/** Returns the unit that the end of a field's name mentions, even if it is one that the user has to confirm. */
export function suggestedTtlUnit(name: string): TtlUnit | undefined {
  const letters = name.toLowerCase().replace(/[^a-z]/g, '');
  return ttlUnitOf(name) ?? TTL_UNITS.find((unit) => letters.endsWith(unit));
}

export function ttlUnitAdvice(name: string): string {
  const option = `use --ttl-field ${shellWord(name)}`;
  if (ttlUnitOf(name) !== undefined) return option;
  const unit = suggestedTtlUnit(name);
  const suggestion = unit === undefined ? '' : `. The name suggests --expiry-format ${unit}`;
  return `${option} --expiry-format UNIT, where UNIT is ${TTL_UNITS.slice(0, -1).join(', ')} or ${TTL_UNITS.at(-1)}${suggestion}`;
}

export function readExpirationTime(field: Field, nowMs: number, options: TimeOptions): RowExpiry {
  const text = textOf(field);
  if (noExpiry.test(text)) return { kind: 'none' };
  // Digits such as 20300131120000 are a date without separators.
  const number = /^20\d{10}(\d\d)?$/.test(text) ? Number.NaN : numberOf(field);
  if (Number.isNaN(number)) return calendarTime(text, nowMs, options);
  if (number < unixSecondsMin) return invalid('is too small for a Unix time');
  if (roundedNumber.test(text)) return invalid('may have been rounded');
  // The magnitude determines the unit, because the ranges of plausible times don't overlap.
  const perSecond = [1e9, 1e6, 1e3].find((factor) => number >= unixSecondsMin * factor) ?? 1;
  const ms = Math.round((number / perSecond) * 1000);
  if (ms <= nowMs + centuryMs) return { kind: 'time', ms };
  // Any other number is probably in another scale, such as .NET ticks.
  return placeholderYears.includes(new Date(ms).getUTCFullYear()) || number === Number.MAX_SAFE_INTEGER
    ? { kind: 'none' }
    : invalid('is more than 100 years away as a Unix time');
}

/** Redis writes 0 for a key that is about to expire, and Memcached for one that never does, so `zeroTtl` must say which. */
export function readTtl(field: Field, unit: TtlUnit, zeroTtl?: 'expired' | 'never'): RowExpiry {
  const text = textOf(field);
  if (zero.test(text) && zeroTtl !== 'never')
    return zeroTtl === 'expired'
      ? { kind: 'ttl', ms: 0 }
      : {
          kind: 'ambiguous',
          reason:
            'can mean that the key has expired or that it never does. Use --zero-ttl expired or --zero-ttl never',
        };
  if (noExpiry.test(text)) return { kind: 'none' };
  if (field.type === 'string' && /^[1-9]\d{0,2}\.\d{3}$/.test(text))
    return invalid('has a point that may separate either thousands or decimals');
  const exactMs = (/^\d(\.\d+)?e[+-]?\d+$/i.test(text) ? Number(text) : numberOf(field)) * unitMs[unit];
  if (!(exactMs > 0)) return invalid(`is not a number of ${unit}`);
  const ms = Math.max(1, Math.round(exactMs));
  // In seconds or a smaller unit, a larger number is probably a Unix time.
  const msMax = unitMs[unit] > 1000 ? centuryMs : unixSecondsMin * 1000 - 1;
  if (ms <= msMax) return { kind: 'ttl', ms };
  const limit = unitMs[unit] > 1000 ? '100 years' : 'about 31 years';
  return invalid(`is too large for a TTL in ${unit} (at most ${limit})`);
}

function textOf({ text }: Field): string {
  // Canonical Extended JSON wraps a date twice.
  return text.replace(mongoWrapper, '$1').replace(mongoWrapper, '$1').trim();
}

/** A string may not have an exponent here, because a spreadsheet that writes 1.9E+09 has rounded the time by weeks. */
function numberOf(field: Field): number {
  const text = textOf(field);
  return field.type === 'literal' || /^\+?\d+(\.\d+)?$/.test(text) ? Number(text) : Number.NaN;
}

function withYearFirst(text: string, order: DateOrder | undefined): string {
  if (order !== undefined && yearLast.test(text))
    return text.replace(yearLast, order === 'day-first' ? '$3-$2-$1' : '$3-$1-$2');
  return text.replace(httpDate, (all, day: string, name: string, year: string) => {
    const month = months.indexOf(name.toLowerCase()) + 1;
    return month === 0 ? all : `${year}-${month}-${day}`;
  });
}

function calendarTime(text: string, nowMs: number, options: TimeOptions): RowExpiry {
  const numeric = withYearFirst(text, options.order);
  const match = yearFirst.exec(numeric);
  if (match === null) {
    if (yearLast.test(numeric)) return invalid('is in a format that can start with the day or the month');
    return invalid(
      /^\d\d?[-/.]\d\d?[-/.]\d\d\b/.test(text) ? 'has a two-digit year' : 'is not a supported time',
    );
  }
  const [, year, month = '', day = '', hour = '', rest = ':00', half, zone] = match;
  const [zoneHours = '+00', zoneMinutes = '00'] = match.slice(8);
  const date = `${year}-${month.padStart(2, '0')}-${day.padStart(2, '0')}`;
  const hours = half === undefined ? hour : String((Number(hour) % 12) + (/p/i.test(half) ? 12 : 0));
  const ms = Date.parse(
    `${date}T${hours.padStart(2, '0')}${rest.replace(',', '.')}${zoneHours}:${zoneMinutes}`,
  );
  // Date.parse turns February 30 into a day in March.
  if (Number.isNaN(ms) || !new Date(date).toISOString().startsWith(date) || (half && Number(hour) > 12))
    return invalid("is a date or time that doesn't exist");
  // Go and .NET write an unset time as the year 1, SQL Server as 1900, and other languages as the Unix epoch.
  if (Number(year) <= 1900 || Math.abs(ms) < unitMs.days || ms > nowMs + centuryMs) return { kind: 'none' };
  const hasExpiredEverywhere = ms + zoneLagMsMax <= nowMs;
  return zone !== undefined || hasExpiredEverywhere ? { kind: 'time', ms } : localTime(ms, options.zone);
}

function localTime(localMs: number, zone: TimeZone | undefined): RowExpiry {
  if (zone === undefined)
    return {
      kind: 'ambiguous',
      reason:
        'has no time zone. Specify one with --time-zone, as in --time-zone UTC or --time-zone Europe/Berlin',
    };
  const [ms, other] = zone.instantsOf(localMs);
  return ms !== undefined && other === undefined
    ? { kind: 'time', ms }
    : invalid(
        `${ms === undefined ? "doesn't occur" : 'occurs twice'} in the time zone ${zone.name}, because the clocks change`,
      );
}

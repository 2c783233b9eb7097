/** Reads an expiration time or a TTL from a field. */

import { defaultUnit, TTL_UNITS, type TtlUnit } from './expiry-name.ts';
import type { Field } from './row.ts';

export const DATE_ORDERS = ['day-first', 'month-first'] as const;
type DateOrder = (typeof DATE_ORDERS)[number];
export type ExpiryFormat = TtlUnit | DateOrder;

export type RowExpiry =
  /** `ignoredMs` is a time that counts as "never", because it is before 1970 or too far away. */
  | { readonly kind: 'none'; readonly ignoredMs?: number }
  | { readonly kind: 'time'; readonly ms: number; readonly lacksZone: boolean }
  | { readonly kind: 'ttl'; readonly ms: number }
  /** `reason` completes the phrase "the value, which". */
  | { readonly kind: 'invalid'; readonly reason: string; readonly isTooLarge?: true };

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

export function readExpirationTime(field: Field, nowMs: number, format?: ExpiryFormat): RowExpiry {
  const text = textOf(field);
  if (noExpiry.test(text)) return { kind: 'none' };
  // Digits such as 20300131120000 are a date without separators.
  const number = /^20\d{10}(\d\d)?$/.test(text) ? Number.NaN : numberOf(field);
  if (number < unixSecondsMin) return invalid('is too small for a Unix time');
  const expiry = Number.isNaN(number) ? calendarTime(text, format) : unixTime(number);
  // Go and .NET write an unset time as the year 1, and other languages as the Unix epoch.
  return expiry.kind === 'time' && (expiry.ms <= 0 || expiry.ms > nowMs + centuryMs)
    ? { kind: 'none', ignoredMs: expiry.ms }
    : expiry;
}

export function readTtl(field: Field, name: string, format?: ExpiryFormat): RowExpiry {
  if (noExpiry.test(textOf(field))) return { kind: 'none' };
  const unit = isTtlUnit(format) ? format : defaultUnit(name);
  const hasExponent = format !== undefined && /^\d(\.\d+)?e[+-]?\d+$/i.test(textOf(field));
  const exactMs = (hasExponent ? Number(textOf(field)) : numberOf(field)) * unitMs[unit];
  if (!(exactMs > 0)) return invalid(`is not a number of ${unit}`);
  const ms = format === undefined ? Math.ceil(exactMs) : Math.max(1, Math.round(exactMs));
  // In seconds or a smaller unit, a larger number is probably a Unix time.
  const msMax = unitMs[unit] > 1000 ? centuryMs : unixSecondsMin * 1000 - 1;
  if (ms <= msMax) return { kind: 'ttl', ms };
  const limit = unitMs[unit] > 1000 ? '100 years' : 'about 31 years';
  return {
    kind: 'invalid',
    reason: `is too large for a TTL in ${unit} (at most ${limit})`,
    isTooLarge: true,
  };
}

export function textOf({ text }: Field): string {
  // Canonical Extended JSON wraps a date twice.
  return text.replace(mongoWrapper, '$1').replace(mongoWrapper, '$1').trim();
}

/** A string may not have an exponent here, because a spreadsheet that writes 1.9E+09 has rounded the time by weeks. */
function numberOf(field: Field): number {
  const text = textOf(field);
  return field.type === 'literal' || /^\+?\d+(\.\d+)?$/.test(text) ? Number(text) : Number.NaN;
}

/** The magnitude determines the unit, because the ranges of plausible times don't overlap. */
function unixTime(number: number): RowExpiry {
  const perSecond = [1e9, 1e6, 1e3].find((factor) => number >= unixSecondsMin * factor) ?? 1;
  return { kind: 'time', ms: Math.round((number / perSecond) * 1000), lacksZone: false };
}

function withYearFirst(text: string, format: ExpiryFormat | undefined): string {
  if (format !== undefined && yearLast.test(text))
    return text.replace(yearLast, format === 'day-first' ? '$3-$2-$1' : '$3-$1-$2');
  return text.replace(httpDate, (all, day: string, name: string, year: string) => {
    const month = months.indexOf(name.toLowerCase()) + 1;
    return month === 0 ? all : `${year}-${month}-${day}`;
  });
}

function calendarTime(text: string, format: ExpiryFormat | undefined): RowExpiry {
  const numeric = withYearFirst(text, format);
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
  return { kind: 'time', ms, lacksZone: zone === undefined };
}

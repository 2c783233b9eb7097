/** Says how to read an expiry field, and notices values that probably mean something other than what the import stores. */

import { shellWord } from '../core/shell-words.ts';
import { defaultUnit, isTimeName, unitInName } from './expiry-name.ts';
import type { Field } from './row.ts';
import {
  DATE_ORDERS,
  type ExpiryFormat,
  isTtlUnit,
  readExpirationTime,
  readTtl,
  textOf,
} from './row-expiry.ts';

export interface NamedField {
  readonly name: string;
  readonly field: Field;
}

const yearMs = 365.25 * 86_400_000;
const timeSpelling = 'like 2030-01-31T12:00:00Z or as a Unix time with all its digits';
const compactDate = /^20\d\d(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])$/;
/** Spreadsheets and awk show a large number with at most six digits. */
export const roundedNumber: RegExp = /^-?\d([.,]\d{1,5})?E\+(09|[1-9]\d)$/i;

/** Returns a sentence with options that can read the field as it is, or undefined if there are none. */
export function readingAdvice(named: NamedField, nowMs: number): string | undefined {
  return ttlAdvice(named) ?? timeAdvice(named, nowMs);
}

export function rewritingAdvice(name: string): string {
  return `If it is an expiration time, write it ${timeSpelling}, and use --expiry-field ${shellWord(name)}`;
}

/** Says what to do about a value that the chosen options can't read. */
export function badValueAdvice(named: NamedField, isTtl: boolean, nowMs: number): string {
  const spelling = isTtl ? 'a TTL like 3600 or 1.5' : `a valid time ${timeSpelling}`;
  return readingAdvice(named, nowMs) ?? `Write ${spelling}, or leave it empty for no expiry`;
}

/** Lists the possible causes of a TTL that is too large. It recommends a unit only if the name suggests one. */
export function largeTtlAdvice(named: NamedField, nowMs: number): string {
  const unitAdvice = unitInName(named.name) && ttlAdvice(named);
  const sentences = [
    timeAdvice(named, nowMs),
    unitAdvice ?? 'If it has another unit, specify that unit with --expiry-format',
    'For no expiry, leave it empty',
  ];
  return sentences.filter((sentence) => sentence !== undefined).join('. ');
}

function ttlAdvice(named: NamedField): string | undefined {
  const { name, field } = named;
  const unit = unitInName(name);
  if (readTtl(field, name, isTtlUnit(unit) ? unit : undefined).kind !== 'ttl' || isDateNumber(named))
    return undefined;
  const option = `--ttl-field ${shellWord(name)}`;
  if (unit === undefined) return `If it is a number of seconds, use ${option}`;
  return isTtlUnit(unit)
    ? `If it is a number of ${unit}, use ${option} --expiry-format ${unit}`
    : `The length of ${unit} varies, so convert the numbers to days, and then use ${option} --expiry-format days`;
}

function timeAdvice({ name, field }: NamedField, nowMs: number): string | undefined {
  const option = `--expiry-field ${shellWord(name)}`;
  if (readExpirationTime(field, nowMs).kind === 'time') return `If it is an expiration time, use ${option}`;
  const [order, other] = DATE_ORDERS.filter((each) => readExpirationTime(field, nowMs, each).kind === 'time');
  if (order === undefined) return undefined;
  return other === undefined
    ? `If the ${order.replace('-', ' comes ')}, use ${option} --expiry-format ${order}`
    : `Use ${option} with --expiry-format ${order} or --expiry-format ${other}`;
}

/** Returns true for a small number that is probably a date, such as 20300131 or a spreadsheet's serial number in `expires_at`. */
function isDateNumber({ name, field }: NamedField): boolean {
  return unitInName(name) === undefined && (isTimeName(name) || compactDate.test(textOf(field)));
}

/** Returns true if the field holds no number or date, or a value that applications commonly write to mean "never". */
export function meansNever(field: Field, nowMs: number): boolean {
  const expiry = readExpirationTime(field, nowMs);
  if (expiry.kind !== 'none') return !/\d/.test(field.text);
  const { ignoredMs = 0 } = expiry;
  const year = new Date(ignoredMs).getUTCFullYear();
  // 2262 is the year of the largest 64-bit integer, in nanoseconds.
  return year <= 1900 || Math.abs(ignoredMs) < 86_400_000 || [2262, 9999, 10_000].includes(year);
}

/**
 * Doubts the meaning of a whole column, given its first value with an expiry.
 * Like `valueDoubt`, it returns text that completes the phrase "the value, which".
 */
export function columnDoubt(
  named: NamedField,
  isTtl: boolean,
  format: ExpiryFormat | undefined,
  nowMs: number,
): string | undefined {
  const { name, field } = named;
  const unit = unitInName(name);
  if (!isTtl) {
    if (format !== undefined) return undefined;
    // 30 days in milliseconds are also a Unix time in 2052.
    const advice = unit !== undefined && !isTimeName(name) && ttlAdvice(named);
    return advice ? `is read as a Unix time, although the name suggests a TTL. ${advice}` : undefined;
  }
  const used = format ?? defaultUnit(name);
  const read = `is read as ${used}`;
  // The advice for months and years is to convert them to days.
  const isConverted = !isTtlUnit(unit) && used === 'days';
  if (unit !== undefined && unit !== used && !isConverted)
    return `${read}, although the name suggests ${unit}. ${readingAdvice(named, nowMs) ?? 'Check the lifetimes in the summary'}`;
  // An explicit unit confirms that the value is a TTL.
  if (format !== undefined) return undefined;
  const time = readExpirationTime(field, nowMs);
  // A whole number of minutes is more likely to be a TTL.
  if (time.kind === 'time' && Math.abs(time.ms - nowMs) < 5 * yearMs && Number(textOf(field)) % 60_000 !== 0)
    return `${read}, but looks like a Unix time. ${timeAdvice(named, nowMs)}`;
  return isDateNumber(named) ? `${read}, but may be a date. ${rewritingAdvice(name)}` : undefined;
}

/** Doubts the spelling of one valid value. The text is the same for all values with the same problem. */
export function valueDoubt(
  field: Field,
  isTtl: boolean,
  hasExpiry: boolean,
  nowMs: number,
): string | undefined {
  const text = textOf(field);
  if (isTtl) {
    if (/^0(\.0+)?$/.test(text))
      return 'is read as no expiry. In Redis, it means that the key is about to expire. If it does here, remove such rows';
    return field.type === 'string' && /^[1-9]\d{0,2}\.\d{3}$/.test(text)
      ? 'is read as a fraction. If the point separates thousands, remove it'
      : undefined;
  }
  if (hasExpiry)
    return roundedNumber.test(text)
      ? 'may have been rounded. Export the times with all their digits'
      : undefined;
  if (meansNever(field, nowMs)) return undefined;
  const number = Number(text);
  const isWindowsTime = number > 1.1e17 && number < 7e17;
  return isWindowsTime
    ? `is read as no expiry, but looks like ${number > 6e17 ? '.NET ticks' : 'a Windows file time'}. Convert it to a Unix time or to ISO 8601`
    : 'is read as no expiry, because it is before 1970 or more than 100 years away';
}

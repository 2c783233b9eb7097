/** Finds the fields that may hold an expiry, and says which options read them. Nothing here decides what the import stores. */

import { shellWord } from '../core/shell-words.ts';
import type { Field } from './row.ts';
import { DATE_ORDERS, type DateOrder, readExpirationTime, readTtl, ttlUnitAdvice } from './row-expiry.ts';

export interface NamedField {
  readonly name: string;
  readonly field: Field;
}

const expiryName =
  /_(p?ttl|(time_?to_?live|valid_?(until|to)|p?expir(e|es|y|ation)_?(at|on|in|date|time)?)_)/;
const timeSpelling = 'like 2030-01-31T12:00:00Z or as a Unix time with all its digits';

export function isExpiryName(name: string): boolean {
  return expiryName.test(`_${name.replace(/(?<=[a-z])(?=[A-Z])|\W+/g, '_')}_`.toLowerCase());
}

/** Returns true unless the field holds no number or date, or a value that means "never". */
export function mayExpire({ field }: NamedField, nowMs: number): boolean {
  return /\d/.test(field.text) && readExpirationTime(field, nowMs, {}).kind !== 'none';
}

/** Says how to read one of the fields. It prefers an expiration time, because a TTL starts again at the import. */
export function readingAdvice(fields: readonly NamedField[], nowMs: number): string {
  const advice = [...fields.map((named) => timeAdvice(named, nowMs)), ...fields.map(ttlAdvice)];
  return (
    advice.find((text) => text !== undefined) ??
    `If it is an expiration time, write it ${timeSpelling}, and use --expiry-field ${shellWord(fields[0]?.name ?? 'NAME')}`
  );
}

/** Says what to do about a value that the chosen options can't read. */
export function badValueAdvice(named: NamedField, isTtl: boolean, nowMs: number): string {
  const spelling = isTtl ? 'a TTL like 3600 or 1.5' : `a valid time ${timeSpelling}`;
  const rewriting = `Write ${spelling}, or leave it empty for no expiry`;
  if (isTtl) return timeAdvice(named, nowMs) ?? rewriting;
  // If the time lacks only an offset, no option helps.
  return isTime(named.field, nowMs) ? rewriting : (timeAdvice(named, nowMs) ?? ttlAdvice(named) ?? rewriting);
}

function isTime(field: Field, nowMs: number, order?: DateOrder): boolean {
  const { kind } = readExpirationTime(field, nowMs, { order });
  return kind === 'time' || kind === 'ambiguous';
}

function ttlAdvice({ name, field }: NamedField): string | undefined {
  return readTtl(field, 'milliseconds').kind === 'ttl' ? `If it is a TTL, ${ttlUnitAdvice(name)}` : undefined;
}

function timeAdvice({ name, field }: NamedField, nowMs: number): string | undefined {
  const option = `--expiry-field ${shellWord(name)}`;
  if (isTime(field, nowMs)) return `If it is an expiration time, use ${option}`;
  const [order, other] = DATE_ORDERS.filter((each) => isTime(field, nowMs, each));
  if (order === undefined) return undefined;
  return other === undefined
    ? `If the ${order.replace('-', ' comes ')}, use ${option} --expiry-format ${order}`
    : `Use ${option} with --expiry-format ${order} or --expiry-format ${other}`;
}

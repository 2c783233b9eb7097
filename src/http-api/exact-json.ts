/** Covers the two ways in which `JSON.parse` silently changes a request: it rounds large integers, and it drops duplicate members. */

import { walkJson } from '../core/json-scanner.ts';
import { quoted } from './keys/url-bytes.ts';

/** A member whose name occurred earlier in the same object, with the source text of both values. */
export interface Duplicate {
  readonly name: string;
  readonly earlier: string;
  readonly later: string;
}

/** Only a number with 16 digits or an exponent can be rounded. Integers below 9e15, such as timestamps, skip the slow reviver too. */
const longNumber = /[:,[]\s*-?(?![1-8]\d{15}[^\d.e])(?:[\d.]{16}|[\d.]+e)/i;
const numberParts = /^(-?)(\d+)\.?(\d*)e?(.*)$/i;

/**
 * Like `JSON.parse`, but returns a bigint for a 64-bit integer beyond 2^53. A fraction that would be rounded to an integer becomes NaN,
 * which no field accepts.
 */
export function parseExactly(text: string): unknown {
  return JSON.parse(text, longNumber.test(text) ? exactInteger : undefined);
}

function exactInteger(_name: string, value: unknown, context?: { readonly source?: string }): unknown {
  if (typeof value !== 'number' || !Number.isInteger(value) || Math.abs(value) > 2 ** 64) return value;
  const [, sign, whole = '', fraction = '', exponent] = numberParts.exec(context?.source ?? '') ?? [];
  const digits = whole + fraction;
  const point = Math.max(0, whole.length + Number(exponent));
  if (/[1-9]/.test(digits.slice(point))) return Number.NaN;
  return Number.isSafeInteger(value) ? value : BigInt(sign + digits.slice(0, point).padEnd(point, '0'));
}

/** Finds the duplicate members of valid JSON, however their names are escaped. */
export function duplicatesIn(source: Buffer): Duplicate[] {
  const duplicates: Duplicate[] = [];
  /** The members so far of the open object at each depth. */
  const open: (Map<string, string> | undefined)[] = [];
  walkJson(source.toString(), Number.POSITIVE_INFINITY, (later, name, depth) => {
    open[depth + 1] = undefined;
    if (name === undefined) return;
    open[depth] ??= new Map();
    const earlier = open[depth].get(name);
    if (earlier !== undefined) duplicates.push({ name, earlier, later });
    open[depth].set(name, later);
  });
  return duplicates;
}

export function duplicateProblem({ name }: Duplicate): string {
  return `has the member ${quoted(name)} twice in one object; combine the two, or keep only one`;
}

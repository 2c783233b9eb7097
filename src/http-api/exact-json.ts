/** Covers the two ways in which `JSON.parse` silently changes a request: it rounds large integers, and it drops duplicate members. */

import { endOfString } from './bounded-json.ts';
import { quoted } from './keys/url-bytes.ts';

/** A member whose name occurred earlier in the same object, with the source text of both values. */
export interface Duplicate {
  readonly name: string;
  readonly earlier: string;
  readonly later: string;
}

interface OpenObject {
  /** The start and end of each member's value. */
  readonly values: Map<string, readonly [number, number]>;
  member?: { readonly name: string; readonly start: number };
}

const [quote, comma, colon, openArray, closeArray, openObject, closeObject] = Buffer.from('",:[]{}');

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
export function* duplicatesIn(source: Buffer): Generator<Duplicate, undefined> {
  const json = source.toString();
  const open: (OpenObject | undefined)[] = [];
  const textOf = (start: number, end: number): string => json.slice(start, end).trim();
  let stringStart = 0;
  for (let at = 0; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === quote) {
      stringStart = at;
      at = endOfString(json, at);
    } else if (code === openObject) open.push({ values: new Map() });
    else if (code === openArray) open.push(undefined);
    else if (code === closeArray) open.pop();
    else if (code === colon)
      (open.at(-1) as OpenObject).member = { name: unquoted(textOf(stringStart, at)), start: at + 1 };
    else if (code === comma || code === closeObject) {
      const object = code === comma ? open.at(-1) : open.pop();
      if (object?.member === undefined) continue;
      const { name, start } = object.member;
      const earlier = object.values.get(name);
      if (earlier !== undefined) yield { name, earlier: textOf(...earlier), later: textOf(start, at) };
      object.values.set(name, [start, at]);
    }
  }
}

function unquoted(string: string): string {
  return string.includes('\\') ? JSON.parse(string) : string.slice(1, -1);
}

export function duplicateProblem({ name }: Duplicate): string {
  return `has the member ${quoted(name)} twice in one object; combine the two, or keep only one`;
}

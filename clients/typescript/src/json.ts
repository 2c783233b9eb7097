/** Converts JSON without changing values, as "JSON values" in docs/reference/clients.md specifies. */

import { randomUUID } from 'node:crypto';

/** Node.js 20 can't parse or write a number's own digits, so such a number travels as a string with this prefix. */
const marker = randomUUID();
const markedNumbers = new RegExp(`"${marker}([^"]+)"`, 'g');
const stringsAndNumbers = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.]*(?:e[+-]?\d+)?/gi;
const manyDigits = /\d[\d.]{15}|\d[eE][+-]?\d{3}/;
/** The built-in types whose contents JSON.stringify drops or reshapes. */
const lossyTypes = /^(?:(?:Weak)?(?:Map|Set)|Promise|RegExp|Error|ArrayBuffer|\w+Array)$/;
const DOUBLE_DIGITS_MAX = 17;
/** Deeper values take the slow path, which detects cycles. */
const PLAIN_DEPTH_MAX = 32;

/** Like JSON.stringify, but writes a bigint as a number, and throws for a value that JSON would change. */
export function stringifyJson(value: unknown): string {
  if (isPlain(value, 0)) return JSON.stringify(value);
  const text = stringifyWithPaths(value, (item, path, original, isProperty) => {
    if (typeof item === 'bigint') return marker + item;
    const problem = unsupported(item, original, isProperty);
    if (problem !== undefined)
      throw new TypeError(`${path} is ${problem}, which JSON cannot represent; convert it, or pass a codec`);
    return item;
  });
  return text.replace(markedNumbers, '$1');
}

/** Like JSON.parse, but returns a bigint for an integer whose digits a number would change. */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  const marked = markNumbers(text, isLongInteger);
  if (marked === text) return value;
  return JSON.parse(marked, (_name, item) => (isMarked(item) ? BigInt(item.slice(marker.length)) : item));
}

/** Returns the JSON of each item of an array, without rounding any number. */
export function itemsOfJson(text: string): string[] {
  // Marking can make invalid JSON valid, so parse the original first.
  const items: readonly unknown[] = JSON.parse(text);
  const marked = markNumbers(text, (digits) => isLongInteger(digits) || exceedsDouble(digits));
  if (marked === text || !Array.isArray(items)) return [...items].map(stringifyJson);
  return (JSON.parse(marked) as unknown[]).map((item) => JSON.stringify(item).replace(markedNumbers, '$1'));
}

/** Throws if valid JSON contains a decimal that would be rounded when it is written back. */
export function rejectRounding(text: string): void {
  const marked = markNumbers(text, exceedsDouble);
  if (marked === text) return;
  stringifyWithPaths(JSON.parse(marked), (item, path) => {
    if (!isMarked(item)) return item;
    throw new RangeError(
      `${path} is ${item.slice(marker.length)}, which an update would round; store it as a string, or pass a codec`,
    );
  });
}

function isPlain(value: unknown, depth: number): boolean {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return true;
  if (typeof value !== 'object') return Number.isFinite(value);
  if (depth > PLAIN_DEPTH_MAX || !(Array.isArray(value) || value.constructor === Object)) return false;
  for (const item of Array.isArray(value) ? value : Object.values(value))
    if (!isPlain(item, depth + 1)) return false;
  return true;
}

/** `replace` receives each item both after and before the call to its `toJSON` method. */
function stringifyWithPaths(
  value: unknown,
  replace: (item: unknown, path: string, original: unknown, isProperty: boolean) => unknown,
): string {
  const paths = new Map<unknown, string>();
  return JSON.stringify(value, function (this: Record<string, unknown>, name, item) {
    const parent = paths.get(this);
    const path = parent === undefined ? '$' : parent + (Array.isArray(this) ? `[${name}]` : `.${name}`);
    if (typeof item === 'object') paths.set(item, path);
    return replace(item, path, this[name], parent !== undefined && !Array.isArray(this));
  });
}

function unsupported(item: unknown, original: unknown, isProperty: boolean): string | undefined {
  if (typeof item === 'number') return Number.isFinite(item) ? undefined : String(item);
  if (item === null) return original instanceof Date ? 'an invalid Date' : undefined;
  const type = Object.prototype.toString.call(item).slice('[object '.length, -1);
  const isOmitted = item === undefined || typeof item === 'function' || typeof item === 'symbol';
  return (isOmitted ? !isProperty : lossyTypes.test(type)) ? `of type ${type}` : undefined;
}

function markNumbers(text: string, matches: (digits: string) => boolean): string {
  if (!manyDigits.test(text)) return text;
  return text.replace(stringsAndNumbers, (token) =>
    token[0] !== '"' && matches(token) ? `"${marker}${token}"` : token,
  );
}

function isMarked(item: unknown): item is string {
  return typeof item === 'string' && item.startsWith(marker);
}

function isLongInteger(digits: string): boolean {
  return /^-?\d{16,}$/.test(digits) && String(Number(digits)) !== digits;
}

function exceedsDouble(digits: string): boolean {
  if (!/[.e]/i.test(digits)) return false;
  const significant = /[1-9](?:\d*[1-9])?/.exec(digits.replace(/e.*|\./gi, ''))?.[0];
  if (significant === undefined) return false;
  return significant.length > DOUBLE_DIGITS_MAX || Number(digits) === 0 || !Number.isFinite(Number(digits));
}

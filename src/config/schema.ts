/** Validates input against the schema in `settings.ts`, converts its names to camelCase, and lists its settings. */

import * as z from 'zod';
import { nearest } from './nearest-name.ts';
import { type RawConfig, settings } from './settings.ts';

export interface Setting {
  /** For example, `timeouts.request_ms`, or `members[].zone` for a field of a list item. */
  readonly path: string;
  /** How flags and environment variables are parsed: `text` is used verbatim, and `data` is parsed as YAML. */
  readonly reads: 'text' | 'data';
  /** Undefined if the setting is required or derived from other settings. */
  readonly defaultJson: string | undefined;
}

export type RawMember = RawConfig['members'][number];
export type RawBucket = RawConfig['buckets'][number];

/** `RawConfig` with camelCase names. A setting that is not set is `undefined`. */
export type Settings = CamelCased<RawConfig>;

type CamelCased<Value> = Value extends readonly (infer Item)[]
  ? readonly CamelCased<Item>[]
  : Value extends object
    ? { readonly [Name in keyof Value & string as CamelCase<Name>]: CamelCased<Value[Name]> }
    : Value;

type CamelCase<Name extends string> = Name extends `${infer Head}_${infer Tail}`
  ? `${Head}${Capitalize<CamelCase<Tail>>}`
  : Name;

export interface ShapeProblem {
  readonly path: readonly (string | number)[];
  /** The expected and actual values, without the path. */
  readonly message: string;
}

/** Validates each field and applies its default. */
export function checkShape(
  input: unknown,
):
  | { readonly kind: 'valid'; readonly raw: RawConfig }
  | { readonly kind: 'invalid'; readonly problems: readonly ShapeProblem[] } {
  const result = settings.safeParse(input, { reportInput: true });
  if (result.success) return { kind: 'valid', raw: result.data };
  return { kind: 'invalid', problems: result.error.issues.flatMap(describe) };
}

/** Lists all settings in schema order. A list such as `members` gets one entry for itself and one for each field of its items. */
export function knobs(): Setting[] {
  return [...leaves(settings, '')];
}

export function defaultMember(id: string, host: string): RawMember {
  return settings.shape.members.unwrap().element.parse({ id, host });
}

export function defaultBucket(): RawBucket {
  return settings.shape.buckets.unwrap().element.parse({ name: 'default' });
}

export function camelCased(raw: RawConfig): Settings {
  return withCamelCaseNames(settings, raw) as Settings;
}

/** Walks the schema instead of the value, so that the result always has every field, in the same order. */
function withCamelCaseNames(type: z.core.$ZodType, value: unknown): unknown {
  const inner = unwrap(type);
  if (inner instanceof z.ZodArray && Array.isArray(value))
    return value.map((item) => withCamelCaseNames(inner.element, item));
  if (!(inner instanceof z.ZodObject)) return value;
  return Object.fromEntries(
    Object.entries(inner.shape).map(([name, field]) => [
      name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()),
      withCamelCaseNames(field, (value as Record<string, unknown>)[name]),
    ]),
  );
}

function describe(issue: z.core.$ZodIssue): ShapeProblem[] {
  const path = issue.path.map((part) => (typeof part === 'symbol' ? String(part) : part));
  if (issue.code === 'unrecognized_keys') {
    const known = fieldsAt(path);
    return issue.keys.map((key) => {
      const near = nearest(key, known);
      const hint = /[^\x21-\x7e]/.test(key)
        ? `its name contains a space or another invalid character: ${visible(key)}`
        : near === undefined
          ? `valid fields: ${known.join(', ')}`
          : `did you mean ${near}?`;
      return { path: [...path, key], message: `no such field; ${hint}` };
    });
  }
  // A line such as `members:` with nothing below it may indicate a truncated file.
  if (issue.input === null) return [{ path, message: 'is empty: fill it in, or remove it' }];
  if (issue.code === 'too_big' && Array.isArray(issue.input)) {
    const [count, limit] = [issue.input.length, issue.maximum].map((number) => number.toLocaleString('en'));
    return [{ path, message: `has ${count} items; the limit is ${limit}` }];
  }
  const found = issue.input === undefined ? 'it is missing' : `found ${visible(issue.input)}`;
  if (issue.code === 'invalid_type' && typeof issue.input === 'string') {
    if (issue.expected === 'boolean') return [{ path, message: `must be true or false; ${found}` }];
    if (issue.input.trim() !== '' && Number.isFinite(Number(issue.input)))
      return [{ path, message: `must be a number, so remove the quotes; ${found}` }];
    if (issue.expected === 'array')
      return [{ path, message: `must be a list, so put it in brackets: [${issue.input}]; ${found}` }];
    const ms = /_ms(_|$)/.test(String(path.at(-1))) ? millisecondsOf(issue.input) : undefined;
    if (ms !== undefined) return [{ path, message: `must be a number of milliseconds: ${ms}; ${found}` }];
    const bytes = String(path.at(-1)).includes('bytes') ? bytesOf(issue.input) : undefined;
    if (bytes !== undefined) return [{ path, message: `must be a number of bytes: ${bytes}; ${found}` }];
  }
  if (issue.code === 'invalid_type' && issue.expected === 'string' && typeof issue.input !== 'object')
    return [{ path, message: `must be text, so put it in quotes; ${found}` }];
  const wanted = issue.message.replace(/^Invalid (input|option): /, '').replace(/^Too (big|small): /, '');
  return [{ path, message: `${wanted}; ${found}` }];
}

/** Converts a size such as `256MiB` or `1 G`, in powers of 1,024. Returns `undefined` for any other text. */
function bytesOf(text: string): number | undefined {
  const [, number, unit] = /^(\d+(?:\.\d+)?) ?([kmgt])i?b?$/.exec(text.toLowerCase()) ?? [];
  return unit === undefined ? undefined : Math.round(Number(number) * 1024 ** (1 + 'kmgt'.indexOf(unit)));
}

/** Converts a duration such as `1h` or `30 s`. Returns `undefined` for any other text. */
function millisecondsOf(text: string): number | undefined {
  const unitsMs = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
  const [, amount, unit] = /^(\d+(?:\.\d+)?) ?(ms|s|m|h|d)$/.exec(text) ?? [];
  return unit === undefined ? undefined : Math.round(Number(amount) * unitsMs[unit as keyof typeof unitsMs]);
}

/** Returns JSON with unusual spaces and invisible characters escaped. */
function visible(value: unknown): string {
  return JSON.stringify(value).replace(
    /[\u00a0\u2000-\u200f\u2028-\u202f\u2060\u3000\ufeff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

function fieldsAt(path: readonly (string | number)[]): string[] {
  let at: z.core.$ZodType = unwrap(settings);
  for (const part of path) {
    if (at instanceof z.ZodObject) at = unwrap(at.shape[part] as z.core.$ZodType);
    else if (at instanceof z.ZodArray) at = unwrap(at.element);
  }
  return at instanceof z.ZodObject ? Object.keys(at.shape) : [];
}

function unwrap(type: z.core.$ZodType): z.core.$ZodType {
  let at = type;
  while (at instanceof z.ZodDefault || at instanceof z.ZodPrefault || at instanceof z.ZodOptional) {
    at = at.def.innerType;
  }
  return at;
}

function* leaves(type: z.core.$ZodType, path: string): Generator<Setting> {
  const inner = unwrap(type);
  if (inner instanceof z.ZodObject) {
    for (const [name, field] of Object.entries(inner.shape)) {
      yield* leaves(field as z.core.$ZodType, path === '' ? name : `${path}.${name}`);
    }
    return;
  }
  yield {
    path,
    reads: inner instanceof z.ZodString || inner instanceof z.ZodEnum ? 'text' : 'data',
    defaultJson: type instanceof z.ZodDefault ? JSON.stringify(type.def.defaultValue) : undefined,
  };
  // Scalar list items have no settings of their own.
  if (inner instanceof z.ZodArray && unwrap(inner.element as z.core.$ZodType) instanceof z.ZodObject)
    yield* leaves(inner.element, `${path}[]`);
}

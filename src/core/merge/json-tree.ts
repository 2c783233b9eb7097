/** Parses JSON into a tree that keeps the text of every number, because `JSON.parse` rounds integers above 2^53. */

import { walkJson } from '../json-scanner.ts';

export type Json =
  | { readonly kind: 'scalar'; readonly text: string }
  | { readonly kind: 'array'; readonly items: readonly Json[] }
  | { readonly kind: 'object'; readonly fields: ReadonlyMap<string, Json> };

export type ParsedJson =
  | { readonly kind: 'parsed'; readonly json: Json }
  /** `unsupported` means that the JSON is valid, but has a duplicate field name or is nested too deeply. */
  | { readonly kind: 'invalid' | 'unsupported'; readonly problem: string };

const depthMax = 64;

export function parseJson(text: string): ParsedJson {
  try {
    JSON.parse(text);
  } catch (error) {
    return { kind: 'invalid', problem: (error as SyntaxError).message };
  }
  /** The values at each depth whose array or object hasn't ended yet. */
  const pending: [string, Json][][] = [];
  let problem: string | undefined;
  function build(source: string, depth: number): Json {
    if (depth > depthMax) problem ??= `it is nested more than ${depthMax} levels deep`;
    if (source[0] !== '[' && source[0] !== '{') return { kind: 'scalar', text: source };
    const entries = pending[depth + 1]?.splice(0) ?? [];
    if (source[0] === '[') return { kind: 'array', items: entries.map(([, item]) => item) };
    const fields = new Map<string, Json>();
    for (const [name, field] of entries) {
      if (fields.has(name)) problem ??= `the field ${JSON.stringify(name)} appears twice`;
      fields.set(name, field);
    }
    return { kind: 'object', fields };
  }
  walkJson(text, depthMax + 1, (source, name, depth) => {
    pending[depth] ??= [];
    pending[depth].push([name ?? '', build(source, depth)]);
  });
  const json = build(text.trim(), 0);
  return problem === undefined ? { kind: 'parsed', json } : { kind: 'unsupported', problem };
}

export function compactJson(json: Json): string {
  if (json.kind === 'scalar') return json.text;
  if (json.kind === 'array') return `[${json.items.map(compactJson)}]`;
  return `{${[...json.fields].map(([name, field]) => `${JSON.stringify(name)}:${compactJson(field)}`)}}`;
}

/**
 * Returns a canonical string for comparing values. It ignores field order, string escapes and trailing
 * decimal zeros, so `1.0` equals `1`.
 */
export function identityOf(json: Json): string {
  if (json.kind === 'array') return `[${json.items.map(identityOf)}]`;
  if (json.kind === 'object') {
    return `{${[...json.fields].map(([name, field]) => `${JSON.stringify(name)}:${identityOf(field)}`).sort()}}`;
  }
  if (json.text.startsWith('"')) return JSON.stringify(JSON.parse(json.text));
  return json.text.replace(/(?:\.|(\.\d*[1-9]))0+$/, '$1');
}

/** Returns the items that `others` lacks. An item that appears twice needs two matches. */
export function missingItems<Item>(
  items: readonly Item[],
  others: readonly Item[],
  identify: (item: Item) => string,
): Item[] {
  const unmatched = Map.groupBy(others, identify);
  return items.filter((item) => unmatched.get(identify(item))?.pop() === undefined);
}

/** Extends a path such as `address.city`. The path of the whole value is empty. */
export function fieldPath(path: string, name: string): string {
  const step = /^[\w$-]+$/.test(name) ? name : JSON.stringify(name);
  return path === '' ? step : `${path}.${step}`;
}

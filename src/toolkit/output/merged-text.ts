/** Formats CRDT values as text, and as the stable JSON of `--json`. */

import type { MergedValue } from '../../gen/kindred/v1/types.ts';
import { previewBytes, previewValue, quote, toJsonBytes } from './bytes-text.ts';

/** The type names that `kindred update` and the API use. */
const numbers = { count: 'count', countUp: 'count_up', atLeast: 'at_least', atMost: 'at_most' } as const;
const sets = { set: 'set', onceSet: 'once_set' } as const;

/** Returns one line per field, such as `count 3` or `tags set "blue" "red"`. Each value is truncated to `length`. */
export function mergedLines(value: MergedValue, length?: number, path: readonly string[] = []): string[] {
  const lines: string[] = [];
  const add = (type: string, text: string): number => {
    // Quote names that contain control characters or could be misread.
    const names = path.map((name) => (/^[\w.:@-]+$/.test(name) ? name : quote(name))).join('/');
    return lines.push([names, type, text].filter((part) => part !== '').join(' '));
  };
  for (const [field, name] of Object.entries(numbers)) {
    const number = value[field as keyof typeof numbers];
    if (number !== undefined) add(name, number);
  }
  if (value.flag !== undefined) add('flag', value.flag ? 'on' : 'off');
  if (value.assign !== undefined) add('assign', previewValue(value.assign.data, length));
  for (const [field, name] of Object.entries(sets)) {
    const members = value[field as keyof typeof sets]?.members;
    if (members !== undefined) add(name, members.map((member) => previewBytes(member, length)).join(' '));
  }
  for (const [name, below] of Object.entries(value.fields))
    lines.push(...mergedLines(below, length, [...path, name]));
  return lines;
}

/** Includes only the fields that are set, under their API names. Numbers are strings because they may have 64 bits. */
export function mergedJson(value: MergedValue): object {
  const json: Record<string, unknown> = {};
  for (const field of Object.keys(numbers) as (keyof typeof numbers)[])
    if (value[field] !== undefined) json[field] = value[field];
  if (value.flag !== undefined) json['flag'] = value.flag;
  if (value.assign !== undefined) json['assign'] = toJsonBytes(value.assign.data);
  for (const field of Object.keys(sets) as (keyof typeof sets)[]) {
    const members = value[field]?.members;
    if (members !== undefined) json[field] = members.map(toJsonBytes);
  }
  const fields = Object.entries(value.fields).map(([name, below]) => [name, mergedJson(below)]);
  if (fields.length > 0) json['fields'] = Object.fromEntries(fields);
  return json;
}

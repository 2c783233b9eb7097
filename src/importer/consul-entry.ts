/** Converts the entries of `consul kv export` and of Consul's HTTP API, which capitalizes the names. Both have base64 values. */

import { JsonRow, type RowMaker } from './json-rows.ts';
import { type Field, findName, type Row } from './row.ts';

function member(row: Row, name: string): Field | undefined {
  return row.field(findName(row.fieldNames(), name) ?? name);
}

export function isConsulEntry(row: Row): boolean {
  return ['key', 'flags', 'value'].every((name) => member(row, name) !== undefined);
}

export const consulRow: RowMaker = (json, line) => {
  const row = new JsonRow(json, line);
  const [key, value, flags, session] = ['key', 'value', 'flags', 'session'].map((name) => member(row, name));
  if (key?.type !== 'string' || (value?.type !== 'string' && value?.type !== 'null'))
    return { line, problem: 'expected a Consul entry, such as {"key": "a", "flags": 0, "value": "MQ=="}' };
  if (key.isAmbiguous || value.isAmbiguous)
    return { line, problem: 'the key or the value appears twice with different values. Keep only one' };
  const entry = {
    key: key.text,
    valueBase64: value.type === 'null' ? '' : value.text.replace(/[\r\n]/g, ''),
    metadata: Number(flags?.text) > 0 ? { 'consul-flags': flags?.text } : null,
  };
  const isLeased = session?.type === 'string' && session.text !== '';
  return Object.assign(new JsonRow(JSON.stringify(entry), line), { isLeased });
};

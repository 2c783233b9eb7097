/** The plain formats of `kindred export`: one key and its current value per line, without version history. */

import type { ScanRow } from '../gen/kindred/v1/kv.ts';
import type { Key, Version } from '../gen/kindred/v1/types.ts';
import { decodeText, formatBytes, previewBytes } from '../toolkit/output/bytes-text.ts';
import { mergedJson } from '../toolkit/output/merged-text.ts';
import { timestampText } from '../toolkit/output/response-text.ts';
import { ESCAPE_MARKER, escapedRow } from './csv-escape.ts';

export interface PlainOptions {
  /** True if all keys have the same group, which the lines then leave out. */
  readonly omitsGroup?: boolean;
  readonly format: 'jsonl' | 'csv';
  readonly base64: boolean;
  /** If true, CSV cells are not escaped for spreadsheets. */
  readonly raw: boolean;
  /** If true, a CSV file includes the keys that expire, although it has no column for their expiration time. */
  readonly ignoreExpiry?: boolean | undefined;
}

/** Why a key is missing from the file. */
type Omission = 'siblings' | 'binary' | 'group' | 'expiry';
/** Why a key is missing from the file, or how it differs from the stored key. */
export type Warning = Omission | 'crdt' | 'attributes' | 'escaped';

export type PlainLine =
  | { readonly kind: 'line'; readonly text: string; readonly warnings: readonly Warning[] }
  | { readonly kind: 'omitted'; readonly why: Omission; readonly key: string };

export function plainHeader({ format, base64 }: PlainOptions): string {
  if (format === 'jsonl') return '';
  return base64 ? 'keyBase64,valueBase64\n' : 'key,value\n';
}

export function plainLine({ key, result }: ScanRow, options: PlainOptions): PlainLine {
  const { key: plainKey, group, groupKey } = key as Key;
  const name = group?.length ? (groupKey as Uint8Array) : plainKey;
  const hasGroup = group !== undefined && group.length > 0 && options.omitsGroup !== true;
  const omitted = (why: Omission): PlainLine => ({
    kind: 'omitted',
    why,
    key: hasGroup ? `${previewBytes(name)} in group ${previewBytes(group)}` : previewBytes(name),
  });
  const versions = result?.versions ?? [];
  if (versions.length > 1) return omitted('siblings');
  const { body, expireTime } = versions[0] as Version;
  const value = body?.$case === 'value' ? body.value : undefined;
  const merged = body?.$case === 'merged' ? Buffer.from(JSON.stringify(mergedJson(body.value))) : undefined;
  const data = value?.data ?? (merged as Buffer);
  const attributes = {
    contentType: value === undefined ? 'application/json' : value.contentType || undefined,
    metadata: Object.keys(value?.metadata ?? {}).length > 0 ? value?.metadata : undefined,
    expireTime: expireTime && timestampText(expireTime),
  };
  const warnings: Warning[] = merged === undefined ? [] : ['crdt'];
  if (options.format === 'jsonl') {
    const member = (field: string, bytes: Uint8Array): object => {
      const text = options.base64 ? undefined : decodeText(bytes);
      return text === undefined ? { [`${field}Base64`]: formatBytes(bytes, 'base64') } : { [field]: text };
    };
    const row = {
      ...member('key', name),
      ...(hasGroup && member('keyGroup', group)),
      ...member('value', data),
    };
    return { kind: 'line', text: JSON.stringify({ ...row, ...attributes }), warnings };
  }
  if (hasGroup) return omitted('group');
  const [keyCell, valueCell] = [name, data].map((bytes) =>
    options.base64 ? formatBytes(bytes, 'base64') : decodeText(bytes),
  );
  if (keyCell === undefined || valueCell === undefined) return omitted('binary');
  if (expireTime !== undefined && options.ignoreExpiry !== true) return omitted('expiry');
  const hasAttributes = Object.values(attributes).some((attribute) => attribute !== undefined);
  if (merged === undefined && hasAttributes) warnings.push('attributes');
  const escaped = options.raw ? undefined : escapedRow(keyCell, valueCell);
  if (escaped !== undefined) warnings.push('escaped');
  return { kind: 'line', text: (escaped ?? [keyCell, valueCell]).map(csvCell).join(','), warnings };
}

/** Quotes a cell as specified in RFC 4180. */
function csvCell(text: string): string {
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** The text of each warning. It is printed after the number of affected keys. */
export const PLAIN_WARNINGS: Readonly<Record<Warning, string>> = {
  siblings: 'left out because of siblings. Resolve them with "kindred resolve", or add --on-conflict latest',
  binary: 'left out because CSV has no binary data. Add --base64, or use --format jsonl',
  group:
    'left out because the CSV file has no column for groups. Use --format jsonl, or export one group at a time with --group',
  expiry:
    'left out because the CSV file has no column for expiration times. Use --format jsonl to keep them, or add --ignore-expiry to write the keys without them',
  crdt: 'written as a JSON snapshot of a counter, set or other data type, which would be imported as a plain value',
  attributes: 'written without content type, metadata or expiration time. To keep them, use --format jsonl',
  escaped: `escaped so that a spreadsheet shows text, and marked with a third cell, ${ESCAPE_MARKER}. "kindred import" restores the original text. For other programs, add --raw`,
};

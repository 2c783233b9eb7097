/** Determines which fields of a row become the key and the value, based on the options and the field names in the first row. */

import { grouped } from '../../core/coordinator/failure.ts';
import { decodeText } from '../output/bytes-text.ts';
import { UsageError } from '../output/terminal.ts';
import { type BadRow, type Field, findName, namesText, type Row } from './row.ts';

export interface MappingOptions {
  readonly keyField?: string;
  /** Text with field names in braces: `user:{id}`. */
  readonly keyTemplate?: string;
  readonly groupField?: string;
  readonly valueField?: string;
  readonly wholeRow?: boolean;
  readonly contentType?: string;
}

/** The data to write for one row. */
export interface Entry {
  readonly line: number;
  readonly group: Buffer | undefined;
  readonly key: Buffer;
  readonly data: Buffer;
  readonly contentType: string;
  readonly metadata: Readonly<Record<string, string>> | undefined;
  /** Milliseconds since the Unix epoch. */
  readonly expiresMs: number | undefined;
}

/** The default key fields. Unless an option selects the key, the first of these that appears in the first row is used. */
const usualKeys = ['key', 'id', '_id', 'keyBase64'];
/** The fields that `kindred export --format jsonl` writes. */
const plainFields = /^((key|keyGroup|value)(Base64)?|Value|VALUE|contentType|metadata|expireTime)$/;
/** The field that holds the key group in a JSON Lines export. Rows for ungrouped keys omit it. */
const plainGroup = 'keyGroup';
const placeholder = /\{([^{}]+)\}/;
const keyBytesMax = 1024;
const groupBytesMax = 255;

/** Returns the possible names of the key field, which are used to recognize a header or a row. Throws UsageError. */
export function keyNamesOf({ keyField, keyTemplate }: MappingOptions): readonly string[] {
  if (keyTemplate === undefined) return keyField === undefined ? usualKeys : [keyField];
  const name = placeholder.exec(keyTemplate)?.[1];
  if (name === undefined)
    throw new UsageError("--key-template needs a field name in braces, such as 'user:{id}'");
  return [name];
}

class RowError extends Error {}

export class RowMapping {
  /** For example: `the key is "id", and the value is the whole row as JSON`. */
  readonly description: string;
  /** The key template, with literal text at even indexes and field names at odd indexes. Empty if the key is `Row.name`. */
  readonly #key: readonly string[];
  readonly #group: string | undefined;
  /** Undefined if the value is the whole row. */
  readonly #value: string | undefined;
  /** True if the rows have only fields that `kindred export --format jsonl` writes. Each row may have a different subset. */
  readonly #isPlain: boolean;
  readonly #contentType: string | undefined;
  readonly #valueBytesMax: number;
  /** The most recently checked field names. All rows of a CSV file share one array of names, so that array is checked only once. */
  #checkedNames: readonly string[] | undefined;

  /** Throws UsageError if no field of the first row can be the key. */
  constructor(first: Row, options: MappingOptions, source: string, valueBytesMax: number) {
    const { keyField, keyTemplate, groupField, valueField, wholeRow = false } = options;
    const names = first.name === undefined || keyField || keyTemplate || valueField ? first.fieldNames() : [];
    const find = (...wanted: readonly string[]): string | undefined =>
      wanted.map((name) => findName(names, name)).find((name) => name !== undefined);
    const resolve = (wanted: string): string => {
      const name = find(wanted) ?? wanted;
      if (fieldIn(first, name) !== undefined) return name;
      throw new UsageError(
        `${source}, line ${first.line}: there is no field named ${namesText([wanted])}. The fields are ${namesText(names)}`,
      );
    };
    const isPair = names.length === 2 && names[0] === '1' && names[1] === '2';
    const usualKey = first.name === undefined ? find(...usualKeys, '1') : undefined;
    const key = keyField === undefined ? usualKey : resolve(keyField);
    if (keyTemplate !== undefined)
      this.#key = keyTemplate.split(placeholder).map((part, at) => (at % 2 === 0 ? part : resolve(part)));
    else if (key !== undefined) this.#key = ['', key, ''];
    else if (first.name !== undefined) this.#key = [];
    else
      throw new UsageError(
        `${source}, line ${first.line}: there is no field named "key" or "id". The fields are ${namesText(names)}. Choose the key with --key-field NAME`,
      );
    const isUsual = valueField === undefined && !wholeRow && first.name === undefined;
    const value = isUsual ? find('value', 'valueBase64') : undefined;
    if (groupField !== undefined) this.#group = resolve(groupField);
    this.#isPlain = value !== undefined && this.#otherField(names) === undefined;
    if (this.#isPlain) this.#group ??= plainGroup;
    if (valueField !== undefined) this.#value = resolve(valueField);
    else if (this.#isPlain) this.#value = value;
    else if (isUsual && isPair && !this.#key.includes('2')) this.#value = '2';
    this.#contentType = options.contentType;
    this.#valueBytesMax = valueBytesMax;
    const keyText = keyTemplate ?? (key === undefined ? 'the member name' : namesText([key]));
    const whole = first.name === undefined ? 'the whole row as JSON' : "the member's value";
    this.description = `the key is ${keyText}, and the value is ${this.#value === undefined ? whole : namesText([this.#value])}`;
  }

  entryOf(row: Row): Entry | BadRow {
    try {
      return this.#entryOf(row);
    } catch (error) {
      if (!(error instanceof RowError)) throw error;
      return { line: row.line, problem: error.message };
    }
  }

  #entryOf(row: Row): Entry {
    const key = this.#keyOf(row);
    const group = this.#groupOf(row);
    const keyLimit = group === undefined ? keyBytesMax : keyBytesMax - 1 - group.length;
    if (key.length === 0) throw new RowError('the key is empty');
    checkLength('key', key, keyLimit);
    const value = this.#value === undefined ? row.whole() : required(row, this.#value);
    const data = bytesOf(value, 'the value');
    checkLength('value', data, this.#valueBytesMax);
    const extras = this.#isPlain ? this.#extrasOf(row) : undefined;
    const contentType =
      this.#contentType ?? extras?.contentType ?? (value.type === 'json' ? 'application/json' : '');
    return {
      line: row.line,
      group,
      key,
      data,
      contentType,
      metadata: extras?.metadata,
      expiresMs: extras?.expiresMs,
    };
  }

  #keyOf(row: Row): Buffer {
    const parts = this.#key;
    if (parts.length === 0) return bytesOf({ text: row.name ?? '', type: 'string' }, 'the key');
    if (parts.length === 3 && parts[0] === '' && parts[2] === '') return keyPart(row, parts[1] as string);
    return Buffer.concat(parts.map((part, at) => (at % 2 === 0 ? Buffer.from(part) : keyPart(row, part))));
  }

  #groupOf(row: Row): Buffer | undefined {
    if (this.#group === undefined) return undefined;
    if (this.#group === plainGroup && !fieldIn(row, this.#group)?.text) return undefined;
    const group = keyPart(row, this.#group);
    checkLength('group', group, groupBytesMax);
    return group;
  }

  #otherField(names: readonly string[]): string | undefined {
    return names.find((name) => !plainFields.test(name) && !this.#key.includes(name) && name !== this.#group);
  }

  #extrasOf(row: Row): Pick<Entry, 'metadata' | 'expiresMs'> & { readonly contentType: string | undefined } {
    const names = row.fieldNames();
    const other = names === this.#checkedNames ? undefined : this.#otherField(names);
    if (other !== undefined)
      throw new RowError(
        `the field ${namesText([other])} would be lost. Use --whole-row to store it, or --value-field ${this.#value} to drop it`,
      );
    this.#checkedNames = names;
    const [contentType, metadata, expires] = ['contentType', 'metadata', 'expireTime'].map((name) => {
      const field = row.field(name);
      return field === undefined || field.type === 'null' || field.text === '' ? undefined : field;
    });
    return {
      contentType: contentType?.text,
      metadata: metadata && metadataOf(metadata),
      expiresMs: expires && timeOf(expires),
    };
  }
}

/** A field such as `value` may also be given in base64, as `valueBase64`. */
function fieldIn(row: Row, name: string): Field | undefined {
  const base = name.endsWith('Base64') ? name.slice(0, -'Base64'.length) : name;
  const field = row.field(base);
  if (field !== undefined) return field;
  const encoded = row.field(`${base}Base64`);
  if (encoded !== undefined) return encoded.type === 'string' ? { ...encoded, type: 'binary' } : encoded;
  return name === 'key' && row.name !== undefined ? { text: row.name, type: 'string' } : undefined;
}

function required(row: Row, name: string): Field {
  const field = fieldIn(row, name);
  if (field === undefined) throw new RowError(`the field ${namesText([name])} is missing`);
  return field;
}

function keyPart(row: Row, name: string): Buffer {
  const field = required(row, name);
  if (field.type === 'json')
    throw new RowError(
      `the field ${namesText([name])} is an object or an array, which can't be a key. Choose a field inside it with --key-field ${name}.FIELD`,
    );
  if (field.type === 'null' || field.text === '')
    throw new RowError(`the key field ${namesText([name])} is ${field.type === 'null' ? 'null' : 'empty'}`);
  return bytesOf(field, 'the key');
}

function bytesOf({ text, type }: Field, what: string): Buffer {
  if (type !== 'binary') {
    if (!text.isWellFormed())
      throw new RowError(`${what} has an unpaired surrogate, which UTF-8 can't represent`);
    return Buffer.from(text);
  }
  if (!/^[A-Za-z0-9+/_-]*={0,2}$/.test(text) || text.replace(/=+$/, '').length % 4 === 1)
    throw new RowError(`${what} is not valid base64`);
  return Buffer.from(text, 'base64');
}

function checkLength(what: string, { length }: Buffer, limit: number): void {
  if (length > limit)
    throw new RowError(`the ${what} has ${grouped(length)} bytes, but the limit is ${grouped(limit)}`);
}

function metadataOf({ text, type }: Field): Record<string, string> {
  const metadata =
    type === 'json' && text[0] === '{' ? (JSON.parse(text) as Record<string, unknown>) : undefined;
  if (metadata === undefined || Object.values(metadata).some((value) => typeof value !== 'string'))
    throw new RowError(
      '"metadata" must be an object of strings. Use --whole-row to store it as part of the value',
    );
  return metadata as Record<string, string>;
}

function timeOf({ text }: Field): number {
  const timeMs = /^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/.test(text) ? Date.parse(text) : Number.NaN;
  if (!(timeMs >= 0))
    throw new RowError(
      '"expireTime" must be a time such as 2030-01-31T12:00:00Z. Use --whole-row to store it as part of the value',
    );
  return timeMs;
}

export function keyText({ key }: Entry): string {
  const text = decodeText(key);
  return text === undefined ? `0x${key.toString('hex')}` : JSON.stringify(text);
}

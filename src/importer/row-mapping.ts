/**
 * Determines which fields of a row become the key and the value. The result depends only on the options and on the row's own field
 * names, so a row is stored the same way wherever it appears.
 */

import { grouped } from '../core/failure.ts';
import { shellWord } from '../core/shell-words.ts';
import { decodeText } from '../toolkit/output/bytes-text.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import { type ExpiryOptions, ExpiryReader } from './expiry-reader.ts';
import { membersOf } from './json-text.ts';
import { decimalOf, type Padding, padded, paddedField, placeholderText, widened } from './padded-number.ts';
import {
  type BadRow,
  duplicateField,
  type Field,
  findName,
  invalidField,
  namesText,
  type Row,
  RowError,
} from './row.ts';

export interface MappingOptions extends ExpiryOptions {
  readonly keyField?: string;
  /** Text with field names in braces: `user:{id}`. A number can be padded: `{price:6.2}`. */
  readonly keyTemplate?: string;
  /** The group of all keys. */
  readonly group?: string;
  readonly groupField?: string;
  readonly valueField?: string;
  readonly wholeRow?: boolean;
  readonly contentType?: string;
}

interface MappingLimits {
  readonly valueBytesMax: number;
  /** The current time, which determines the latest possible expiration time. */
  readonly nowMs: number;
}

interface SortField {
  /** The field's index in the key template. */
  readonly at: number;
  readonly name: string;
  /** True if nothing follows the field in the key. */
  readonly isLast: boolean;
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
  readonly ttlMs: number | undefined;
}

/** The default key fields. Unless an option selects the key, the first of these that the row has is used. */
const usualKeys = ['key', 'id', '_id', 'keyBase64'];
/** The default value fields. */
const usualValue = /^(value(Base64)?|Value|VALUE)$/;
/** The fields that `kindred export --format jsonl` writes besides the key, the group and the value. */
const plainExtras = ['contentType', 'metadata', 'expireTime'];
/** The field that holds the key group in a JSON Lines export. Rows for ungrouped keys omit it. */
const plainGroup = 'keyGroup';
const placeholder = /\{([^{}]+)\}/;
/** Matches an ID in MongoDB Extended JSON, as `mongoexport` writes it. */
const mongoId = /^\{"\$(?:oid|uuid|numberInt|numberLong)":"([\w-]+)"\}$/;
const keyBytesMax = 1024;
const groupBytesMax = 255;

/** Returns the possible names of the key field, which are used to recognize a header or a row. Throws UsageError. */
export function keyNamesOf({ keyField, keyTemplate }: MappingOptions): readonly string[] {
  if (keyTemplate === undefined) return keyField === undefined ? usualKeys : [keyField];
  const name = placeholder.exec(keyTemplate)?.[1];
  if (name === undefined)
    throw new UsageError("--key-template needs a field name in braces, such as 'user:{id}'");
  const field = paddedField(name);
  return field === undefined ? [name] : [field.name, name];
}

/** Maps the rows of one input. JSON rows can differ in their fields, so each set of field names gets its own mapping. */
export class RowMapper {
  readonly #options: MappingOptions;
  readonly #limits: MappingLimits;
  readonly #expiries: ExpiryReader;
  readonly #first: RowMapping;
  #latest: RowMapping;

  /** Throws UsageError if the first row lacks a key or a field that an option names, because the options are probably wrong. */
  constructor(first: Row, options: MappingOptions, source: string, limits: MappingLimits) {
    this.#options = options;
    this.#limits = limits;
    this.#expiries = new ExpiryReader(options, source, limits.nowMs);
    this.#first = new RowMapping(first, options, limits, this.#expiries);
    this.#latest = this.#first;
    const problem = this.#first.missingField(first);
    if (problem !== undefined) throw new UsageError(`${source}, line ${first.line}: ${problem}`);
  }

  /** The mapping of the most recent row. */
  get latest(): RowMapping {
    return this.#latest;
  }

  /** Throws UsageError if the row's expiry has a meaning that only an option can settle. */
  entryOf(row: Row): Entry | BadRow {
    const names = row.fieldNames();
    const known = this.#latest.names;
    // All rows of a CSV file share one array of names.
    if (names !== known && (names.length !== known.length || names.some((name, at) => name !== known[at])))
      this.#latest = new RowMapping(row, this.#options, this.#limits, this.#expiries);
    const [expected, found] = [this.#first.defaultKey, this.#latest.defaultKey];
    if (found === expected) return this.#latest.entryOf(row);
    const shared = found && findName(this.#first.names, found);
    // Reject the row. If keys came from different fields, unrelated rows could overwrite each other.
    const problem =
      found === undefined || findName(names, expected ?? found) === undefined
        ? `the field "${expected}" is missing. Choose a key that every row has with --key-field ${shellWord(shared ?? 'NAME')}`
        : `the key would be "${found}", but it is "${expected}" in the first row. To use that field in every row, add --key-field ${shellWord(expected ?? 'NAME')}`;
    return { line: row.line, problem };
  }
}

/** Maps rows that have the same field names. */
export class RowMapping {
  readonly names: readonly string[];
  /** Which of the default key fields is used, regardless of its case and encoding. Undefined if none is used. */
  readonly defaultKey: string | undefined;
  /** For example: `the key is "id", and the value is the whole row as JSON`. */
  readonly description: string;
  /** The unpadded fields that order the keys within a group, or after the first field of a template. */
  readonly sortFields: readonly SortField[];
  readonly keyFields: readonly string[];
  /** The fields whose names suggest an expiry that the mapping doesn't read. */
  readonly #unreadExpiries: readonly string[];
  readonly #expiries: ExpiryReader;
  /** The key template, with literal text at even indexes and field names at odd indexes. Empty if the key is `Row.name`. */
  readonly #key: readonly string[];
  /** The padding of the key's numbers, by their index in the template. */
  readonly #paddings = new Map<number, Padding>();
  readonly #expiry: string | undefined;
  readonly #group: string | undefined;
  /** Undefined if the value is the whole row. */
  readonly #value: string | undefined;
  /** True if the rows have only fields that `kindred export --format jsonl` writes. */
  readonly #isPlain: boolean;
  readonly #options: MappingOptions;
  readonly #limits: MappingLimits;
  /** The fields that the options name. */
  readonly #chosen: string[] = [];

  constructor(row: Row, options: MappingOptions, limits: MappingLimits, expiries: ExpiryReader) {
    const { keyField, keyTemplate, groupField, valueField, wholeRow = false } = options;
    const names = row.fieldNames();
    this.names = names;
    const find = (...wanted: readonly string[]): string | undefined =>
      wanted.map((name) => findName(names, name)).find((name) => name !== undefined);
    const resolve = (wanted: string): string => {
      const name = find(wanted) ?? wanted;
      this.#chosen.push(name);
      return name;
    };
    const resolvePlaceholder = (text: string, at: number): string => {
      // A field's name may itself end in a colon and digits.
      const field = fieldIn(row, find(text) ?? text) === undefined ? paddedField(text) : undefined;
      if (field !== undefined) this.#paddings.set(at, field);
      return resolve(field?.name ?? text);
    };
    const expiry = options.expiryField ?? options.ttlField;
    // A JSON row that doesn't expire may omit the field.
    if (expiry !== undefined) this.#expiry = row.isTabular ? resolve(expiry) : (find(expiry) ?? expiry);
    const isPair = names.length === 2 && names[0] === '1' && names[1] === '2';
    const usualKey =
      (row.name ?? keyField ?? keyTemplate) === undefined ? find(...usualKeys, '1') : undefined;
    this.defaultKey = usualKey?.trim().toLowerCase().replace('base64', '');
    const key = keyField === undefined ? usualKey : resolve(keyField);
    if (keyTemplate !== undefined)
      this.#key = keyTemplate
        .split(placeholder)
        .map((part, at) => (at % 2 === 0 ? part : resolvePlaceholder(part, at)));
    else this.#key = key === undefined ? [] : ['', key, ''];
    this.keyFields = this.#key.filter((_, at) => at % 2 === 1);
    const isUsual = valueField === undefined && !wholeRow && row.name === undefined;
    const value = isUsual ? find('value', 'valueBase64') : undefined;
    if (groupField !== undefined) this.#group = resolve(groupField);
    this.#isPlain = value !== undefined && usualValue.test(value) && this.#storesAllFields(value);
    if (this.#isPlain) this.#group ??= plainGroup;
    if (valueField !== undefined) this.#value = resolve(valueField);
    else if (this.#isPlain) this.#value = value;
    else if (isUsual && isPair && !this.#key.includes('2')) this.#value = '2';
    this.#options = options;
    this.#limits = limits;
    this.sortFields = this.#key.flatMap((name, at, parts) =>
      at % 2 === 1 && (at > 1 || (groupField ?? options.group) !== undefined) && !this.#paddings.has(at)
        ? [{ at, name, isLast: parts.slice(at + 1).join('') === '' }]
        : [],
    );
    this.#expiries = expiries;
    this.#unreadExpiries = this.#isPlain ? [] : expiries.unread(names);
    const keyText = keyTemplate ?? (key === undefined ? 'the member name' : namesText([key]));
    const whole = row.name === undefined ? 'the whole row as JSON' : "the member's value";
    this.description = `the key is ${keyText}, and the value is ${this.#value === undefined ? whole : namesText([this.#value])}`;
  }

  get isWholeRow(): boolean {
    return this.#value === undefined;
  }

  hasExpiryField(row: Row): boolean {
    return this.#expiry !== undefined && row.field(this.#expiry) !== undefined;
  }

  /** Returns the key as a template in which more fields are padded. */
  templateWith(paddings: ReadonlyMap<number, Padding>): string {
    return this.#key
      .map((part, at) =>
        at % 2 === 0 ? part : placeholderText(part, paddings.get(at) ?? this.#paddings.get(at)),
      )
      .join('');
  }

  /** Describes the first field that the mapping needs but the row lacks. */
  missingField(row: Row): string | undefined {
    const fields = `The fields are ${namesText(this.names)}`;
    if (this.#key.length === 0 && row.name === undefined)
      return `there is no field named "key" or "id". ${fields}. Choose the key with --key-field NAME`;
    const missing = this.#chosen.find((name) => fieldIn(row, name) === undefined);
    return missing === undefined ? undefined : `there is no field named ${namesText([missing])}. ${fields}`;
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
    checkLength('value', data, this.#limits.valueBytesMax);
    const extras = this.#isPlain ? this.#extrasOf(row) : undefined;
    const expiry = this.#expiries.read(row, this.#expiry, this.#unreadExpiries);
    const contentType =
      this.#options.contentType ?? extras?.contentType ?? (value.type === 'json' ? 'application/json' : '');
    return {
      line: row.line,
      group,
      key,
      data,
      contentType,
      metadata: extras?.metadata,
      expiresMs: expiry.kind === 'time' ? expiry.ms : extras?.expiresMs,
      ttlMs: expiry.kind === 'ttl' ? expiry.ms : undefined,
    };
  }

  #keyOf(row: Row): Buffer {
    const parts = this.#key;
    if (parts.length === 0) return bytesOf({ text: row.name ?? '', type: 'string' }, 'the key');
    if (parts.length === 3 && parts[0] === '' && parts[2] === '') return this.#keyPart(row, 1);
    return Buffer.concat(
      parts.map((part, at) => (at % 2 === 0 ? Buffer.from(part) : this.#keyPart(row, at))),
    );
  }

  #keyPart(row: Row, at: number): Buffer {
    const name = this.#key[at] as string;
    const bytes = keyPart(row, name);
    const padding = this.#paddings.get(at);
    if (padding === undefined) return bytes;
    const number = decimalOf(String(bytes));
    if (number === undefined) throw invalidField(name, String(bytes), 'is not a number such as -1234.5');
    const text = padded(number, padding);
    if (text !== undefined) return Buffer.from(text);
    const needed = placeholderText(name, widened(padding, number));
    throw invalidField(
      name,
      String(bytes),
      `has too many digits. It needs at least ${shellWord(needed)} in --key-template`,
    );
  }

  #groupOf(row: Row): Buffer | undefined {
    const shared = this.#options.group === undefined ? undefined : Buffer.from(this.#options.group);
    const isOmitted = this.#group === plainGroup && isBlank(fieldIn(row, plainGroup));
    const group = this.#group === undefined || isOmitted ? shared : keyPart(row, this.#group);
    if (group === undefined) return undefined;
    if (shared?.equals(group) === false)
      throw new RowError('the key belongs to another group; import it without naming a group');
    checkLength('group', group, groupBytesMax);
    return group;
  }

  /** Returns true if no field is lost when only the field `value` becomes the value. */
  #storesAllFields(value: string): boolean {
    const { names } = this;
    const wanted = [...this.keyFields, this.#group ?? plainGroup, value];
    const stored = wanted.map((name) => (names.includes(name) ? name : otherSpelling(name)));
    return names.every(
      (name) => stored.includes(name) || name === this.#expiry || plainExtras.includes(name),
    );
  }

  #extrasOf(row: Row): Pick<Entry, 'metadata' | 'expiresMs'> & { readonly contentType: string | undefined } {
    const [contentType, metadata, expires] = plainExtras.map((name) => {
      const field = name === this.#expiry ? undefined : row.field(name);
      if (field?.isAmbiguous) throw duplicateField(name);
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
  const field = exactField(row, name) ?? exactField(row, otherSpelling(name));
  if (field !== undefined) return field;
  return name === 'key' && row.name !== undefined ? { text: row.name, type: 'string' } : undefined;
}

function exactField(row: Row, name: string): Field | undefined {
  const field = row.field(name);
  return field?.type === 'string' && name.endsWith('Base64') ? { ...field, type: 'binary' } : field;
}

function otherSpelling(name: string): string {
  return name.endsWith('Base64') ? name.slice(0, -'Base64'.length) : `${name}Base64`;
}

function isBlank(field: Field | undefined): boolean {
  return field === undefined || (field.text === '' && !field.isAmbiguous);
}

function required(row: Row, name: string): Field {
  const field = fieldIn(row, name);
  if (field === undefined) throw new RowError(`the field ${namesText([name])} is missing`);
  if (field.isAmbiguous) throw duplicateField(name);
  return field;
}

/** Returns the text of a key field, or '' if it is a JSON string, which the source also sorted as text. */
export function sortNumberText(row: Row, name: string): string {
  const { text, type } = required(row, name);
  if (type === 'json') return text.startsWith('{"$number') ? String(keyPart(row, name)) : '';
  return type === 'literal' || row.isTabular ? text : '';
}

function keyPart(row: Row, name: string): Buffer {
  const field = required(row, name);
  if (field.type === 'json') {
    const id = mongoId.exec(field.text)?.[1] ?? mongoUuidOf(field.text);
    if (id !== undefined) return Buffer.from(id);
    throw new RowError(
      `the field ${namesText([name])} is an object or an array, which can't be a key. Choose a field inside it, such as --key-field ${shellWord(`${name}.${firstLeafOf(field.text)}`)}`,
    );
  }
  if (field.type === 'null' || field.text === '')
    throw new RowError(`the key field ${namesText([name])} is ${field.type === 'null' ? 'null' : 'empty'}`);
  return bytesOf(field, 'the key');
}

/** Returns the usual text of a binary UUID, which is also what `$uuid` holds. The byte order of the legacy subtype 3 varies by driver. */
function mongoUuidOf(json: string): string | undefined {
  if (!json.includes('"$binary"')) return undefined;
  const { $binary: binary, $type: legacyType } = JSON.parse(json);
  const { base64 = binary, subType = legacyType } = binary ?? {};
  const isUuid = (subType === '04' || subType === '4') && typeof base64 === 'string';
  if (!isUuid || !/^[A-Za-z0-9+/]{22}==$/.test(base64)) return undefined;
  const hex = Buffer.from(base64, 'base64').toString('hex');
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}

/** Returns the path of the first field that is neither an object nor an array. */
function firstLeafOf(json: string, depthMax = 8): string {
  const [[name, value] = ['FIELD', '']] = membersOf(json);
  return depthMax > 1 && /^[{[]/.test(value) ? `${name}.${firstLeafOf(value, depthMax - 1)}` : name;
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
  const ambiguous = new Set<string>();
  membersOf(text, ambiguous);
  const [name] = ambiguous;
  if (name !== undefined) throw duplicateField(`metadata.${name}`);
  return metadata as Record<string, string>;
}

function timeOf({ text }: Field): number {
  const timeMs = /^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/.test(text) ? Date.parse(text) : Number.NaN;
  if (!(timeMs >= 0))
    throw new RowError(
      '"expireTime" must be a time such as 2030-01-31T12:00:00Z. Use --expiry-field expireTime to read other formats, or --whole-row to store it as part of the value',
    );
  return timeMs;
}

export function keyText({ key }: Entry): string {
  const text = decodeText(key);
  return text === undefined ? `0x${key.toString('hex')}` : JSON.stringify(text);
}

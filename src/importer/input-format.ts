/** Detects the format of an input from its first characters, and starts the reader for that format. */

import { valueEnd } from '../core/json-scanner.ts';
import { shellWord } from '../core/shell-words.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import { consulRow, isConsulEntry } from './consul-entry.ts';
import type { CsvOptions } from './csv-rows.ts';
import { dynamodbRow } from './dynamodb-item.ts';
import type { Input } from './input-text.ts';
import { JsonRow, jsonDocuments, jsonLines, jsonRow, type RowMaker } from './json-rows.ts';
import { type JsonReader, membersOf } from './json-text.ts';
import { findName, type Note, namesText, type Row, type RowBatches } from './row.ts';

export const FORMATS = ['csv', 'tsv', 'json', 'jsonl', 'etcd', 'consul', 'dynamodb'] as const;
export type Format = (typeof FORMATS)[number];

export const FORMAT_NAMES: Readonly<Record<Format, string>> = {
  csv: 'CSV',
  tsv: 'TSV',
  json: 'JSON',
  jsonl: 'JSON Lines',
  etcd: 'etcd JSON',
  consul: 'Consul JSON',
  dynamodb: 'DynamoDB JSON',
};

export interface ReadOptions extends CsvOptions {
  /** The member of a JSON object that holds the array of rows. */
  readonly rowsFrom: string | undefined;
}

/** Matches the start of a DynamoDB attribute, such as `{"S": "a"}`. */
const attribute = /^\{\s*"([SNB]"\s*:\s*"|(BOOL|NULL)"\s*:\s*[tf]|M"\s*:\s*\{|(L|[SNB]S)"\s*:\s*\[)/;
/** Matches the start of a request for `batch-write-item`, of an array of them, or of the objects around that array. */
const batch = /^(\{\s*"[^"]*"\s*:\s*){0,2}(\[\s*)?\{\s*"(Put|Delete)Request"\s*:\s*\{/;
/** Matches the start of the `Responses` of `batch-get-item`, up to the first attribute's type. */
const batchGet = /^\{\s*"[^"]*"\s*:\s*\[\s*\{\s*"[^"]*"\s*:\s*\{\s*"([SNBML]|BOOL|NULL|[SNB]S)"/;

/** Describes the format that a row of plain JSON appears to have, and how to decode it. The row could also be meant as it is. */
export function undecodedFormat(row: Row): string | undefined {
  if (isConsulEntry(row))
    return 'a Consul export, whose values are in base64. To decode them, use --format consul';
  const { text } = row.whole();
  const values = row.fieldNames().map((name) => row.field(name)?.text ?? '');
  if (batch.test(text) || attribute.test(text) || areAttributes(values))
    return 'DynamoDB JSON. To import its items without wrappers such as {"S": ...}, use --format dynamodb, and specify fields by their attribute names';
  return undefined;
}

function areAttributes(values: readonly string[]): boolean {
  return values.length > 0 && values.every((value) => attribute.test(value));
}

/** Returns true if the text is all or part of a `kindred export` file with full records. */
export function isKindredExport(head: string): boolean {
  return /^\s*\{\s*("kindredExport"\s*:|"end"\s*:\s*\{\s*"(records|crc32)"|"key"\s*:\s*\{\s*"(bucket|key|group)"|"clock"\s*:\s*\{\s*"entries")/.test(
    head,
  );
}

/** Throws UsageError if the format is ambiguous or not supported. */
export function detectFormat(input: Input, { keyNames, rowsFrom }: ReadOptions): Format {
  const { name } = input;
  const head = input.head.trimStart();
  const extension = /\.(\w+)(\.gz)?$/.exec(name.toLowerCase())?.[1];
  if (head.startsWith('$ion_1_0'))
    throw new UsageError(`${name} is in Amazon Ion format. Export the table as "DynamoDB JSON" instead`);
  if (extension === 'csv') return 'csv';
  if (extension === 'tsv' || extension === 'tab') return 'tsv';
  const hasLinesName = extension === 'jsonl' || extension === 'ndjson';
  if (!/^(\{\s*["}]|\[\s*[[\]{"\d])/.test(head) && extension !== 'json')
    return hasLinesName ? 'jsonl' : 'csv';
  if (rowsFrom !== undefined) return 'json';
  // If the key is a typed attribute, the input can't be imported as plain JSON.
  const first = leadingMembers(head.replace(/^\[/, ''));
  if (
    areAttributes([...first.values()]) &&
    keyNames.some((key) => findName([...first.keys()], key) !== undefined)
  )
    return 'dynamodb';
  if (head[0] !== '{') return hasLinesName && !/^\[\s*\{/.test(head) ? 'jsonl' : 'json';
  const members = leadingMembers(head);
  if (members.get('header')?.includes('"cluster_id"') || members.get('kvs')?.includes('"mod_revision"'))
    return 'etcd';
  if (members.has('Keys') && members.has('Metadata'))
    throw new UsageError(`${name} is an incremental DynamoDB export. Only full exports can be imported`);
  if (batchGet.test(members.get('Responses') ?? ''))
    throw new UsageError(
      `${name} is the output of DynamoDB's batch-get-item. Extract its items with jq '.Responses[][]', and use --format dynamodb`,
    );
  if (members.has('exportArn') || members.has('dataFileS3Key'))
    throw new UsageError(`${name} is the manifest of a DynamoDB export. Import the files in data/ instead`);
  const typed = /^(\[\s*)?\{\s*"[^"]*"\s*:\s*\{\s*"(S|N|B|BOOL|NULL|M|L|SS|NS|BS)"\s*:/;
  if (typed.test(members.get('Item') ?? members.get('Items') ?? '') || members.has('ScannedCount'))
    return 'dynamodb';
  const end = valueEnd(head, 0);
  const isRepeated = end > 0 ? head.slice(end).trim() !== '' : /^[^\r\n]*[\r\n]+\{/.test(head);
  if (hasLinesName || isRepeated) return 'jsonl';
  return formatOfOneObject(name, members, keyNames);
}

/**
 * Detects the format of an input that is one JSON object. The object may be a row, a key-value map, or a wrapper around the rows.
 */
function formatOfOneObject(
  name: string,
  members: ReadonlyMap<string, string>,
  keyNames: readonly string[],
): Format {
  const names = [...members.keys()];
  const key = keyNames.map((wanted) => findName(names, wanted)).find((found) => found !== undefined);
  if (key !== undefined && /^key/.test(key) && names.some((other) => /^value/.test(other))) return 'jsonl';
  const choices = '--format json to import each member as a key';
  if (key !== undefined)
    throw new UsageError(
      `${name} holds a single object with a member named ${namesText([key])}. Use --format jsonl to import it as one row, or ${choices}`,
    );
  const arrays = names.filter((member) => /^\[\s*\{/.test(members.get(member) as string));
  if (arrays.length === 1 && batch.test(members.get(arrays[0] as string) as string)) return 'dynamodb';
  if (arrays.length === 1)
    throw new UsageError(
      `${name} holds an object with an array in ${namesText(arrays)}. Use --rows-from ${shellWord(arrays[0] as string)} to import each element as a row, or ${choices}`,
    );
  const nested = names.filter((member) => /^(\[\s*)*\{/.test(members.get(member) as string));
  if (nested.length > 0 && !areRecords([...members.values()]))
    throw new UsageError(
      `${name} has nested data in ${namesText(nested)}, and is not in a format that the import knows. Convert it to one row per key, for example with jq, or use ${choices}`,
    );
  return 'json';
}

/** Returns true for several objects that have a field in common, so that none of them is a wrapper around the real keys. */
function areRecords(values: readonly string[]): boolean {
  if (!values.every((value) => value === '' || value[0] === '{')) return false;
  // The end of the sample may have cut off the fields of the last value.
  const whole = values.filter((value) => valueEnd(value, 0) > 0);
  const [first, ...others] = (whole.length > 1 ? whole : values).map(leadingMembers);
  return (
    others.length > 0 && [...(first?.keys() ?? [])].some((field) => others.every((one) => one.has(field)))
  );
}

/** Returns the JSON object members that start in `head`, the beginning of the input. The last member's value may be truncated. */
function leadingMembers(head: string): Map<string, string> {
  const members = new Map<string, string>();
  const member = /\s*[{,]\s*"([^"\\]*(?:\\.[^"\\]*)*)"\s*:\s*/y;
  for (let match = member.exec(head); match !== null; match = member.exec(head)) {
    const end = valueEnd(head, member.lastIndex);
    members.set(match[1] as string, head.slice(member.lastIndex, end < 0 ? undefined : end));
    if (end < 0) break;
    member.lastIndex = end;
  }
  return members;
}

/** Throws UsageError. */
export async function readRows(
  input: Input,
  format: Format,
  options: ReadOptions,
  note: Note,
): Promise<RowBatches> {
  const head = input.head.trimStart();
  switch (format) {
    case 'csv':
    case 'tsv': {
      const { csvRows } = await import('./csv-rows.ts');
      return csvRows(input, options, format === 'tsv' ? '\t' : ',', note);
    }
    case 'jsonl':
      return sequence(input, jsonRow);
    case 'json':
      return options.rowsFrom === undefined
        ? jsonDocuments(input, { kind: head[0] === '[' ? 'array' : 'object' }, jsonRow)
        : wrappedRows(input, options.rowsFrom);
    case 'etcd':
      return etcdRows(input, note);
    case 'consul':
      return arrayOrSequence(input, consulRow);
    case 'dynamodb':
      return dynamodbRows(input, options.rowsFrom, note);
  }
}

function arrayOrSequence(input: Input, makeRow: RowMaker): RowBatches {
  return /^\s*\[/.test(input.head)
    ? jsonDocuments(input, { kind: 'array' }, makeRow)
    : sequence(input, makeRow);
}

function dynamodbRows(input: Input, table: string | undefined, note: Note): RowBatches {
  const members = leadingMembers(input.head);
  const tables = [...leadingMembers(members.get('RequestItems') ?? input.head)]
    .filter(([, value]) => value[0] === '[' && batch.test(value))
    .map(([name]) => name);
  if (tables.length > 0) return batchItems(input, tables, table);
  const hasItems =
    /^\s*(\[|\{\s*"(Item|PutRequest|DeleteRequest)")/.test(input.head) ||
    members.has('Item') ||
    [...members.values()].some((value) => attribute.test(value));
  return hasItems ? arrayOrSequence(input, dynamodbRow) : scannedItems(input, note);
}

/** Reads one table from the input of `aws dynamodb batch-write-item`. Items of different tables could overwrite each other. */
function batchItems(input: Input, leadingTables: readonly string[], chosen: string | undefined): RowBatches {
  const tables = new Set(leadingTables);
  const table = chosen ?? (leadingTables[0] as string);
  async function* requests(reader: JsonReader, isOutermost: boolean): AsyncGenerator<string, void> {
    for await (const name of reader.entries('{')) {
      const next = await reader.peek();
      if (next === '[') tables.add(name);
      if (chosen === undefined && tables.size > 1)
        throw new UsageError(
          `${input.name} holds the tables ${namesText([...tables])}. Import one at a time, as with --rows-from ${shellWord(table)}`,
        );
      if (isOutermost && name === 'RequestItems' && next === '{') yield* requests(reader, false);
      else if (name === table) yield* reader.entries('[');
      else await reader.value();
    }
    if (!tables.has(table) && (await reader.peek()) === '')
      throw new UsageError(
        `${input.name} has no table named ${namesText([table])}. Its tables are ${namesText([...tables])}`,
      );
  }
  return jsonDocuments(input, { kind: 'custom', rowStarts: (reader) => requests(reader, true) }, dynamodbRow);
}

/** Reads a sequence of JSON objects. The input is read line by line unless the first object spans several lines. */
function sequence(input: Input, makeRow: RowMaker): RowBatches {
  return /^\s*\{[ \t]*[\r\n]/.test(input.head)
    ? jsonDocuments(input, { kind: 'sequence' }, makeRow)
    : jsonLines(input, makeRow);
}

function wrappedRows(input: Input, field: string): RowBatches {
  const onOthers = (others: ReadonlyMap<string, string>, hasRows: boolean): void => {
    if (hasRows) return;
    throw new UsageError(
      `${input.name} has no member named ${namesText([field])}. Its members are ${namesText([...others.keys()])}`,
    );
  };
  return jsonDocuments(input, { kind: 'wrapped', field, onOthers }, jsonRow);
}

/** Reads the output of `aws dynamodb scan` or `query`. */
function scannedItems(input: Input, note: Note): RowBatches {
  const onOthers = (others: ReadonlyMap<string, string>, hasRows: boolean): void => {
    if (!hasRows)
      throw new UsageError(
        `${input.name} is not DynamoDB JSON: it has no "Item", "Items", "PutRequest" or typed attributes`,
      );
    if ((others.get('LastEvaluatedKey') ?? others.get('NextToken') ?? 'null') !== 'null')
      note(`${input.name} holds only one page of the scan. Import the following pages too`);
  };
  return jsonDocuments(input, { kind: 'wrapped', field: 'Items', onOthers }, dynamodbRow);
}

/** Reads the output of `etcdctl get -w json`, in which keys and values are base64, and empty values are omitted. */
function etcdRows(input: Input, note: Note): RowBatches {
  const seen = { keys: 0, values: 0 };
  const onOthers = (others: ReadonlyMap<string, string>): void => {
    if (!others.has('header')) throw new UsageError(`${input.name} is not the output of etcdctl get -w json`);
    if (others.get('more') === 'true')
      note(
        `${input.name} holds only ${seen.keys} of ${others.get('count')} keys, because etcdctl ran with --limit`,
      );
    if (seen.keys > 0 && seen.values === 0)
      note(`${input.name} holds only empty values. Did etcdctl run with --keys-only?`);
  };
  return jsonDocuments(input, { kind: 'wrapped', field: 'kvs', onOthers }, (json, line) => {
    const members = membersOf(json);
    seen.keys++;
    if (members.has('value')) seen.values++;
    const entry = `{"keyBase64":${members.get('key') ?? '""'},"valueBase64":${members.get('value') ?? '""'}}`;
    return Object.assign(new JsonRow(entry, line), {
      isLeased: !/^"?0"?$/.test(members.get('lease') ?? '0'),
    });
  });
}

/**
 * Converts records to and from ProtoJSON (https://protobuf.dev/programming-guides/json/). It uses the gRPC reflection descriptors,
 * so a new proto field is exported automatically. An unknown field is rejected instead of being silently dropped.
 */

import {
  createFileRegistry,
  type DescMessage,
  fromBinary,
  fromJsonString,
  type Message,
  toBinary,
  toJson,
} from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { descriptors } from '../gen/descriptors.ts';
import { ExportedRecord } from '../gen/kindred/v1/export.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import { compactJsonEncoder } from './compact-json.ts';

const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors));
const schema = registry.getMessage('kindred.v1.ExportedRecord') as DescMessage;
const encodeCompact = compactJsonEncoder(schema);
/** Matches the start of a line, up to the end of the bucket's name. */
const bucketPattern = /^\{"key":\{"bucket":"[\w.-]*"/;

type JsonRecord = Message & {
  key?: { bucket: string };
  readonly versions: readonly (Message & { readonly version?: Message & { readonly body: Body } })[];
};

/** Only a plain value has `data`. */
interface Body {
  readonly value?: { data?: Uint8Array };
}

interface RecordJson {
  readonly versions?: readonly { readonly version: { readonly value: { data: string } } }[];
}

/** Formats an encoded `ExportedRecord` as one line. */
export function recordLine(bytes: Uint8Array): string {
  const record = fromBinary(schema, bytes) as JsonRecord;
  const parts = [record, ...record.versions, ...record.versions.map(({ version }) => version)];
  if (parts.some((part) => part?.$unknown !== undefined))
    throw new UsageError(
      'the records have fields that this release of kindred cannot export: use the same release as the nodes',
    );
  const encoded = record.versions.map(({ version }) => version && takeData(version.body));
  const json = toJson(schema, record) as RecordJson;
  for (const [at, { version }] of json.versions?.entries() ?? []) {
    const data = encoded[at];
    if (data !== undefined) version.value.data = data;
  }
  return JSON.stringify(json);
}

/**
 * Returns a value's data as base64, and leaves one byte as a placeholder. The library builds base64 one character at a time, which
 * can exhaust the heap if a record has many large siblings.
 */
function takeData({ value }: Body): string | undefined {
  if (value?.data === undefined || value.data.length === 0) return undefined;
  const text = Buffer.from(value.data).toString('base64');
  value.data = value.data.subarray(0, 1);
  return text;
}

/**
 * Converts a line of an export to an encoded record. `bucket`, if set, overrides the record's bucket, and `group` is the group that
 * the record must end up in. Throws on invalid input.
 */
export function recordBytes(line: string, bucket: string | undefined, group?: string): Uint8Array {
  if (group !== undefined)
    return inGroup(ExportedRecord.decode(recordBytes(line, bucket)), Buffer.from(group));
  const compact = bucketPattern.test(line) ? encodeCompact(inBucket(line, bucket)) : undefined;
  if (compact !== undefined) return compact;
  const record = fromJsonString(schema, line) as JsonRecord;
  if (bucket !== undefined && record.key !== undefined) record.key.bucket = bucket;
  return toBinary(schema, record);
}

/** Keys of different groups could have the same name, so a record never moves from one group to another. */
function inGroup(record: ExportedRecord, group: Buffer): Uint8Array {
  const { key } = record;
  if (key?.group?.length && !group.equals(key.group))
    throw new Error('the key belongs to another group; import it without naming a group');
  if (key !== undefined && !key.group?.length)
    record.key = { bucket: key.bucket, key: new Uint8Array(0), group, groupKey: key.key };
  return ExportedRecord.encode(record).finish();
}

function inBucket(line: string, bucket: string | undefined): string {
  if (bucket === undefined) return line;
  const start = `{"key":{"bucket":${JSON.stringify(bucket)}`;
  return line.startsWith(start) ? line : line.replace(bucketPattern, () => start);
}

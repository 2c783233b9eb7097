/**
 * Records in protobuf's JSON form (https://protobuf.dev/programming-guides/json/), made from the descriptors that nodes answer
 * reflection with. So a new field is in the file as soon as it is in the proto file. A field that this release does not know is
 * refused rather than lost.
 */

import {
  createFileRegistry,
  type DescMessage,
  fromBinary,
  fromJsonString,
  type Message,
  toBinary,
  toJsonString,
} from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { descriptors } from '../../gen/descriptors.ts';
import { UsageError } from '../output/terminal.ts';

const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors));
const schema = registry.getMessage('kindred.v1.ExportedRecord') as DescMessage;

type JsonRecord = Message & {
  key?: { bucket: string };
  readonly versions: readonly (Message & { readonly version?: Message })[];
};

/** An encoded `ExportedRecord` as one line. */
export function recordLine(bytes: Uint8Array): string {
  const record = fromBinary(schema, bytes) as JsonRecord;
  const parts = [record, ...record.versions, ...record.versions.map(({ version }) => version)];
  if (parts.some((part) => part?.$unknown !== undefined))
    throw new UsageError('the nodes store more than this release of kindred can export: use theirs');
  return toJsonString(schema, record);
}

/** The encoded record of a line. `bucket`: in place of its own. Throws an Error that says what is wrong with it. */
export function recordBytes(line: string, bucket: string | undefined): Uint8Array {
  const record = fromJsonString(schema, line) as JsonRecord;
  if (bucket !== undefined && record.key !== undefined) record.key.bucket = bucket;
  return toBinary(schema, record);
}

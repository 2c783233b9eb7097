/** Reads and replaces the key of an encoded `ExportedRecord` without decoding its versions. */

import { hash } from 'node:crypto';
import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import { MalformedError } from '../../core/binary.ts';
import { groupedRecordKeyOf, recordKeyOf } from '../../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import { hash64 } from '../../env/xxhash.ts';
import { Key } from '../../gen/kindred/v1/types.ts';
import { type Entry, hashBytes } from '../core/index-entries.ts';

const keyTag = 10;
const wireType = 7;

export function entryOf(record: Uint8Array, partitions: number): Entry {
  const { bucket, key, group, groupKey = key } = findKey(record).key;
  const recordKey = group?.length ? groupedRecordKeyOf(bucket, group, groupKey) : recordKeyOf(bucket, key);
  const partition = partitionOf(tokenOf(hash64, recordKey), partitions);
  const sortKey = Buffer.allocUnsafe(2 + recordKey.length);
  sortKey.writeUInt16BE(partition);
  sortKey.set(recordKey, 2);
  return {
    key: sortKey.toString('latin1'),
    hash: hash('sha256', record, 'binary').slice(0, hashBytes),
    record,
  };
}

export function inBucket(record: Uint8Array, bucket: string): Uint8Array {
  const { key, from, to } = findKey(record);
  const field = Key.encode({ ...key, bucket }, new BinaryWriter().uint32(keyTag).fork())
    .join()
    .finish();
  return Buffer.concat([record.subarray(0, from), field, record.subarray(to)]);
}

export function findKey(record: Uint8Array): {
  readonly key: Key;
  readonly from: number;
  readonly to: number;
} {
  const reader = new BinaryReader(record);
  while (reader.pos < reader.len) {
    const from = reader.pos;
    const tag = reader.uint32();
    if (tag === keyTag) return { key: Key.decode(reader, reader.uint32()), from, to: reader.pos };
    reader.skip(tag & wireType);
  }
  throw new MalformedError('a record has no key');
}

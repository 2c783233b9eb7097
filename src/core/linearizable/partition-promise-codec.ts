/**
 * The on-disk encoding of a promise. The store adds a checksum. Format 1 must never change: u8 format = 1, u64 ballot, u64 leader's
 * store, u64 leader's process (both 0 if unknown), u64 revision floor.
 */

import { ByteReader, ByteWriter, MalformedError } from '../binary.ts';
import type { PartitionPromise } from './partition-promise.ts';

const format = 1;
const length = 1 + 4 * 8;

export function encodePromise({ round, leader, floor }: PartitionPromise): Uint8Array {
  const writer = new ByteWriter(length);
  writer.u8(format);
  writer.u64(round);
  writer.u64(leader?.store ?? 0);
  writer.u64(leader?.process ?? 0);
  writer.u64(floor);
  return writer.bytes;
}

/** Throws MalformedError if the encoding is invalid. */
export function decodePromise(bytes: Uint8Array): PartitionPromise {
  const reader = new ByteReader(bytes);
  const found = reader.u8();
  if (found !== format) throw new MalformedError(`promise format ${found} (this version reads ${format})`);
  const round = reader.u53();
  const store = reader.u53();
  const process = reader.u53();
  const floor = reader.u53();
  if (reader.remaining !== 0) throw new MalformedError('trailing bytes after the revision floor');
  return { round, leader: store === 0 ? undefined : { store, process }, floor };
}

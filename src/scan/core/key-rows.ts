/**
 * The rows in which a replica lists its keys for an ordered scan. They are packed into one byte string, because a message for each key
 * would dominate the cost of a scan:
 *
 *     u8 state, varint partition, varint proof, varint length, record key, varint length, record or nothing
 */

import { ByteReader, type ByteSink, MalformedError } from '../../core/binary.ts';
import type { PartitionId } from '../../core/identity.ts';
import { isInRange, orderOf, type RecordRange } from '../../core/layout/key-range.ts';

const states = ['live', 'dead', 'unknown'] as const;

export interface KeyRow {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
  /** `unknown` means that the key must be read, because its record is corrupt, or only its leader knows its state. */
  readonly state: (typeof states)[number];
  /** If all replicas of a quorum have the same state and proof, that is the key's state. It is `IndexEntry.stamp` or a digest. */
  readonly proof: number;
  readonly record: Uint8Array | undefined;
}

export function writeRow(sink: ByteSink, { recordKey, partition, state, proof, record }: KeyRow): void {
  sink.u8(states.indexOf(state));
  sink.varint(partition);
  sink.varint(proof);
  sink.varint(recordKey.length);
  sink.raw(recordKey);
  sink.varint(record?.length ?? 0);
  if (record !== undefined) sink.raw(record);
}

/** Unpacks the rows of a page one at a time, as views of `packed`. A whole page of objects would survive garbage collections. */
export class RowQueue {
  /** The next row, or `undefined` at the end of the page. */
  head: KeyRow | undefined;
  /** The last key that the node has examined, or `undefined` if it has reached the end of the range. */
  readonly through: Uint8Array | undefined;
  readonly #reader: ByteReader;
  readonly #range: RecordRange;

  /** Throws like `advance`. */
  constructor(packed: Uint8Array, range: RecordRange, through: Uint8Array | undefined) {
    // A view of a Buffer takes several times as long to create.
    this.#reader = new ByteReader(new Uint8Array(packed.buffer, packed.byteOffset, packed.length));
    this.#range = range;
    this.through = through;
    this.advance();
    if ([this.head?.recordKey, through].some((key) => key !== undefined && !isInRange(range, key)))
      throw new MalformedError('keys are outside the page');
  }

  /** Throws MalformedError, also if the keys aren't sorted and within the page, because the scan couldn't safely resume after them. */
  advance(): void {
    const reader = this.#reader;
    const last = this.head?.recordKey;
    this.head = undefined;
    if (reader.remaining === 0) return;
    const state = states[reader.u8()];
    const partition = reader.varint() as PartitionId;
    const proof = reader.varint();
    const recordKey = reader.view(reader.varint());
    const length = reader.varint();
    const record = length === 0 ? undefined : reader.view(length);
    const order = orderOf(this.#range);
    if (state === undefined) throw new MalformedError('unknown state of a key');
    if (last !== undefined && order(last, recordKey) >= 0) throw new MalformedError('keys are out of order');
    const isLast = reader.remaining === 0;
    if (
      (isLast && !isInRange(this.#range, recordKey)) ||
      (this.through && order(recordKey, this.through) > 0)
    )
      throw new MalformedError('keys are outside the page');
    this.head = { recordKey, partition, state, proof, record };
  }
}

/** A set of partitions, with one bit each, starting with the lowest bit of the first byte. */
export type PartitionBits = Uint8Array;

export function addPartitions(bits: PartitionBits, partitions: readonly PartitionId[]): void {
  for (const each of partitions) bits[each >> 3] = (bits[each >> 3] as number) | (1 << (each & 7));
}

export function hasPartition(bits: PartitionBits, partition: number): boolean {
  return (((bits[partition >> 3] ?? 0) >> (partition & 7)) & 1) === 1;
}

export function partitionsIn(bits: PartitionBits, partitions: number): PartitionId[] {
  const found: PartitionId[] = [];
  for (let each = 0; each < partitions; each++) if (hasPartition(bits, each)) found.push(each as PartitionId);
  return found;
}

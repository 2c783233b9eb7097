/**
 * The value of a status record. Its encoding must never change:
 *
 *     u8 0                         marks an opaque value; see core/linearizable/key-content.ts
 *     varint sequence, process, milliseconds
 *     varint receipts, then each:  8 bytes request ID hash, u32 body checksum, varint attempt ID, outcome, age
 *     varint decisions, then each: varint attempt ID
 *                                  varint intents, then each: varint version number, varint length, the record key
 *
 * From storage format 16 on, the new counts of receipts may follow, each: varint position of the receipt, varint length, ASCII text.
 */

import { ByteMeter, ByteReader, type ByteSink, ByteWriter, MalformedError } from '../../core/binary.ts';
import { mapKeyOf } from '../../core/bytes.ts';
import { idLength } from '../../core/linearizable/applied-requests.ts';
import { readSized, writeSized } from '../../core/linearizable/intent-codec.ts';
import { emptyStatus, type Receipt, type Status } from './status-record.ts';

export function encodeStatus(status: Status): Uint8Array {
  return writeStatus(new ByteWriter(writeStatus(new ByteMeter(), status).length), status).bytes;
}

/** `value` is undefined if the status record doesn't exist yet. The result aliases `value`. Throws MalformedError. */
export function decodeStatus(value: Uint8Array | undefined): Status {
  if (value === undefined) return emptyStatus;
  const reader = new ByteReader(value, 1);
  const sequence = reader.varint();
  const time = { process: reader.varint(), ms: reader.varint() };
  const receipts = readList<Receipt>(reader, () => ({
    id: reader.view(idLength),
    body: reader.u32(),
    attemptId: reader.varint(),
    outcome: reader.varint(),
    ageMs: reader.varint(),
  }));
  const decisions = readList(reader, () => ({
    attemptId: reader.varint(),
    intents: readList(reader, () => ({ stamp: reader.varint(), recordKey: readSized(reader) })),
  }));
  while (reader.remaining !== 0) {
    const at = reader.varint();
    const receipt = receipts[at];
    if (receipt === undefined) throw new MalformedError('trailing bytes after the decisions');
    receipts[at] = { ...receipt, counts: mapKeyOf(readSized(reader)) };
  }
  return { sequence, time, receipts, decisions };
}

function writeStatus<Sink extends ByteSink>(
  sink: Sink,
  { sequence, time, receipts, decisions }: Status,
): Sink {
  sink.u8(0);
  for (const number of [sequence, time.process, time.ms, receipts.length]) sink.varint(number);
  for (const { id, body, attemptId, outcome, ageMs } of receipts) {
    sink.raw(id);
    sink.u32(body);
    sink.varint(attemptId);
    sink.varint(outcome);
    sink.varint(ageMs);
  }
  sink.varint(decisions.length);
  for (const { attemptId, intents } of decisions) {
    sink.varint(attemptId);
    sink.varint(intents.length);
    for (const { stamp, recordKey } of intents) {
      sink.varint(stamp);
      writeSized(sink, recordKey);
    }
  }
  for (const [at, { counts }] of receipts.entries()) {
    if (counts === undefined) continue;
    sink.varint(at);
    sink.varint(counts.length);
    for (let index = 0; index < counts.length; index++) sink.u8(counts.charCodeAt(index));
  }
  return sink;
}

/** A wrong count can't exhaust memory, because reading past the end throws. */
function readList<Item>(reader: ByteReader, readItem: () => Item): Item[] {
  const items: Item[] = [];
  for (let left = reader.varint(); left > 0; left--) items.push(readItem());
  return items;
}

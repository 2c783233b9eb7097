/**
 * The parts that record format 6 adds to a linearizable record. They must never change:
 *
 *     lease:   varint revision, varint length, the record key of the lease
 *     intent:  varint attempt ID, slot, base, started-at, restarts
 *              varint version number
 *              u8 flags                      1 staged, 2 value, 4 expiry, 8 lease, and from storage format 16 on, 16 history
 *              [varint written-at], [varint length, the value], [varint expires-at], [lease], [varint length, the history]
 *
 * The functions that read throw MalformedError, and their results alias the reader's bytes.
 */

import { type ByteReader, type ByteSink, MalformedError } from '../binary.ts';
import type { Intent, Lease } from './linearizable-record.ts';

const flagStaged = 1;
const flagValue = 2;
const flagExpiry = 4;
const flagLease = 8;
const flagHistory = 16;
const flagsMax = 31;

export function writeLease(sink: ByteSink, { revision, recordKey }: Lease): void {
  sink.varint(revision);
  writeSized(sink, recordKey);
}

export function readLease(reader: ByteReader): Lease {
  return { revision: reader.varint(), recordKey: readSized(reader) };
}

export function writeIntent(sink: ByteSink, { attempt, stamp, staged }: Intent): void {
  const { id, slot, base, startedAt, restarts } = attempt;
  for (const number of [id, slot, base, startedAt, restarts, stamp]) sink.varint(number);
  const { writtenAt, value, expiresAt, lease, history } = staged ?? {};
  sink.u8(
    (staged === undefined ? 0 : flagStaged) |
      (value === undefined ? 0 : flagValue) |
      (expiresAt === undefined ? 0 : flagExpiry) |
      (lease === undefined ? 0 : flagLease) |
      (history === undefined ? 0 : flagHistory),
  );
  if (writtenAt !== undefined) sink.varint(writtenAt);
  if (value !== undefined) writeSized(sink, value);
  if (expiresAt !== undefined) sink.varint(expiresAt);
  if (lease !== undefined) writeLease(sink, lease);
  if (history !== undefined) writeSized(sink, history);
}

export function readIntent(reader: ByteReader): Intent {
  const attempt = {
    id: reader.varint(),
    slot: reader.varint(),
    base: reader.varint(),
    startedAt: reader.varint(),
    restarts: reader.varint(),
  };
  const stamp = reader.varint();
  const flags = reader.u8();
  if (flags === 0) return { attempt, stamp, staged: undefined };
  if (flags > flagsMax || (flags & flagStaged) === 0)
    throw new MalformedError(`invalid intent flags ${flags}`);
  const staged = {
    writtenAt: reader.varint(),
    value: flags & flagValue ? readSized(reader) : undefined,
    expiresAt: flags & flagExpiry ? reader.varint() : undefined,
    lease: flags & flagLease ? readLease(reader) : undefined,
    ...(flags & flagHistory ? { history: readSized(reader) } : undefined),
  };
  return { attempt, stamp, staged };
}

export function writeSized(sink: ByteSink, bytes: Uint8Array): void {
  sink.varint(bytes.length);
  sink.raw(bytes);
}

export function readSized(reader: ByteReader): Uint8Array {
  return reader.view(reader.varint());
}

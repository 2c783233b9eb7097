/**
 * What a linearizable key holds: the value of a put, or what updates have made of the key.
 *
 * The leader applies updates one after the other, so the data types (core/crdt) never have to merge here. To them it looks as if one writer had
 * made all changes.
 *
 * Counters also take running totals, which count once however often they come (running-totals.ts).
 *
 * In a record it has this form, which may not change: u8 kind, then for 0 the value as the shell encoded it, and for 1 the fields as
 * `core/crdt/fields.ts` encodes them.
 */

import { ByteMeter, ByteReader, ByteWriter, MalformedError } from '../binary.ts';
import { counterMax } from '../causality/clock-codec.ts';
import type { Dot } from '../causality/clocks.ts';
import {
  type Change,
  changeFields,
  decodeFields,
  encodeFields,
  exists,
  type Fields,
  sizeOf,
} from '../crdt/fields.ts';
import { StateReader, StateWriter } from '../crdt/state-codec.ts';
import { type LinearizableRecord, linearizableWriter } from './linearizable-record.ts';
import { countTotal, isTotals, type TotalChange, type TotalRejection } from './running-totals.ts';

export type KeyContent =
  | { readonly kind: 'plain'; readonly value: Uint8Array }
  | { readonly kind: 'merged'; readonly fields: Fields };

const plain = 0;
const merged = 1;

/** Covers everything that its only writer will ever have made. */
const clock: readonly Dot[] = [{ ...linearizableWriter, counter: counterMax }];

export function encodeContent(content: KeyContent): Uint8Array {
  if (content.kind === 'plain') {
    const writer = new ByteWriter(1 + content.value.length);
    writer.u8(plain);
    writer.raw(content.value);
    return writer.bytes;
  }
  const meter = new ByteMeter();
  encodeFields(content.fields, new StateWriter(meter, clock));
  const writer = new ByteWriter(1 + meter.length);
  writer.u8(merged);
  encodeFields(content.fields, new StateWriter(writer, clock));
  return writer.bytes;
}

/** What it returns aliases the bytes. Throws MalformedError. */
export function decodeContent(bytes: Uint8Array): KeyContent {
  if (bytes[0] === plain) return { kind: 'plain', value: bytes.subarray(1) };
  if (bytes[0] !== merged) throw new MalformedError(`content of kind ${bytes[0]}`);
  const reader = new ByteReader(bytes, 1);
  const fields = decodeFields(new StateReader(reader, clock));
  if (reader.remaining !== 0) throw new MalformedError('bytes after the fields');
  return { kind: 'merged', fields };
}

export type ContentChange = Change | TotalChange;

export type UpdatedContent =
  /** `undefined`: nothing is left, so the key is deleted. */
  | {
      readonly kind: 'updated';
      readonly content: KeyContent | undefined;
      /** Whether it has more members and fields than before. */
      readonly grows: boolean;
    }
  /** The key holds the value of a put. */
  | { readonly kind: 'type-mismatch' }
  | { readonly kind: 'too-many-members' }
  /** All that was asked for are running totals that have been counted. */
  | { readonly kind: 'counted-before' }
  | TotalRejection;

/**
 * `membersMax`: how many members and fields the value may have in total. A value that has more may still get smaller. `stamp`:
 * that of the record which the update makes.
 */
export function updateContent(
  { value, revision }: Pick<LinearizableRecord, 'value' | 'revision'>,
  changes: readonly ContentChange[],
  membersMax: number,
  stamp: number,
): UpdatedContent {
  const before = value && decodeContent(value);
  if (before?.kind === 'plain') return { kind: 'type-mismatch' };
  // Greater than at every earlier change, because each of them raised the revision.
  const counter = revision + 1;
  const write = { dot: { ...linearizableWriter, counter }, writtenAt: counter, hasSeen: () => true };
  const start = before?.fields ?? [];
  let made = start;
  let isCounted = true;
  for (const change of changes) {
    if (change.type === 'runningTotal') {
      const counted = countTotal(made, change, write, stamp);
      if (counted.kind === 'counted-before') continue;
      if (counted.kind !== 'counted') return counted;
      made = counted.fields;
    } else made = changeFields(made, change, write);
    isCounted = false;
  }
  if (isCounted) return { kind: 'counted-before' };
  const shown = made.filter(exists);
  const size = sizeOf(shown);
  const sizeBefore = sizeOf(start.filter(exists));
  if (size > membersMax && size > sizeBefore) return { kind: 'too-many-members' };
  const fields =
    shown.length === made.length ? made : made.filter((field) => exists(field) || isTotals(field));
  const content = shown.length === 0 ? undefined : ({ kind: 'merged', fields } as const);
  return { kind: 'updated', content, grows: size > sizeBefore };
}

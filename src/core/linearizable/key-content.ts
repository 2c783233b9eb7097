/**
 * The content of a linearizable key: either an opaque value written by a put, or a set of fields created by updates.
 *
 * The leader applies updates serially, so the CRDTs (core/crdt) never merge here and see only a single writer. Counters also accept
 * running totals, which are idempotent (running-totals.ts).
 *
 * The encoding must not change: u8 kind, then the opaque value (kind 0) or the fields as encoded by `core/crdt/fields.ts` (kind 1).
 */

import { ByteMeter, ByteReader, ByteWriter, MalformedError } from '../binary.ts';
import { counterMax } from '../causality/clock-codec.ts';
import type { Dot } from '../causality/clocks.ts';
import {
  addsNothing,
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

/** A vector clock that covers every past and future write by `linearizableWriter`, the only writer of these fields. */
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

/** Returns the opaque value as a view of `bytes`, or `undefined` for a set of fields. */
export function plainValueOf(bytes: Uint8Array): Uint8Array | undefined {
  return bytes[0] === plain ? bytes.subarray(1) : undefined;
}

/** The result aliases `bytes`. Throws MalformedError. */
export function decodeContent(bytes: Uint8Array): KeyContent {
  if (bytes[0] === plain) return { kind: 'plain', value: bytes.subarray(1) };
  if (bytes[0] !== merged) throw new MalformedError(`unknown content kind ${bytes[0]}`);
  const reader = new ByteReader(bytes, 1);
  const fields = decodeFields(new StateReader(reader, clock));
  if (reader.remaining !== 0) throw new MalformedError('trailing bytes after the fields');
  return { kind: 'merged', fields };
}

export function isPlainContent(bytes: Uint8Array): boolean {
  return bytes[0] === plain;
}

export type ContentChange = Change | TotalChange;

export type UpdatedContent =
  /** `content` is undefined if no fields remain, which deletes the key. */
  | {
      readonly kind: 'updated';
      readonly content: KeyContent | undefined;
      /** True if the number of members and fields increased. */
      readonly grows: boolean;
    }
  /** The key holds an opaque value, which has no fields to update. */
  | { readonly kind: 'type-mismatch' }
  | { readonly kind: 'too-many-members' }
  /** The update contains only running totals that were already counted. */
  | { readonly kind: 'counted-before' }
  | TotalRejection;

/**
 * Applies changes to a key's content. `membersMax` limits the total number of members and fields, but a value that is over the
 * limit may still shrink. `stamp` is the version number of the new record. An update that `restores` a saved value creates the key
 * even if that value is empty.
 */
export function updateContent(
  { value, revision }: Pick<LinearizableRecord, 'value' | 'revision'>,
  changes: readonly ContentChange[],
  membersMax: number,
  stamp: number,
  restores = false,
): UpdatedContent {
  const before = value && decodeContent(value);
  if (before?.kind === 'plain') return { kind: 'type-mismatch' };
  const isEmpty = changes.every((change) => change.type !== 'runningTotal' && addsNothing(change));
  if (before === undefined && isEmpty && !restores)
    return { kind: 'updated', content: undefined, grows: false };
  // The new counter is greater than the counter in any existing dot, because every earlier change increased
  // the revision.
  const counter = revision + 1;
  const write = {
    dot: { ...linearizableWriter, counter },
    writtenAt: counter,
    hasSeen: () => true,
    isSerial: true,
  };
  const start = before?.fields ?? [];
  let made = start;
  let isCounted = true;
  let pending: Change[] = [];
  for (const change of changes) {
    if (change.type === 'runningTotal') {
      made = changeFields(made, pending, write);
      pending = [];
      const counted = countTotal(made, change, write, stamp);
      if (counted.kind === 'counted-before') continue;
      if (counted.kind !== 'counted') return counted;
      made = counted.fields;
    } else pending.push(change);
    isCounted = false;
  }
  if (isCounted) return { kind: 'counted-before' };
  made = changeFields(made, pending, write);
  const shown = made.filter(exists);
  const size = sizeOf(shown);
  const sizeBefore = sizeOf(start.filter(exists));
  if (size > membersMax && size > sizeBefore) return { kind: 'too-many-members' };
  const fields =
    shown.length === made.length ? made : made.filter((field) => exists(field) || isTotals(field));
  const content = shown.length === 0 ? undefined : ({ kind: 'merged', fields } as const);
  return { kind: 'updated', content, grows: size > sizeBefore };
}

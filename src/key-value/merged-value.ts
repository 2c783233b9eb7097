/** Converts CRDT state to the form that clients see. */

import { type FieldValue, type Path, valuesOf } from '../core/crdt/fields.ts';
import { isLiveState, type TypedState } from '../core/crdt/typed-state.ts';
import type { Change, UpdateResponse } from '../gen/kindred/v1/kv.ts';
import { MergedValue, Value, type Version } from '../gen/kindred/v1/types.ts';
import { encodeMessage } from '../grpc-server/encode-message.ts';
import { timestampOf } from '../grpc-server/protobuf-time.ts';

/** Returns the client-visible value of a CRDT state. The state must not have expired. */
export function mergedValueOf(state: TypedState): MergedValue {
  const root = emptyValue();
  for (const field of valuesOf(state.fields)) setField(fieldAt(root, field.path), field);
  return root;
}

/** Wraps the value as a `Version` message. */
export function mergedVersion(state: TypedState, omitData: boolean): Version {
  const { changedAt, expiry } = state;
  return {
    body: { $case: 'merged', value: omitData ? emptyValue() : mergedValueOf(state) },
    dot: undefined,
    clock: undefined,
    writtenAt: timestampOf(changedAt),
    expireTime: expiry.expiresAt === undefined ? undefined : timestampOf(expiry.expiresAt),
  };
}

/** Larger values are omitted from an update's response. */
const responseBytesMax = 64 * 1024;

/** Returns the value for an update's response: `undefined` if it is too large, or empty if the update removed everything. */
export function responseValue(state: TypedState | undefined, nowMicros: number): UpdateResponse['value'] {
  if (state === undefined || !isLiveState(state, nowMicros)) return MergedValue.fromPartial({});
  const value = mergedValueOf(state);
  // Most values are clearly below the limit, so estimate the size first to avoid encoding them.
  const isSmall = weightOfValue(value) < responseBytesMax / 4;
  return isSmall || encodeMessage(MergedValue, value).length <= responseBytesMax ? value : undefined;
}

/** Estimates the encoded size of a value in bytes. */
export function weightOfValue({ fields, assign, set, onceSet }: MergedValue): number {
  let bytes = numbersBytes + (assign?.data.length ?? 0);
  for (const name in assign?.metadata) bytes += name.length + (assign.metadata[name] as string).length;
  for (const members of [set?.members, onceSet?.members]) {
    for (const member of members ?? []) bytes += 2 + member.length;
  }
  for (const name in fields) bytes += name.length + weightOfValue(fields[name] as MergedValue);
  return bytes;
}

/** An allowance for a value's numeric fields and length prefixes. */
const numbersBytes = 32;
/** A leading byte order mark is part of a field's name. */
const text = new TextDecoder('utf-8', { ignoreBOM: true });

function emptyValue(): MergedValue {
  return {
    // A null prototype allows any field name, even `__proto__`.
    fields: Object.create(null) as MergedValue['fields'],
    assign: undefined,
    set: undefined,
    onceSet: undefined,
  };
}

function fieldAt(root: MergedValue, path: Path): MergedValue {
  let value = root;
  for (const bytes of path) {
    const name = text.decode(bytes);
    value.fields[name] ??= emptyValue();
    value = value.fields[name];
  }
  return value;
}

function setField(to: MergedValue, field: FieldValue): void {
  switch (field.type) {
    case 'count':
    case 'countUp':
    case 'atLeast':
    case 'atMost':
      to[field.type] = String(field.value);
      return;
    case 'flag':
      to.flag = field.value;
      return;
    case 'assign':
      to.assign = Value.decode(field.value);
      return;
    case 'set':
    case 'onceSet':
      to[field.type] = { members: [...field.value] };
  }
}

/** Returns the changes that produce this value when they are applied to an empty key. */
export function changesTo(value: MergedValue, path: readonly string[] = []): readonly Change[] {
  const changes: Change['change'][] = [];
  const { count, countUp, atLeast, atMost, flag, assign, set, onceSet } = value;
  if (count !== undefined) changes.push({ $case: 'count', value: count });
  if (countUp !== undefined) changes.push({ $case: 'countUp', value: countUp });
  if (atLeast !== undefined) changes.push({ $case: 'atLeast', value: atLeast });
  if (atMost !== undefined) changes.push({ $case: 'atMost', value: atMost });
  if (flag !== undefined) changes.push({ $case: 'flag', value: flag });
  if (assign !== undefined) changes.push({ $case: 'assign', value: assign });
  if (set !== undefined) changes.push({ $case: 'set', value: { add: set.members, remove: [] } });
  if (onceSet !== undefined) changes.push({ $case: 'onceSet', value: { add: onceSet.members, remove: [] } });
  return [
    ...changes.map((change) => ({ path: [...path], change })),
    ...Object.entries(value.fields).flatMap(([name, below]) => changesTo(below, [...path, name])),
  ];
}

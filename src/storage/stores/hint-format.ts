/**
 * The on-disk format of hints, which must not change (see docs/internals/storage-format.md).
 *   Hint key:      0x02, length of the target's node ID (1 byte), node ID, record key
 *   Age index key: 0x03, length (1 byte), node ID, creation time (8 bytes), record key. The payload is empty.
 */

import { assert } from '../../core/assert.ts';
import { successorOf } from '../../core/bytes.ts';
import { type NodeId, nodeId } from '../../core/identity.ts';
import { number64 } from '../number64.ts';

export interface StoredHint {
  /** The encoded record to deliver to the target replica. */
  readonly record: Uint8Array;
  /** The wall-clock time when the hint was first stored, in microseconds since 1970. 0 means unknown and sorts first. */
  readonly keptAtMicros: number;
  /** The target store's last known watermark at the time that the hint was first stored, or 0 if unknown. */
  readonly receiverMark: number;
  /** True if the hint counted toward a write's consistency level. Such a hint may be the write's only copy, so it never expires. */
  readonly counted: boolean;
  /** True if this store was the coordinating replica for every version in the hint (ADR 14). */
  readonly madeHere: boolean;
  /** True if no part of the hint has ever been sent. No replica has seen its values, so replaying it can't undo a deletion. */
  readonly unsent: boolean;
}

/** An entry in the age index. */
export interface HintOrder {
  readonly keptAtMicros: number;
  readonly recordKey: Uint8Array;
}

export const hintPrefix = 0x02;
const orderPrefix = 0x03;
const format = 2;
const flagCounted = 1;
const flagMadeHere = 2;
const flagUnsent = 4;
const headerLength = 1 + 1 + 8 + 8;
const keptAtLength = 8;
const nodeIdLengthMax = 63;

export const allHints: { readonly from: Uint8Array; readonly to: Uint8Array } = {
  from: Uint8Array.of(hintPrefix),
  to: Uint8Array.of(hintPrefix + 1),
};

/** The key range of the age index. */
export const allOrders: { readonly from: Uint8Array; readonly to: Uint8Array } = {
  from: Uint8Array.of(orderPrefix),
  to: Uint8Array.of(orderPrefix + 1),
};

export function hintKeyOf(target: NodeId, recordKey: Uint8Array): Uint8Array {
  return keyOf(hintPrefix, target, recordKey);
}

/** Returns the engine key of a hint's entry in the age index. */
export function orderKeyOf(target: NodeId, { keptAtMicros, recordKey }: HintOrder): Uint8Array {
  const behind = new Uint8Array(keptAtLength + recordKey.length);
  behind.set(number64(keptAtMicros));
  behind.set(recordKey, keptAtLength);
  return keyOf(orderPrefix, target, behind);
}

/** Returns the key range of a target's age index entries that follow `after`. */
export function orderRange(
  target: NodeId,
  after: HintOrder | undefined,
): { readonly from: Uint8Array; readonly to: Uint8Array } {
  const start = keyOf(orderPrefix, target, new Uint8Array());
  const to = start.slice();
  // The last byte is ASCII, so incrementing it can't overflow.
  to[to.length - 1] = (to[to.length - 1] as number) + 1;
  return { from: after === undefined ? start : successorOf(orderKeyOf(target, after)), to };
}

/** Extracts the target from a hint key or an age index key. Returns `undefined` if the key is malformed. */
export function targetOf(key: Uint8Array): NodeId | undefined {
  const length = key[1];
  if (length === undefined || length === 0 || length > nodeIdLengthMax || key.length < 2 + length)
    return undefined;
  return nodeId(new TextDecoder().decode(key.subarray(2, 2 + length)));
}

export function recordKeyOfHint(key: Uint8Array): Uint8Array {
  return key.subarray(2 + (key[1] as number));
}

/** Decodes an age index key. Returns `undefined` if the key is malformed. */
export function orderOf(key: Uint8Array): HintOrder | undefined {
  const from = 2 + (key[1] ?? 0);
  if (key.length < from + keptAtLength) return undefined;
  return { keptAtMicros: getU53(key, from), recordKey: key.subarray(from + keptAtLength) };
}

export function encodeHint(hint: StoredHint): Uint8Array {
  const payload = new Uint8Array(headerLength + hint.record.length);
  payload[0] = format;
  payload[1] =
    (hint.counted ? flagCounted : 0) | (hint.madeHere ? flagMadeHere : 0) | (hint.unsent ? flagUnsent : 0);
  payload.set(number64(hint.keptAtMicros), 2);
  payload.set(number64(hint.receiverMark), 10);
  payload.set(hint.record, headerLength);
  return payload;
}

/** Decodes a verified payload, or returns `undefined` if it is not a hint. The record aliases the payload. */
export function decodeHint(payload: Uint8Array): StoredHint | undefined {
  if (payload[0] !== format || payload.length < headerLength) return undefined;
  const flags = payload[1] as number;
  return {
    keptAtMicros: getU53(payload, 2),
    receiverMark: getU53(payload, 10),
    counted: (flags & flagCounted) !== 0,
    madeHere: (flags & flagMadeHere) !== 0,
    unsent: (flags & flagUnsent) !== 0,
    record: payload.subarray(headerLength),
  };
}

function keyOf(prefix: number, target: NodeId, behind: Uint8Array): Uint8Array {
  const id = new TextEncoder().encode(target);
  assert(id.length > 0 && id.length <= nodeIdLengthMax, 'invalid node ID length');
  const key = new Uint8Array(2 + id.length + behind.length);
  key[0] = prefix;
  key[1] = id.length;
  key.set(id, 2);
  key.set(behind, 2 + id.length);
  return key;
}

/** Unlike `readNumber64`, this returns a number even for the bytes of a corrupt key. */
function getU53(bytes: Uint8Array, at: number): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return view.getUint32(at) * 2 ** 32 + view.getUint32(at + 4);
}

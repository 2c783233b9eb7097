/**
 * The contents of gossip messages (`Digests` and `Deltas` in peer.proto) and their encoded sizes. The limits are part of the
 * protocol: receivers reject anything that exceeds them.
 */

import { varintLength } from '../../core/binary.ts';

/** One piece of a member's state. The key determines the meaning of the value. */
export interface StateEntry {
  readonly key: string;
  readonly value: string;
  /** Starts at 1 and increases with every entry that the member writes. */
  readonly version: number;
}

/** Indicates that a node has all of a member's entries up to `version` in `generation`. Both are 0 if the node has no entries. */
export interface MemberDigest {
  readonly node: string;
  readonly generation: number;
  readonly version: number;
}

/** A member's entries that are newer than the requested version, oldest first. The list is truncated if the message is full. */
export interface MemberDelta {
  readonly node: string;
  readonly generation: number;
  readonly entries: readonly StateEntry[];
}

export const keyBytesMax: number = 64;
export const valueBytesMax: number = 4 * 1024;
/** The maximum number of keys per member. */
export const entriesMax: number = 64;

export function digestBytes({ node, generation, version }: MemberDigest): number {
  return nested(textField(node) + numberField(generation) + numberField(version));
}

export function entryBytes({ key, value, version }: StateEntry): number {
  return nested(textField(key) + textField(value) + numberField(version));
}

/** Returns an upper bound on the encoded size of a delta without its entries. The exact size depends on the length prefix. */
export function deltaOverheadBytes(node: string, generation: number): number {
  return lengthPrefixMax + textField(node) + numberField(generation);
}

export function utf8Bytes(text: string): number {
  let bytes = text.length;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x80) continue;
    // Each half of a surrogate pair accounts for two bytes.
    bytes += unit < 0x800 || (unit >= 0xd800 && unit < 0xe000) ? 1 : 2;
  }
  return bytes;
}

/** The maximum encoded size of a protobuf field tag and length prefix, for lengths below 2 MiB. */
const lengthPrefixMax = 4;

function nested(bytes: number): number {
  return 1 + varintLength(bytes) + bytes;
}

function textField(text: string): number {
  return text === '' ? 0 : nested(utf8Bytes(text));
}

function numberField(value: number): number {
  return value === 0 ? 0 : 1 + varintLength(value);
}

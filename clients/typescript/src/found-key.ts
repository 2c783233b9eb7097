/** Ranges of keys, and the keys that scans and watches find in them. */

import { InvalidArgument } from './error.ts';
import type { Key as WireKey, KeyRange as WireKeyRange } from './gen/kindred/v1/types.ts';
import { placeOf } from './group.ts';
import { type Key, keyBytes } from './options.ts';

/** A range of keys in a bucket or key group. A prefix or bound on a bucket selects ungrouped keys. Without one, the range covers the groups too. */
export interface KeyRange {
  /** Includes only keys with this prefix. */
  readonly prefix?: Key | undefined;
  /** The inclusive lower bound, in byte order. */
  readonly start?: Key | undefined;
  /** The exclusive upper bound. */
  readonly end?: Key | undefined;
  /** Leaves out the key groups of a whole bucket. */
  readonly ungrouped?: boolean | undefined;
}

/** Options for a call that changes the keys under a prefix. */
export interface WholeBucketOptions extends Pick<KeyRange, 'ungrouped'> {
  /** Allows an empty prefix, which covers every key, including those in key groups. Default: false. */
  readonly all?: boolean | undefined;
}

/** A key that a scan or watch returned. */
export class FoundKey {
  /** The key's bytes. Pass them to `get`, `delete` or any other method, with the key's bucket or `bucket/group`. */
  readonly key: Uint8Array;
  /** The key's group, if it is in one. */
  declare readonly group?: string;

  constructor(key: WireKey | undefined) {
    const { buffer, byteOffset, byteLength } = key?.groupKey ?? key?.key ?? new Uint8Array();
    this.key = new Uint8Array(buffer, byteOffset, byteLength);
    if (key?.group !== undefined && key.group.length > 0) this.group = Buffer.from(key.group).toString();
  }

  /** The key as UTF-8 text. */
  get text(): string {
    return Buffer.from(this.key).toString();
  }
}

/** `name` is a bucket or `bucket/group`. */
export function wireRange(name: string, range: KeyRange): WireKeyRange {
  const { prefix = '', start = '', end = '', ungrouped = false } = range;
  const { bucket, group = ungrouped ? new Uint8Array() : undefined } = placeOf(name);
  const bounds = { prefix: keyBytes(prefix), start: keyBytes(start), end: keyBytes(end) };
  // A bound selects ungrouped keys either way, but resume tokens from 0.8.0 belong to a range with an empty group.
  return { bucket, group: group ?? (isBounded(bounds) ? new Uint8Array() : undefined), ...bounds };
}

export function isBounded({ prefix, start, end }: Omit<WireKeyRange, 'bucket'>): boolean {
  return prefix.length + start.length + end.length > 0;
}

/** Returns the range of a call that changes keys. Throws InvalidArgument for an empty prefix that the caller hasn't confirmed. */
export function confirmedRange(
  name: string,
  prefix: Key,
  { all, ungrouped }: WholeBucketOptions,
  verb: string,
): { readonly range: WireKeyRange; readonly wholeBucket: boolean } {
  const wholeBucket = keyBytes(prefix, 'prefix').length === 0;
  if (wholeBucket && all !== true)
    throw new InvalidArgument('prefix', `must not be empty; to ${verb} every key, pass { all: true }`);
  return { range: wireRange(name, { prefix, ungrouped }), wholeBucket };
}

/** Encodes a resume token as text, in the format that `kindred` prints. */
export function tokenText(token: Uint8Array): string {
  return Buffer.from(token).toString('base64url');
}

export function tokenBytes(text: string | undefined): Uint8Array {
  return Buffer.from(text ?? '', 'base64url');
}

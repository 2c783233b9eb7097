/** The keys and states that scans and watches yield. */

import { Context } from './context.ts';
import type { GetResponse } from './gen/kindred/v1/kv.ts';
import {
  type MergedValue,
  ReadReport,
  type Key as WireKey,
  type KeyRange as WireKeyRange,
} from './gen/kindred/v1/types.ts';
import { placeOf } from './group.ts';
import { type Key, keyBytes } from './options.ts';
import { type GetResult, getResultOf } from './results.ts';

/** A range of keys in a bucket or key group. Either bound may be omitted. A range over a bucket covers only ungrouped keys. */
export interface KeyRange {
  /** Includes only keys with this prefix. */
  readonly prefix?: Key | undefined;
  /** The inclusive lower bound, in byte order. */
  readonly start?: Key | undefined;
  /** The exclusive upper bound. */
  readonly end?: Key | undefined;
}

/** A key that a scan or watch returned. */
export class FoundKey {
  /** The key's bytes. Pass them to `get`, `delete` or any other method, with the bucket or group that was searched. */
  readonly key: Uint8Array;

  constructor(key: WireKey | undefined) {
    const { buffer, byteOffset, byteLength } = key?.groupKey ?? key?.key ?? new Uint8Array();
    this.key = new Uint8Array(buffer, byteOffset, byteLength);
  }

  /** The key as UTF-8 text. */
  get text(): string {
    return Buffer.from(this.key).toString();
  }
}

/** The state of a key that holds a CRDT, such as a counter or a set. */
export interface Merged {
  readonly state: 'merged';
  /** The raw value, for example `merged.count`. See `kindred-db-client/stubs/types` for its fields. */
  readonly merged: MergedValue;
  readonly context: Context;
}

type WithoutReport<Result> = Result extends unknown ? Omit<Result, 'report'> : never;

/** The state of a key: either a `get` result without the `report` field, or a CRDT. */
export type KeyState = WithoutReport<GetResult> | Merged;

export function keyStateOf(response: GetResponse): KeyState {
  for (const { body } of response.versions) {
    if (body?.$case === 'merged')
      return { state: 'merged', merged: body.value, context: Context.fromBytes(response.context) };
  }
  const { report: _, ...state } = getResultOf({ ...response, report: ReadReport.create() });
  return state as KeyState;
}

/** `name` is a bucket or `bucket/group`. */
export function wireRange(name: string, { prefix = '', start = '', end = '' }: KeyRange): WireKeyRange {
  // If `name` has no group, send an empty group to select only ungrouped keys. Otherwise, the results would include grouped keys
  // without saying which group they belong to.
  const { bucket, group = new Uint8Array() } = placeOf(name);
  return { bucket, group, prefix: keyBytes(prefix), start: keyBytes(start), end: keyBytes(end) };
}

/** Encodes a resume token as text, in the format that `kindred` prints. */
export function tokenText(token: Uint8Array): string {
  return Buffer.from(token).toString('base64url');
}

export function tokenBytes(text: string | undefined): Uint8Array {
  return Buffer.from(text ?? '', 'base64url');
}

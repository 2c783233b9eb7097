/** The rows of a listing, and the folders that enclose a key. */

import type { Timestamp } from '@bufbuild/protobuf/wkt';
import { type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv_pb.ts';
import type { Key } from '../../gen/kindred/v1/types_pb.ts';
import { hexOf } from '../../text/values.ts';

/** A key or a folder. A folder's `key` is its prefix, which is empty for a whole key group. */
export interface Place {
  readonly group?: Uint8Array | undefined;
  readonly key: Uint8Array;
}

export interface Row extends Place {
  readonly id: string;
  readonly isFolder: boolean;
  readonly versions: number;
  readonly isCrdt: boolean;
  readonly expireTime: Timestamp | undefined;
  /** When the watch last reported a change, or 0. */
  readonly changedAt: number;
}

/** IDs sort as a scan does: in byte order, with the groups last. */
export function idOf({ group, key }: Place, isFolder = false): string {
  return `${group === undefined ? '' : `g${hexOf(group)}.`}${hexOf(key)}${isFolder ? '*' : ''}`;
}

export function rowOf(address: Key | undefined, state: GetResponse | undefined, isFolder = false): Row {
  // Copy the bytes, so that the row doesn't keep the whole response in memory.
  const group = address?.group?.length ? address.group.slice() : undefined;
  const key = (group === undefined ? address?.key : address?.groupKey)?.slice() ?? new Uint8Array();
  const versions = state === undefined || state.state === GetResponse_State.ABSENT ? [] : state.versions;
  const only = versions.length === 1 ? versions[0] : undefined;
  return {
    id: idOf({ group, key }, isFolder),
    group,
    key,
    isFolder,
    versions: versions.length,
    isCrdt: only?.body.case === 'merged',
    expireTime: only?.expireTime,
    changedAt: 0,
  };
}

/** Returns the IDs of the folders between `root` and a key, outermost first. An empty delimiter makes no folders. */
export function foldersOf({ group, key }: Place, root: Place, delimiter: Uint8Array): string[] {
  if (delimiter.length === 0) return [];
  const ends = group !== undefined && root.group === undefined ? [0] : [];
  for (let at = root.key.length; at < key.length; at++) {
    if (!delimiter.every((byte, index) => key[at + index] === byte)) continue;
    at += delimiter.length - 1;
    ends.push(at + 1);
  }
  return ends.map((end) => idOf({ group, key: key.subarray(0, end) }, true));
}

/** The key notation of plans and histories: `user:7` is key 7 in the group "user". */

import { groupedRecordKeyOf, recordKeyOf } from '../../src/core/layout/record-key.ts';
import type { Key } from '../../src/gen/kindred/v1/types.ts';

const separator = ':';

/** Converts a key to request fields. */
export function keyFields(text: string): Pick<Key, 'key' | 'group' | 'groupKey'> {
  const at = text.indexOf(separator);
  if (at < 0) return { key: Buffer.from(text) };
  return {
    key: new Uint8Array(0),
    group: Buffer.from(text.slice(0, at)),
    groupKey: Buffer.from(text.slice(at + 1)),
  };
}

/** Returns the key's group, if it has one. */
export function groupOfText(text: string): string | undefined {
  const at = text.indexOf(separator);
  return at < 0 ? undefined : text.slice(0, at);
}

export function recordKeyOfText(bucket: string, text: string): Uint8Array {
  const { key, group, groupKey } = keyFields(text);
  if (group === undefined || groupKey === undefined) return recordKeyOf(bucket, key);
  return groupedRecordKeyOf(bucket, group, groupKey);
}

export function textOfKey({
  key,
  group,
  groupKey,
}: {
  readonly key: Uint8Array;
  readonly group?: Uint8Array | undefined;
  readonly groupKey?: Uint8Array | undefined;
}): string {
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');
  return group === undefined || groupKey === undefined ? text(key) : text(group) + separator + text(groupKey);
}

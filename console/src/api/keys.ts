/** Converts keys to and from URLs and messages, and labels them. */

import type { MessageInitShape } from '@bufbuild/protobuf';
import type { Key, KeySchema } from '../gen/kindred/v1/types_pb.ts';
import type { LinkedKey } from '../shell/links.ts';
import { keyOfText, keyText } from '../text/bytes.ts';

export function keyOfQuery(bucket: string, query: URLSearchParams): LinkedKey | undefined {
  const [key, group] = [query.get('key'), query.get('group')];
  return key ? { bucket, key: keyOfText(key), group: group ? keyOfText(group) : undefined } : undefined;
}

export function keyOfMessage(bucket: string, { key, group, groupKey }: Key): LinkedKey {
  return group?.length && groupKey !== undefined ? { bucket, group, key: groupKey } : { bucket, key };
}

export function keyLabel({ key, group }: Omit<LinkedKey, 'bucket'>): string {
  return group === undefined ? keyText(key) : `${keyText(group)} › ${keyText(key)}`;
}

export function keyMessage({ bucket, key, group }: LinkedKey): MessageInitShape<typeof KeySchema> {
  return group === undefined ? { bucket, key } : { bucket, group, groupKey: key };
}

/** Returns the key to check permissions against. A key in a group requires a permission on the whole bucket. */
export function guardedKey({ key, group }: LinkedKey): Uint8Array {
  return group === undefined ? key : new Uint8Array();
}

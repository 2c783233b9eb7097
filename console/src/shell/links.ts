/** The URLs of views that other pages link to. Keys go in the query, because browsers normalize `.` and `..` in paths. */

import { keyText } from '../text/bytes.ts';

export interface LinkedKey {
  readonly bucket: string;
  readonly key: Uint8Array;
  readonly group?: Uint8Array | undefined;
}

/** `data` edits the key, `key` shows its replicas, and `conflicts` merges its siblings. */
export function keyLink(page: 'data' | 'key' | 'conflicts', { bucket, key, group }: LinkedKey): string {
  const query = new URLSearchParams({ bucket, key: keyText(key) });
  if (group !== undefined) query.set('group', keyText(group));
  return `/${page}?${query}`;
}

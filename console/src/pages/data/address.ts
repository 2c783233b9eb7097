/** The range of keys that the page lists, and the key that it shows. */

import type { MessageInitShape } from '@bufbuild/protobuf';
import type { KeySchema } from '../../gen/kindred/v1/types_pb.ts';
import type { LinkedKey } from '../../shell/links.ts';

export interface Scope {
  readonly bucket: string;
  readonly prefix: Uint8Array;
  readonly group: Uint8Array | undefined;
}

export function keyMessage({ bucket, key, group }: LinkedKey): MessageInitShape<typeof KeySchema> {
  return group === undefined ? { bucket, key } : { bucket, group, groupKey: key };
}

/** Returns the key to check permissions against. A key in a group requires a permission on the whole bucket. */
export function guardedKey({ key, group }: LinkedKey): Uint8Array {
  return group === undefined ? key : new Uint8Array();
}

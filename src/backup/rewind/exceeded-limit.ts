/** Predicts whether the cluster would reject a saved value, so that a dry run reports it even without the permission to write. */

import { liveSizeOf } from '../../core/crdt/fields.ts';
import type { TypedState } from '../../core/crdt/typed-state.ts';
import { grouped } from '../../core/failure.ts';
import type { Bucket } from '../../gen/kindred/v1/bucket.ts';
import type { Version } from '../../gen/kindred/v1/types.ts';
import { crdtChangesOf } from './key-state.ts';

export interface LiveLimits {
  readonly bucket: Pick<Bucket, 'maxValueBytes'>;
  /** The cluster's `data_types.members_max`. */
  readonly membersMax?: number | undefined;
}

/** Describes the limit that a saved key exceeds, if any. `state` is the CRDT behind a merged version. */
export function exceededLimit(
  versions: readonly Version[],
  state: TypedState | undefined,
  { bucket: { maxValueBytes }, membersMax = Number.POSITIVE_INFINITY }: LiveLimits,
): string | undefined {
  const members = state !== undefined && versions[0]?.body?.$case === 'merged' ? liveSizeOf(state.fields) : 0;
  if (members > membersMax)
    return `the saved value has ${grouped(members)} members and fields, but the limit is ${grouped(membersMax)}. Raise data_types.members_max`;
  const values = [
    ...versions.flatMap(({ body }) => (body?.$case === 'value' ? [body.value] : [])),
    ...crdtChangesOf(versions).flatMap(({ change }) => (change?.$case === 'assign' ? [change.value] : [])),
  ];
  const bytes = values.find(({ data }) => data.length > maxValueBytes)?.data.length;
  return bytes === undefined
    ? undefined
    : `the saved value has ${grouped(bytes)} bytes, but the limit is ${grouped(maxValueBytes)}. Raise the bucket's value_bytes_max`;
}

/** Lets a caller with permission on some prefixes list the folders that lead to them. */

import type { Grant } from '../../core/cluster-map/access-policy.ts';
import { allKeys, type RecordRange, recordRangeOf } from '../../core/layout/key-range.ts';
import { bytesOfName } from '../../env/key-name.ts';

/** Returns the parts of a bucket that the grants allow reading. They don't overlap. */
export function readableRanges(grants: readonly Grant[], bucket: string): readonly RecordRange[] {
  const granted = grants.filter(
    (grant) => grant.verbs.includes('read') && [bucket, '*'].includes(grant.bucket),
  );
  const widest: string[] = [];
  for (const prefix of granted.map((grant) => grant.prefix).sort())
    if (widest.length === 0 || !prefix.startsWith(widest.at(-1) as string)) widest.push(prefix);
  return widest.map((prefix) => recordRangeOf(bucket, { ...allKeys, prefix: bytesOfName(prefix) }));
}

/** The cluster map after a change of permissions. Nobody gets other keys by it, so it takes a single map, at any time. */

import type { BucketChange } from '../cluster-map/change-bucket.ts';
import { followedBy } from '../cluster-map/change-steps.ts';
import type { ClusterMap } from '../cluster-map/cluster-map.ts';
import type { AccessPolicy } from './access-policy.ts';
import { type AccessChange, changeAccess } from './change-access.ts';

/** `keepsAdministering`: whether the caller could change permissions under a policy, because a mistake would lock everybody out. */
export function mapWithAccess(
  map: ClusterMap,
  changes: readonly AccessChange[],
  keepsAdministering: (policy: AccessPolicy) => boolean,
  ifMapNumber?: number,
): BucketChange {
  if (ifMapNumber !== undefined && ifMapNumber !== map.number) {
    const reason = `the cluster map has changed from version ${ifMapNumber} to ${map.number} since the permissions were read: try again`;
    return { kind: 'refused', cause: 'state', reason };
  }
  const changed = changeAccess(map.access, changes);
  if (changed.kind === 'refused') return changed;
  const { policy } = changed;
  if (JSON.stringify(policy) === JSON.stringify(map.access)) return { kind: 'unchanged' };
  if (policy.mode === 'enforce' && !keepsAdministering(policy)) {
    const reason =
      'you could not change permissions any more after this: make the change with the token or the certificate of an identity that keeps ' +
      'the role admin';
    return { kind: 'refused', cause: 'state', reason };
  }
  return { kind: 'changed', map: followedBy(map, { access: policy }) };
}

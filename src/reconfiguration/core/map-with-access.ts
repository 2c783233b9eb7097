/** Applies permission changes to the cluster map. Such a change moves no data, so it takes one step and is allowed at any time. */

import { type AccessChange, changeAccess } from '../../access/core/change-access.ts';
import type { AccessPolicy } from '../../core/cluster-map/access-policy.ts';
import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import type { BucketChange } from './change-bucket.ts';
import { followedBy } from './change-steps.ts';

/**
 * Returns the map with the changes applied. To prevent a lockout, `keepsAdministering` checks that the caller
 * could still change permissions under the new policy.
 */
export function mapWithAccess(
  map: ClusterMap,
  changes: readonly AccessChange[],
  keepsAdministering: (policy: AccessPolicy) => boolean,
  ifMapVersion?: number,
): BucketChange {
  if (ifMapVersion !== undefined && ifMapVersion !== map.number) {
    const reason = `the cluster map has changed from version ${ifMapVersion} to ${map.number} since the permissions were read: try again`;
    return { kind: 'rejected', cause: 'state', reason };
  }
  const changed = changeAccess(map.access, changes);
  if (changed.kind === 'rejected') return changed;
  const { policy } = changed;
  if (JSON.stringify(policy) === JSON.stringify(map.access)) return { kind: 'unchanged' };
  if (policy.mode === 'enforce' && !keepsAdministering(policy)) {
    const reason =
      'this change would lock you out of changing permissions: make it with the token or certificate of an identity that keeps ' +
      'the admin role';
    return { kind: 'rejected', cause: 'state', reason };
  }
  return { kind: 'changed', map: followedBy(map, { access: policy }) };
}

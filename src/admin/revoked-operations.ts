/** Stops an operation as soon as its identity loses the permission for it. A token that expires doesn't stop it. */

import { AccessTable } from '../access/core/access-table.ts';
import type { ClusterLayout } from '../config/cluster-layout.ts';
import { anonymous } from '../core/cluster-map/access-policy.ts';
import type { ClusterMap } from '../core/cluster-map/cluster-map.ts';
import { type Action, permissionText } from '../core/permission.ts';
import { OperationFailedError, type Operations } from '../repair/operations.ts';

export function stopRevokedOperations(layout: Pick<ClusterLayout, 'onChange'>, operations: Operations): void {
  layout.onChange((map, before) => {
    for (const { id, state, scope } of operations.list()) {
      const { visibleTo: action, startedBy } = scope;
      if (state !== 'running' || action === undefined) continue;
      const identity = startedBy || anonymous;
      // A caller that never had the permission was admitted by `access.trust_loopback`.
      if (permits(map, identity, action) || !permits(before, identity, action)) continue;
      const permission = permissionText(action.verb, action.target);
      operations.cancel(
        id,
        new OperationFailedError(`${identity} no longer has the permission ${permission}`),
      );
    }
  });
}

function permits({ access, clusterId }: ClusterMap, identity: string, { verb, target }: Action): boolean {
  if (access?.mode !== 'enforce') return true;
  return new AccessTable(access, clusterId).rightsOf(identity)?.allow(verb, target) === true;
}

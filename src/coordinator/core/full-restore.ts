/**
 * Decides when stores that are still syncing may help to restore a corrupt record. Such a store may lack
 * acknowledged writes, so it normally doesn't count. However, it may be unable to finish syncing until the
 * record is restored. If every replica responds, there is no reason to wait for the sync: it would copy only
 * records that the restore merges anyway.
 */

import type { ResponseGroup } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';
import type { ReadCore } from './read-core.ts';

/**
 * Returns the responses required for a restore that also reads the syncing stores. Such a restore must
 * satisfy `restoreFrom` and hear from every intact replica.
 *
 * Returns `undefined` if the completed `read` is sufficient without the syncing stores. Also returns
 * `undefined` if any replica failed to respond to that read.
 */
export function fullRestoreGroupsOf(
  read: Pick<ReadCore, 'answered' | 'merged' | 'failures' | 'isCorrupt' | 'canRestore'>,
  replicas: readonly NodeId[],
  restoreFrom: readonly ResponseGroup[],
): readonly ResponseGroup[] | undefined {
  const corrupt = replicas.filter((node) => read.isCorrupt(node));
  const intact = replicas.filter((node) => !read.isCorrupt(node));
  const syncing = read.failures.filter(({ reason }) => reason === 'syncing').length;
  if (syncing === 0 || read.answered + syncing < intact.length) return undefined;
  // If no record was found, the corrupt one can be discarded only after every replica has reported that it has none.
  if (read.merged !== undefined && corrupt.every((node) => read.canRestore(node, restoreFrom)))
    return undefined;
  // `canRestore` checks only the groups that contain the corrupt replica, so each added group must include that replica.
  return [...restoreFrom, ...corrupt.map((node) => ({ nodes: [node, ...intact], responses: intact.length }))];
}

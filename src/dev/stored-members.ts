/**
 * Decides which nodes `kindred dev` starts, based on the newest cluster map in their data directories. This works no matter how the
 * membership was changed, and even if the change didn't finish.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Config } from '../config/config.ts';
import { type ClusterMap, decodeMap, membersOf } from '../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../core/identity.ts';
import { crc32 } from '../env/crc32.ts';
import { isLost } from '../membership/core/store-validity.ts';
import { EngineError } from '../storage/engine.ts';
import { openEngine } from '../storage/engines/open-engine.ts';
import { IdentityError, readIdentity } from '../storage/stores/identity-format.ts';
import { isDevNode } from '../supervisor/port-plan.ts';

export interface StoredNode {
  /** The stored cluster map. Undefined until the first change to the members, buckets or access rules. */
  readonly map: ClusterMap | undefined;
  readonly replicaId: number;
  readonly formerReplicaId: number;
}

/** The members of a development cluster, grouped by what `kindred dev` does with them. */
export interface StartPlan {
  readonly start: readonly string[];
  /** Members that were declared lost. The cluster rejects their data, so they stay stopped. */
  readonly lost: readonly string[];
  /** Members that were started by hand and keep their data outside the folder. */
  readonly external: readonly string[];
}

/** Reads the data directory of a stopped node. Returns undefined if it is empty or unreadable. */
export async function readStoredNode(
  folder: string,
  id: string,
  { cluster, storage }: Pick<Config, 'cluster' | 'storage'>,
): Promise<StoredNode | undefined> {
  const path = join(folder, id);
  if (storage.engine === 'memory' || !existsSync(join(path, storage.engine))) return undefined;
  try {
    const engine = await openEngine({ kind: storage.engine, path, integrityCheck: 'quick' });
    try {
      const expected = {
        clusterId: cluster.id,
        nodeId: id as NodeId,
        partitionCount: cluster.partitions,
        path,
      };
      const identity = await readIdentity({ engine, crc32 }, expected);
      if (identity === undefined) return undefined;
      const { clusterMap, replicaId, formerReplicaId } = identity;
      return {
        map: clusterMap === undefined ? undefined : decodeMap(clusterMap),
        replicaId,
        formerReplicaId,
      };
    } finally {
      await engine.close();
    }
  } catch (error) {
    // Ignore these errors here. The node will hit the same error when it starts, and will explain how to fix it.
    if (error instanceof EngineError || error instanceof IdentityError) return undefined;
    throw error;
  }
}

/** Decides which nodes to start. `directories` has an entry for each node's data directory. */
export function planStart(
  founders: readonly string[],
  directories: ReadonlyMap<string, StoredNode | undefined>,
): StartPlan {
  const [map] = [...directories.values()]
    .flatMap((stored) => stored?.map ?? [])
    .sort((a, b) => b.number - a.number);
  if (map === undefined) return { start: founders, lost: [], external: [] };
  const { present, change } = map;
  const target = change === undefined || change.step === 'cleanup' ? present : change.other;
  const groupOf = (id: NodeId): keyof StartPlan => {
    if (!isDevNode(id)) return 'external';
    const stored = directories.get(id);
    const stays = target.members.some((member) => member.id === id);
    if ((stored !== undefined && isLost(map, stored)) || (change?.without?.includes(id) && !stays))
      return 'lost';
    // A joining node may have been stopped before it created its directory. It owns no data yet.
    const isJoining = change?.step === 'copy' && !present.members.some((member) => member.id === id);
    return directories.has(id) || founders.includes(id) || isJoining ? 'start' : 'external';
  };
  const ids = membersOf(map).map(({ id }) => id);
  ids.sort(new Intl.Collator('en', { numeric: true }).compare);
  const { start = [], lost = [], external = [] } = Object.groupBy(ids, groupOf);
  return { start, lost, external };
}

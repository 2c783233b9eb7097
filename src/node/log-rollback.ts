/** Decides whether a node with a corrupt log may drop the log's end and get those writes back from its peers. */

import { decodeMap, targetOf } from '../core/cluster-map/cluster-map.ts';
import { isOneMachine } from '../core/layout/machines.ts';
import type { Rollback } from '../storage/engine.ts';
import { readEntry } from '../storage/migration/raw-identity.ts';
import type { Foundation } from './foundation.ts';

export function logRollback({
  config,
  layout,
  log,
}: Pick<Foundation, 'config' | 'layout' | 'log'>): Rollback {
  return {
    isAllowed(store) {
      const text = (name: 'cluster' | 'node' | 'cluster-map'): string =>
        Buffer.from(readEntry(store, name) ?? []).toString();
      if (text('cluster') !== config.cluster.id || text('node') !== config.node) return false;
      const hasMap = store.get(Buffer.from('\0cluster-map')) !== undefined;
      const map = hasMap ? decodeMap(text('cluster-map')) : layout.map;
      return (
        map !== undefined &&
        [map.present, targetOf(map)].every(
          ({ members, buckets }) =>
            !isOneMachine(members) && buckets.every(({ replication }) => replication > 1),
        )
      );
    },
    onRollback(problem, keptAt) {
      log.error(
        { keptAt },
        `the store may lack acknowledged writes, because ${problem}. The node continues from the state before that point, takes a new ` +
          `replica ID, and gets the missing writes from the other replicas. Check the disk. The logs were copied to ${keptAt}: remove ` +
          'that folder when you no longer need it',
      );
    },
  };
}

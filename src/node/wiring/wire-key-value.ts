import type { Config } from '../../config/config.ts';
import type { Coordinator } from '../../coordinator/coordinator.ts';
import {
  type KeyValueDependencies,
  type KeyValueService,
  keyValueService,
} from '../../key-value/key-value-service.ts';
import type { Foundation } from '../foundation.ts';
import { prefetchingCoordination, prefetchingKeyOperations } from '../prefetching.ts';
import { stuckMapReason } from '../stuck-map.ts';
import type { ReplicaParts } from './wire-replica.ts';

export function wireKeyValue(
  { env, metrics, layout, admission, access, tracer, background, diskGuard }: Foundation,
  parts: Pick<
    KeyValueDependencies,
    'keyOperations' | 'transactions' | 'tokens' | 'scans' | 'hotSpots' | 'reportIncident'
  > & {
    readonly replica: ReplicaParts;
    readonly coordinator: Coordinator;
  },
  { dataTypes: { membersMax }, limits, timeouts }: Config,
): KeyValueService {
  const { replica, coordinator, keyOperations, ...services } = parts;
  const coordination = prefetchingCoordination(replica.prefetcher, coordinator);
  const { dataTypes, groups, intents, storedBytes } = replica;
  const node = { env, metrics, admission, audit: access.audit, coordination, membersMax, ...services };
  return keyValueService(
    {
      ...node,
      keyOperations: prefetchingKeyOperations(replica.prefetcher, (operation) =>
        keyOperations.execute(operation),
      ),
      tracer,
      stuckReason: () => stuckMapReason(layout, replica.store.load),
      hybridClock: replica.clock,
      arrivedMs: () => background.arrivedMs,
      dataTypes,
      groups,
      intents,
      hasOlderMember: replica.releases.hasOlderMember,
      storedBytes,
      diskGuard,
      buckets: layout.buckets,
      mapVersion: () => layout.version,
      region: () => layout.region,
    },
    { ...timeouts, limits, pipelineOperationsMax: limits.pipelineOperationsMax },
  );
}

/** Wires the rebuild of linearizable keys on a store that replaces a lost one. */

import { StoreRebuild, type StoreRebuildDependencies } from '../../linearizable/store-rebuild.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

/** Rejects with EngineError. */
export async function wireStoreRebuild(
  { env, log, layout }: Foundation,
  { store }: ReplicaParts,
  parts: Pick<StoreRebuildDependencies, 'copyPartitions' | 'comparing'>,
): Promise<StoreRebuild> {
  const isEmpty = await store.records.isEmpty();
  return new StoreRebuild({ env, log, layout, ...parts }, { replicaId: store.identity.replicaId, isEmpty });
}

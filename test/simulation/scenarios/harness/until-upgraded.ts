import { newestFormat } from '../../../../src/core/format-numbers.ts';
import type { SimulatedCluster } from './simulated-cluster.ts';

/** Waits until every node writes the newest storage format. A cluster that was founded without all members needs a round of gossip. */
export async function untilUpgraded(cluster: SimulatedCluster): Promise<void> {
  await cluster.until(() =>
    cluster.running.every(({ server }) => server.parts.store.identity.writtenFormat === newestFormat),
  );
}

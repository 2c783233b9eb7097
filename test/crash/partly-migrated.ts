import { openLevelDbEngine } from '../../src/storage/engines/leveldb/leveldb.ts';
import { RealCluster, type RealClusterOptions } from '../support/clusters/real-cluster.ts';

/** Starts a cluster whose last node still uses LevelDB, as during a migration. A cluster with another engine starts as usual. */
export async function startPartlyMigrated(options: RealClusterOptions): Promise<RealCluster> {
  if (options.engine !== 'lsm') return await RealCluster.start(options);
  await using onFailure = new AsyncDisposableStack();
  const cluster = onFailure.use(await RealCluster.plan(options));
  for (const { data } of cluster.node(cluster.nodes.length - 1).members) await createLevelDbDirectory(data);
  for (const node of cluster.nodes) node.start();
  await cluster.ready();
  onFailure.move();
  return cluster;
}

export async function createLevelDbDirectory(path: string): Promise<void> {
  const engine = await openLevelDbEngine({ path });
  await engine.close();
}

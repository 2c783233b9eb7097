import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import type { Server, ServerProcess } from './server-process.ts';

/** The running servers of a system under test. */
export interface Cluster {
  /** `host:port` of each member, for clients. */
  readonly endpoints: readonly string[];
  /** Set only for Kindred. */
  readonly httpEndpoints?: readonly string[];
  /** In the order of `endpoints`. */
  readonly processes: readonly Server[];
  /** Set only for Kindred, in the order of `endpoints`. */
  readonly nodes?: readonly RealNode[];
  /** If set, a load program reads this directory's files before each job, because some machines evict idle files from the page cache. */
  readonly cachedDirectory?: string;
}

/** Starts all servers. If any fails to start, stops the others and throws. */
export async function startAll(
  endpoints: readonly string[],
  processes: readonly ServerProcess[],
  ready: (index: number) => Promise<boolean>,
): Promise<Cluster> {
  const cluster: Cluster = { endpoints, processes };
  try {
    await Promise.all(processes.map((server, index) => server.untilReady(() => ready(index))));
    return cluster;
  } catch (error) {
    await stopCluster(cluster);
    throw error;
  }
}

/** Stops all servers concurrently. */
export async function stopCluster(cluster: Cluster): Promise<void> {
  await Promise.all(cluster.processes.map((server) => server.stop()));
}

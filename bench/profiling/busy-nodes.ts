/** Gives a cluster background work: repairs on every node, and large writes that cause compactions. */

import { StartRepairRequest } from '../../src/gen/kindred/v1/operation.ts';
import {
  type LoadFigures,
  type LoadSpec,
  type LoadTimes,
  loadTogether,
  plainLoad,
} from '../commands/load.ts';
import { UnaryClients } from '../load/unary-call.ts';
import type { Cluster } from '../targets/cluster.ts';

/** Fills several memtables per minute on every node. Larger values would go into separate files, which are not compacted. */
const largeBytes = 3_900;
/** The rate of large writes as a fraction of peak small-put throughput, so that any machine has capacity to spare. */
const largeShare = 0.08;
const streams = 3;
const repairPauseMs = 200;

/** Measures a load while the nodes have background work. `putsPerSecond` is the peak put throughput. */
export async function loadBusyNodes(
  cluster: Cluster,
  spec: LoadSpec,
  { putsPerSecond, ...times }: LoadTimes & { readonly putsPerSecond: number },
): Promise<LoadFigures> {
  const largeWrites: LoadSpec = {
    ...plainLoad,
    mix: { shares: { update: 1 }, distribution: 'uniform' },
    target: 'kindred-pipeline',
    connections: streams,
    valueBytes: largeBytes,
    arrivals: { kind: 'open', perSecond: putsPerSecond * largeShare, whenFull: 'shed' },
  };
  const stopRepairs = keepRepairing(cluster);
  try {
    const [figures] = await loadTogether(cluster, [spec, largeWrites], times);
    return figures as LoadFigures;
  } finally {
    await stopRepairs();
  }
}

/** Runs repairs back to back on every node. Returns a function that stops them. */
function keepRepairing(cluster: Cluster): () => Promise<void> {
  const clients = new UnaryClients();
  const message = StartRepairRequest.encode({ bucket: '', dryRun: false, bytesPerSecondMax: 0 }).finish();
  let isOver = false;
  const repairing = (async () => {
    while (!isOver) {
      // A node rejects the request if a repair is already running, which is fine.
      await Promise.allSettled(
        cluster.endpoints.map((endpoint) =>
          clients.call(endpoint, { path: '/kindred.v1.OperationService/StartRepair', message }),
        ),
      );
      await new Promise((resolve) => setTimeout(resolve, repairPauseMs));
    }
    clients.close();
  })();
  return () => {
    isOver = true;
    return repairing;
  };
}

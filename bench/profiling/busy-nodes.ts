/** Gives the nodes of a cluster other work than clients: repairs on every node, and large writes that their storage has to compact. */

import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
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

/** Several memtables a minute on every node. Larger values would lie in files of their own, which are not compacted. */
const largeBytes = 3_900;
/** As a share of the small puts that the cluster can do: a part of the machine must stay free whatever it is. */
const largeShare = 0.08;
const streams = 3;
const repairPauseMs = 200;

/** Measures a load while the nodes have other work. `putsPerSecond`: the peak of puts. */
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

/** Keeps a repair running on every node: starts the next one when one has ended. Returns what ends that. */
function keepRepairing(cluster: Cluster): () => Promise<void> {
  const clients = new UnaryClients();
  const message = StartRepairRequest.encode({ bucket: '', dryRun: false, bytesPerSecondMax: 0 }).finish();
  let isOver = false;
  const repairing = (async () => {
    while (!isOver) {
      // One that runs already is refused: that is as good.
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

/** How many compactions LevelDB has written into its logs, on all nodes that keep their data below `directory`. */
export async function compactions(directory: string): Promise<number> {
  const texts = await Promise.all((await levelLogs(directory)).map((path) => readFile(path, 'utf8')));
  return texts.reduce((sum, text) => sum + (text.match(/Compacting \d+@\d+/g)?.length ?? 0), 0);
}

/** The paths of the text logs that LevelDB keeps below `directory`. */
export async function levelLogs(directory: string): Promise<readonly string[]> {
  const paths = await readdir(directory, { recursive: true });
  return paths.filter((path) => /(^|\/)LOG$/.test(path)).map((path) => join(directory, path));
}

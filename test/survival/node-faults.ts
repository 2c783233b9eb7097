/** The faults and changes that campaigns apply to a single node. */

import { rmSync } from 'node:fs';
import { ClusterChange_State } from '../../src/gen/kindred/v1/cluster.ts';
import { allLinks, type ChaosNetwork, type DirectedLink } from '../chaos/network.ts';
import type { RealCluster, RealNode } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';

export interface NodeFault {
  readonly name: string;
  begin(victim: RealNode): unknown;
  end(victim: RealNode): unknown;
}

const upWithinMs = 120_000;
const mapWithinMs = 900_000;
/** One cluster map lists the new store, and the next one lets it vote. See core/cluster-map/voting-stores.ts. */
const mapsUntilVote = 2;

export const killed: NodeFault = {
  name: 'kill -9',
  begin: (victim) => victim.kill('SIGKILL'),
  end: (victim) => victim.start(),
};

export const restarted: NodeFault = {
  name: 'graceful restart',
  begin: (victim) => victim.kill('SIGTERM'),
  end: (victim) => victim.start(),
};

export const paused: NodeFault = {
  name: 'SIGSTOP',
  begin: (victim) => victim.signal('SIGSTOP'),
  end: (victim) => victim.signal('SIGCONT'),
};

export function isolated({ nodes }: RealCluster, network: ChaosNetwork): NodeFault {
  const linksOf = (victim: RealNode): readonly DirectedLink[] =>
    allLinks(nodes.length).filter(({ from, to }) => nodes[from] === victim || nodes[to] === victim);
  return { name: 'network cut', begin: (victim) => network.cut(linksOf(victim)), end: () => network.heal() };
}

/** Applies a fault to a node while `during` runs. Returns the result of `during` when the cluster has settled again. */
export async function suffer<Result>(
  cluster: RealCluster,
  victim: RealNode,
  fault: NodeFault,
  during: () => Promise<Result>,
): Promise<Result> {
  await fault.begin(victim);
  const result = await during();
  await fault.end(victim);
  await cluster.ready();
  return result;
}

/** Restarts a node with an empty disk. Returns the time in milliseconds until all nodes count the vote of its new store. */
export async function emptyDisk(cluster: RealCluster, number: number): Promise<number> {
  const victim = cluster.node(number);
  // The nodes adopt a map at different times, so any one of them may be behind.
  const before = Math.max(...(await mapVersionsOf(cluster)));
  await victim.kill('SIGKILL');
  rmSync(victim.data, { recursive: true });
  victim.start();
  const tookMs = await waitFor(`${victim.id} votes again`, mapWithinMs, async () => {
    // The shards of a machine may get their votes in different maps.
    for (const { diagnostics } of victim.members)
      if (/cannot vote/.test((await diagnostics.getNodeStatus({})).alarms.join())) return false;
    const versions = await mapVersionsOf(cluster);
    return new Set(versions).size === 1 && Math.min(...versions) >= before + mapsUntilVote;
  });
  await cluster.ready();
  return tookMs;
}

/** Changes a node's weight, which moves keys between nodes. Resolves when the change is complete. */
export async function changeWeight(node: RealNode, weight: number): Promise<void> {
  const plannedAt = await applyWeight(node, weight, AbortSignal.timeout(upWithinMs));
  await waitFor(`${node.id} has weight ${weight}`, mapWithinMs, async () => {
    const { mapNumber, change } = await node.clusterStatus();
    return mapNumber > plannedAt && change?.state === ClusterChange_State.STATE_DONE;
  });
}

/** Returns the map version that the plan was based on. Plans again if the cluster has just changed its own map, as a new one does. */
async function applyWeight(node: RealNode, weight: number, signal: AbortSignal): Promise<number> {
  const { plan } = await node.admin.planChange({ weights: { [node.id]: weight } }, { signal });
  if (plan === undefined) throw new Error('assertion failed: the response has no plan');
  try {
    await node.admin.applyChange({ planId: plan.id }, { signal });
    return plan.mapNumber;
  } catch (error) {
    if (!String(error).includes('plan again')) throw error;
    return await applyWeight(node, weight, signal);
  }
}

function mapVersionsOf({ nodes }: RealCluster): Promise<number[]> {
  return Promise.all(
    nodes.flatMap(({ members }) => members).map(async (node) => (await node.clusterStatus()).mapNumber),
  );
}

/** A cluster with a linearizable bucket, and the faults that the campaigns about such buckets share. */

import { rmSync } from 'node:fs';
import { createClient } from 'nice-grpc';
import {
  ClusterChange_State,
  type ClusterServiceClient,
  ClusterServiceDefinition,
  type ClusterStatus,
} from '../../src/gen/kindred/v1/cluster.ts';
import { linksBetween } from '../chaos/network.ts';
import { pause } from '../chaos/program.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { SurvivalCluster, type SurvivalClusterOptions, waitFor } from './survival-cluster.ts';

export type NodeFault = 'kill -9' | 'SIGSTOP' | 'a cut cable';

export const nodeFaults: readonly NodeFault[] = ['kill -9', 'SIGSTOP', 'a cut cable'];

const askMs = 5_000;
const upWithinMs = 120_000;
const mapWithinMs = 900_000;
/** One map names the new store, and the next one gives it the vote: see core/cluster-map/voting-stores.ts. */
const mapsUntilVote = 2;

/** Resolves when the bucket can be written. */
export async function startLinearizable(options: SurvivalClusterOptions): Promise<SurvivalCluster> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await SurvivalCluster.start({ ...options, buckets: [linearizableBucket] }));
  await cluster.allUp(upWithinMs);
  await waitFor('a map names the voters', upWithinMs, async () => {
    const statuses = await Promise.all(cluster.nodes.map(statusOf));
    return statuses.every(({ mapNumber }) => mapNumber > 1);
  });
  stack.move();
  return cluster;
}

/** Has a node suffer a fault for some time. `look` is called just before the fault ends. Resolves when all nodes are up again. */
export async function suffer(
  cluster: SurvivalCluster,
  { fault, number, ms }: { readonly fault: NodeFault; readonly number: number; readonly ms: number },
  look: () => void = () => {},
): Promise<void> {
  const end = await begin(cluster, fault, number);
  await pause(ms);
  look();
  await end();
  await cluster.node(number).ready(upWithinMs);
  await cluster.allUp(upWithinMs);
}

/** Returns what ends the fault. */
async function begin(
  { chaos, nodes }: SurvivalCluster,
  fault: NodeFault,
  number: number,
): Promise<() => unknown> {
  const victim = chaos.node(number);
  switch (fault) {
    case 'kill -9':
      await victim.kill('SIGKILL');
      return () => chaos.start(number);
    case 'SIGSTOP':
      victim.signal('SIGSTOP');
      return () => victim.signal('SIGCONT');
    case 'a cut cable': {
      const others = [...nodes.keys()].filter((other) => other !== number);
      await chaos.network.cut([...linksBetween([number], others), ...linksBetween(others, [number])]);
      return () => chaos.network.heal();
    }
  }
}

/** Starts a node again with an empty disk. Returns the milliseconds from that start until its new store votes. */
export async function emptyDisk(cluster: SurvivalCluster, number: number): Promise<number> {
  const victim = cluster.node(number);
  const witness = cluster.others(victim)[0] as RealNode;
  const { mapNumber: before } = await statusOf(witness);
  await victim.kill('SIGKILL');
  rmSync(victim.data, { recursive: true });
  cluster.chaos.start(number);
  const tookMs = await waitFor(`${victim.id} votes again`, mapWithinMs, async () => {
    const { mapNumber } = await statusOf(witness);
    return mapNumber >= before + mapsUntilVote;
  });
  await cluster.allUp(upWithinMs);
  return tookMs;
}

/** Gives a node another weight, so that keys get other owners. Resolves when the change has ended. */
export async function changeWeight(node: RealNode, weight: number): Promise<void> {
  const service = serviceOf(node);
  const inTime = { signal: AbortSignal.timeout(upWithinMs) };
  const { plan } = await service.planChange({ weights: { [node.id]: weight } }, inTime);
  if (plan === undefined) throw new Error('assertion failed: a plan was answered');
  await service.applyChange({ planId: plan.id }, inTime);
  await waitFor(`${node.id} has the weight ${weight}`, mapWithinMs, async () => {
    const { mapNumber, change } = await statusOf(node);
    return mapNumber > plan.mapNumber && change?.state === ClusterChange_State.STATE_DONE;
  });
}

function serviceOf(node: RealNode): ClusterServiceClient {
  return createClient(ClusterServiceDefinition, node.channel);
}

async function statusOf(node: RealNode): Promise<ClusterStatus> {
  const { status } = await serviceOf(node).getClusterStatus({}, { signal: AbortSignal.timeout(askMs) });
  if (status === undefined) throw new Error('assertion failed: a status was answered');
  return status;
}

/** The cluster setup and faults that the linearizable campaigns share. */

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

export type NodeFault = 'kill -9' | 'SIGSTOP' | 'network cut';

export const nodeFaults: readonly NodeFault[] = ['kill -9', 'SIGSTOP', 'network cut'];

const askMs = 5_000;
const upWithinMs = 120_000;
const mapWithinMs = 900_000;
/** One cluster map lists the new store, and the next one lets it vote. See core/cluster-map/voting-stores.ts. */
const mapsUntilVote = 2;

/** Resolves when the bucket accepts writes. */
export async function startLinearizable(options: SurvivalClusterOptions): Promise<SurvivalCluster> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await SurvivalCluster.start({ ...options, buckets: [linearizableBucket] }));
  await cluster.allUp(upWithinMs);
  await waitFor('a cluster map lists the voting stores', upWithinMs, async () => {
    const statuses = await Promise.all(cluster.nodes.map(statusOf));
    return statuses.every(({ mapNumber }) => mapNumber > 1);
  });
  stack.move();
  return cluster;
}

/** Applies a fault to a node for a while, and calls `look` just before it ends. Resolves when all nodes are up again. */
export async function suffer(
  cluster: SurvivalCluster,
  { fault, number, ms }: { readonly fault: NodeFault; readonly number: number; readonly ms: number },
  poll: () => void = () => {},
): Promise<void> {
  const end = await begin(cluster, fault, number);
  await pause(ms);
  poll();
  await end();
  await cluster.node(number).ready(upWithinMs);
  await cluster.allUp(upWithinMs);
}

/** Starts a fault and returns a function that ends it. */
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
    case 'network cut': {
      const others = [...nodes.keys()].filter((other) => other !== number);
      await chaos.network.cut([...linksBetween([number], others), ...linksBetween(others, [number])]);
      return () => chaos.network.heal();
    }
  }
}

/** Restarts a node with an empty disk. Returns the time in milliseconds until all nodes count the vote of its new store. */
export async function emptyDisk(cluster: SurvivalCluster, number: number): Promise<number> {
  const victim = cluster.node(number);
  const before = await newestMapOf(cluster);
  await victim.kill('SIGKILL');
  rmSync(victim.data, { recursive: true });
  cluster.chaos.start(number);
  const tookMs = await waitFor(`${victim.id} votes again`, mapWithinMs, async () => {
    const statuses = await Promise.all(cluster.nodes.map(statusOf));
    return statuses.every(({ mapNumber }) => mapNumber >= before + mapsUntilVote);
  });
  await cluster.allUp(upWithinMs);
  return tookMs;
}

/** Changes a node's weight, which moves keys between nodes. Resolves when the change is complete. */
export async function changeWeight(node: RealNode, weight: number): Promise<void> {
  const service = serviceOf(node);
  const inTime = { signal: AbortSignal.timeout(upWithinMs) };
  const { plan } = await service.planChange({ weights: { [node.id]: weight } }, inTime);
  if (plan === undefined) throw new Error('assertion failed: the response has no plan');
  await service.applyChange({ planId: plan.id }, inTime);
  await waitFor(`${node.id} has weight ${weight}`, mapWithinMs, async () => {
    const { mapNumber, change } = await statusOf(node);
    return mapNumber > plan.mapNumber && change?.state === ClusterChange_State.STATE_DONE;
  });
}

/** The nodes adopt a map at different times, so any one of them may be behind. */
async function newestMapOf({ nodes }: SurvivalCluster): Promise<number> {
  const statuses = await Promise.all(nodes.map(statusOf));
  return Math.max(...statuses.map(({ mapNumber }) => mapNumber));
}

function serviceOf(node: RealNode): ClusterServiceClient {
  return createClient(ClusterServiceDefinition, node.channel);
}

async function statusOf(node: RealNode): Promise<ClusterStatus> {
  const { status } = await serviceOf(node).getClusterStatus({}, { signal: AbortSignal.timeout(askMs) });
  if (status === undefined) throw new Error('assertion failed: the response has no status');
  return status;
}

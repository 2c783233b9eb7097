/** Defines when a cluster is ready for a test, whether its nodes are processes or run in this one. */

import { type Channel, createChannel, createClient } from 'nice-grpc';
import { BucketServiceDefinition, ConflictPolicy } from '../../../src/gen/kindred/v1/bucket.ts';
import { NodeState, TopologyServiceDefinition } from '../../../src/gen/kindred/v1/topology.ts';
import { waitFor } from './until.ts';

export interface ObservedNode {
  readonly id: string;
  readonly channel: Channel;
  /** The URL of the HTTP port, without a path. */
  readonly httpOrigin: string;
  /** False if the node's process has exited, which fails the wait at once. */
  readonly isRunning?: boolean;
}

/** A busy machine can be ten times slower than an idle one. */
export const settledWithinMs = 120_000;

/**
 * Waits until each of `nodes` is ready, sees all members as up, and has the same cluster map as the others. If there is a linearizable
 * bucket, that map must list the voting stores.
 */
export async function settled(
  nodes: readonly ObservedNode[],
  withinMs: number = settledWithinMs,
): Promise<void> {
  const signal = AbortSignal.timeout(withinMs);
  let exited: ObservedNode | undefined;
  await waitFor('the cluster has settled', withinMs, async () => {
    exited = nodes.find(({ isRunning }) => isRunning === false);
    if (exited !== undefined) return true;
    const versions = await Promise.all(nodes.map((node) => settledMapVersion(node, signal)));
    if (new Set(versions).size > 1) throw new Error(`the nodes have map versions ${versions.join(', ')}`);
    return true;
  });
  if (exited !== undefined) throw new Error(`${exited.id} exited before the cluster had settled`);
}

/** Waits for the nodes of `kindred dev`, which reports that it is ready as soon as each node has a quorum. */
export async function devSettled(portBase: number, count: number): Promise<void> {
  const nodes = Array.from({ length: count }, (_, index) => ({
    id: `the node on port ${portBase + index}`,
    channel: createChannel(`127.0.0.1:${portBase + index}`),
    httpOrigin: `http://127.0.0.1:${portBase + index + 200}`,
  }));
  await settled(nodes).finally(() => {
    for (const { channel } of nodes) channel.close();
  });
}

/** Throws an error with the reason if the node hasn't settled. */
async function settledMapVersion(
  { id, channel, httpOrigin }: ObservedNode,
  signal: AbortSignal,
): Promise<number> {
  const readiness = await fetch(`${httpOrigin}/readyz`, { signal });
  const reason = await readiness.text();
  if (!readiness.ok) throw new Error(`${id} is not ready: ${reason}`);
  const { topology } = await createClient(TopologyServiceDefinition, channel).getTopology({}, { signal });
  if (topology === undefined) throw new Error(`${id} returned no topology`);
  const absent = topology.nodes.find(({ state }) => state !== NodeState.NODE_STATE_UP);
  if (absent !== undefined) throw new Error(`${id} does not see ${absent.id} as up`);
  if (topology.epoch > 1) return topology.epoch;
  // The first map never lists voting stores. A new cluster creates the second one shortly after its nodes are ready.
  const { buckets } = await createClient(BucketServiceDefinition, channel).listBuckets({}, { signal });
  if (buckets.some(({ conflictPolicy }) => conflictPolicy === ConflictPolicy.CONFLICT_POLICY_LINEARIZABLE))
    throw new Error(`the map of ${id} lists no voting stores`);
  return topology.epoch;
}

/** Full service means that every node accepts QUORUM reads and writes for every key. */

import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';

/** Enough keys to cover all ten replica sets of a five-node cluster with three replicas. */
const probes = Array.from({ length: 100 }, (_, index) => Buffer.from(`probe/${index}`));
const attemptMs = 1_000;
const options = {
  strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM },
} as const;

/** Waits until every probe succeeds through every node. On timeout, throws with the last failure as the cause. */
export async function fullService(nodes: readonly RealNode[], withinMs: number): Promise<void> {
  await Promise.all(
    nodes.map((node) => waitFor(`${node.id} gives full service`, withinMs, () => probe(node))),
  );
}

async function probe({ keyValue }: RealNode): Promise<true> {
  const keys = probes.map((key) => ({ key }));
  const value = { data: Buffer.from('probe') };
  const mutations = keys.map((key) => ({ op: { $case: 'put', value: { key, value } } as const }));
  const signal = AbortSignal.timeout(attemptMs);
  const [written, read] = await Promise.all([
    failures(keyValue.batchWrite({ mutations, options }, { signal })),
    failures(keyValue.batchGet({ keys, options }, { signal })),
  ]);
  if (written !== undefined) throw new Error(`puts fail: ${written}`);
  if (read !== undefined) throw new Error(`gets fail: ${read}`);
  return true;
}

async function failures(
  items: AsyncIterable<{ readonly status?: { readonly message: string } | undefined }>,
): Promise<string | undefined> {
  let count = 0;
  let failed: string | undefined;
  for await (const { status } of items) {
    count++;
    if (status !== undefined) failed ??= status.message;
  }
  return failed ?? (count === probes.length ? undefined : `${count} of ${probes.length} got a response`);
}

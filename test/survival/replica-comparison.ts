/** Compares the replicas of many keys through the API behind `kindred inspect`, which doesn't trigger repairs. */

import { setTimeout as sleep } from 'node:timers/promises';
import { forEachConcurrently } from '../../src/env/async.ts';
import { storedReplicas } from '../chaos/stored-replicas.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';

const atOnce = 16;
const againMs = 50;

/**
 * Waits until every key is in sync, and returns how long that took. Keys that were in sync once are not checked again, so there
 * must be no concurrent writes. Throws after `withinMs`. With `mayBeAbsent`, a key that no replica stores is also in sync.
 */
export async function untilInSync(
  nodes: readonly RealNode[],
  keys: readonly Buffer[],
  withinMs: number,
  { mayBeAbsent = false }: { readonly mayBeAbsent?: boolean } = {},
): Promise<number> {
  const fromMs = performance.now();
  let left = 0;
  await forEachConcurrently(keys.entries(), atOnce, async ([index, key]) => {
    while (!(await isInSync(nodes, key, index, mayBeAbsent))) {
      if (performance.now() - fromMs > withinMs) {
        left++;
        return;
      }
      await sleep(againMs);
    }
  });
  if (left > 0) throw new Error(`${left} of ${keys.length} keys still differ after ${withinMs / 1000} s`);
  return performance.now() - fromMs;
}

/** Asks the node that `index` selects. A key that can't be inspected is not in sync. */
export async function isInSync(
  nodes: readonly RealNode[],
  key: Buffer,
  index: number,
  mayBeAbsent = false,
): Promise<boolean> {
  const through = nodes[index % nodes.length] as RealNode;
  try {
    const replicas = await storedReplicas(through, { bucket: '', key: key.toString('utf8') });
    const first = replicas[0]?.record;
    if (first === 'corrupt' || (first === undefined && !mayBeAbsent)) return false;
    return replicas.length > 0 && replicas.every(({ record }) => record === first);
  } catch {
    return false;
  }
}

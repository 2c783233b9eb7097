/** Compares the replicas of many keys through the API behind `kindred inspect`, which doesn't trigger repairs. */

import { pause } from '../chaos/program.ts';
import { storedReplicas } from '../chaos/stored-replicas.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';

const atOnce = 16;
const againMs = 50;

/** Counts the keys whose replicas differ. A key that can't be inspected counts as different. */
export async function differingKeys(nodes: readonly RealNode[], keys: readonly Buffer[]): Promise<number> {
  let differing = 0;
  await each(keys, async (key, index) => {
    if (!(await isInSync(nodes, key, index))) differing++;
  });
  return differing;
}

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
  await each(keys, async (key, index) => {
    while (!(await isInSync(nodes, key, index, mayBeAbsent))) {
      if (performance.now() - fromMs > withinMs) {
        left++;
        return;
      }
      await pause(againMs);
    }
  });
  if (left > 0) throw new Error(`${left} of ${keys.length} keys still differ after ${withinMs / 1000} s`);
  return performance.now() - fromMs;
}

async function isInSync(
  nodes: readonly RealNode[],
  key: Buffer,
  index: number,
  mayBeAbsent = false,
): Promise<boolean> {
  const through = nodes[index % nodes.length] as RealNode;
  try {
    const replicas = await storedReplicas(through, { bucket: '', key: key.toString('utf8') });
    const first = replicas[0]?.record;
    if (first === 'damaged' || (first === undefined && !mayBeAbsent)) return false;
    return replicas.length > 0 && replicas.every(({ record }) => record === first);
  } catch {
    return false;
  }
}

/** Visits several keys at a time. */
export async function each<Key>(
  keys: readonly Key[],
  poll: (key: Key, index: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < keys.length) {
      const index = next++;
      await poll(keys[index] as Key, index);
    }
  };
  await Promise.all(Array.from({ length: atOnce }, work));
}

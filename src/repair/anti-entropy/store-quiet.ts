/** Saves the trees of idle partitions, so that the next startup doesn't have to rebuild them. */

import { yieldToEventLoop } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import type { TreeStore } from '../../storage/stores/tree-store.ts';
import type { HeldPartition, HeldPartitions } from './held-partitions.ts';

/** The maximum number of partitions whose trees are saved in one pass. Together, these trees take 512 KiB. */
const storedAtOnce = 1_024;
const storedPerTick = 32;

/** Saves the trees of idle partitions, meaning those whose `changedAt` is at most `before`. Rejects with EngineError. */
export async function storeQuiet(
  { env, store }: { readonly env: Pick<Env, 'timers'>; readonly store: TreeStore },
  partitions: HeldPartitions,
  before: number,
  most: number = storedAtOnce,
): Promise<void> {
  const quiet = partitions.all.filter((held) => isQuiet(held, before)).slice(0, most);
  if (quiet.some((held) => held.unsynced)) {
    // Any later unsynced write sets the flag again.
    for (const held of quiet) held.unsynced = false;
    await store.flush();
  }
  const stored: Promise<void>[] = [];
  for (const [at, held] of quiet.entries()) {
    // Saving a thousand partitions at once would delay clients.
    if (at > 0 && at % storedPerTick === 0) await yieldToEventLoop(env.timers);
    // The partition or the map may have changed during an await.
    if (held.unsynced || !isQuiet(held, before) || partitions.of(held.id) !== held) continue;
    held.stored = true;
    const { trees, buckets } = partitions.toSave(held);
    const put = store.put(held.id, trees, buckets);
    put.catch(() => undefined);
    stored.push(put);
  }
  await Promise.all(stored);
}

/**
 * Whether the partition's trees should be saved. The trees must be complete and not yet saved. The partition
 * must also be idle, which means that `changedAt` is at most `poll`.
 */
function isQuiet(held: HeldPartition, poll: number): boolean {
  return held.built && !held.stored && held.changedAt <= poll && held.emptying === undefined;
}

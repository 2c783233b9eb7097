/** Stores the trees of partitions that nobody writes to, so that these are not read again after the next start. */

import { yieldToEventLoop } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import type { TreeStore } from '../../storage/stores/tree-store.ts';
import { type HeldPartition, type HeldPartitions, isComplete } from './held-partitions.ts';

/** The most partitions whose trees are stored in one look: half a mebibyte. */
const storedAtOnce = 1_024;
const storedPerTick = 32;

/** Stores the trees of partitions without a change since the look `before`. Rejects with EngineError. */
export async function storeQuiet(
  { env, store }: { readonly env: Pick<Env, 'timers'>; readonly store: TreeStore },
  partitions: HeldPartitions,
  before: number,
  most: number = storedAtOnce,
): Promise<void> {
  const quiet = partitions.all.filter((held) => isQuiet(held, before)).slice(0, most);
  if (quiet.some((held) => held.unsynced)) {
    // Changes from here on mark their partition again.
    for (const held of quiet) held.unsynced = false;
    await store.flush();
  }
  const stored: Promise<void>[] = [];
  for (const [at, held] of quiet.entries()) {
    // Storing a thousand at once would delay clients.
    if (at > 0 && at % storedPerTick === 0) await yieldToEventLoop(env.timers);
    // The map may also have changed meanwhile.
    if (held.unsynced || !isQuiet(held, before) || partitions.of(held.id) !== held) continue;
    held.stored = true;
    const put = store.put(held.id, held.trees, partitions.buckets.rules);
    put.catch(() => undefined);
    stored.push(put);
  }
  await Promise.all(stored);
}

/** Whether the trees can be stored as they are: nothing has changed them since this look, and they are not stored yet. */
function isQuiet(held: HeldPartition, look: number): boolean {
  return isComplete(held) && !held.stored && held.changedAt <= look && held.emptying === undefined;
}

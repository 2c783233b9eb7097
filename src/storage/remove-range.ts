/**
 * Removes all entries of a range. If the engine cannot do that by itself, it gets one page after the other, in the same batches
 * as everything else.
 */

import type { KeyRange, StorageEngine } from './engine.ts';
import type { GroupCommit } from './engines/group-commit.ts';

/**
 * The removals that are awaited together. Several ranges are removed at the same time, and a batch of thousands would delay
 * everybody else.
 */
const pageEntries = 256;

/**
 * Nobody may write there meanwhile, or have a write on its way. This is neither atomic nor synced: until the next flush, a crash
 * may bring any entry back. Rejects with EngineError.
 */
export async function removeRange(
  { engine, commit }: { readonly engine: StorageEngine; readonly commit: GroupCommit },
  range: Pick<KeyRange, 'from' | 'to'>,
): Promise<void> {
  if (engine.removeRange !== undefined) {
    await commit.removeRange(range);
    return;
  }
  /** All removals of a batch have the same promise. */
  const batches = new Set<Promise<void>>();
  let removals = 0;
  for await (const [key] of engine.entries({ ...range, keysOnly: true })) {
    const removed = commit.write({ kind: 'delete', key }, { sync: false });
    if (!batches.has(removed)) {
      batches.add(removed);
      // It may fail before anybody waits for it.
      removed.catch(() => undefined);
    }
    if (++removals % pageEntries > 0) continue;
    await Promise.all(batches);
    batches.clear();
  }
  await Promise.all(batches);
}

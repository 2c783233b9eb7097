import type { EngineOperation, KeyRange, StorageEngine } from './engine.ts';
import type { GroupCommit } from './engines/group-commit.ts';

/** The number of deletes to queue at a time. Ranges are removed concurrently, and huge batches would delay other writes. */
const pageEntries = 256;

/**
 * Removes a range, using paged deletes if the engine has no native support. No write to the range may be in flight or start during
 * the call. The removal is neither atomic nor synced, so a crash before the next flush may restore any entry. Rejects with
 * EngineError. `pairedWith` returns an operation that must be atomic with the removal of a key.
 */
export async function removeRange(
  { engine, commit }: { readonly engine: StorageEngine; readonly commit: GroupCommit },
  range: Pick<KeyRange, 'from' | 'to'>,
  pairedWith?: (key: Uint8Array) => EngineOperation | undefined,
): Promise<void> {
  if (engine.removeRange !== undefined && pairedWith === undefined) {
    await commit.removeRange(range);
    return;
  }
  /** All deletes in a batch share one promise. */
  const batches = new Set<Promise<void>>();
  let removals = 0;
  for await (const [key] of engine.entries({ ...range, keysOnly: true })) {
    const removed = commit.write({ kind: 'delete', key }, { sync: false }, pairedWith?.(key));
    if (!batches.has(removed)) {
      batches.add(removed);
      // Avoid an unhandled rejection if the batch fails before it is awaited.
      removed.catch(() => undefined);
    }
    if (++removals % pageEntries > 0) continue;
    await Promise.all(batches);
    batches.clear();
  }
  await Promise.all(batches);
}

import type { EntryBlock, KeyRange, StorageEngine } from '../engine.ts';

/** The number of entries in a block. Other work can run between blocks. */
const blockEntries = 64;

/**
 * Reads sorted, disjoint ranges in blocks, because an `await` per entry would cost more than the read itself. Uses a snapshot taken
 * at the first `next()`. `expected` estimates how many entries the caller will consume. Rejects with EngineError.
 */
export function entryBlocks(
  engine: StorageEngine,
  ranges: readonly KeyRange[],
  expected: number,
): AsyncIterable<readonly EntryBlock[]> {
  const isAscending = ranges.every(({ reverse }) => reverse !== true);
  return isAscending && engine.blocks !== undefined
    ? engine.blocks(ranges, expected)
    : walkEach(engine, ranges);
}

async function* walkEach(
  engine: StorageEngine,
  ranges: readonly KeyRange[],
): AsyncIterable<readonly EntryBlock[]> {
  const walks = ranges.map((range) => engine.entries(range)[Symbol.asyncIterator]());
  // Start all iterators together, so that they see the same snapshot.
  const firsts = walks.map((walk) => walk.next());
  // The loop below handles the errors.
  for (const first of firsts) first.catch(() => undefined);
  try {
    for (const [at, walk] of walks.entries()) {
      let entries: (readonly [Uint8Array, Uint8Array])[] = [];
      let next = await firsts[at];
      while (next !== undefined && next.done !== true) {
        entries.push(next.value);
        if (entries.length === blockEntries) {
          yield [{ at, entries }];
          entries = [];
        }
        next = await walk.next();
      }
      if (entries.length > 0) yield [{ at, entries }];
    }
  } finally {
    await Promise.all(walks.map((walk) => walk.return?.()));
  }
}

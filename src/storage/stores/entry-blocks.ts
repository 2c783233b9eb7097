/** Reads several ranges of an engine at once, in blocks, because waiting for a single entry costs more than reading it. */

import type { EntryBlock, KeyRange, StorageEngine } from '../engine.ts';

/** The entries of a block. After each block the rest of the process gets a turn. */
const blockEntries = 64;

/**
 * The entries of ranges that ascend and do not overlap. Shows the state at the first `next()`. `expected`: how many entries will
 * probably be needed. Rejects with EngineError.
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
  // All are started at once, so that they show the same moment.
  const firsts = walks.map((walk) => walk.next());
  // Errors are handled when each range has its turn.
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

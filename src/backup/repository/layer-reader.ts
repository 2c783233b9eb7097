/** Downloads a bucket's layers and merges them, with about one chunk of each layer in memory. */

import { BinaryReader } from '@bufbuild/protobuf/wire';
import { MalformedError } from '../../core/binary.ts';
import { decodeEntries, type Entry } from '../core/index-entries.ts';
import { LayerMerge } from '../core/layer-merge.ts';
import { recordsTag } from '../export-stream.ts';
import type { Chunk, Layer } from './manifest.ts';
import { CorruptBackup, type Repository } from './repository.ts';

const batchEntriesMax = 500;

/** Yields the keys that exist, in order. `content` says whether the entries get their records. Throws CorruptBackup. */
export async function* mergedEntries(
  repository: Repository,
  layers: readonly Layer[],
  content: 'index' | 'records',
): AsyncGenerator<readonly Entry[], void, undefined> {
  const load = async (chunk: Chunk | undefined): Promise<Iterator<Entry> | undefined> => {
    if (chunk === undefined) return undefined;
    const [index, records] = await Promise.all([
      repository.read(chunk.index),
      content === 'records' ? repository.read(chunk.records) : undefined,
    ]);
    const entries = decodeEntries(index.toString('latin1'));
    return records === undefined ? entries : withRecords(entries, records);
  };
  const unread = layers.map((layer) => layer.values());
  const loadNext = (layer: number): Promise<Iterator<Entry> | undefined> => load(unread[layer]?.next().value);
  const merge = new LayerMerge(layers.length);
  // Most chunks belong to the first layer, so only that one is worth the memory for reading ahead.
  let ahead: Promise<Iterator<Entry> | undefined> | undefined;
  try {
    while (!merge.isDone) {
      for (let layer = merge.wanted; layer !== undefined; layer = merge.wanted) {
        merge.supply(await ((layer === 0 && ahead) || loadNext(layer)));
        if (layer !== 0) continue;
        ahead = loadNext(0);
        // The failure is thrown when the merge reaches that chunk.
        ahead.catch(() => undefined);
      }
      const entries = merge.take(batchEntriesMax);
      if (entries.length > 0) yield entries;
    }
  } catch (error) {
    throw error instanceof MalformedError ? new CorruptBackup(error.message, { cause: error }) : error;
  }
}

function* withRecords(entries: Iterable<Entry>, records: Uint8Array): Generator<Entry, void, undefined> {
  const reader = new BinaryReader(records);
  for (const entry of entries) {
    if (entry.hash !== undefined) {
      if (reader.pos === reader.len || reader.uint32() !== recordsTag)
        throw new MalformedError('a chunk has fewer records than its index');
      entry.record = reader.bytes();
    }
    yield entry;
  }
  if (reader.pos < reader.len) throw new MalformedError('a chunk has more records than its index');
}

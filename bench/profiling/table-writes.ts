/** Observes flushes and compactions through the files that they write, because the nodes turn off RocksDB's own event log. */

import { existsSync, watch } from 'node:fs';
import { join } from 'node:path';
import { epochMs } from '../measurement.ts';
import type { Cluster } from '../targets/cluster.ts';

/** A period, in epoch milliseconds. */
interface Span {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** Returns a function that stops watching, and returns the period in which each node wrote each of its new tables. */
export function watchTableWrites({ nodes = [] }: Cluster): () => Span[][] {
  const stopping = new AbortController();
  const all = nodes.map(({ data }) => {
    const spans = new Map<string, Span>();
    const directory = join(data, 'rocksdb');
    if (!existsSync(directory)) return spans;
    watch(directory, { signal: stopping.signal, persistent: false }, (_, name) => {
      if (name?.endsWith('.sst') && existsSync(join(directory, name)))
        spans.set(name, { fromMs: spans.get(name)?.fromMs ?? epochMs(), untilMs: epochMs() });
    });
    return spans;
  });
  return () => {
    stopping.abort();
    return all.map((spans) => [...spans.values()]);
  };
}

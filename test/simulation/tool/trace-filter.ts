import { concerns, type Trace, type TraceEntry, type TraceKind } from '../kernel/trace.ts';

/** Selects trace entries. An absent field matches everything. */
export interface TraceFilter {
  readonly only?: readonly TraceKind[];
  /** In the form `bucket/key`. */
  readonly key?: string;
  /** A node or client at either end. */
  readonly node?: string;
  readonly fromMs?: number;
  readonly toMs?: number;
}

/** A trace that keeps all entries in memory. */
export class TraceMemory implements Trace {
  readonly entries: TraceEntry[] = [];

  add(entry: TraceEntry): void {
    this.entries.push(entry);
  }
}

/** The kinds that provide context, and pass every filter unless `only` is set. */
const always: readonly TraceKind[] = ['fault', 'check'];

export function passes(entry: TraceEntry, filter: TraceFilter): boolean {
  const { only, key, node, fromMs, toMs } = filter;
  if (fromMs !== undefined && entry.atMicros < fromMs * 1000) return false;
  if (toMs !== undefined && entry.atMicros > toMs * 1000) return false;
  if (only !== undefined && !only.includes(entry.kind)) return false;
  if (only === undefined && always.includes(entry.kind)) return true;
  // When filtering by key, keep entries without a key if their kind was requested.
  const isKeyless = entry.key === undefined && entry.keys === undefined;
  if (key !== undefined && !concerns(entry, key) && !(isKeyless && only !== undefined)) return false;
  return node === undefined || entry.at === node || entry.peer === node;
}

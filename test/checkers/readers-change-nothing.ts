/**
 * Checks that callers who may only read change nothing in buckets whose only writer is their owner.
 *
 * - Every write of a reader is rejected.
 * - Replicas store only what the owner wrote. A key keeps its value, revision and write time, and no reader locks it.
 * - Every bookkeeping record belongs to one of the owner's transactions.
 * - A request ID that a reader has used remains free for the owner, and the reverse.
 *
 * Not checked: the write times in a bucket with siblings, where a retry of the owner's put can leave a duplicate with its own time.
 */

import type { Violation } from './history.ts';

/** A record as some replica stored it. */
export interface StoredState {
  readonly bucket: string;
  /** The name of the key, or of the bookkeeping record. */
  readonly key: string;
  readonly atMs: number;
  /** The value, revision and write time. */
  readonly content: string;
  readonly isLocked: boolean;
}

export interface ReaderHistory {
  /** The keys that the owner wrote once before the readers started, as `bucket/key`. */
  readonly fixed: ReadonlySet<string>;
  /** The keys and bookkeeping records that the owner's later transactions may write. */
  readonly owned: ReadonlySet<string>;
  readonly stored: readonly StoredState[];
  /** The writes of readers that succeeded. */
  readonly acceptedWrites: readonly { readonly method: string; readonly atMs: number }[];
  /** The calls that failed because the other caller had used their request ID. */
  readonly idConflicts: readonly { readonly caller: string; readonly atMs: number }[];
}

export function readersChangeNothing(history: ReaderHistory): readonly Violation[] {
  const place = { checker: 'readers-change-nothing', bucket: '', key: '', attempts: [] };
  const first = new Map<string, string>();
  const changes = history.stored.flatMap((state) => {
    const path = `${state.bucket}/${state.key}`;
    if (!first.has(path)) first.set(path, state.content);
    const message = changeOf(history, path, state, first.get(path));
    return message === undefined ? [] : { bucket: state.bucket, key: state.key, atMs: state.atMs, message };
  });
  const accepted = history.acceptedWrites.map(({ method, atMs }) => ({
    atMs,
    message: `a reader's ${method} succeeded`,
  }));
  const conflicts = history.idConflicts.map(({ caller, atMs }) => ({
    atMs,
    message: `the ${caller} could not use a request ID, because another caller had used it`,
  }));
  // One bug usually causes many changes, so the first of each kind is enough.
  return [accepted, changes, conflicts].flatMap(([found]) =>
    found === undefined ? [] : { ...place, ...found },
  );
}

function changeOf(
  { fixed, owned }: ReaderHistory,
  path: string,
  { content, isLocked }: StoredState,
  original: string | undefined,
): string | undefined {
  if (owned.has(path)) return undefined;
  if (!fixed.has(path)) return `a replica stored ${content}, although the owner never wrote this record`;
  if (isLocked) return 'a replica stored a lock, although only readers use the key';
  return content === original ? undefined : `the key changed from ${original} to ${content}`;
}

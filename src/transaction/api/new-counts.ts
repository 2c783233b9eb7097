/**
 * The counts that a transaction returns. The leader of each key reports those of its mutation as decimal numbers, separated by commas
 * and in the order of `countedPaths`. A counter that the mutation has removed again is empty. Semicolons separate the keys.
 */

import { isSameField, type Path, valuesOf } from '../../core/crdt/fields.ts';
import { decodeContent, type KeyContent } from '../../core/linearizable/key-content.ts';
import type { Mutation, NewCount } from '../../gen/kindred/v1/kv.ts';
import { pathOf } from '../../key-value/update-changes.ts';

/** Returns the path of each counter that the mutation changes, once. */
function countedPaths(mutation: Mutation | undefined): readonly string[][] {
  if (mutation?.op?.$case !== 'update') return [];
  const paths = mutation.op.value.changes
    .filter(({ change }) => change?.$case === 'count')
    .map(({ path }) => path);
  return paths.length < 2 ? paths : [...new Map(paths.map((path) => [JSON.stringify(path), path])).values()];
}

/** `value` is the key's encoded content. Returns `undefined` if the mutation changes no counter. */
export function countsText(
  mutation: Mutation | undefined,
  value: Uint8Array | undefined,
): string | undefined {
  const paths = countedPaths(mutation);
  if (paths.length === 0) return undefined;
  const content = value && decodeContent(value);
  return paths
    .map((path) => valuesAt(content, pathOf(path, 'path')).find(({ type }) => type === 'count')?.value ?? '')
    .join();
}

export function valuesAt(content: KeyContent | undefined, path: Path): ReturnType<typeof valuesOf> {
  if (content?.kind !== 'merged') return [];
  return valuesOf(content.fields.filter((field) => isSameField(field, { path, type: field.type })));
}

export function newCounts(
  mutations: readonly Mutation[],
  text: string | undefined,
  mayRead: (mutation: Mutation) => boolean,
): NewCount[] {
  return (text?.split(';') ?? []).flatMap((ofKey, at) => {
    const mutation = mutations[at];
    if (ofKey === '' || mutation === undefined || !mayRead(mutation)) return [];
    const values = ofKey.split(',');
    return countedPaths(mutation).flatMap((path, index) => {
      const value = values[index];
      return value ? { mutation: at, path, value } : [];
    });
  });
}

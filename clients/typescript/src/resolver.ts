import { itemsOfJson } from './json.ts';
import { Value, type ValueLike } from './value.ts';
import { compareWritten, type Version } from './version.ts';

/**
 * Merges siblings into one value, or returns `undefined` to delete the key. It receives at least one version, and versions can be
 * deletions. Several clients may resolve the same siblings in different orders and combinations, so a resolver should be
 * commutative, associative and idempotent. Use `checkResolver` from `kindred-db-client/testing` to verify that.
 */
export type Resolver = (versions: readonly Version[]) => ValueLike | undefined;

/** Keeps the latest version, even if it is a deletion, and discards the others. The greater dot wins a tie. */
export const lastWriter: Resolver = (versions) => {
  const last = versions.reduce((a, b) => (compareWritten(a, b) < 0 ? b : a));
  return last.kind === 'value' ? last.value : undefined;
};

/**
 * Merges JSON arrays into a sorted array without duplicates. Deletions count as empty arrays, and items are compared by their JSON.
 * An item that one writer removed reappears if a concurrent writer kept it.
 */
export const jsonSetUnion: Resolver = (versions) => {
  const items = new Set<string>();
  for (const version of versions) {
    if (version.kind === 'deleted') continue;
    for (const item of itemsOfJson(version.value.text())) items.add(item);
  }
  return new Value(`[${[...items].sort().join(',')}]`, { contentType: 'application/json' });
};

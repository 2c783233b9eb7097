/**
 * Exports the removed members of once-sets, which must never come back. A set's value doesn't include its
 * removed members, so an export reads them from the CRDT fields.
 */

import { type Change, exists, type Fields, valuesOf } from '../../core/crdt/fields.ts';
import type { TwoPhaseSet } from '../../core/crdt/two-phase-set.ts';

type Removal = Extract<Change, { readonly type: 'onceSet' }>;

/** Returns one change for each once-set that has removed members. */
export function removalsOf(fields: Fields): readonly Removal[] {
  return fields.filter(exists).flatMap(({ path, type, state }) => {
    if (type !== 'onceSet') return [];
    const remove = (state as TwoPhaseSet).removed.map(({ bytes }) => bytes);
    return remove.length === 0 ? [] : [{ path, type, change: { add: [], remove } }];
  });
}

/** Returns the changes that give an empty key the same value and the same removed members. */
export function changesToRebuild(fields: Fields): readonly Change[] {
  const additions = valuesOf(fields).map(({ path, type, value }) => {
    const change = type === 'set' || type === 'onceSet' ? { add: value, remove: [] } : value;
    return { path, type, change } as Change;
  });
  return [...additions, ...removalsOf(fields)];
}

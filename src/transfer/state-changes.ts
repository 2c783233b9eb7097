import type { TypedState } from '../core/crdt/typed-state.ts';
import type { Change } from '../gen/kindred/v1/kv.ts';
import { removalsOf } from '../key-value/core/removed-members.ts';
import { changesTo, mergedValueOf } from '../key-value/merged-value.ts';

/** Returns the changes that create a CRDT in an empty key. They include the removed members of once-sets, which must not come back. */
export function changesOfState(state: TypedState): readonly Change[] {
  const removals = removalsOf(state.fields).map(
    ({ path, change }): Change => ({
      path: path.map((name) => Buffer.from(name).toString()),
      change: { $case: 'onceSet', value: { add: [], remove: [...change.remove] } },
    }),
  );
  return [...changesTo(mergedValueOf(state)), ...removals];
}

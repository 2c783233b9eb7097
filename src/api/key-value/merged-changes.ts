/** Translates a value that merges by itself into the changes that produce it. */

import type { Change } from '../../gen/kindred/v1/kv.ts';
import type { MergedValue } from '../../gen/kindred/v1/types.ts';

/** The changes that give this value to a key without one. */
export function changesTo(value: MergedValue, path: readonly string[] = []): readonly Change[] {
  const changes: Change['change'][] = [];
  const { count, countUp, atLeast, atMost, flag, assign, set, onceSet } = value;
  if (count !== undefined) changes.push({ $case: 'count', value: count });
  if (countUp !== undefined) changes.push({ $case: 'countUp', value: countUp });
  if (atLeast !== undefined) changes.push({ $case: 'atLeast', value: atLeast });
  if (atMost !== undefined) changes.push({ $case: 'atMost', value: atMost });
  if (flag !== undefined) changes.push({ $case: 'flag', value: flag });
  if (assign !== undefined) changes.push({ $case: 'assign', value: assign });
  if (set !== undefined) changes.push({ $case: 'set', value: { add: set.members, remove: [] } });
  if (onceSet !== undefined) changes.push({ $case: 'onceSet', value: { add: onceSet.members, remove: [] } });
  return [
    ...changes.map((change) => ({ path: [...path], change })),
    ...Object.entries(value.fields).flatMap(([name, below]) => changesTo(below, [...path, name])),
  ];
}

import { expect, test } from 'vitest';
import { nextReplicaId, replicaId } from '../identity.ts';
import { isSettled, settledAfter } from './settled-stores.ts';

test('only writes up to the reported epoch are settled, even after the replica ID rolls over', () => {
  // For the second store, the next ID wraps around to a smaller one.
  for (const made of [replicaId(5), replicaId(Number.MAX_SAFE_INTEGER - 3)]) {
    const next = nextReplicaId(made);
    const says = (newest: number): readonly boolean[] =>
      [
        { replica: made, epoch: 8 },
        { replica: made, epoch: 9 },
        { replica: next, epoch: 1 },
        { replica: next, epoch: 2 },
      ].map((actor) => isSettled([{ store: made, newest }], actor));
    expect(says(8)).toEqual([true, false, false, false]);
    expect(says(2 ** 32 + 1)).toEqual([true, true, true, false]);
    expect(isSettled([{ store: made, newest: 2 ** 42 }], { replica: replicaId(6), epoch: 1 })).toBe(false);
  }
  expect(isSettled(undefined, { replica: replicaId(5), epoch: 1 })).toBe(false);
});

test('keeps the higher epoch, retains stores that did not report and drops lost stores', () => {
  const first = settledAfter(
    undefined,
    [
      { store: 9, newest: 7 },
      { store: 5, newest: 3 },
      { store: 6, newest: 0 },
    ],
    [],
  );
  expect(first).toEqual([
    { store: 5, newest: 3 },
    { store: 9, newest: 7 },
  ]);
  expect(settledAfter(first, [{ store: 9, newest: 6 }], [])).toEqual(first);
  expect(settledAfter(first, [{ store: 9, newest: 8 }], [5])).toEqual([{ store: 9, newest: 8 }]);
});

import { expect, test } from 'vitest';
import { differences } from './journal.ts';

const found = (entries: Record<number, boolean>) =>
  new Map(Object.entries(entries).map(([number, isRight]) => [Number(number), isRight]));

test('a write with an unknown outcome may or may not have been applied', () => {
  expect(differences('k', ['present', 'absent', 'either', 'either'], found({ 0: true, 2: true }))).toEqual(
    [],
  );
});

test('reports lost writes, lost deletes, keys that were never written and wrong values', () => {
  expect(differences('k', ['present', 'absent', 'either'], found({ 1: true, 2: false, 3: true }))).toEqual([
    'k0 was acknowledged, but is missing',
    'k1 exists, but was deleted or never written',
    'k3 exists, but was deleted or never written',
    'k2 has the wrong value',
  ]);
});

import { expect, test } from 'vitest';
import type { Client } from '../../../clients/typescript/src/index.ts';
import { differences, Journal } from './journal.ts';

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

/** Writes keys through a journal to a store that loses the writes of `lostKey`. */
async function writeKeys(count: number, lostKey?: string) {
  const stored = new Map<string, string>();
  const client = {
    put: async (_: string, key: string, text: string) => key !== lostKey && stored.set(key, text),
    get: async (_: string, key: string) =>
      stored.has(key) ? { state: 'found', value: { text: () => stored.get(key) } } : { state: 'absent' },
    bucket: () => ({ delete: async (key: string) => stored.delete(key) }),
  } as unknown as Client;
  const journal = new Journal();
  for (let written = 0; written < count; written++) await journal.writeKey(client, 'default');
  return { keys: stored.size, wrongReads: journal.wrongReads };
}

test('the number of keys stops growing', async () => {
  expect(await writeKeys(2_000)).toEqual({ keys: 1_500, wrongReads: [] });
  expect(await writeKeys(5_000)).toEqual({ keys: 1_500, wrongReads: [] });
});

test('reports a lost write before it deletes the key', async () => {
  const { wrongReads } = await writeKeys(5_000, 'key/3001');
  expect(wrongReads).toEqual(['a get of default key/3001 was absent, but the key is present']);
});

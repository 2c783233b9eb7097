import { expect, test } from 'vitest';
import type { Caller } from '../calls/call.ts';
import { features } from './features.ts';
import { byKeys, inputsOf } from './inputs.ts';
import { rankedTable, resultsOf } from './report.ts';
import { Stage } from './stage.ts';

function returning(result: number): Caller {
  return { run: () => Promise.resolve([result, 1]), [Symbol.dispose]: () => undefined };
}

test.each(Object.entries(features))('%s fails if its call finds nothing', async (_, feature) => {
  const timing = new Stage(returning(0)).time(returning(0), feature, 'default', feature.sizes.small);
  await expect(timing).rejects.toThrow('returned 0 instead of');
});

test('a put fails if it reports success but stores nothing', async () => {
  const timing = new Stage(returning(0)).time(
    returning(1),
    features.put,
    'default',
    features.put.sizes.small,
  );
  await expect(timing).rejects.toThrow(/"get".* returned 0 instead of 100/);
});

test('scaled inputs ascend, and stay between the small input and the limit', () => {
  const counts = inputsOf(byKeys(2, 100, 100), [10, 1, 0.1, 0.001]).map(({ count }) => count);
  expect(counts).toEqual([2, 10, 100]);
});

test('the report lists the worst ratio first, and counts slow rows and steep growth', () => {
  const row = (what: string, size: number, ms: number, addedMiB = 1) =>
    ({ what, input: `${size} keys`, size, ms, addedMiB, baseline: 'etcd', baselineMs: size / 10 }) as const;
  const rows = [
    row('linear', 10, 1),
    row('steep', 10, 4),
    row('linear', 100, 11, 100),
    row('steep', 100, 60, 320),
  ];
  expect(rankedTable(rows).split('\n')[1]).toMatch(/^steep +100 keys +6\.0/);
  expect(resultsOf(rows).map(({ value, target }) => [value, target])).toEqual([
    [15, 12],
    [20, 12],
    [2, 0],
    [1, 0],
  ]);
});

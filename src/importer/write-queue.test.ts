import { expect, test } from 'vitest';
import { WriteQueue } from './write-queue.ts';

test('returns writes in sorted blocks, with retries first', () => {
  const queue = new WriteQueue<{ position: number }>(() => 0);
  for (const position of [7, 2 ** 32 - 1, 0, 7]) queue.add({ position });
  expect(queue.take()).toEqual({ position: 0 });
  queue.add({ position: 1 });
  queue.addFirst({ position: 9 });
  expect(Array.from({ length: 6 }, () => queue.take()?.position)).toEqual([
    9,
    7,
    7,
    2 ** 32 - 1,
    1,
    undefined,
  ]);
});

test.each([
  [10, 512, 512],
  [1, 1000, 2000],
  [0.05, 20_000, 40_000],
])('if a write takes %d ms, a block has %i to %i writes', (writeMs, least, most) => {
  let nowMs = 0;
  const queue = new WriteQueue<{ position: number }>(() => nowMs);
  // In descending ring order, each block starts with its last write.
  for (let position = 200_000; position > 0; position--) queue.add({ position });
  const starts: number[] = [];
  for (let taken = 0; taken < 100_000; taken++, nowMs += writeMs) {
    const position = queue.take()?.position ?? 0;
    if (position < (starts.at(-1) ?? Number.POSITIVE_INFINITY)) starts.push(position);
  }
  const [before = 0, last = 0] = starts.slice(-2);
  expect(before - last).toBeGreaterThanOrEqual(least);
  expect(before - last).toBeLessThanOrEqual(most);
});

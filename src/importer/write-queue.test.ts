import { expect, test } from 'vitest';
import { WriteQueue } from './write-queue.ts';

test('returns writes in sorted blocks, with retries first', () => {
  const queue = new WriteQueue<{ position: number }>();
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

import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { pooledCompaction, pooledRead } from './pooled-read.ts';

const poolThreads = Number(process.env['UV_THREADPOOL_SIZE']) || 4;

test.skipIf(poolThreads <= 2)('reads and a compaction together leave a thread for an fsync', async () => {
  const disk = Promise.withResolvers<void>();
  let threads = 0;
  const work = (): Promise<void> => {
    threads++;
    return disk.promise;
  };
  const all = [pooledCompaction(work), ...Array.from({ length: poolThreads }, () => pooledRead(work))];
  await setImmediate();
  const busy = threads;
  disk.resolve();
  await Promise.all(all);
  expect(busy).toBe(poolThreads - 1);
});

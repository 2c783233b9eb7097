import { expect, test } from 'vitest';
import { SlowReads } from './slow-reads.ts';

/** Reads once every 5 ms for a minute, and returns the share of reads that ran on the main thread. */
function blockingShare(
  reads: SlowReads,
  fromMs: number,
  durationMs: (index: number) => number,
  bytes = 100,
): number {
  const count = 12_000;
  let blocking = 0;
  for (let index = 0; index < count; index++) {
    const nowMs = fromMs + 5 * index;
    if (reads.isSlow(nowMs)) continue;
    blocking++;
    reads.record(nowMs, nowMs + durationMs(index), bytes);
  }
  return blocking / count;
}

test('the pauses of a busy machine and large values do not make the disk count as slow', () => {
  expect(blockingShare(new SlowReads(() => 0), 0, (index) => (index % 20 === 0 ? 4 : 0.01))).toBe(1);
  expect(blockingShare(new SlowReads(() => 0), 0, () => 1, 2 ** 20)).toBe(1);
});

test('few reads block while the disk is slow, and reads return to the main thread afterward', () => {
  const reads = new SlowReads(() => 0);
  expect(blockingShare(reads, 0, () => 2)).toBeLessThan(0.005);
  expect(blockingShare(reads, 76_000, () => 0.01)).toBe(1);
});

test('a small share of slow reads counts if the process reads from a disk', () => {
  let diskReads = 0;
  const reads = new SlowReads(() => diskReads++);
  expect(blockingShare(reads, 0, (index) => (index % 20 === 0 ? 4 : 0.01))).toBeLessThan(0.1);
});

test('a rare read from the disk does not make the pauses of a busy machine count', () => {
  let diskReads = 0;
  const durationMs = (index: number): number => {
    if (index % 200 === 0) diskReads++;
    return index % 20 === 0 ? 4 : 0.01;
  };
  expect(blockingShare(new SlowReads(() => diskReads), 0, durationMs)).toBe(1);
});

test('a disk that turns slow blocks four reads, and then one read in each period', () => {
  const fastReads = 250;
  const share = blockingShare(new SlowReads(() => 0), 0, (index) => (index < fastReads ? 0.01 : 2));
  const periods = 7;
  expect(Math.round(share * 12_000) - fastReads).toBe(4 + periods);
});

test('a slow CPU does not count as a slow disk', () => {
  let diskReads = 0;
  expect(blockingShare(new SlowReads(() => 0), 0, () => 0.3)).toBe(1);
  expect(blockingShare(new SlowReads(() => diskReads++), 0, () => 0.3)).toBeLessThan(0.005);
});

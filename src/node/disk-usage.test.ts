import { expect, test, vi } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import { systemEnv } from '../env/system-env.ts';
import { DiskUsage } from './disk-usage.ts';

function usageOf(sizeBytes: () => Promise<number>) {
  const { clock, timers } = systemEnv();
  const time = { nowMs: 0 };
  const env = { timers, clock: { ...clock, monotonicMs: () => time.nowMs } };
  const log = { warn: vi.fn() };
  return {
    usage: new DiskUsage({ env: partial(env), log: partial(log), store: partial({ sizeBytes }) }, undefined),
    time,
    log,
  };
}

test('measures the data at most every ten seconds, and logs a failure', async () => {
  const sizeBytes = vi.fn().mockResolvedValueOnce(7).mockRejectedValue(new Error('gone'));
  const { usage, time, log } = usageOf(sizeBytes);
  expect(await usage.read()).toEqual({ dataBytes: 7, diskFreeBytes: 0, diskTotalBytes: 0 });
  time.nowMs = 9_999;
  await usage.read();
  expect(sizeBytes).toHaveBeenCalledTimes(1);
  time.nowMs = 10_000;
  expect((await usage.read()).dataBytes).toBe(7);
  await expect.poll(() => log.warn).toHaveBeenCalledOnce();
});

test('a hung disk neither blocks reports nor piles up measurements', async () => {
  const sizeBytes = vi.fn(() => new Promise<number>(() => {}));
  const { usage, time } = usageOf(sizeBytes);
  expect((await usage.read()).dataBytes).toBe(0);
  time.nowMs = 60_000;
  await usage.read();
  expect(sizeBytes).toHaveBeenCalledTimes(1);
});

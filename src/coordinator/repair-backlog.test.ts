import { expect, test } from 'vitest';
import { bucket } from '../../test/support/clusters/coordinated-cluster.ts';
import { RepairBacklog } from './repair-backlog.ts';

test('runs one repair per key at a time, and immediate repairs do not accumulate', async () => {
  const started: string[] = [];
  const ends: (() => void)[] = [];
  let atOnce = false;
  const backlog = new RepairBacklog(50_000, async (key) => {
    started.push(Buffer.from(key.recordKey).toString());
    if (!atOnce) await new Promise<void>((resolve) => ends.push(resolve));
  });
  const add = (name: string): void => backlog.add({ bucket, recordKey: Buffer.from(name) });
  add('hot');
  add('hot');
  expect([started, backlog.pending]).toEqual([['hot'], 1]);
  for (let i = 0; i < 40_000; i++) add(`k${i}`);
  expect(started.length).toBe(16);
  atOnce = true;
  ends[0]?.();
  await new Promise(setImmediate);
  expect(started.length).toBe(40_001);
  for (const end of ends.slice(1)) end();
  await new Promise(setImmediate);
  expect(backlog.pending).toBe(0);
});

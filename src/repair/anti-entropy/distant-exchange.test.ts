/** Exchanges with another region. Time is virtual, so the limits don't depend on the machine. */

import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { DistantRegions, keyNames, roundTripMs } from '../../../test/support/services/distant-regions.ts';
import { KeyWindow } from './key-window.ts';

test('writes in flight add only a few round trips to an exchange', { tags: 'slow' }, async () => {
  const regions = await DistantRegions.open({ replicasPerRegion: 1, isTuned: true });
  const { tookMs } = await regions.exchangeUnderLoad(keyNames(1_000), 10_000);
  expect(tookMs / roundTripMs).toBeLessThan(15);
});

test('a catch-up of 3+3 replicas takes seconds, and sends no record once for each pair', {
  tags: 'slow',
}, async () => {
  const regions = await DistantRegions.open({ replicasPerRegion: 3, isTuned: true });
  const keys = keyNames(4_000);
  await regions.write(keys, regions.eu);
  const { tookMs, bytes } = await regions.catchUp();
  expect(tookMs).toBeLessThan(15_000);
  // The hashes of all 4,096 partitions cost as much as the records, because there are so few keys.
  expect(bytes / keys.length).toBeLessThan(4_000);
  for (const replica of regions.us) expect((await replica.contents()).size).toBe(keys.length);
});

test.each([
  [1_000, 1_024],
  [100_000, 84],
  [8 * 2 ** 20, 4],
])('records of %i bytes are repaired %i at a time', async (bytes, expected) => {
  const window = new KeyWindow();
  for (let count = 0; count < 500; count++) window.observe(bytes);
  const gate = Promise.withResolvers<void>();
  let started = 0;
  const task = (): Promise<void> => {
    started++;
    return gate.promise;
  };
  const all = Promise.all(Array.from({ length: 2_000 }, () => window.run(task)));
  await setImmediate();
  expect(started).toBe(expected);
  gate.resolve();
  await all;
  expect(started).toBe(2_000);
});

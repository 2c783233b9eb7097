import { expect, test } from 'vitest';
import { HotSpots } from './hot-spots.ts';

test('reports a hot key with its approximate rate', () => {
  const spots = new HotSpots(0);
  // 1,000 operations a second, every other one on the same key.
  for (let at = 0; at < 10_000; at++)
    if (spots.isNext()) spots.add(at % 2 === 0 ? 'hot' : `key ${at}`, 'read', 'somebody', at);
  expect(spots.report(3, 9_999)).toMatchObject({ seconds: 0, reads: [] });
  const { seconds, perSecond, reads, writes, callers } = spots.report(3, 10_000);
  expect(seconds).toBe(10);
  expect(perSecond).toBeGreaterThan(900);
  expect(perSecond).toBeLessThan(1_100);
  expect(reads[0]?.name).toBe('hot');
  expect(reads[0]?.perSecond).toBeGreaterThan(400);
  expect(reads[0]?.perSecond).toBeLessThan(600);
  expect(writes).toEqual([]);
  expect(callers).toEqual([{ name: 'somebody', perSecond }]);
});

test('drops old samples', () => {
  const spots = new HotSpots(0);
  spots.add('old', 'write', 'somebody', 5);
  expect(spots.report(3, 60_000)).toMatchObject({ seconds: 60, perSecond: 0, writes: [] });
  expect(spots.report(3, 70_000)).toMatchObject({ seconds: 10, perSecond: 0, writes: [] });
});

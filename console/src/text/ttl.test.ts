import { expect, test } from 'vitest';
import { ttlMsOf, ttlText } from './ttl.ts';

test('parses durations', () => {
  expect(['1h 30m', '500ms', '7d'].map(ttlMsOf)).toEqual([5_400_000, 500, 604_800_000]);
  for (const text of ['', '30', '0s', '-1s', '1.5h']) expect(ttlMsOf(text)).toBeUndefined();
});

test('formats durations exactly', () => {
  expect([5_400_000, 86_400_001].map(ttlText)).toEqual(['1h30m', '1d1ms']);
});

import { expect, test } from 'vitest';
import { ArrivalTime } from './arrival-time.ts';

test('treats input as just arrived unless the process stalled', () => {
  const arrival = new ArrivalTime(0);
  for (let nowMs = 100; nowMs <= 1_000; nowMs += 100) {
    arrival.alive(nowMs);
    expect(arrival.earliest(nowMs + 50)).toBe(nowMs + 50);
  }
  expect(arrival.earliest(41_000)).toBe(1_050);
  arrival.alive(41_001);
  expect(arrival.earliest(41_200)).toBe(1_050);
  expect(arrival.earliest(41_300)).toBe(41_300);
});

import { expect, test } from 'vitest';
import { ReplayWindow } from './replay-window.ts';

test.each([
  { link: 'idle', roundTripsMs: [80, 80, 120, 80, 80], sizes: [8, 16, 32, 40, 40] },
  { link: 'queuing', roundTripsMs: [80, 80, 140, 140, 80], sizes: [8, 16, 4, 4, 8] },
  { link: 'full', roundTripsMs: [80, 1_500, 1_500, 500, 500, 500], sizes: [8, 1, 1, 2, 4, 4] },
])('the window follows round trips of $roundTripsMs ms ($link)', ({ roundTripsMs, sizes }) => {
  const window = new ReplayWindow({ initial: 4, max: 40 });
  const seen = roundTripsMs.map((roundTripMs) => {
    for (let left = window.size; left > 0; left--) window.completed(roundTripMs);
    return window.size;
  });
  expect(seen).toEqual(sizes);
});

import { expect, test } from 'vitest';
import { TimeLeft } from './progress-line.ts';

test.each([
  { elapsedMs: 60_000, fraction: 0.25, first: 0, text: '25%, 3m left' },
  { elapsedMs: 60_000, fraction: 0.75, first: 0.5, text: '75%, 1m left' },
  { elapsedMs: 500, fraction: 0.25, first: 0, text: '25%' },
  { elapsedMs: 60_000, fraction: 0, first: 0, text: '0%' },
  { elapsedMs: 60_000, fraction: Number.NaN, first: 0, text: '0%' },
  { elapsedMs: 60_000, fraction: 1, first: 0, text: '100%' },
])('estimates the remaining time: %j', ({ elapsedMs, fraction, first, text }) => {
  let nowMs = 1000;
  const timeLeft = new TimeLeft(() => nowMs);
  nowMs += elapsedMs;
  expect(timeLeft.text(fraction, first)).toBe(text);
});

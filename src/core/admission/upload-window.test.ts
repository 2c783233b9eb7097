import { expect, test } from 'vitest';
import { UploadBudget, uploadWindow } from './upload-window.ts';

test('the window grows with the round-trip time, up to a limit', () => {
  expect(uploadWindow(1)).toBeLessThan(65_535);
  // A megabyte in one round trip between regions.
  expect(uploadWindow(80)).toBeGreaterThan(1_000_000);
  expect(uploadWindow(60_000)).toBe(4 * 1024 * 1024);
});

test('the budget grants a request in full or not at all', () => {
  const budget = new UploadBudget(100);
  expect([budget.take(60), budget.take(60), budget.take(40), budget.take(1)]).toEqual([
    true,
    false,
    true,
    false,
  ]);
  budget.giveBack(60);
  expect(budget.take(60)).toBe(true);
});

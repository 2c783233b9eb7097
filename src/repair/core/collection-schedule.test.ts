import { expect, test } from 'vitest';
import { CollectionSchedule } from './collection-schedule.ts';

const graceMs = 800;

test.each([
  ['a few entries, as soon as they are due', 3, 10, 0, 10],
  ['a few entries, as soon as one changes', 3, 9_000, 1, 0],
  ['long TTLs, when they end', 100, 9_000, 0, 9_000],
  ['long TTLs, when a new entry may be due', 100, 9_000, 1, graceMs],
  ['many entries, eight times in their lifetime', 100, 10, 0, graceMs / 8],
  ['many entries, when a quarter has changed', 100, 9_000, 25, 0],
])('scans %s', (_, entries, dueMs, changes, expectedMs) => {
  const schedule = new CollectionSchedule(0, graceMs);
  for (let i = 0; i < entries; i++) schedule.keep(0, dueMs);
  if (changes > 0) schedule.changed(changes, 0);
  expect([schedule.isDue(Math.max(0, expectedMs - 1)), schedule.isDue(expectedMs + 1)]).toEqual([
    expectedMs === 0,
    true,
  ]);
});

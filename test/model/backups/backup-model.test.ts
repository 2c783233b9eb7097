/** @module-tag slow */

import { expect, test } from 'vitest';
import { type BackupBug, backupBugs } from './backup-bugs.ts';
import { runBackupModel } from './backup-model.ts';

const runs = 2_000;
const bugRuns = 200_000;

test(`${runs} random backups are whole or unproven, and most are proven`, () => {
  const outcomes = Array.from({ length: runs }, (_, at) => ({ seed: at + 1, ...runBackupModel(at + 1) }));
  expect(outcomes.filter(({ kind }) => kind === 'violation')).toEqual([]);
  expect(outcomes.filter(({ kind }) => kind === 'proven').length).toBeGreaterThan(runs * 0.75);
});

test.for(Object.keys(backupBugs) as BackupBug[])('finds %s', (bug) => {
  for (let seed = 1; seed <= bugRuns; seed++) if (runBackupModel(seed, bug).kind === 'violation') return;
  expect.fail(`${bug} was not found in ${bugRuns} runs`);
});

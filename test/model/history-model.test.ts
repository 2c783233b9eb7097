/** @module-tag slow */

import { expect, test } from 'vitest';
import { runHistoryModel } from './history-model.ts';
import { type HistoryRules, plantedBugs, realRules } from './history-rules.ts';

const runs = 1_500;
/** The first run that finds each planted bug. If a change to the model moves a bug, the test searches from the start. */
const foundIn: Readonly<Record<string, number>> = {
  'closed-at-once': 1,
  'messages-not-awaited': 125,
  'hints-not-awaited': 11,
  'own-hints-not-awaited': 1_540,
  'old-comparisons-count': 2_613,
  'compared-once': 3_501,
  'compared-with-one': 11,
  'epochs-noted-after-the-wait': 119,
  'living-store-lost': 3,
  'newest-epoch-closed': 3,
  'entries-dropped': 240,
};
const bugRuns = 20_000;

test(`no compacted epoch hides an unseen write in ${runs} random runs`, () => {
  let closed = 0;
  for (let seed = 1; seed <= runs; seed++) {
    const run = runHistoryModel(seed, realRules);
    if (run.closed > 0) closed++;
    if (run.violation === undefined) continue;
    const trace: string[] = [];
    runHistoryModel(seed, realRules, (line) => trace.push(line));
    expect.fail(`seed ${seed}: ${run.violation}\n${trace.join('\n')}`);
  }
  // Runs that compact nothing prove nothing.
  expect(closed).toBeGreaterThan(runs / 5);
});

test.for(Object.entries(plantedBugs))('finds %s', ([name, rules]) => {
  const known = foundIn[name];
  if (known !== undefined && runHistoryModel(known, rules).violation !== undefined) return;
  const now = firstFound(rules);
  expect.fail(
    now === undefined
      ? `${name} was not found in ${bugRuns} runs`
      : `${name} was found in run ${now} instead of run ${known}: update foundIn`,
  );
});

function firstFound(rules: HistoryRules): number | undefined {
  for (let run = 1; run <= bugRuns; run++) {
    if (runHistoryModel(run, rules).violation !== undefined) return run;
  }
  return undefined;
}

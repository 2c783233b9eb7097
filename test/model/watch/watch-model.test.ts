/** @module-tag slow */

import { expect, test } from 'vitest';
import { moveAfterPartialRead, restartDuringSync } from './directed-runs.ts';
import { type WatchBug, watchBugs } from './watch-bugs.ts';
import { runWatchModel } from './watch-model.ts';

const runs = 500;
const bugRuns = 600;
/** The bugs that are found fastest. `npm run model -- --model watch --measure` covers all of them. */
const soonFound: readonly WatchBug[] = [
  'log-name-kept',
  'gap-not-told',
  'told-before-stored',
  'repairs-not-logged',
  'begins-unsettled',
  'old-comparisons-count',
  'nothing-ahead',
];

function traceOf(seed: number, bug?: WatchBug): string[] {
  const trace: string[] = [];
  runWatchModel(seed, bug, (line) => trace.push(line));
  return trace;
}

test(`${runs} random runs of watchers keep every guarantee`, () => {
  let gaps = 0;
  let moves = 0;
  for (let seed = 1; seed <= runs; seed++) {
    const run = runWatchModel(seed);
    gaps += run.gaps;
    moves += run.moves;
    if (run.violation !== undefined)
      expect.fail(`seed ${seed}: ${run.violation}\n${traceOf(seed).join('\n')}`);
  }
  // Runs in which no watch has to switch replicas prove little.
  expect(gaps).toBeGreaterThan(runs);
  expect(moves).toBeGreaterThan(runs / 4);
});

test('the seed fully determines a run', () => {
  for (let seed = 1; seed <= 10; seed++) expect(traceOf(seed)).toEqual(traceOf(seed));
  expect(traceOf(1)).not.toEqual(traceOf(2));
});

test.for(soonFound)('finds %s', (bug) => {
  for (let seed = 1; seed <= bugRuns; seed++) if (runWatchModel(seed, bug).violation !== undefined) return;
  expect.fail(`${bug} (${watchBugs[bug]}) was not found in ${bugRuns} runs`);
});

test.for([
  ['restart-unnoticed', restartDuringSync, 'a change was never told'],
  ['ahead-by-position', moveAfterPartialRead, 'a state went back'],
] as const)('directed runs find %s, and pass without it', ([bug, run, symptom]) => {
  const seeds = Array.from({ length: bugRuns }, (_, at) => at + 1);
  expect(seeds.map((seed) => run(seed, bug))).toContain(symptom);
  expect(seeds.flatMap((seed) => run(seed) ?? [])).toEqual([]);
});

/** @module-tag slow */

import { expect, test } from 'vitest';
import { type GrowingBug, growingBugs } from './growing-bugs.ts';
import { runGrowingModel } from './growing-model.ts';

const runs = 1_200;
const bugRuns = 400;
/** The bugs that are found fastest. `npm run model -- --model growing --measure` covers all of them. */
const soonFound: readonly GrowingBug[] = [
  'naive-change',
  'no-fence',
  'writes-old-only',
  'reads-new-only',
  'map-not-stored',
  'writes-new-only',
  'reads-old-only',
  'early-comparison',
  'one-finished',
  'early-drop',
  'no-register',
  'one-vote-decides',
  'accepted-map-ignored',
  'promise-broken',
];

function traceOf(seed: number, bug?: GrowingBug): string[] {
  const trace: string[] = [];
  runGrowingModel(seed, bug, (line) => trace.push(line));
  return trace;
}

test(`${runs} random runs with membership changes keep every guarantee`, () => {
  let changes = 0;
  let collections = 0;
  for (let seed = 1; seed <= runs; seed++) {
    const run = runGrowingModel(seed);
    changes += run.changes;
    collections += run.collections;
    if (run.violation === undefined) continue;
    const { kind, detail } = run.violation;
    expect.fail(`seed ${seed}: ${kind}: ${detail}\n${traceOf(seed).join('\n')}`);
  }
  // Runs without membership changes or tombstone collection prove nothing.
  expect(changes).toBeGreaterThan(runs / 3);
  expect(collections).toBeGreaterThan(runs / 100);
});

test('the seed fully determines a run', () => {
  for (let seed = 1; seed <= 20; seed++) expect(traceOf(seed)).toEqual(traceOf(seed));
  expect(traceOf(1)).not.toEqual(traceOf(2));
});

test.for(soonFound)('finds %s', (bug) => {
  for (let seed = 1; seed <= bugRuns; seed++) if (runGrowingModel(seed, bug).violation !== undefined) return;
  expect.fail(`${bug} (${growingBugs[bug]}) was not found in ${bugRuns} runs`);
});

/** @module-tag slow */

import { expect, test } from 'vitest';
import { type RegionsBug, regionsBugs } from './regions-bugs.ts';
import { runRegionsModel } from './regions-model.ts';
import { type Counts, noCounts } from './state.ts';

const runs = 200;
const bugRuns = 300;
/** One quickly found bug for each check. `npm run model -- --model regions --measure` covers all of them. */
const soonFound: readonly RegionsBug[] = [
  'one-group-counts-all',
  'collect-by-local-set',
  'empty-region-serves',
  'lag-from-one-replica',
  'barrier-before-hints',
  'hint-outside-residency',
  'cleanup-drops-counted-hints',
];

function traceOf(seed: number): string[] {
  const trace: string[] = [];
  runRegionsModel(seed, undefined, (line) => trace.push(line));
  return trace;
}

test(`${runs} random runs in three regions keep every guarantee`, () => {
  const totals = noCounts();
  const events = Object.keys(totals) as (keyof Counts)[];
  for (let seed = 1; seed <= runs; seed++) {
    const { violation, counts } = runRegionsModel(seed);
    if (violation !== undefined) expect.fail(`seed ${seed}: ${violation}\n${traceOf(seed).join('\n')}`);
    for (const event of events) totals[event] += counts[event];
  }
  for (const event of events) expect(totals[event], event).toBeGreaterThan(runs / 10);
});

test('the seed fully determines a run', () => {
  for (let seed = 1; seed <= 5; seed++) expect(traceOf(seed)).toEqual(traceOf(seed));
  expect(traceOf(1)).not.toEqual(traceOf(2));
});

test.for(soonFound)('finds %s', (bug) => {
  for (let seed = 1; seed <= bugRuns; seed++) if (runRegionsModel(seed, bug).violation !== undefined) return;
  expect.fail(`${bug} (${regionsBugs[bug]}) was not found in ${bugRuns} runs`);
});

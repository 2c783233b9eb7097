/** @module-tag slow */

import { expect, test } from 'vitest';
import { runCollectionModel } from './collection-model.ts';
import { type CollectionRules, plantedBugs, realRules } from './collection-rules.ts';

const runs = 2_000;
/** The first of 40,000 runs that finds each planted bug. If a model change moves a bug, the test reports the new number. */
const foundIn: Readonly<Record<string, number>> = {
  'collected-by-the-clock': 49,
  'collected-without-waiting': 14_131,
  'fence-missing': 5_531,
  'older-disks-unfenced': 23_062,
  'comparisons-outlive-their-store': 11_686,
  'hints-unfenced': 1_476,
  'index-not-bound-to-the-record': 12_715,
  'aged-instead-of-collectable-in-reads': 220,
  'aged-instead-of-settled-in-listings': 5_286,
  'comparison-ends-with-an-old-mark': 857,
};
const bugRuns = 40_000;

test(`no deleted value reappears in ${runs} random runs that collect tombstones`, () => {
  let collected = 0;
  let outdated = 0;
  for (let seed = 1; seed <= runs; seed++) {
    const run = runCollectionModel(seed, realRules);
    collected += run.collected;
    outdated += run.outdated;
    if (run.violation === undefined) continue;
    const trace: string[] = [];
    runCollectionModel(seed, realRules, (line) => trace.push(line));
    expect.fail(`seed ${seed}: ${run.violation.kind}: ${run.violation.detail}\n${trace.join('\n')}`);
  }
  // The runs prove nothing unless tombstones are collected and some stores return too late.
  expect(collected).toBeGreaterThan(runs / 20);
  expect(outdated).toBeGreaterThan(runs / 20);
});

test('the seed fully determines a run', () => {
  const traceOf = (seed: number): string[] => {
    const trace: string[] = [];
    runCollectionModel(seed, realRules, (line) => trace.push(line));
    return trace;
  };
  for (let seed = 1; seed <= 50; seed++) expect(traceOf(seed)).toEqual(traceOf(seed));
});

test.for(Object.entries(plantedBugs))('finds %s', ([name, rules]) => {
  const known = foundIn[name];
  if (known !== undefined && runCollectionModel(known, rules).violation !== undefined) return;
  const now = firstFound(rules);
  expect.fail(
    now === undefined
      ? `${name} was not found in ${bugRuns} runs`
      : `${name} was found in run ${now} instead of run ${known}: update foundIn`,
  );
});

function firstFound(rules: CollectionRules): number | undefined {
  for (let run = 1; run <= bugRuns; run++) {
    if (runCollectionModel(run, rules).violation !== undefined) return run;
  }
  return undefined;
}

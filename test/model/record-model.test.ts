// @module-tag gate

import { expect, test } from 'vitest';
import { runRecordModel, type Violation } from './record-model.ts';
import { plantedBugs, type RecordRules, realRules } from './record-rules.ts';

const runs = 5_000;

test(`${runs} random runs keep every guarantee`, () => {
  for (let seed = 1; seed <= runs; seed++) {
    const violation = runRecordModel(seed, realRules);
    if (violation !== undefined) {
      const trace: string[] = [];
      runRecordModel(seed, realRules, (line) => trace.push(line));
      expect.fail(`seed ${seed}: ${violation.kind}: ${violation.detail}\n${trace.join('\n')}`);
    }
  }
});

test('the seed fully determines a run', () => {
  const traceOf = (seed: number): string[] => {
    const trace: string[] = [];
    runRecordModel(seed, realRules, (line) => trace.push(line));
    return trace;
  };
  for (let seed = 1; seed <= 50; seed++) expect(traceOf(seed)).toEqual(traceOf(seed));
  expect(traceOf(1)).not.toEqual(traceOf(2));
});

test.for(Object.entries(plantedBugs))('finds %s', ([name, rules]) => {
  const first = firstFound(rules, () => true);
  // The bug must also cause a violation that a client could observe, not just a mismatch with the explicit sets.
  const promise = firstFound(
    rules,
    (violation) => violation.kind !== 'record differs from the explicit sets',
  );
  expect(first, `${name} was not found in ${runs} runs`).toBeDefined();
  expect(promise, `${name} violated no guarantee in ${runs} runs`).toBeDefined();
});

function firstFound(
  rules: RecordRules,
  counts: (violation: Violation) => boolean,
): { run: number; violation: Violation } | undefined {
  for (let run = 1; run <= runs; run++) {
    const violation = runRecordModel(run, rules);
    if (violation !== undefined && counts(violation)) return { run, violation };
  }
  return undefined;
}

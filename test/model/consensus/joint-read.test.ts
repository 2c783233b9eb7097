// @module-tag slow

import { expect, test } from 'vitest';
import { type ConsensusBug, jointReadBugs } from './consensus-bugs.ts';
import { runJointReadModel } from './consensus-model.ts';

const runs = 2_000;
const bugRuns = 20_000;

test(`the joint reads of ${runs} random runs take effect during the peer's step`, () => {
  const counts = { all: 0, duringChanges: 0, afterLostDisks: 0 };
  for (let seed = 1; seed <= runs; seed++) {
    const { violation, jointReads } = runJointReadModel(seed);
    expect(violation, `seed ${seed}`).toBeUndefined();
    for (const name of Object.keys(counts) as (keyof typeof counts)[]) counts[name] += jointReads[name];
  }
  for (const [name, count] of Object.entries(counts)) expect(count, name).toBeGreaterThan(runs / 50);
});

test.for(Object.keys(jointReadBugs) as ConsensusBug[])('finds %s', (bug) => {
  for (let seed = 1; seed <= bugRuns; seed++)
    if (runJointReadModel(seed, bug).violation === 'not linearizable') return;
  expect.fail(`${bug} was not found in ${bugRuns} runs`);
});

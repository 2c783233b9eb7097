import { expect, test } from 'vitest';
import { type ConsensusBug, consensusBugs } from './consensus-bugs.ts';
import { runConsensusModel } from './consensus-model.ts';

const runs = 1_200;
const bugRuns = 400;
/** The bugs that are found fastest. `npm run model -- --model consensus --measure` covers all of them. */
const soonFound: readonly (keyof typeof consensusBugs)[] = [
  'damage-taken-for-absence',
  'round-promised-twice',
  'queue-not-shown',
  'owners-not-asked',
  'shown-before-agreed',
  'one-group-decides',
  'switch-without-a-sweep',
  'floor-forgotten',
  'requests-in-memory',
  'evicted-requests-dropped',
  'history-gaps-ignored',
];

function traceOf(seed: number, bug?: ConsensusBug): string[] {
  const trace: string[] = [];
  runConsensusModel(seed, bug, (line) => trace.push(line));
  return trace;
}

test(`${runs} random runs of a linearizable key keep every guarantee`, { tags: 'gate' }, () => {
  const counts = { rounds: 0, collected: 0, repaired: 0, changes: 0, quorumReads: 0 };
  for (let seed = 1; seed <= runs; seed++) {
    const run = runConsensusModel(seed);
    for (const name of Object.keys(counts) as (keyof typeof counts)[]) counts[name] += run.counts[name];
    if (run.violation === undefined) continue;
    expect.fail(`seed ${seed}: ${run.violation}\n${traceOf(seed).join('\n')}`);
  }
  // Runs with little activity prove nothing.
  for (const [name, count] of Object.entries(counts)) expect(count, name).toBeGreaterThan(runs / 20);
});

test('the seed fully determines a run', () => {
  for (let seed = 1; seed <= 20; seed++) expect(traceOf(seed)).toEqual(traceOf(seed));
  expect(traceOf(1)).not.toEqual(traceOf(2));
});

test.for(soonFound)('finds %s', (bug) => {
  for (let seed = 1; seed <= bugRuns; seed++)
    if (runConsensusModel(seed, bug).violation !== undefined) return;
  expect.fail(`${bug} (${consensusBugs[bug]}) was not found in ${bugRuns} runs`);
});

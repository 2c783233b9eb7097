/** @module-tag slow */

import { expect, test } from 'vitest';
import { type TransactionBug, transactionBugs } from './transaction-bugs.ts';
import { runTransactionModel } from './transaction-model.ts';

const runs = 50;
const bugRuns = 2_000;

test(`${runs} random runs are strictly serializable`, () => {
  for (let seed = 1; seed <= runs; seed++) expect(runTransactionModel(seed), `seed ${seed}`).toBeUndefined();
});

test.for(Object.keys(transactionBugs) as TransactionBug[])('finds %s', (bug) => {
  for (let seed = 1; seed <= bugRuns; seed++)
    if (runTransactionModel(seed, bug) === 'not strictly serializable') return;
  expect.fail(`${bug} was not found in ${bugRuns} runs`);
});

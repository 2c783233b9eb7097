import { expect, test } from 'vitest';
import { backupProblem, type FinishedBackup, type PairWrite } from './backups-are-whole.ts';

const writes: readonly PairWrite[] = [
  { pair: 0, value: 'old', callMs: 0, outcome: { kind: 'applied', atMs: 10 } },
  { pair: 0, value: 'late', callMs: 11, outcome: { kind: 'unknown' } },
  { pair: 0, value: 'new', callMs: 20, outcome: { kind: 'applied', atMs: 30 } },
  { pair: 0, value: 'rejected', callMs: 40, outcome: { kind: 'rejected' } },
];

test.for<[Partial<FinishedBackup>, string | undefined]>([
  [{ balances: [5, -5], pairs: [['new', 'new']] }, undefined],
  [{ pairs: [['late', 'late']] }, undefined],
  [{ pairs: [[undefined, undefined]], begunMs: 5 }, undefined],
  [{ pairs: [[undefined, undefined]] }, 'pair 0 is missing'],
  [{ pairs: [['old', 'old']], begunMs: 25 }, undefined],
  [{ balances: [5, 0] }, 'its accounts add up to 5'],
  [{ pairs: [['new', undefined]] }, 'pair 0 has new and nothing'],
  [{ pairs: [['rejected', 'rejected']] }, 'pair 0 has the uncommitted value rejected'],
  [{ pairs: [['old', 'old']] }, 'pair 0 has old, which was replaced before the backup began'],
])('%j: %s', ([backup, problem]) => {
  expect(backupProblem({ begunMs: 50, balances: [], pairs: [], ...backup }, writes)).toBe(problem);
});

test.for<[Partial<PairWrite>, string | undefined]>([
  [{ value: undefined, outcome: { kind: 'unknown' } }, undefined],
  [{ isLeased: true, outcome: { kind: 'applied', atMs: 25 } }, undefined],
  [{ isLeased: true, outcome: { kind: 'applied', atMs: 15 } }, 'pair 0 is missing'],
  [{ value: undefined }, 'pair 0 is missing'],
])('an absent pair after %j: %s', ([fields, problem]) => {
  const write: PairWrite = { pair: 0, value: 'other', callMs: 12, outcome: { kind: 'rejected' }, ...fields };
  const backup: FinishedBackup = { begunMs: 50, balances: [], pairs: [[undefined, undefined]] };
  expect(backupProblem(backup, [...writes, write])).toBe(problem);
});

import { expect, test } from 'vitest';
import { backupProblem, type PairWrite, type ProvenBackup } from './backups-are-whole.ts';

const writes: readonly PairWrite[] = [
  { pair: 0, value: 'old', callMs: 0, outcome: { kind: 'applied', atMs: 10 } },
  { pair: 0, value: 'late', callMs: 11, outcome: { kind: 'unknown' } },
  { pair: 0, value: 'new', callMs: 20, outcome: { kind: 'applied', atMs: 30 } },
  { pair: 0, value: 'rejected', callMs: 40, outcome: { kind: 'rejected' } },
];

test.for<[Partial<ProvenBackup>, string | undefined]>([
  [{ balances: [5, -5], pairs: [['new', 'new']] }, undefined],
  [{ pairs: [['late', 'late']] }, undefined],
  [{ pairs: [[undefined, undefined]] }, undefined],
  [{ pairs: [['old', 'old']], begunMs: 25 }, undefined],
  [{ balances: [5, 0] }, 'its accounts add up to 5'],
  [{ pairs: [['new', undefined]] }, 'pair 0 has new and nothing'],
  [{ pairs: [['rejected', 'rejected']] }, 'pair 0 has the uncommitted value rejected'],
  [{ pairs: [['old', 'old']] }, 'pair 0 has old, which was replaced before the backup began'],
])('%j: %s', ([backup, problem]) => {
  expect(backupProblem({ begunMs: 50, balances: [], pairs: [], ...backup }, writes)).toBe(problem);
});

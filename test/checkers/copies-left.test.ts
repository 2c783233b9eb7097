import { expect, test } from 'vitest';
import { copiesOf } from './copies-left.ts';

test('where owners have changed, the level says how many of them hold a write, less those that a hint stood in for', () => {
  const replicas = ['n1', 'n2', 'n3'];
  const write = (hinted: number) => ({ level: 'all', outcome: { acked: 3, synced: 3, hinted } }) as const;
  expect(copiesOf({ homes: replicas, formerReplicas: [] }, write(1))).toEqual({ acked: 3, synced: 3 });
  expect(copiesOf({ homes: replicas, formerReplicas: ['n4'] }, write(0))).toEqual({ acked: 3, synced: 3 });
  // n1 and n2 of the homes, n4 that was to be one, and a hint for n3.
  expect(copiesOf({ homes: replicas, formerReplicas: ['n4'] }, write(1))).toEqual({ acked: 2, synced: 2 });
});

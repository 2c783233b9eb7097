import { expect, test } from 'vitest';
import { copiesOf } from './copies-left.ts';

test('after a membership change, counts the copies that the level requires, minus hints', () => {
  const replicas = ['n1', 'n2', 'n3'];
  const write = (hinted: number) => ({ level: 'all', outcome: { acked: 3, synced: 3, hinted } }) as const;
  expect(copiesOf({ currentReplicas: replicas, formerReplicas: [] }, write(1))).toEqual({
    acked: 3,
    synced: 3,
  });
  expect(copiesOf({ currentReplicas: replicas, formerReplicas: ['n4'] }, write(0))).toEqual({
    acked: 3,
    synced: 3,
  });
  // Replicas n1 and n2, the pending replica n4, and a hint for n3.
  expect(copiesOf({ currentReplicas: replicas, formerReplicas: ['n4'] }, write(1))).toEqual({
    acked: 2,
    synced: 2,
  });
});

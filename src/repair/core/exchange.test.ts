import { expect, test } from 'vitest';
import type { ChangeStep, ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { nodeId } from '../../core/identity.ts';
import { needsPromises } from './exchange.ts';

const [a, b] = [nodeId('a'), nodeId('b')];
/** Node `b` has a new store that doesn't vote yet. */
const voters = [
  { node: a, store: 1 },
  { node: b, store: 2, next: 3 },
];

test('promises go to a store that waits for its vote, and to any node while partitions move', () => {
  const recipients = (step: ChangeStep | undefined, known: typeof voters | undefined): readonly string[] =>
    [a, b].filter((node) =>
      needsPromises({ voters: known, change: step && { step } } as unknown as ClusterMap, node),
    );
  for (const step of ['copy', 'joint'] as const) expect(recipients(step, voters)).toEqual([a, b]);
  for (const step of ['cleanup', undefined] as const) expect(recipients(step, voters)).toEqual([b]);
  expect(recipients('copy', undefined)).toEqual([]);
});

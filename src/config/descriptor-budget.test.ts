import { expect, test } from 'vitest';
import { planConnections, planStorageDescriptors } from './descriptor-budget.ts';

const defaults = { members: 3, clients: 1000, api: 1024 };

test.for([
  [256, 3],
  [1024, 3],
  [1024, 50],
  [4096, 100],
  [65_536, 1000],
] as const)(
  'with %d descriptors and %d members, full ports leave room for storage and peers',
  ([limit, members]) => {
    const plan = planConnections(limit, { members, clients: 100_000, api: 1024 });
    const outgoing = 4 * members;
    const shares = [...Object.values(plan), ...Object.values(planStorageDescriptors(limit)), outgoing];
    expect(shares.reduce((sum, share) => sum + share)).toBeLessThan(limit - 64);
    expect(plan.peers).toBeGreaterThan(outgoing);
  },
);

test.for([
  [4096, defaults, { clients: 1000, api: 1024 }],
  [1024, { ...defaults, api: 0 }, { clients: 642, api: 0 }],
  [64, defaults, { clients: 8, api: 8 }],
] as const)('%d descriptors fit %o to %o', ([limit, demand, plan]) => {
  expect(planConnections(limit, demand)).toMatchObject(plan);
});

/**
 * Checks that src/reconfiguration/core/paxos stays safe despite message, process and disk faults.
 *
 * @module-tag slow
 */

import { expect, test } from 'vitest';
import { VotingCluster, type VotingOptions } from '../support/clusters/voting-cluster.ts';

const steps = 1_500;

test('no two maps have the same version', async () => {
  let decided = 0;
  for (let seed = 1; seed <= 100; seed++) {
    const cluster = new VotingCluster(seed);
    await cluster.run(steps);
    expect({ seed, violation: cluster.violation }).toEqual({ seed, violation: undefined });
    decided += cluster.decided;
  }
  // The runs prove nothing unless many maps are decided.
  expect(decided).toBeGreaterThan(300);
});

test('no two maps have the same version, and all members converge, however operators recover the cluster', async () => {
  let recovered = 0;
  for (let seed = 1; seed <= 100; seed++) {
    const cluster = new VotingCluster(seed, { recovers: true });
    await cluster.run(steps);
    const [map, ...others] = await cluster.settle();
    expect({ seed, violation: cluster.violation }).toEqual({ seed, violation: undefined });
    expect({ seed, others }).toEqual({ seed, others: others.map(() => map) });
    if (map !== undefined && map > 1_000_000) recovered++;
  }
  expect(recovered).toBeGreaterThan(50);
});

test.each<VotingOptions>([
  { flaw: 'votes-not-stored' },
  { flaw: 'votes-follow-the-node' },
  { flaw: 'most-survivors-recover', recovers: true },
  { flaw: 'one-vote-at-a-time', recovers: true },
  { flaw: 'any-map-is-recovered', recovers: true },
])('finds $flaw', async (options) => {
  for (let seed = 1; seed <= 400; seed++) {
    const cluster = new VotingCluster(seed, options);
    await cluster.run(steps);
    if (cluster.violation !== undefined) return;
  }
  expect.fail(`${options.flaw} was not found`);
});

// @module-tag slow

/** One node leads every key, so its failure must fail no call and delay none for long. */

import { expect, test } from 'vitest';
import { bank, key, put, withId } from '../../support/transaction-parts.ts';
import { clusterId } from '../world/node-config.ts';
import { names, ttl } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';
import type { SimulatedNode } from './harness/simulated-node.ts';

type Options = { readonly requestId: Uint8Array };
type Attempt = (via: string, options: Options) => Promise<unknown>;

const faults: readonly [name: string, delayMsMax: number, fault: (node: SimulatedNode) => void][] = [
  ['killed', 100, (node) => node.kill()],
  ['powered off', 700, (node) => node.kill('power')],
  ['frozen', 700, (node) => node.process.suspend()],
  ['on a slow disk', 100, (node) => node.disk.slow(300, { isSteady: true })],
  ['on a hung disk', 100, (node) => node.disk.hold()],
];

/** Runs puts, transactions and lease renewals through the healthy nodes. They retry as a client library does. */
async function damageOf(fault: (node: SimulatedNode) => void) {
  const settings = { cluster: { id: clusterId, partitions: 64 } };
  const cluster = await SimulatedCluster.start({ buckets: [bank], settings });
  const damage = { failedCalls: 0, lostLeases: 0, slowestMs: 0 };
  let requests = 0;
  const call = async (attempt: Attempt): Promise<void> => {
    const [via, startMs] = [`n${2 + (++requests % 2)}`, cluster.nowMs];
    const { options } = withId(requests);
    const { clockMicros = 0 } = await cluster.node(via).probes.probe({});
    const first = { ...options, startByMicros: clockMicros + 450_000 };
    const again = { ...options, retry: true };
    await attempt(via, first)
      .catch(() => attempt(via, again))
      .catch(() => damage.failedCalls++);
    damage.slowestMs = Math.max(damage.slowestMs, cluster.nowMs - startMs);
  };
  const [keys, leases] = [names(64), names(8, 'lease')];
  for (const name of keys) await cluster.put('n2', `bank:${name}`, '');
  for (const name of leases) await cluster.put('n2', `bank:${name}`, '', ttl(2));
  const keyFor = ({ requestId }: Options, offset = 0) => `k${((requestId[3] ?? 0) + offset) % keys.length}`;
  const putting: Attempt = (via, options) => cluster.put(via, `bank:${keyFor(options)}`, '', { options });
  const transacting: Attempt = (via, options) =>
    cluster
      .node(via)
      .keyValue.transact({ mutations: [0, 32].map((at) => put(keyFor(options, at), '')), options });
  const renewing = leases.map(
    (name): Attempt =>
      (via, options) =>
        cluster.node(via).keyValue.touch({ key: key(name), ...ttl(2), options }),
  );
  const run = cluster.advance(700).then(() => {
    fault(cluster.node('n1'));
    return cluster.advance(2_500);
  });
  await Promise.all([
    ...[putting, putting, putting, transacting].map((each) => cluster.during(run, 40, () => call(each))),
    ...renewing.map((each, at) => cluster.during(run, 600 + 10 * at, () => call(each))),
  ]);
  for (const name of leases) if ((await cluster.get('n2', `bank:${name}`)).length === 0) damage.lostLeases++;
  return damage;
}

test.for(faults)('a leader that is %s delays no call by more than %i ms', async ([, delayMsMax, fault]) => {
  const damage = await damageOf(fault);
  expect(damage).toMatchObject({ failedCalls: 0, lostLeases: 0 });
  expect(damage.slowestMs).toBeLessThanOrEqual(delayMsMax);
});

/** Real processes: transfers use both commit paths on the same accounts, through the major events in the life of a cluster. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { Loops } from '../support/loops.ts';
import { Bank } from '../survival/bank.ts';
import { GrowingCluster } from '../survival/growing-cluster.ts';
import { replaceProgram } from '../survival/upgrade.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';

const accounts = 16;
/** The load leaves enough CPU for nodes to restart promptly. */
const pauseMs = 100;
const ignore = (): void => {};

async function journaledBy(nodes: readonly RealNode[]): Promise<number> {
  let total = 0;
  for (const node of nodes) total += (await node.metrics()).sum('kindred_transactions_journaled_total');
  return total;
}

async function succeed({ address }: RealNode, ...command: string[]): Promise<void> {
  const { code, err } = await runCommandLine(address, command);
  expect(code, err).toBe(0);
}

test.for(['lsm', 'btree'] as const)(
  'a bank on %s keeps its total through an upgrade, a crash of all nodes, a replacement and a restore',
  { tags: 'slow' },
  async (engine) => {
    const checkout = await checkoutOfRelease(previousCommit);
    await using cluster = await RealCluster.start({
      engine,
      checkout,
      buckets: [linearizableBucket],
      flags: quickFlags,
    });
    const growing = new GrowingCluster(cluster, ignore, ignore);
    const { members } = growing;
    const bank = new Bank(members, accounts, new SeededRandom(1));
    await bank.open();
    await using load = new Loops(2, async (_, iteration) => {
      await (iteration % 5 === 0 ? bank.audit() : bank.transfer());
      await sleep(pauseMs);
    });
    const burst = (): Promise<void>[] => Array.from({ length: 10 }, () => bank.transfer());
    const usesJournal = async (): Promise<void> => {
      const before = await journaledBy(members);
      while ((await journaledBy(members)) < before + 20) await Promise.all(burst());
    };

    for (const number of [0, 1, 2]) {
      await usesJournal();
      await replaceProgram(cluster, number, root, ignore);
    }
    await usesJournal();

    const interrupted = burst();
    await Promise.race(interrupted);
    await Promise.all(members.map((node) => node.kill('SIGKILL')));
    for (const node of members) node.start();
    await Promise.all([cluster.ready(), ...interrupted]);
    await usesJournal();

    const led = await Promise.all(
      members.map(async (node) => (await node.metrics()).sum('kindred_partitions_led')),
    );
    await growing.replaceLost(members[led.indexOf(Math.max(...led))] as RealNode, ignore);
    await usesJournal();

    const repo = join(cluster.directory, 'repository');
    await succeed(members[0] as RealNode, 'backup', '--repo', repo, '--no-encryption');
    await load.stop();
    expect((await bank.figures()).filter(({ kept }) => !kept)).toEqual([]);

    await using target = await RealCluster.start({ engine, nodes: 1, flags: quickFlags });
    await succeed(target.node(0), 'restore', '--repo', repo);
    expect(await new Bank(target.nodes, accounts, new SeededRandom(2)).audit()).toBe(true);
  },
);

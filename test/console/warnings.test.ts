/**
 * A linearizable bucket on two real machines has one replica, which every tool must say without failing.
 * @module-tag slow
 */

import { expect, test } from 'vitest';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { consoleFlags, launchBrowser, openTab } from './browser.ts';

const problem = 'The linearizable bucket locks has only one replica';

test('the console and the status show the warning of a healthy cluster', async () => {
  await using cluster = await RealCluster.start({
    nodes: 2,
    buckets: [{ name: 'locks', conflict_policy: 'linearizable' }],
    flags: [...quickFlags, ...consoleFlags, '--set', 'cluster.replication=1'],
  });
  await using browser = await launchBrowser();
  const { ports } = cluster.nodes[1] as RealNode;
  const tab = await openTab(browser, `http://127.0.0.1:${ports.http}/console/overview`);
  await tab.page.getByRole('region', { name: 'Warnings' }).getByText(problem).waitFor();
  await tab.page.getByRole('status', { name: 'Verdict' }).getByText('the cluster is healthy').waitFor();
  expect([...tab.errors, ...(await tab.violations())]).toEqual([]);

  expect(await runCommandLine(`127.0.0.1:${ports.client}`, ['status'])).toMatchObject({
    code: 0,
    out: expect.stringContaining(problem),
  });
});

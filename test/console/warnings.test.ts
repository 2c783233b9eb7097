/**
 * The first of two real machines could found a second cluster, which every tool must say without failing.
 * @module-tag slow
 */

import { expect, test } from 'vitest';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { consoleFlags, launchBrowser, openTab } from './browser.ts';

const problem = 'n1 could found a second, empty cluster if it loses its disk.';

test('the console, the status and a plan show the warning of a healthy cluster', async () => {
  await using cluster = await RealCluster.start({
    nodes: 2,
    flags: [...quickFlags, ...consoleFlags, '--set', 'cluster.replication=1'],
  });
  await using browser = await launchBrowser();
  const { ports } = cluster.nodes[1] as RealNode;
  const tab = await openTab(browser, `http://127.0.0.1:${ports.http}/console/overview`);
  await tab.page.getByRole('region', { name: 'Warnings' }).getByText(problem).waitFor();
  await tab.page.getByRole('status', { name: 'Verdict' }).getByText('the cluster is healthy').waitFor();
  expect([...tab.errors, ...(await tab.violations())]).toEqual([]);

  const kindred = (...args: string[]) => runCommandLine(`127.0.0.1:${ports.client}`, args);
  const warned = { code: 0, out: expect.stringContaining(problem) };
  expect(await kindred('status')).toMatchObject(warned);
  expect(await kindred('cluster', 'plan', '--weight', 'n2=2')).toMatchObject(warned);
  expect(await kindred('cluster', 'plan', '--remove', 'n1')).toMatchObject({
    code: 0,
    out: expect.not.stringContaining(problem),
  });
});

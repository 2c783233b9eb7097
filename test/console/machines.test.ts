/**
 * Checks that the Overview and Nodes pages show machines, and name a shard only if it has a problem.
 * @module-tag slow
 */

import { execFileSync } from 'node:child_process';
import { expect, onTestFinished, test } from 'vitest';
import { quickFlags, RealCluster } from '../support/clusters/real-cluster.ts';
import { consoleFlags, launchBrowser, openTab } from './browser.ts';

const poll = { timeout: 90_000, interval: 200 };

test('shows one row for each machine, and expands only a shard that is down', async () => {
  await using cluster = await RealCluster.start({ shards: 2, flags: [...quickFlags, ...consoleFlags] });
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  await using tab = await openTab(browser, `${cluster.node(0).httpOrigin}/console/overview`);
  const { page } = tab;
  const visit = (name: string) => page.getByRole('navigation').getByRole('link', { name }).click();
  const card = (name: string) => page.getByRole('region', { name, exact: true });
  const verdict = (text: string) => page.getByRole('status', { name: 'Verdict' }).getByText(text).waitFor();
  const rows = (name: string) => () => card(name).getByRole('rowheader').allTextContents();
  const machines = ['n1', 'n2', 'n3'];

  await verdict('All 3 machines are up, and the cluster is healthy.');
  await expect.poll(() => card('Hash ring').getByRole('link').allTextContents(), poll).toEqual(machines);
  await card('Hash ring').getByRole('link', { name: 'n2' }).click();
  await card('Machine n2').getByText(cluster.node(1).address).waitFor();
  await expect.poll(rows('Members'), poll).toEqual(machines);
  await expect.poll(rows('Who sees whom'), poll).toEqual(machines);

  await visit('Cluster');
  await card('Repairs').getByText('Sync the keys on n1 with').waitFor();
  await page.getByRole('button', { name: 'Start a repair' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Start', exact: true }).click();
  // On a busy machine, the repair may skip a peer that looks suspect.
  await card('Repairs')
    .getByText(/^(Done|Incomplete)$/)
    .waitFor();
  expect(await card('Repairs').locator('strong').allTextContents()).toEqual(['Repair of all buckets on n1']);
  await visit('Nodes');

  const shard = execFileSync('pgrep', ['-P', `${cluster.node(2).pid}`, '-f', 'node n3-1'], {
    encoding: 'utf8',
  });
  // The supervisor would restart a shard that it saw exit or hang.
  process.kill(cluster.node(2).pid as number, 'SIGSTOP');
  process.kill(Number(shard), 'SIGKILL');
  await card('Members').getByText('Failed').waitFor();
  await expect.poll(rows('Members'), poll).toEqual([...machines, 'n3-1']);
  await card('Members').getByRole('row').filter({ hasText: '1/2' }).getByText('Degraded').waitFor();
  await card('Members').getByRole('link', { name: 'n3-1' }).click();
  await card('Node n3-1').waitFor();
  expect(await tab.violations()).toEqual([]);
  await visit('Overview');
  await verdict('n3-1 is down, but every key still has enough replicas.');

  await cluster.node(2).kill('SIGKILL');
  await verdict('n3 is down, but every key still has enough replicas.');
  await expect.poll(() => card('Alarms').getByText('or restore the network').count(), poll).toBe(1);
  await visit('Nodes');
  await expect.poll(rows('Members'), poll).toEqual(machines);
  expect(tab.errors).toEqual([]);
});

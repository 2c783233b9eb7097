/**
 * The console on a real `kindred dev` cluster with two regions.
 *
 * @module-tag slow
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, Locator } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../tools/free-ports.ts';
import { PlaygroundCluster } from '../support/clusters/playground-cluster.ts';
import { program } from '../support/clusters/program.ts';
import { RealNode } from '../support/clusters/real-cluster.ts';
import { launchBrowser, openTab, type Tab } from './browser.ts';

let cluster: PlaygroundCluster;
let browser: Browser;
let tab: Tab;

beforeAll(async () => {
  const flags = ['--regions', 'eu,us', '--nodes', '1', '--set', 'anti_entropy.interval_ms=1000'];
  [cluster, browser] = await Promise.all([PlaygroundCluster.startWith(flags), launchBrowser()]);
  tab = await openTab(browser, `${cluster.url}/console/playground`);
});

afterEach(() => expect(tab.errors).toEqual([]));

afterAll(async () => {
  await browser.close();
  await cluster.stop();
});

const button = (name: string): Locator => tab.page.getByRole('button', { name, exact: true });
const region = (name: string): Locator => tab.page.getByRole('region', { name, exact: true });
const visit = (name: string): Promise<void> => tab.page.getByRole('link', { name, exact: true }).click();

test('the experiment writes on both sides of a cut, while the verdict says what still works', async () => {
  await tab.page.getByLabel('Round trip').selectOption('20');
  await tab.page.getByRole('list', { name: 'Links between regions' }).getByText('20 ms').waitFor();
  await region('Region us')
    .getByText(/Lag ≤ \d+ s/)
    .waitFor();
  await button('Cut off a region and watch the lag').click();
  await button('Isolate us').click();
  await button('Write on both sides').click();
  await button('Reconnect the regions').waitFor();
  await tab.page.getByText('us cannot reach eu.').waitFor();
  expect(await tab.violations()).toEqual([]);

  await visit('Overview');
  await tab.page
    .getByText('Region us is unreachable, but eu can still serve every bucket at its default levels.')
    .waitFor();
  await region('Region eu')
    .getByText(/≤ \d+ s/)
    .waitFor();
  await region('Region us').getByText('No node has reported its lag.').waitFor();
  expect(await tab.violations()).toEqual([]);

  await tab.page.goBack();
  await button('Reconnect the regions').click();
  await visit('See the replicas');
  for (const id of ['n1', 'n2']) {
    for (const fruit of ['pears', 'plums']) await region(`Replica ${id}`).getByText(fruit).first().waitFor();
  }
  await tab.page.getByRole('img', { name: 'which is stored on n1 and n2' }).waitFor();
  await visit('Nodes');
  await tab.page.getByRole('rowheader', { name: /^us Lag behind eu: ≤/ }).waitFor();
});

test("sets a bucket's copies and leader region, and shows what losing a region would cost", async () => {
  await visit('Cluster');
  await region('Buckets').getByText('eu=1, us=1').waitFor();
  await button('Create a bucket').click();
  await tab.page.getByLabel('Name', { exact: true }).fill('locks');
  await tab.page.getByRole('radio', { name: /^linearizable/ }).check();
  await tab.page.getByLabel('Copies').fill('us=1');
  await tab.page.getByLabel('Leader region').selectOption('us');
  await button('Create').click();
  await region('Buckets').getByText('Leader region: us').waitFor();
  await region('Losing a region').getByText('locks: All keys are lost.').waitFor();
  expect(await tab.violations()).toEqual([]);
});

test('offers a waiting node only as a replacement in its own region, and previews the loss of each region', async () => {
  const [client, peer, http] = (await freePorts(3)) as [number, number, number];
  const data = await mkdtemp(join(tmpdir(), 'kindred-console-'));
  const member = `us/u3@127.0.0.1:${client}:${peer}:${http}`;
  const flags = ['--join', `127.0.0.1:${cluster.portBase + 100}`, '--member', member, '--data', data];
  const command = [process.execPath, program, 'server', '--exit-with-parent', ...flags];
  const joiner = new RealNode('u3', { client, peer, http }, data, command);
  onTestFinished(async () => {
    joiner.channel.close();
    await joiner.kill('SIGKILL');
    await rm(data, { recursive: true });
  });
  joiner.start();

  await visit('Cluster');
  await button('Add u3').click();
  const actionsOf = (id: string): Promise<string[]> =>
    tab.page.getByLabel(`Action for ${id}`).getByRole('option').allTextContents();
  await tab.page.getByLabel('Action for u3').selectOption('Keep waiting');
  expect([await actionsOf('n1'), await actionsOf('n2')]).toEqual([
    ['Keep', 'Remove'],
    ['Keep', 'Remove', 'Replace with u3'],
  ]);
  await tab.page.getByLabel('Action for n2').selectOption('Remove');
  await button('Preview').click();
  await tab.page.getByRole('dialog').getByText('needs members in us').waitFor();
  expect(await tab.violations()).toEqual([]);
  await tab.page.getByLabel('Action for n2').selectOption('Replace with u3');
  await button('Preview').click();
  const preview = tab.page.getByRole('dialog', { name: 'Review the plan' });
  await preview.getByRole('heading', { name: 'If us is lost' }).waitFor();
  expect(await tab.violations()).toEqual([]);
  await button('Apply the plan').click();
  await tab.page
    .getByRole('region', { name: 'Table of members and waiting' })
    .getByRole('rowheader', { name: 'n2', exact: true })
    .waitFor({ state: 'detached' });
  await tab.page.getByText('The last change completed').waitFor();
});

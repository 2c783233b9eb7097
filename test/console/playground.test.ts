/**
 * The Playground in a browser, on a real `kindred dev` cluster.
 *
 * @module-tag slow
 */

import type { Browser, Locator } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { PlaygroundCluster } from '../support/clusters/playground-cluster.ts';
import { launchBrowser, openTab, type Tab } from './browser.ts';

let cluster: PlaygroundCluster;
let browser: Browser;
let tab: Tab;

beforeAll(async () => {
  [cluster, browser] = await Promise.all([PlaygroundCluster.start(), launchBrowser()]);
  tab = await openTab(browser, `${cluster.url}/console/playground`);
});

afterEach(() => expect(tab.errors).toEqual([]));

afterAll(async () => {
  await browser.close();
  await cluster.stop();
});

const button = (name: string): Locator => tab.page.getByRole('button', { name, exact: true });
const seeText = (text: string | RegExp): Promise<void> => tab.page.getByText(text).first().waitFor();
const seeEvent = (text: RegExp): Promise<void> =>
  tab.page.getByRole('region', { name: 'Events' }).getByText(text).first().waitFor();

test('kills the first node under load, and shows suspicion, hints, recovery and handoff', async () => {
  expect(cluster.url).toBe(`http://127.0.0.1:${cluster.portBase + 300}`);
  await button('10/s').click();
  await button('Kill n1').press('Enter');
  await seeEvent(/suspected n1/);
  await seeEvent(/marked n1 as failed/);
  await seeEvent(/stored \d+ hints? for n1/);
  await tab.page
    .getByRole('img', { name: 'n1: Down' })
    .getByText(/hints? for n1/)
    .first()
    .waitFor();
  expect(await tab.violations()).toEqual([]);
  // The same button starts the node, and it still has the focus.
  await button('Start n1').and(tab.page.locator(':focus')).press('Enter');
  await seeEvent(/marked n1 as up/);
  await seeEvent(/handed off \d+ hints? to n1/);
  await button('Off').click();
  await seeEvent(/You stopped the load/);
  expect((await cluster.state()).load.succeeded).toBeGreaterThan(0);
  await tab.page.reload();
  await seeEvent(/You killed n1/);
});

test('slows a disk under load, and the overview names the node while no request fails', async () => {
  await button('50/s').click();
  await button('Slow the disk of n2').click();
  await tab.page.getByRole('img', { name: 'n2: Slow disk' }).waitFor();
  await tab.page.getByRole('link', { name: 'Overview' }).click();
  await seeText(/disk.* slow|slow disk/);
  await tab.page.getByRole('link', { name: 'Playground' }).click();
  await button('Resume n2').click();
  await tab.page.getByRole('img', { name: 'n2: Running' }).waitFor();
  await button('Off').click();
  const { succeeded, failed } = (await cluster.state()).load;
  expect([succeeded > 0, failed]).toEqual([true, 0]);
});

test('explains earlier failures, and no longer shows them in red', async () => {
  const state = await cluster.state();
  const load = {
    ...state.load,
    failed: 3,
    seconds: state.load.seconds.map(() => ({ succeeded: 10, failed: 0 })),
  };
  await tab.page.route('**/state', (route) => route.fulfill({ json: { ...state, load } }));
  await seeText('No request has failed in the last 5 seconds.');
  expect(await tab.page.locator('.playground-load [data-tone="danger"]').count()).toBe(0);
  await tab.page.unrouteAll({ behavior: 'wait' });
});

test('the guided experiment cuts and heals the network, and ends with siblings', async () => {
  await button('Split the cluster and create siblings').click();
  await button('Isolate n3').click();
  await seeText('n3 cannot reach n1 and n2.');
  expect(await tab.page.locator('.playground-diagram line[data-state="cut"]').count()).toBe(2);
  await button('Write on both sides').click();
  await button('Reconnect the sides').click();
  await seeEvent(/found 2 siblings/);
  const link = await tab.page.getByRole('link', { name: 'Merge the siblings' }).getAttribute('href');
  expect(link).toMatch(/^\/console\/conflicts\?bucket=default&key=playground%2Fcart-/);
  await button('Done').click();
});

test('adds a node, and removes it only after a confirmation', async () => {
  await button('Add node').click();
  await seeEvent(/The membership change has ended.*n4 \d+%/);
  await seeText('4 of 4 nodes are running.');
  await button('Remove n4').click();
  await button('Cancel').click();
  expect((await cluster.state()).events.map(({ kind }) => kind)).not.toContain('remove');
  await button('Remove n4').click();
  await button('Remove node').click();
  await seeEvent(/n4 has left the cluster/);
  await seeText('3 of 3 nodes are running.');
});

test('loads and starts a node when all nodes are down', async () => {
  for (const node of ['n1', 'n2', 'n3']) await cluster.act({ kind: 'kill', node });
  await tab.page.reload();
  await seeText('No node is running.');
  await button('Start n2').click();
  await seeEvent(/You started n2/);
});

/**
 * The Playground in a browser, on a real `kindred dev` cluster.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type Channel, createChannel, createClient } from 'nice-grpc';
import type { Browser, Locator } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { ClusterServiceDefinition, type PlanChangeRequest } from '../../src/gen/kindred/v1/cluster.ts';
import { isUnderWay } from '../../src/toolkit/output/watch-change.ts';
import { root } from '../../tools/command.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { PlaygroundCluster } from '../support/clusters/playground-cluster.ts';
import { program } from '../support/clusters/program.ts';
import { RealNode, until } from '../support/clusters/real-cluster.ts';
import { launchBrowser, openTab, type Tab } from './browser.ts';

let cluster: PlaygroundCluster;
let browser: Browser;
let tab: Tab;
let channel: Channel;

beforeAll(async () => {
  [cluster, browser] = await Promise.all([PlaygroundCluster.startWith([]), launchBrowser()]);
  channel = createChannel(`127.0.0.1:${cluster.portBase}`);
  tab = await openTab(browser, `${cluster.url}/console/playground`);
});

afterEach(() => expect(tab.errors).toEqual([]));

afterAll(async () => {
  channel.close();
  await browser.close();
  await cluster.stop();
});

const button = (name: string): Locator => tab.page.getByRole('button', { name, exact: true });
const admin = () => createClient(ClusterServiceDefinition, channel);
const changeEnded = (): Promise<unknown> =>
  until(async () => {
    const { status } = await admin().getClusterStatus({});
    return status !== undefined && !isUnderWay(status);
  });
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

test('the copied CLI command and the commands that create a conflict run as pasted', async () => {
  await using own = await openTab(browser, `${cluster.url}/console/conflicts?prefix=list`);
  const paste = async (): Promise<string> => {
    const commands = (await own.page.locator('pre', { hasText: 'kindred' }).textContent()) as string;
    const env = {
      PATH: process.env['PATH']?.replace(/[^:]*node_modules\/\.bin:/g, ''),
      HOME: process.env['HOME'],
    };
    return (await promisify(execFile)('sh', ['-ec', commands], { cwd: root, env })).stdout;
  };
  await paste();
  await own.page.getByRole('button', { name: 'Scan' }).click();
  await own.page.getByRole('link', { name: 'list', exact: true }).waitFor();
  await cluster.type('put pasted hello', /./);
  await own.page.goto(`${cluster.url}/console/data?key=pasted`);
  for (const name of ['Copy as', 'CLI']) await own.page.getByRole('button', { name }).click();
  expect(await paste()).toContain('hello');
});

test('the second click of a double click does not run the next step of an experiment', async () => {
  await button('Kill a node and watch hinted handoff').click();
  await button('Start the load').click();
  await button('Crash n3').dispatchEvent('click', { detail: 2 });
  await button('Off').click();
  await expect.poll(async () => (await cluster.state()).load.rate).toBe(0);
  expect((await cluster.state()).nodes.map(({ process }) => process)).toEqual(['ready', 'ready', 'ready']);
  await button('Leave').click();
});

test('an experiment asks for the load and the cut that it waits for', async () => {
  await button('Kill a node and watch hinted handoff').click();
  await button('Start the load').click();
  await button('Off').click();
  await button('Crash n3').click();
  await seeText('The load is off, so no node misses any writes.');
  await button('Start the load').click();
  await button('Bring n3 back').click();
  await button('Done').click();
  await button('Off').click();
  await button('Split the cluster and create siblings').click();
  await button('Isolate n3').click();
  await button('Heal network').click();
  await button('Isolate n3 again').waitFor();
  await button('Leave').click();
});

test('says that a removal from three nodes did not happen', async () => {
  await button('Remove n3').click();
  await button('Remove node').click();
  await seeEvent(/cannot hold the 3 copies/);
  expect(await tab.page.getByText('You removed n3').count()).toBe(0);
});

test('an experiment says that its change was rolled back', async () => {
  await button('Add a node').click();
  await button('Start the load').click();
  await button('Off').click();
  await button('Grow the cluster').waitFor();
  // The change can't finish without n3.
  await cluster.act({ kind: 'kill', node: 'n3' });
  await button('Grow the cluster').click();
  await seeEvent(/Copy phase/);
  await admin().abortChange({});
  await cluster.act({ kind: 'start', node: 'n3' });
  await seeText("That didn't work. The membership change was rolled back.");
  expect(await tab.page.getByText('The new node holds its share').count()).toBe(0);
  await button('Leave').click();
  await seeText('3 of 3 nodes are running.');
});

test('adds a node, and removes it only after a confirmation', async () => {
  await button('Add node').click();
  await seeText('4 of 4 nodes are running.');
  await seeEvent(/The membership change has ended/);
  const added = (await cluster.state()).nodes[3]?.id as string;
  await button(`Remove ${added}`).click();
  await button('Cancel').click();
  expect((await cluster.state()).events.at(-1)?.kind).not.toBe('remove');
  await button(`Remove ${added}`).click();
  await button('Remove node').click();
  await seeEvent(new RegExp(`${added} has left the cluster`));
  await seeText('3 of 3 nodes are running.');
});

test('writes on both sides of a cut, although the isolated node has only some keys', async () => {
  await admin().updateBucket({ name: 'default', settings: { replication: '2' } });
  await changeEnded();
  await button('Cut n3').click();
  await seeText('n3 cannot reach n1 and n2.');
  try {
    // Each attempt would fail for one random key in three.
    for (let attempt = 0; attempt < 12; attempt++) await cluster.act({ kind: 'conflict' });
  } finally {
    await button('Heal network').click();
  }
});

test('an experiment says that the default bucket has too few replicas for it', async () => {
  await button('Kill a node and watch hinted handoff').click();
  await seeText('This experiment needs a default bucket with at least three replicas');
  await button('Leave').click();
});

test('follows the nodes that join and leave without the Playground', async () => {
  const [client, peer, http] = (await freePorts(3)) as [number, number, number];
  const data = mkdtempSync(join(tmpdir(), 'kindred-joiner-'));
  const flags = [
    '--join',
    `127.0.0.1:${cluster.portBase + 100}`,
    '--member',
    `x1@127.0.0.1:${client}:${peer}:${http}`,
  ];
  const command = [process.execPath, program, 'server', '--exit-with-parent', '--data', data, ...flags];
  const joiner = new RealNode('x1', { client, peer, http }, data, command);
  const change = async (request: Partial<PlanChangeRequest>): Promise<void> => {
    await admin().applyChange({ planId: (await admin().planChange(request)).plan?.id as string });
    await changeEnded();
  };
  joiner.start();
  try {
    await until(
      async () => (await admin().getClusterStatus({})).status?.members.some(({ id }) => id === 'x1') === true,
    );
    await change({ add: ['x1'], remove: ['n3'] });
    await tab.page.getByRole('img', { name: 'x1: Running' }).waitFor();
    await seeEvent(/n3 has left the cluster/);
    await seeText('3 of 3 nodes are running.');
    expect(await button('Add a node').isEnabled()).toBe(true);
  } finally {
    joiner.channel.close();
    await joiner.kill('SIGKILL');
    rmSync(data, { recursive: true, force: true });
  }
});

test('loads and starts a node when all nodes are down', async () => {
  for (const node of ['n1', 'n2']) await cluster.act({ kind: 'kill', node });
  await tab.page.reload();
  await seeText('No node is running.');
  await button('Start n2').click();
  await seeEvent(/You started n2/);
});

/**
 * Operates a real cluster through the Overview, Nodes and Cluster pages.
 * @module-tag slow
 */

import { join } from 'node:path';
import { createClient } from 'nice-grpc';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { ClusterServiceDefinition } from '../../src/gen/kindred/v1/cluster.ts';
import { NodeState } from '../../src/gen/kindred/v1/topology.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { quickFlags, RealCluster, RealNode, until } from '../support/clusters/real-cluster.ts';
import { consoleFlags, launchBrowser, openTab, type Tab } from './browser.ts';

let cluster: RealCluster;
let n1: RealNode;
let joiner: RealNode | undefined;
let browser: Browser;
let tab: Tab;
let page: Page;

beforeAll(async () => {
  [cluster, browser] = await Promise.all([
    RealCluster.start({ flags: [...quickFlags, ...consoleFlags] }),
    launchBrowser(),
  ]);
  n1 = cluster.nodes[0] as RealNode;
  tab = await openTab(browser, `http://127.0.0.1:${n1.ports.http}/console/overview`);
  page = tab.page;
});

afterEach(() => {
  expect(tab.errors).toEqual([]);
});

afterAll(async () => {
  await browser?.close();
  joiner?.channel.close();
  await joiner?.kill('SIGKILL');
  await cluster?.[Symbol.asyncDispose]();
});

const visit = (name: string) => page.getByRole('navigation').getByRole('link', { name }).click();
const press = (name: string) => page.getByRole('button', { name, exact: true }).click();
const card = (name: string) => page.getByRole('region', { name, exact: true });
const buckets = () => createClient(ClusterServiceDefinition, n1.channel);
const verdict = (text: string) => page.getByRole('status', { name: 'Verdict' }).getByText(text).waitFor();

function row(within: Locator, name: string): Locator {
  return within.getByRole('row').filter({ has: page.getByRole('rowheader', { name, exact: true }) });
}

async function submit(action: string): Promise<void> {
  await press(action);
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

function put(key: string): Promise<unknown> {
  return n1.keyValue.put({ key: { key: Buffer.from(key) }, value: { data: Buffer.from('value') } });
}

test('reports a killed node, its hints and its recovery', async () => {
  const n3 = cluster.nodes[2] as RealNode;
  await verdict('All 3 nodes are up, and the cluster is healthy.');
  await n3.kill('SIGKILL');
  await verdict('n3 is down, but every key still has enough replicas.');
  const alarm = card('Alarms').getByRole('listitem').filter({ hasText: 'Start n3 or restore the network' });
  await alarm.getByText('Reported by n1 and n2').waitFor();
  await until(async () => {
    await put('missed');
    return /Writes(?!0\/s)\d/.test((await card('Client requests').textContent()) ?? '');
  });
  expect(await tab.violations()).toEqual([]);

  await card('Hash ring').getByRole('link', { name: 'n3' }).click();
  await card('Node n3').getByText('n3 is down or unreachable').waitFor();
  const member = row(card('Members'), 'n3');
  await member.getByText('Failed').waitFor();
  await member.getByRole('cell', { name: /^[12]$/ }).waitFor();
  await card('Who sees whom').getByTitle('n2 sees n3 as failed').waitFor();
  expect(await tab.violations()).toEqual([]);

  n3.start();
  await card('Who sees whom').getByTitle('n3 sees n1 as up').waitFor();
  await member.getByRole('cell', { name: '0', exact: true }).waitFor();
  await visit('Overview');
  await verdict('All 3 nodes are up, and the cluster is healthy.');
});

test('the ring shows the same ownership as the other pages', async () => {
  await visit('Overview');
  await expect
    .poll(() => card('Hash ring').getByRole('listitem').allTextContents())
    .toEqual(['n1100%', 'n2100%', 'n3100%']);
});

test('a new tab shows the earlier traffic of the cluster or of one node', async () => {
  const { members } = await n1.diagnostics.getClusterHealth({ nodeIds: ['n1'] });
  await put('earlier');
  await until(async () => {
    const later = await n1.diagnostics.getClusterHealth({ nodeIds: ['n1'], includeHistory: true });
    return Number(later.members[0]?.history?.samples.at(-2)?.writes) > Number(members[0]?.counters?.writes);
  });
  await page.reload();
  const chart = card('Client requests').getByRole('figure').first();
  const hasWrites = async (): Promise<boolean> => {
    for (let x = 60; x < 500; x += 10) {
      await chart.hover({ position: { x, y: 60 }, force: true });
      if (/Writes(?!0\/s)\d/.test((await chart.textContent()) ?? '')) return true;
    }
    return false;
  };
  await until(hasWrites);
  await page.getByLabel('Node that received the requests').selectOption('n2');
  expect(await hasWrites()).toBe(false);
});

test("shows each bucket's keys and size", async () => {
  await visit('Cluster');
  const cells = row(card('Buckets'), 'default').getByRole('cell');
  await until(async () => {
    await press('Count again');
    return /^2,[\d.]+ (Ki)?B,/.test((await cells.allTextContents()).join());
  });
});

test('creates, changes and deletes a bucket', async () => {
  await visit('Cluster');
  await press('Create a bucket');
  await page.getByLabel('Name', { exact: true }).fill('..');
  await page.getByText("URLs can't contain this name").waitFor();
  await page.getByLabel('Name', { exact: true }).fill('sessions');
  await page.getByRole('radio', { name: /^last-write-wins .* discards/ }).check();
  await page.getByLabel('Replication factor').fill('5');
  await press('Create');
  await page.getByRole('alert').getByText('Nothing was changed.').waitFor();
  expect(await tab.violations()).toEqual([]);
  await page.getByLabel('Replication factor').fill('');
  await submit('Create');
  const bucket = row(card('Buckets'), 'sessions');
  await bucket.getByText('last-write-wins').waitFor();

  await press('Change sessions');
  await page.getByLabel('Default TTL').fill('30m');
  await submit('Save');
  await bucket.getByText('30 min').waitFor();

  await press('Delete sessions');
  expect(await page.getByRole('button', { name: 'Delete the bucket' }).isDisabled()).toBe(true);
  await page.getByLabel('To confirm').fill('sessions');
  expect(await tab.violations()).toEqual([]);
  await submit('Delete the bucket');
  await bucket.waitFor({ state: 'detached' });
  await expect(n1.topology.getPlacement({ bucket: 'sessions' })).rejects.toThrow('NOT_FOUND');
});

test('shows a new replication factor as soon as the cluster map has it', async () => {
  await buckets().createBucket({ name: 'single', settings: { replication: '2' } });
  // The page must not depend on its regular poll of the buckets.
  await using own = await openTab(browser, 'about:blank');
  await own.page.addInitScript(`{
    const { setInterval } = window;
    window.setInterval = (run, ms) => (ms === 10000 ? 0 : setInterval(run, ms));
  }`);
  await own.page.goto(`http://127.0.0.1:${n1.ports.http}/console/cluster`);
  const replicas = own.page
    .getByRole('row', { name: /^single/ })
    .getByRole('cell')
    .nth(3);
  await replicas.getByText('2').waitFor();
  await buckets().updateBucket({ name: 'single', settings: { replication: '1' } });
  await replicas.getByText('1').waitFor();
  await until(async () => (await buckets().getClusterStatus({})).status?.change?.step === 0);
});

test('previews the moves of a bucket with one replica', async () => {
  await visit('Cluster');
  await press('Plan a change');
  await page.getByLabel('Weight of n1').fill('5');
  await press('Preview');
  const preview = page.getByRole('dialog', { name: 'Review the plan' });
  const received = await row(preview, 'n1').getByRole('cell').last().textContent();
  await submit('Cancel');
  expect(Number(received)).toBeGreaterThan(0);
});

test('names every bucket that an outage affects, and gives a failed change one outcome', async () => {
  const [, n2, n3] = cluster.nodes as [RealNode, RealNode, RealNode];
  await buckets().createBucket({ name: 'pair', settings: { replication: '2' } });
  await buckets().createBucket({ name: 'strict', settings: { write_level: 'all' } });
  await visit('Overview');
  await n3.kill('SIGKILL');
  await verdict('n3 is down, so');
  for (const text of ['bucket pair', 'bucket single', 'for the keys in bucket strict']) await verdict(text);
  await n2.kill('SIGKILL');
  await verdict('n2 and n3 are down');
  await visit('Cluster');
  await press('Create a bucket');
  await page.getByLabel('Name', { exact: true }).fill('unborn');
  await press('Create');
  expect(await page.getByRole('dialog').getByRole('alert').textContent()).toMatch(/Nothing was changed\.$/);
  await submit('Cancel');
  for (const node of [n2, n3]) node.start();
  await cluster.ready();
  for (const name of ['pair', 'single', 'strict']) await buckets().deleteBucket({ name });
});

test('runs a repair', async () => {
  await visit('Cluster');
  await press('Start a repair');
  expect(await tab.violations()).toEqual([]);
  await submit('Start');
  const repair = card('Repairs').getByRole('listitem').filter({ hasText: 'Repair of all buckets on n1' });
  // On a busy machine, the repair may skip a peer that looks suspect.
  await repair.getByText(/^(Done|Incomplete)$/).waitFor();
  expect(await repair.textContent()).toMatch(/\d+ partitions? compared/);
});

test('previews and applies a plan that adds a waiting node', async () => {
  const [client, peer, http] = (await freePorts(3)) as [number, number, number];
  const data = join(cluster.directory, 'n4');
  const member = `n4@127.0.0.1:${client}:${peer}:${http}`;
  const flags = ['--join', `127.0.0.1:${n1.ports.peer}`, '--member', member, '--data', data];
  const command = [process.execPath, program, 'server', '--exit-with-parent', ...flags];
  joiner = new RealNode('n4', { client, peer, http }, data, command);
  joiner.start();

  let applied = 0;
  page.on('request', (request) => {
    if (request.url().endsWith('/ApplyChange')) applied++;
  });
  await visit('Cluster');
  await press('Add n4');
  await page.getByLabel('Weight of n4').fill('2');
  expect(await tab.violations()).toEqual([]);
  await press('Preview');
  const preview = page.getByRole('dialog', { name: 'Review the plan' });
  await preview.waitFor();
  const [before, after, received] = await row(preview, 'n4').getByRole('cell').allTextContents();
  expect([before, received]).toEqual(['0', after]);
  expect(await preview.textContent()).toContain(`This plan moves ${received} of 192 partition replicas`);
  expect(await tab.violations()).toEqual([]);
  // The second click of a double click on Preview lands on this button, and must not apply the plan.
  const apply = preview.getByRole('button', { name: 'Apply the plan' });
  await apply.dispatchEvent('click', { detail: 2 });
  await press('Edit the plan');
  expect(await page.getByLabel('Weight of n4').inputValue()).toBe('2');
  expect(applied).toBe(0);
  await press('Preview');
  await preview.waitFor();
  // A frozen node is as silent as one that is slow to start.
  joiner.signal('SIGSTOP');
  try {
    await submit('Apply the plan');
    await until(
      async () =>
        (await n1.topology.getTopology({})).topology?.nodes[3]?.state === NodeState.NODE_STATE_FAILED,
    );
    await page.goto(`http://127.0.0.1:${n1.ports.http}/console/nodes`);
    await row(card('Members'), 'n4').getByText('Joining').waitFor();
    await visit('Overview');
    await verdict('All 3 nodes are up, and a membership change is in progress.');
    await visit('Cluster');
    expect(await row(card('Membership'), 'n4').textContent()).not.toContain('Failed');
  } finally {
    joiner.signal('SIGCONT');
  }

  await page.getByText('The last change completed').waitFor();
  await row(card('Membership'), 'n4')
    .getByText(/^Member/)
    .waitFor();
  expect(await tab.violations()).toEqual([]);
  const { topology } = await n1.topology.getTopology({});
  expect(topology?.nodes.at(-1)).toMatchObject({ id: 'n4', weight: 2, ownedFraction: Number(after) / 64 });
  await visit('Overview');
  await verdict('All 4 nodes are up');
});

test('aborts a change that waits for a node that is down', async () => {
  await (cluster.nodes[2] as RealNode).kill('SIGKILL');
  await visit('Cluster');
  await row(card('Membership'), 'n3').getByText('Failed').waitFor();
  await press('Plan a change');
  await page.getByLabel('Action for n3').selectOption('remove');
  await press('Preview');
  await page.getByText('if it is permanently down, edit the plan and mark n3 as permanently lost.').waitFor();
  await submit('Cancel');
  await press('Plan a change');
  await page.getByLabel('Weight of n3').fill('5');
  await press('Preview');
  await submit('Apply the plan');
  await press('Abort');
  expect(await tab.violations()).toEqual([]);
  await submit('Abort the change');
  await card('Membership')
    .getByText(/rolled back/)
    .waitFor();
});

test('the Nodes page suggests more memory once a full cache misses often', async () => {
  const settings = ['storage.record_cache_bytes=262144'];
  await using small = await RealCluster.start({ nodes: 1, settings, flags: consoleFlags });
  const { keyValue, ports } = small.nodes[0] as RealNode;
  await using own = await openTab(browser, `http://127.0.0.1:${ports.http}/console/nodes`);
  const details = own.page.getByRole('region', { name: 'Node n1', exact: true });
  const hint = details.getByText('More memory would probably make this node faster.');
  await details.getByText(/ of 256 KiB$/).waitFor();
  expect(await hint.count()).toBe(0);

  const keys = Array.from({ length: 500 }, (_, index) => ({ key: Buffer.from(`key-${index}`) }));
  await Promise.all(keys.map((key) => keyValue.put({ key, value: { data: Buffer.alloc(1000) } })));
  await until(async () => {
    await Promise.all(keys.map((key) => keyValue.get({ key })));
    return await hint.isVisible();
  });
  expect(await details.textContent()).toMatch(/Cache hit rate[\d.]+%/);
  expect(await own.violations()).toEqual([]);
  expect(own.errors).toEqual([]);
});

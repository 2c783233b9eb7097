/**
 * The Key and Conflicts pages, against three real nodes.
 *
 * @module-tag slow
 */

import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { BlindWrite, ConsistencyLevel, type Value, type Version } from '../../src/gen/kindred/v1/types.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { consoleFlags, launchBrowser, openTab, respondToPrompt, type Tab } from './browser.ts';

let cluster: RealCluster;
let browser: Browser;
let n1: RealNode;

/** Without hints and anti-entropy, only a read can repair a stale replica. */
const noRepairs = ['--set', 'hints.bytes_max=0', '--set', 'anti_entropy.enabled=false'];
const all = { strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ALL } } as const;

beforeAll(async () => {
  cluster = await RealCluster.start({ flags: [...quickFlags, ...consoleFlags, ...noRepairs] });
  n1 = cluster.nodes[0] as RealNode;
  browser = await launchBrowser();
});

afterAll(async () => {
  await browser?.close();
  await cluster?.[Symbol.asyncDispose]();
});

function open(page: string, query: Record<string, string>): Promise<Tab> {
  return openTab(browser, `http://127.0.0.1:${n1.ports.http}/console/${page}?${new URLSearchParams(query)}`);
}

async function kindred(line: string): Promise<string> {
  const { code, out, err } = await runCommandLine(`127.0.0.1:${n1.ports.client}`, [
    ...line.split(' '),
    '--timeout',
    '60s',
  ]);
  expect(code, err).toBe(0);
  return out.trim();
}

/** Writes a first version, and then each text with the context of that version. Returns that context. */
async function createSiblings(
  key: string,
  texts: string[],
  value: Partial<Value> = {},
  seconds?: number,
): Promise<Uint8Array> {
  const request = { key: { key: Buffer.from(key) }, options: all };
  const { context } = await n1.keyValue.put({ ...request, value: { data: Buffer.from('first') } });
  for (const text of texts) {
    await n1.keyValue.put({
      ...request,
      value: { ...value, data: Buffer.from(text) },
      causality: { $case: 'context', value: context },
      expiry: seconds === undefined ? undefined : { $case: 'expireTime', value: { seconds } },
    });
  }
  return context;
}

async function versionsOf(key: string): Promise<Version[]> {
  return (await n1.keyValue.get({ key: { key: Buffer.from(key) }, options: all })).versions;
}

async function textsOf(key: string): Promise<string[]> {
  return (await versionsOf(key))
    .map(({ body }) => (body?.$case === 'value' ? Buffer.from(body.value.data).toString() : ''))
    .sort();
}

const region = (page: Page, name: string): Locator => page.getByRole('region', { name, exact: true });
const click = (scope: Page | Locator, name: string | RegExp): Promise<void> =>
  scope.getByRole('button', { name }).click();

test('teaches how to create a conflict, finds it, and keeps the chosen value or deletion', async () => {
  await using tab = await open('conflicts', { prefix: 'pick/' });
  const { page } = tab;
  await page.getByRole('heading', { name: 'Create a conflict' }).waitFor();
  expect(await tab.violations()).toEqual([]);
  await createSiblings('pick/list', ['milk, eggs', 'milk, bread']);
  await createSiblings('pick/calm', ['tea']);
  await click(page, 'Scan');
  await page.getByText('The scan is complete, 1 key found.').waitFor();
  await page.getByRole('link', { name: 'pick/list' }).click();
  await click(page.getByRole('region', { name: /^Sibling/ }).filter({ hasText: 'milk, eggs' }), /^Keep/);
  const dialog = page.getByRole('dialog');
  expect(await dialog.getByRole('listitem').allInnerTexts()).toEqual([
    expect.stringContaining('milk, bread'),
  ]);
  expect(await tab.violations()).toEqual([]);
  expect(await textsOf('pick/list')).toHaveLength(2);
  await click(dialog, /^Keep/);
  await page.getByText('the conflict is resolved').waitFor();
  await page.getByRole('img', { name: 'Resolved' }).waitFor();
  expect(await textsOf('pick/list')).toEqual(['milk, eggs']);

  const causality = { $case: 'context', value: await createSiblings('pick/list', ['tea']) } as const;
  await n1.keyValue.delete({ key: { key: Buffer.from('pick/list') }, causality, options: all });
  await click(page, 'Read again');
  await click(page, 'Keep the deletion');
  await click(dialog, 'Delete the key');
  await page.getByRole('heading', { name: 'This key has no value' }).waitFor();
  expect(await textsOf('pick/list')).toEqual([]);
  expect(tab.errors).toEqual([]);
});

test('a merge keeps the metadata and expiry, and a write that arrives in the meantime survives', async () => {
  const described = { contentType: 'text/plain', metadata: { owner: 'ann' } };
  const seconds = Math.floor(Date.now() / 1000) + 86_400;
  const context = await createSiblings('cart', ['milk\neggs', 'milk\nbread'], described, seconds);
  await using tab = await open('key', { key: 'cart' });
  const { page } = tab;
  await page.getByRole('link', { name: 'Resolve the conflict' }).click();
  expect(await page.getByLabel('Merged value').inputValue()).toBe('milk\neggs\nbread');
  expect(await tab.violations()).toEqual([]);
  await page.getByLabel('Merged value').fill('milk\neggs\nrye bread');
  await n1.keyValue.put({
    key: { key: Buffer.from('cart') },
    value: { ...described, data: Buffer.from('milk\ntea') },
    causality: { $case: 'context', value: context },
    expiry: { $case: 'expireTime', value: { seconds: seconds - 60 } },
    options: all,
  });
  await click(page, 'Review the merge');
  await click(page, 'Store the merge');
  await page.getByText('another write arrived in the meantime').waitFor();
  expect(await textsOf('cart')).toEqual(['milk\neggs\nrye bread', 'milk\ntea']);

  await click(page, 'Review the merge');
  await click(page, 'Store the merge');
  await page.getByText('the conflict is resolved').waitFor();
  expect(await textsOf('cart')).toEqual(['milk\ntea\neggs\nrye bread']);
  expect(await versionsOf('cart')).toMatchObject([{ body: { value: described }, expireTime: { seconds } }]);

  // The Key page remembers the first two siblings, which no replica stores anymore.
  await page.getByRole('link', { name: 'Show the versions' }).click();
  await page.getByText('Read the graph as text').click();
  await page.getByText(/\(milk tea eggs rye bread\) is a current version/).waitFor();
  await page.getByText(/n\d:\d+:\d+ \(milk bread\) was superseded by n\d/).waitFor();
  expect(tab.errors).toEqual([]);
});

test('merges JSON by field, requires a decision on a conflict, and shows what each sibling loses', async () => {
  await createSiblings('json/cart', [
    '{"id":9007199254740993,"items":["eggs"],"note":"ring"}',
    '{"id":9007199254740993,"items":["bread"],"note":"$& knock"}',
  ]);
  await using tab = await open('conflicts', { prefix: 'json/', key: 'json/cart' });
  const { page } = tab;
  expect(await page.getByLabel('Merged value').inputValue()).toContain('<<<<<<< [1] note');
  expect(await page.getByRole('button', { name: 'Review the merge' }).isDisabled()).toBe(true);
  expect(await tab.violations()).toEqual([]);
  await page
    .getByRole('button', { name: /^Use sibling . for note/ })
    .last()
    .click();
  await click(page, 'Review the merge');
  const dialog = page.getByRole('dialog');
  expect(await dialog.locator('pre').textContent()).toMatch(/"eggs",\s+"bread"/);
  const losses = await dialog.getByRole('listitem').allInnerTexts();
  expect(losses.map((text) => text.replace(/^Sibling . /, '')).sort()).toEqual([
    'loses nothing.',
    'loses:\nnote: "ring"',
  ]);
  expect(await tab.violations()).toEqual([]);
  await click(dialog, 'Store the merge');
  await page.getByText('the conflict is resolved').waitFor();
  expect(await textsOf('json/cart')).toEqual([
    '{"id":9007199254740993,"items":["eggs","bread"],"note":"$& knock"}',
  ]);
  expect(tab.errors).toEqual([]);
});

test('asks before a link, a new scan or a new read discards an edited merge', async () => {
  await createSiblings('unsaved', ['a', 'b']);
  await using tab = await open('conflicts', { prefix: 'unsaved', key: 'unsaved' });
  const { page } = tab;
  await page.getByLabel('Merged value').fill('my work');
  const leave = (): Promise<void> => page.getByRole('link', { name: 'Nodes' }).click();
  for (const action of [leave, () => click(page, 'Scan'), () => click(page, 'Read again')]) {
    await respondToPrompt(page, 'dismiss', action);
    expect(await page.getByLabel('Merged value').inputValue()).toBe('my work');
  }
  await respondToPrompt(page, 'accept', leave);
  await page.getByRole('heading', { name: 'Nodes', level: 1 }).waitFor();
  expect(tab.errors).toEqual([]);
});

test('a scan stops at 200 keys, and resumes without repeating any', async () => {
  const keys = Array.from({ length: 205 }, (_, index) => `many/${index}`);
  for (let at = 0; at < keys.length; at += 20) {
    await Promise.all(keys.slice(at, at + 20).map((key) => createSiblings(key, ['a', 'b'])));
  }
  await using tab = await open('conflicts', { prefix: 'many/' });
  await tab.page.getByText(/scanned, 200 keys found/).waitFor();
  await click(tab.page, 'Resume');
  await tab.page.getByText('The scan is complete').waitFor();
  expect((await region(tab.page, 'Keys with siblings').getByRole('link').allTextContents()).sort()).toEqual(
    keys.sort(),
  );

  // This route never responds, so the scan is still running when the user stops it.
  await tab.page.route('**/Scan', () => {});
  // Firefox reports no event for an intercepted request that fails, so the page watches its own call.
  await tab.page.evaluate(`{
    const send = fetch;
    window.fetch = (url, options) => {
      const response = send(url, options);
      if (String(url).endsWith('/Scan')) window.isScanAborted = response.catch(() => options.signal.aborted);
      return response;
    };
    undefined;
  }`);
  const requested = tab.page.waitForRequest('**/Scan');
  await click(tab.page, 'Scan');
  await requested;
  await click(tab.page, 'Stop');
  expect(await tab.page.evaluate('isScanAborted')).toBe(true);
  await tab.page.getByRole('button', { name: 'Resume' }).waitFor();
  expect(tab.errors).toEqual([]);
});

test('keys, values and metadata that contain markup stay text', async () => {
  const key = '<img src=x id=injected>/../?a=%41&b#c';
  const texts = ['<script id="injected">alert(1)</script>', '<svg id="injected" onload="alert(2)"/>'];
  await createSiblings(key, texts, {
    contentType: 'text/html',
    metadata: { '<b id=injected>': '<i id=injected>' },
  });
  await using tab = await open('conflicts', { prefix: '<img' });
  const { page } = tab;
  const expectText = async (scope: Locator): Promise<void> => {
    for (const text of texts) await scope.getByText(text).first().waitFor();
    expect(await page.locator('#injected').count()).toBe(0);
  };
  await page.getByRole('link', { name: key }).click();
  await page.getByRole('heading', { name: key }).waitFor();
  await expectText(region(page, 'Differences'));
  await click(page, 'Review the merge');
  await expectText(page.getByRole('dialog'));
  await click(page, 'Cancel');
  await page.getByRole('link', { name: 'Show the versions' }).click();
  await expectText(region(page, 'Version graph'));
  await expectText(region(page, 'Replica n2'));
  expect(await page.getByRole('textbox', { name: 'Key' }).inputValue()).toBe(key);
  expect(tab.errors).toEqual([]);
});

test('shows a stale replica until a read at ALL repairs it', async () => {
  const n3 = cluster.nodes[2] as RealNode;
  const context = await createSiblings('drink', []);
  await using tab = await open('key', {});
  const { page } = tab;
  await page.getByRole('navigation', { name: 'Sample keys' }).waitFor();
  await page.getByRole('textbox', { name: 'Key' }).fill('drink');
  await page.keyboard.press('Enter');
  await page.getByText('All 3 replicas agree.').waitFor();
  const replica = region(page, 'Replica n3');
  await n3.kill('SIGTERM');
  await replica.getByText('Unreachable').waitFor();
  const key = { key: Buffer.from('drink') };
  await n1.keyValue.put({
    key,
    value: { data: Buffer.from('coffee') },
    causality: { $case: 'context', value: context },
  });
  n3.start();
  await cluster.ready();
  await replica.getByText('Stale', { exact: true }).waitFor();
  await replica.getByText('first', { exact: true }).waitFor();
  expect(await tab.violations()).toEqual([]);
  await page.getByText('To repair the key, read it at ALL.').waitFor();
  await click(page, 'Read at ALL');
  await page.getByText('started a read repair').waitFor();
  await replica.getByText('Up to date').waitFor();
  await replica.getByText('coffee', { exact: true }).waitFor();
  expect(tab.errors).toEqual([]);
});

test('a merge of siblings that have expired is rejected', async () => {
  await using tab = await open('conflicts', { key: 'expiring', prefix: 'expiring' });
  const { page } = tab;
  await page.getByRole('heading', { name: 'This key has no value' }).waitFor();
  await createSiblings('expiring', ['a', 'b'], {}, Math.ceil(Date.now() / 1000) + 5);
  await page.getByRole('button', { name: 'Read again' }).dispatchEvent('click');
  await click(page.getByRole('region', { name: /^Sibling 1/ }), /^Keep/);
  await until(async () => (await textsOf('expiring')).length === 0);
  await click(page.getByRole('dialog'), /^Keep/);
  await page.getByRole('alert').getByText('The key has expired').waitFor();
});

test('a scan with a prefix says that it skips key groups, and a scan without one finds their conflicts', async () => {
  await kindred('bucket create rooms');
  const key = { bucket: 'rooms', group: Buffer.from('grp'), groupKey: Buffer.from('a') };
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
  for (const text of ['x', 'y'])
    await n1.keyValue.put({ key, value: { data: Buffer.from(text) }, causality, options: all });
  await using tab = await open('conflicts', { bucket: 'rooms', prefix: 'grp/' });
  const { page } = tab;
  await page.getByText('A scan with a prefix skips key groups.').waitFor();
  await page.getByRole('heading', { name: 'No conflicts outside of key groups' }).waitFor();
  await page.getByLabel('Prefix').fill('');
  await click(page, 'Scan');
  await page.getByRole('link', { name: 'grp › a' }).waitFor();
});

test('the advice for a stale replica repairs it in a linearizable bucket', async () => {
  const n3 = cluster.nodes[2] as RealNode;
  await kindred('bucket create ordered --set conflict_policy=linearizable');
  await n3.kill('SIGTERM');
  await kindred('put --bucket ordered seat ann');
  n3.start();
  await cluster.ready();
  await using tab = await open('key', { bucket: 'ordered', key: 'seat' });
  const advice = await tab.page.getByText('n3 is out of date').textContent();
  expect(advice).toContain('run "kindred repair ordered"');
  await kindred('repair ordered');
  await tab.page.getByText('All 3 replicas agree.').waitFor();
});

// This test must be the last, because it turns on access control.
test('an identity that may only inspect sees the versions without their values', async () => {
  await createSiblings('private', ['secret one', 'secret two']);
  await kindred('access role watcher --allow inspect:default');
  await kindred('access identity watcher --role watcher');
  await kindred('access identity ops --role admin');
  const [token, admin] = [await kindred('token create watcher'), await kindred('token create ops')];
  const environment = { KINDRED_TOKEN: admin };
  await until(
    async () =>
      (await runCommandLine(`127.0.0.1:${n1.ports.client}`, ['access', 'mode', 'enforce'], { environment }))
        .code === 0,
  );
  await using tab = await open('key', { key: 'private' });
  const { page } = tab;
  await page.getByLabel(/token/i).fill(token);
  await page.keyboard.press('Enter');
  await page.getByText("you don't have the read permission").waitFor();
  expect(await region(page, 'Replica n1').getByText('Hidden value').count()).toBe(2);
  expect(await page.content()).not.toContain('secret');
  expect(await page.getByRole('button', { name: 'Read at ALL' }).count()).toBe(0);
  expect(tab.errors).toEqual([]);
});

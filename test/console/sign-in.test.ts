/**
 * Signing in to a cluster that enforces permissions.
 *
 * @module-tag slow
 */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createClient, Metadata } from 'nice-grpc';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type NewToken, newToken } from '../../src/cli/new-token.ts';
import {
  type AccessChange,
  AccessMode,
  AccessServiceDefinition,
  Verb,
} from '../../src/gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../../src/gen/kindred/v1/cluster.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { consoleFlags, isFirefox, launchBrowser, openTab } from './browser.ts';

type Change = NonNullable<AccessChange['change']>;

const directory = mkdtempSync(join(tmpdir(), 'kindred-sign-in-'));
const auditLog = join(directory, 'audit.log');
const [admin, shop, revoked] = [newToken(), newToken(), newToken()];
let cluster: RealCluster;
let node: RealNode;
let browser: Browser;
let base: string;

async function changeAccess(changes: readonly Change[], token?: NewToken): Promise<void> {
  const metadata = new Metadata(token === undefined ? {} : { authorization: `Bearer ${token.text}` });
  const access = createClient(AccessServiceDefinition, node.channel);
  await access.changeAccess({ changes: changes.map((change) => ({ change })) }, { metadata });
}

function tokenFor(identity: string, { id, hash }: NewToken): Change {
  return { $case: 'token', value: { id, identity, hash, createTime: undefined, expireTime: undefined } };
}

beforeAll(async () => {
  const flags = [...consoleFlags, ...quickFlags, '--set', `access.audit_log=${auditLog}`];
  [cluster, browser] = await Promise.all([RealCluster.start({ nodes: 1, flags }), launchBrowser()]);
  node = cluster.nodes[0] as RealNode;
  base = `http://127.0.0.1:${node.ports.http}/console`;
  await createClient(ClusterServiceDefinition, node.channel).createBucket({ name: 'store' });
  for (const key of ['carts/ann', 'prices/tea', 'secrets/key']) {
    await node.keyValue.put({
      key: { bucket: 'store', key: Buffer.from(key) },
      value: { data: Buffer.from('1') },
    });
  }
  const grants = [
    { verbs: [Verb.VERB_READ, Verb.VERB_WRITE], bucket: 'store', keyPrefix: Buffer.from('carts/') },
    { verbs: [Verb.VERB_READ], bucket: 'store', keyPrefix: Buffer.from('prices/') },
  ];
  await changeAccess([
    { $case: 'role', value: { name: 'shop', grants } },
    { $case: 'identity', value: { name: 'shop', roles: ['shop'], certificates: [], quota: undefined } },
    { $case: 'identity', value: { name: 'ops', roles: ['admin'], certificates: [], quota: undefined } },
    tokenFor('ops', admin),
    tokenFor('shop', shop),
    tokenFor('shop', revoked),
  ]);
  await changeAccess([{ $case: 'mode', value: AccessMode.ACCESS_MODE_ENFORCE }], admin);
});
afterAll(async () => {
  await browser?.close();
  await cluster?.[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true, force: true });
});

async function signIn(page: Page, token: string): Promise<void> {
  await page.getByLabel('Access token').fill(token);
  await page.getByRole('button', { name: 'Sign in' }).click();
}

test('an identity with limited permissions sees only what it may use', async () => {
  await using tab = await openTab(browser, `${base}/`);
  const { page } = tab;
  const urls: string[] = [];
  page.on('request', (request) => urls.push(request.url()));
  await signIn(page, 'password');
  await page.getByRole('alert').getByText('This is not a valid access token.').waitFor();
  await signIn(page, newToken().text);
  await page.getByRole('alert').filter({ hasNotText: 'This is not' }).waitFor();
  expect(await tab.violations()).toEqual([]);

  await signIn(page, shop.text);
  await page.getByRole('link', { name: 'carts/ann' }).click();
  expect(await page.getByRole('navigation').getByRole('link').allTextContents()).toEqual([
    'Data',
    'Key',
    'Conflicts',
  ]);
  expect(await page.getByLabel('Bucket').getByRole('option').allTextContents()).toEqual(['store']);
  expect(await page.getByLabel('Prefix').inputValue()).toBe('carts/');
  expect(await page.getByLabel('Group').count()).toBe(0);
  const detail = page.getByRole('region', { name: 'Selected key' });
  const controls = (): Promise<string[]> =>
    detail
      .getByRole('button')
      .or(detail.getByRole('link'))
      .filter({ hasNotText: /JSON|Text|Hex|Download/ })
      .allTextContents();
  await expect.poll(controls).toEqual(['Edit', 'Set TTL', 'Copy as']);
  await page.getByRole('button', { name: 'Copy as' }).click();
  expect(await page.getByText(/^curl -H/).textContent()).toContain('"Authorization: Bearer $KINDRED_TOKEN"');
  expect(await page.content()).not.toContain(shop.text);

  await page.goto(`${base}/data?bucket=store&key=prices/tea`);
  await page.getByRole('link', { name: 'prices/tea' }).waitFor();
  await expect.poll(controls).toEqual(['Copy as']);
  for (const path of ['data?prefix=secrets/', 'data?key=secrets/key', 'data?bucket=default', 'cluster']) {
    await page.goto(`${base}/${path}`);
    await page.getByRole('heading', { name: 'Permission denied' }).waitFor();
  }
  expect(await tab.violations()).toEqual([]);

  await page.getByRole('button', { name: 'Sign out' }).click();
  await page.getByLabel('Access token').waitFor();
  expect(await page.evaluate('sessionStorage.length')).toBe(0);

  // The log is written in order, so once it has this denial, it also has any earlier one.
  const metadata = new Metadata({ authorization: `Bearer ${shop.text}` });
  const marker = node.keyValue.get({ key: { bucket: 'marker', key: Buffer.from('k') } }, { metadata });
  await expect(marker).rejects.toThrow('read:marker');
  await expect.poll(() => readFileSync(auditLog, 'utf8')).toContain('read:marker');
  const audit = readFileSync(auditLog, 'utf8');
  expect(audit.split('\n').filter((line) => line.includes('"refused"'))).toHaveLength(1);
  expect([...urls, audit, node.log].filter((text) => text.includes(shop.text))).toEqual([]);
  expect(tab.errors).toEqual([]);
});

test('a revoked token leads back to the form', async () => {
  await using tab = await openTab(browser, `${base}/data`);
  const { page } = tab;
  await signIn(page, revoked.text);
  await page.getByText('Live', { exact: true }).waitFor();
  await changeAccess([{ $case: 'revokeToken', value: revoked.id }], admin);
  // Make a request instead of waiting for the next poll, unless that poll has already shown the form.
  await page.evaluate(`document.querySelector('[aria-label="Reload the keys"]')?.click()`);
  await page.getByLabel('Access token').waitFor();
  await page.getByRole('alert').getByText(/token/).waitFor();
  expect(await page.getByText('carts/ann').count()).toBe(0);
  expect(tab.errors).toEqual([]);
});

// Only Chromium's own protocol can follow a page that the cache restores.
test.skipIf(isFirefox)(
  'the Back button shows nothing after a sign-out, even while the node is unreachable',
  async () => {
    await using caching = await launchBrowser({ hasPageCache: true });
    await using tab = await openTab(caching, `${base}/data?bucket=store&key=carts/ann`);
    const { page } = tab;
    await signIn(page, shop.text);
    await page.getByRole('link', { name: 'carts/ann' }).waitFor();
    await page.evaluate(
      `addEventListener('pageshow', ({ persisted }) => { window.isRestored = persisted; })`,
    );
    await page.goto(`${base}/conflicts`);
    const tools = await page.context().newCDPSession(page);
    const evaluate = async (expression: string): Promise<unknown> =>
      (await tools.send('Runtime.evaluate', { expression })).result.value;
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByLabel('Access token').waitFor();
    // A frozen node accepts requests and never responds.
    node.signal('SIGSTOP');
    try {
      const { currentIndex, entries } = await tools.send('Page.getNavigationHistory');
      await evaluate(`history.go(${entries.findIndex(({ url }) => url.includes('/data?')) - currentIndex})`);
      await expect.poll(() => evaluate('window.isRestored')).toBe(true);
      const text = await evaluate('document.body.innerText');
      expect(text).not.toContain('carts/ann');
      expect(text).toContain('Access token');
    } finally {
      node.signal('SIGCONT');
    }
  },
);

/**
 * The console behind a real nginx that compresses responses and serves Kindred under a path prefix.
 *
 * @module-tag slow
 */

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { BlindWrite } from '../../src/gen/kindred/v1/types.ts';
import { freePortBase } from '../../tools/free-ports.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { Conversation } from '../support/docs/conversation.ts';
import { consoleFlags, launchBrowser, openTab } from './browser.ts';

let cluster: RealCluster;
let n1: RealNode;
let browser: Browser;
let nginx: Conversation;
let root: string;

beforeAll(async () => {
  cluster = await RealCluster.start({ flags: [...quickFlags, ...consoleFlags] });
  n1 = cluster.nodes[0] as RealNode;
  browser = await launchBrowser();
  const port = await freePortBase(1);
  root = `http://127.0.0.1:${port}/db/kindred`;
  const modules = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
  await writeFile(
    join(cluster.directory, 'nginx.conf'),
    `daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off; ${modules.map((name) => `${name}_temp_path ${name};`).join(' ')}
      gzip on; gzip_types *;
      server {
        listen 127.0.0.1:${port};
        location /db/kindred/ {
          proxy_pass http://127.0.0.1:${n1.ports.http}/;
          proxy_http_version 1.1;
          proxy_set_header Host $http_host;
        }
      }
    }`,
  );
  const args = ['-e', 'stderr', '-p', cluster.directory, '-c', 'nginx.conf'];
  nginx = new Conversation(process.env['NGINX'] ?? '/usr/sbin/nginx', args, {});
  await until(async () => (await fetch(`${root}/readyz`)).ok);
});

afterAll(async () => {
  await browser?.close();
  await nginx?.end('SIGTERM');
  await cluster?.[Symbol.asyncDispose]();
});

const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click();

function addSibling(key: string, text: string): Promise<unknown> {
  return n1.keyValue.put({
    key: { key: Buffer.from(key) },
    value: { data: Buffer.from(text) },
    causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING },
  });
}

test('uploads and downloads a value, and shows live changes in the tree', async () => {
  await using tab = await openTab(browser, `${root}/console/data/?prefix=files/a`);
  const { page } = tab;
  const buffer = Buffer.alloc(100_000, Uint8Array.of(0xff, 0, 13));
  await press(page, 'New key');
  await page.locator('input[type=file]').setInputFiles({ name: 'a', mimeType: 'image/png', buffer });
  await page.getByText('too large to edit as hex').waitFor();
  await press(page, 'Create');
  const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Download')]);
  expect((await readFile(await download.path())).equals(buffer)).toBe(true);
  await addSibling('files/another', 'text');
  await page.getByRole('link', { name: 'files/another' }).waitFor();
  await press(page, 'Copy as');
  await page.getByText(`${root}/v1/buckets/default/keys/files`).waitFor();
  expect(tab.errors).toEqual([]);
});

test('merges siblings', async () => {
  for (const item of ['eggs', 'bread']) await addSibling('cart', `{"${item}":1}`);
  await using tab = await openTab(browser, `${root}/console/conflicts?key=cart`);
  await press(tab.page, 'Review the merge');
  await press(tab.page, 'Store the merge');
  await tab.page.getByText('the conflict is resolved').waitFor();
  expect(await (await fetch(`${root}/v1/buckets/default/keys/cart`)).json()).toEqual({ eggs: 1, bread: 1 });
  expect(tab.errors).toEqual([]);
});

test('reports the death of the serving node, dims the figures, links to the others and recovers', async () => {
  await using tab = await openTab(browser, `${root}/`);
  const { page } = tab;
  await page.getByText('3 of 3').waitFor();
  expect([page.url(), tab.errors]).toEqual([`${root}/console/overview`, []]);
  const color = (): Promise<string> =>
    page.evaluate(`getComputedStyle(document.querySelector('.overview-numbers dd')).color`);
  const fresh = await color();

  await n1.kill('SIGKILL');
  const notice = page.getByRole('alert').filter({ hasText: 'this console (n1) is not responding' });
  await notice.waitFor();
  expect(await color()).not.toBe(fresh);
  expect(await notice.getByRole('link').allTextContents()).toEqual(['n2', 'n3']);
  expect(await tab.violations()).toEqual([]);
  const link = await notice.getByRole('link', { name: 'n2' }).getAttribute('href');
  await using other = await openTab(browser, String(link));
  await other.page.getByText('n1 is down, but every key still has enough replicas.').waitFor();

  n1.start();
  await notice.waitFor({ state: 'detached' });
  await expect.poll(color).toBe(fresh);
});

/**
 * Takes screenshots of the web console on a real `kindred dev` cluster. It requires Chromium.
 *
 *   npm run screenshots                  regenerates the images in docs/images
 *   npm run screenshots -- --all FOLDER  saves every page in both themes at 1,280 and 390 pixels
 */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type { Page } from 'playwright-core';
import { launchBrowser, openTab } from '../test/console/browser.ts';
import { PlaygroundCluster } from '../test/support/clusters/playground-cluster.ts';
import { buildConsole } from './build-console.ts';
import { root } from './command.ts';

const { all } = parseArgs({ options: { all: { type: 'string' } } }).values;

/** The images that the docs show, by page. */
const published: Readonly<Record<string, readonly ('light' | 'dark')[]>> = {
  overview: ['light', 'dark'],
  key: ['light'],
  playground: ['light'],
};

await buildConsole();
const cluster = await PlaygroundCluster.start();
try {
  await using browser = await launchBrowser();
  const { page, errors } = await openTab(browser, `${cluster.url}/console/overview`, {
    deviceScaleFactor: 1.5,
  });
  await writeSampleData();
  await showHealthyCluster(page);
  await showConflict(page);
  await showFailure(page);
  if (errors.length > 0) throw new Error(`the browser logged errors:\n${errors.join('\n')}`);
} finally {
  await cluster.stop();
}

async function writeSampleData(): Promise<void> {
  await cluster.type('bucket create sessions --set conflict_policy=last-write-wins', /sessions/);
  await cluster.type('bucket create locks --set conflict_policy=linearizable', /locks/);
  const products = ['apples', 'bread', 'cheese', 'coffee', 'eggs', 'honey', 'milk', 'olives', 'rice', 'tea'];
  for (const [index, name] of products.entries()) {
    await put(0, `products/${name}`, {
      name,
      cents: 149 + 70 * index,
      stock: 40 - 3 * index,
      tags: ['grocery'],
    });
  }
}

async function showHealthyCluster(page: Page): Promise<void> {
  // The charts need some history.
  for (const rate of [60, 120, 200, 160, 100, 180]) {
    await cluster.act({ kind: 'load', rate });
    await sleep(10_000);
  }
  await capture(page, 'overview');
  await visit(page, 'nodes', 'Who sees whom');
  await capture(page, 'nodes');
  await visit(page, 'cluster', 'playground/load/');
  await capture(page, 'cluster');
  await cluster.act({ kind: 'load', rate: 0 });
  await visit(page, 'data?prefix=products/&key=products/coffee', 'grocery');
  await capture(page, 'data');
}

/** The Key page draws the superseded versions that it has seen, so it must be open during the writes. */
async function showConflict(page: Page): Promise<void> {
  const graph = page.getByRole('region', { name: 'Version graph' });
  const first = await put(0, 'shopping-list', 'milk');
  await visit(page, 'key?key=shopping-list', 'replicas agree');
  const second = await put(0, 'shopping-list', 'milk, tea', first);
  await graph.getByText('milk, tea', { exact: true }).waitFor();
  await put(1, 'shopping-list', 'milk, tea, eggs', second);
  await put(2, 'shopping-list', 'milk, tea, bread', second);
  await graph.getByText('milk, tea, bread', { exact: true }).waitFor();
  await capture(page, 'key');

  const cart = await put(0, 'carts/1042', {});
  await put(1, 'carts/1042', { items: ['milk', 'eggs'], delivery: 'Friday' }, cart);
  await put(2, 'carts/1042', { items: ['milk', 'bread'], delivery: 'Saturday' }, cart);
  await visit(page, 'conflicts?key=carts/1042', 'Differences');
  await capture(page, 'conflicts');
}

async function showFailure(page: Page): Promise<void> {
  await visit(page, 'playground', 'nodes are running');
  await cluster.act({ kind: 'load', rate: 10 });
  await cluster.act({ kind: 'kill', node: 'n3' });
  await page
    .getByText(/marked n3 as failed/)
    .first()
    .waitFor();
  await page
    .getByText(/stored \d+ hints for n3/)
    .first()
    .waitFor();
  await capture(page, 'playground');
}

/** Writes a key through the node with the given index, and returns the context. */
async function put(node: number, key: string, value: string | object, context?: string): Promise<string> {
  const isText = typeof value === 'string';
  const url = `http://127.0.0.1:${cluster.portBase + 200 + node}/v1/buckets/default/keys/${key}?level=all`;
  const response = await fetch(url, {
    method: 'PUT',
    headers: {
      'Content-Type': isText ? 'text/plain' : 'application/json',
      ...(context !== undefined && { 'Kindred-Context': context }),
    },
    body: isText ? value : JSON.stringify(value),
  });
  if (!response.ok) throw new Error(`cannot write ${key}: ${await response.text()}`);
  return response.headers.get('Kindred-Context') as string;
}

async function visit(page: Page, path: string, expectedText: string): Promise<void> {
  await page.goto(`${cluster.url}/console/${path}`);
  await page.getByText(expectedText).first().waitFor();
}

async function capture(page: Page, name: string): Promise<void> {
  for (const width of all === undefined ? [1280] : [390, 1280]) {
    for (const colorScheme of all === undefined ? (published[name] ?? []) : (['dark', 'light'] as const)) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 860 });
      // The charts redraw after a change of size or theme.
      await sleep(500);
      const path =
        all === undefined
          ? join(root, `docs/images/${name}-${colorScheme}.png`)
          : join(all, `${name}-${colorScheme}-${width}.png`);
      await page.screenshot({ path, fullPage: all !== undefined });
    }
  }
}

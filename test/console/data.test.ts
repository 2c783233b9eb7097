/**
 * The Data page, in Chromium against a real node.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { createClient } from 'nice-grpc';
import type { Browser, Locator, Page, Route } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { ClusterServiceDefinition } from '../../src/gen/kindred/v1/cluster.ts';
import { OperationServiceDefinition, StartDeleteRequest } from '../../src/gen/kindred/v1/operation.ts';
import type { Key } from '../../src/gen/kindred/v1/types.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import {
  consoleFlags,
  downloadOf,
  isFirefox,
  launchBrowser,
  openTab,
  respondToPrompt,
  type Tab,
} from './browser.ts';

let cluster: RealCluster;
let node: RealNode;
let browser: Browser;
let tab: Tab;
let page: Page;
let origin: string;

beforeAll(async () => {
  const flags = [...consoleFlags, ...quickFlags];
  [cluster, browser] = await Promise.all([RealCluster.start({ nodes: 1, flags }), launchBrowser()]);
  node = cluster.nodes[0] as RealNode;
  origin = `http://127.0.0.1:${node.ports.http}`;
  const buckets = createClient(ClusterServiceDefinition, node.channel);
  await buckets.createBucket({ name: 'seats', settings: { conflict_policy: 'linearizable' } });
  await buckets.createBucket({
    name: 'cache',
    settings: { conflict_policy: 'last-write-wins', ttl_ms: '86400000' },
  });
  await buckets.createBucket({ name: 'tree' });
  tab = await openTab(browser, 'about:blank');
  page = tab.page;
});
afterEach(() => expect(tab.errors.splice(0)).toEqual([]));
afterAll(async () => {
  await browser?.close();
  await cluster?.[Symbol.asyncDispose]();
});

const url = (key: string, bucket = 'default'): string =>
  `${origin}/v1/buckets/${bucket}/keys/${encodeURIComponent(key)}`;
const read = async (key: string, bucket?: string): Promise<string> => (await fetch(url(key, bucket))).text();
const button = (name: string): Locator => page.getByRole('button', { name, exact: true });
const field = (name: string): Locator => page.getByRole('dialog').getByLabel(name, { exact: true });
const list = (): Locator => page.getByRole('region', { name: 'Keys', exact: true });
const lines = (): Promise<string[]> => list().locator('li code').allTextContents();
const alert = (text: string): Promise<void> => page.getByRole('alert').getByText(text).waitFor();
const detail = (): Locator => page.getByRole('region', { name: 'Selected key' });

async function write(target: string, body: string, init: RequestInit = {}): Promise<void> {
  const response = await fetch(target, { method: 'PUT', body, ...init });
  expect(response.ok, await response.text()).toBe(true);
}

async function putEmpty(keys: readonly Partial<Key>[]): Promise<void> {
  const mutations = keys.map((key) => ({ op: { $case: 'put', value: { key, value: {} } } as const }));
  for await (const { status } of node.keyValue.batchWrite({ mutations })) expect(status).toBeUndefined();
}

const numbered = (prefix: string, length: number, bucket = ''): Partial<Key>[] =>
  Array.from({ length }, (_, index) => ({ bucket, key: Buffer.from(`${prefix}${index}`) }));

async function open(query: Record<string, string>): Promise<void> {
  await page.goto(`${origin}/console/data?${new URLSearchParams(query)}`);
  await list().getByText('Live', { exact: true }).waitFor();
}

async function submit(action: string): Promise<void> {
  await page.getByRole('dialog').getByRole('button', { name: action, exact: true }).click();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

/** Holds back the page's next call of a method. */
async function holdNext(method: string): Promise<{ readonly held: Promise<Route> }> {
  const { promise, resolve } = Promise.withResolvers<Route>();
  await page.route(`**/${method}`, resolve, { times: 1 });
  return { held: promise };
}

/** Fails a call without saying whether it was applied. */
function failCall(route: Route): Promise<void> {
  const headers = { 'content-type': 'application/grpc-web', 'grpc-status': '14', 'grpc-message': 'lost' };
  return route.fulfill({ headers });
}

test('the first page load transfers less than 300 KB and contacts no other host', async () => {
  await using fresh = await openTab(browser, 'about:blank');
  const origins = new Set<string>();
  fresh.page.on('request', (request) => origins.add(new URL(request.url()).origin));
  await fresh.page.goto(`${origin}/console/`);
  await fresh.page.getByRole('heading', { name: 'Overview', level: 1 }).waitFor();
  const transferred = await fresh.page.evaluate<number>(`document.fonts.ready.then(() =>
    performance.getEntries().reduce((sum, entry) => sum + (entry.transferSize ?? 0), 0))`);
  expect(transferred).toBeGreaterThan(100_000);
  expect(transferred).toBeLessThan(300_000);
  expect([...origins]).toEqual([origin]);
  expect(fresh.errors).toEqual([]);
});

test('loads more keys on request, filters by prefix and lists a group in order', async () => {
  await putEmpty([
    ...Array.from({ length: 600 }, (_, index) => ({ key: Buffer.from(`page/${index}`) })),
    ...['b', 'c', 'a'].map((name) => ({ group: Buffer.from('chat/1'), groupKey: Buffer.from(name) })),
  ]);
  await open({ prefix: 'page/' });
  await list().getByRole('heading', { name: '500 keys loaded' }).waitFor();
  expect((await lines()).slice(0, 4)).toEqual(['page/0', 'page/1', 'page/10', 'page/100']);
  await list()
    .locator('.data-rows')
    .evaluate((rows) => rows.scrollTo(0, 1e6));
  await button('Load more').click();
  await list().getByRole('heading', { name: '600 keys', exact: true }).waitFor();
  await Promise.all([page.waitForResponse('**/Scan'), button('Reload the keys').click()]);
  expect(await list().getByRole('heading').textContent()).toBe('600 keys');
  expect(await list().getByRole('link').count()).toBeLessThan(50);

  await page.getByLabel('Prefix').fill('page/24');
  await list().getByRole('heading', { name: '11 keys', exact: true }).waitFor();
  expect(new URL(page.url()).searchParams.get('prefix')).toBe('page/24');

  await open({ group: 'chat/1' });
  await expect.poll(() => list().getByRole('link').allTextContents()).toEqual(['a', 'b', 'c']);
  await list().getByRole('link').first().focus();
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  await detail().getByText('The value is empty.').waitFor();
  expect(new URL(page.url()).search).toBe('?bucket=default&group=chat%2F1&key=b');
});

test('lists one level of the tree at a time, with any delimiter', async () => {
  const keys = ['tree/a:1', 'tree/a:2', 'tree/b/x', 'tree/b/y', 'tree/c/z', 'tree/d'];
  for (const key of keys) await write(url(key), 'v');
  await open({ prefix: 'tree', key: 'tree/b/y' });
  await expect.poll(lines).toEqual(['tree/', 'a:1', 'a:2', 'b/', 'x', 'y', 'c/', 'd']);
  await button('b/').click();
  await expect.poll(lines).not.toContain('x');
  for (const key of ['ArrowDown', 'ArrowRight']) await page.keyboard.press(key);
  await expect.poll(lines).toEqual(['tree/', 'a:1', 'a:2', 'b/', 'c/', 'z', 'd']);
  await list().getByRole('link', { name: 'z', exact: true }).click();
  await detail().getByRole('heading', { name: 'tree/c/z' }).waitFor();
  expect(await tab.violations()).toEqual([]);
  await button('List').click();
  await expect.poll(lines).toEqual(keys);
  await button('Tree').click();
  await list().getByRole('link', { name: 'Show only tree/b/' }).click();
  await expect.poll(lines).toEqual(['tree/b/x', 'tree/b/y']);
  await open({ prefix: 'tree/a' });
  await page.getByLabel('Delimiter').fill(':');
  await expect.poll(lines).toEqual(['tree/a:', '1', '2']);
});

test('the first view has every top folder and key group, and follows changes to them', async () => {
  const small = ['a/1', 'm/1', 'z/1'].map((key) => ({ bucket: 'tree', key: Buffer.from(key) }));
  const grouped = { bucket: 'tree', group: Buffer.from('room'), groupKey: Buffer.from('x/1') };
  await putEmpty([...numbered('big/', 900, 'tree'), ...small, grouped]);
  await open({ bucket: 'tree' });
  await expect.poll(lines).toEqual(['a/', 'big/', 'm/', 'z/', 'room ›']);
  await write(url('m/1', 'tree'), '', { method: 'DELETE' });
  await write(url('n/1', 'tree'), 'v');
  await button('room › Key group').click();
  await list().getByRole('link', { name: '1', exact: true }).click();
  await detail().getByText('The value is empty.').waitFor();
  await expect.poll(lines).toEqual(['a/', 'big/', 'n/', 'z/', 'room ›', 'x/', '1']);
});

test('uploads and downloads a binary value of the maximum size, without a text area', async () => {
  const buffer = Buffer.alloc(2 ** 20, Uint8Array.of(0xff, 0, 13, 10, 7));
  const file = { name: 'logo.png', mimeType: 'image/png', buffer };
  const input = page.locator('input[type=file]');
  await open({ prefix: 'files/logo.png' });
  await button('New key').click();
  // The browser sends this event when the user dismisses the file chooser.
  await input.dispatchEvent('cancel');
  expect(await page.getByRole('dialog').count()).toBe(1);
  const [chooser] = await Promise.all([page.waitForEvent('filechooser'), button('Upload a file').click()]);
  await chooser.setFiles({ ...file, buffer: Buffer.alloc(buffer.length + 1) });
  await page.getByRole('alert').getByText('at most 1 MiB').waitFor();
  // Under Playwright, Firefox doesn't report a second file chooser for the same input.
  await input.setInputFiles(file);
  await page.getByText('too large to edit as hex').waitFor();
  expect(await tab.violations()).toEqual([]);
  await submit('Create');
  await detail().getByText('image/png · 1 MiB').waitFor();

  await button('Edit').click();
  await field('Content type').fill('image/apng');
  expect(await page.locator('textarea').count()).toBe(0);
  await submit('Save');
  await detail().getByText('image/apng').waitFor();
  const { name, content } = await downloadOf(page, () => button('Download').click());
  expect([name, content.equals(buffer)]).toEqual(['files_logo.png', true]);
});

test('deletes by prefix after a count and a confirmation, and only within the chosen group', async () => {
  for (const key of ['old/1', 'old/2', 'older']) await write(url(key), 'v');
  await node.keyValue.put({ key: { group: Buffer.from('g'), groupKey: Buffer.from('old/3') }, value: {} });
  for (const [group, count] of [
    ['g', '1 key'],
    ['', '2 keys'],
  ] as const) {
    await open({ prefix: 'old/', group });
    await button('Delete by prefix').click();
    await field('To confirm, type the prefix').fill('old');
    expect(await button(`Delete ${count}`).isDisabled()).toBe(true);
    await field('To confirm, type the prefix').fill('old/');
    if (group === '') expect(await tab.violations()).toEqual([]);
    await button(`Delete ${count}`).click();
    await page.getByText(`Kindred has deleted ${count}.`).waitFor();
    await submit('Close');
    await list().getByText('No keys found').waitFor();
  }
  expect(await read('older')).toBe('v');
  await page.getByLabel('Prefix').fill('');
  await button('Delete by prefix').waitFor({ state: 'detached' });
});

test('stops a running deletion', async () => {
  await putEmpty(numbered('slow/', 300));
  await open({ prefix: 'slow/' });
  await button('Delete by prefix').click();
  await field('To confirm, type the prefix').fill('slow/');
  const { held } = await holdNext('StartDelete');
  await button('Delete 300 keys').click();
  // At this rate, the deletion outlasts the test.
  const slow = StartDeleteRequest.create({ range: { prefix: Buffer.from('slow/') }, keysPerSecondMax: 1 });
  const message = StartDeleteRequest.encode(slow).finish();
  await (await held).continue({ postData: Buffer.of(0, 0, 0, 0, message.length, ...message) });
  await button('Stop deleting').click();
  await page.getByRole('heading', { name: 'The deletion was stopped' }).waitFor();
  await submit('Close');
});

test('creates, edits and deletes a key, and keeps its content type, metadata and TTL', async () => {
  await open({ prefix: 'users/' });
  await button('New key').click();
  await field('Key').fill('users/ann');
  await button('JSON').click();
  await field('Value').fill('{"id":');
  await page.getByText('This is not valid JSON').waitFor();
  expect(await button('Create').isDisabled()).toBe(true);
  await field('Value').fill('{"id":12345678901234567891}');
  await field('Content type').fill('application/json');
  await button('Add metadata').click();
  await field('Metadata name 1').fill('owner');
  await field('Metadata value 1').fill('ann');
  await field('TTL').fill('3h');
  expect(await tab.violations()).toEqual([]);
  await submit('Create');
  await detail().getByText('"id": 12345678901234567891').waitFor();
  await list().getByRole('link', { name: 'users/ann 3 h left' }).waitFor();
  expect(await tab.violations()).toEqual([]);

  const attributes = async (): Promise<unknown> => {
    const { headers } = await fetch(url('users/ann'), { method: 'HEAD' });
    return ['content-type', 'kindred-metadata', 'kindred-expires'].map((name) => headers.get(name));
  };
  const before = await attributes();
  expect(before).toEqual(['application/json', 'owner=ann', expect.any(String)]);
  await button('Edit').click();
  await field('Value').fill('{"id":2}');
  await submit('Save');
  await detail().getByText('"id": 2').waitFor();
  expect(await attributes()).toEqual(before);

  await button('New key').click();
  await field('Key').fill('users/ann');
  await button('Create').click();
  await page.getByRole('alert').getByText('already exists').waitFor();
  await button('Cancel').click();
  expect(await read('users/ann')).toBe('{"id":2}');

  await button('Set TTL').click();
  await field('TTL').fill('');
  expect(await tab.violations()).toEqual([]);
  await submit('Save');
  await detail().getByText('Never expires').waitFor();

  await button('Delete').click();
  expect(await tab.violations()).toEqual([]);
  await submit('Delete');
  await list().getByText('No keys found').waitFor();
  expect((await fetch(url('users/ann'))).status).toBe(404);
});

test('shows live changes, keeps the draft, and saves a stale edit as a sibling', async () => {
  await open({ prefix: 'live/' });
  await write(url('live/note'), 'one\r\ntwo');
  await list().getByRole('link', { name: 'live/note' }).click();
  await button('Edit').click();
  await field('Value').fill('one\nmine');
  await write(url('live/note'), 'theirs');
  await page.getByText('This key changed after you started editing.').waitFor();
  expect(await field('Value').inputValue()).toBe('one\nmine');
  expect(await tab.violations()).toEqual([]);
  await submit('Save');
  await list().getByText('2 siblings').waitFor();
  const { versions } = JSON.parse(await read('live/note')) as { versions: { value: string }[] };
  expect(versions.map(({ value }) => value).sort()).toEqual(['one\r\nmine', 'theirs']);
  const links = ['Compare them on the Conflicts page.', 'Inspect replicas'];
  expect(
    await Promise.all(links.map((name) => page.getByRole('link', { name }).getAttribute('href'))),
  ).toEqual([
    '/console/conflicts?bucket=default&key=live%2Fnote',
    '/console/key?bucket=default&key=live%2Fnote',
  ]);
});

test('Escape keeps a changed draft, and a dialog stays open until its write has an outcome', async () => {
  await write(url('draft'), 'stored');
  await open({ key: 'draft', prefix: 'draft' });
  await button('Edit').click();
  await field('Value').press('Escape');
  await page.getByRole('dialog').waitFor({ state: 'detached' });

  await button('Edit').click();
  await field('Value').fill('changed');
  // Chromium ignores a page's attempt to cancel a repeated Escape.
  for (let count = 0; count < 3; count++) await page.keyboard.press('Escape');
  await page.getByRole('dialog').getByText('You have unsaved changes.').waitFor();
  expect(await field('Value').inputValue()).toBe('changed');

  const { held } = await holdNext('Put');
  await button('Save').click();
  await expect.poll(() => button('Cancel').isDisabled()).toBe(true);
  await page.keyboard.press('Escape');
  await failCall(await held);
  await page.getByRole('dialog').getByText('The change may have been applied.').waitFor();
  await submit('Save');
  expect(await read('draft')).toBe('changed');
});

test('asks before the Back button or a reload discards a draft', async () => {
  await write(url('unsaved'), 'stored');
  await open({ prefix: 'unsaved' });
  await list().getByRole('link', { name: 'unsaved' }).click();
  await button('Edit').click();
  await field('Value').fill('my work');
  for (const script of ['history.back()', 'location.reload()']) {
    await respondToPrompt(page, 'dismiss', () => page.evaluate(script));
    expect(await field('Value').inputValue()).toBe('my work');
    expect(await page.evaluate('location.search')).toContain('key=unsaved');
  }
  await respondToPrompt(page, 'accept', () => page.evaluate('history.back()'));
  await page.getByRole('heading', { name: 'Select a key' }).waitFor();
});

test('keys that differ only in spaces look different in the list and in a confirmation', async () => {
  for (const key of ['sp a', 'sp  a', 'sp a ']) await write(url(key), 'v');
  await open({ prefix: 'sp ', key: 'sp a ' });
  await expect
    .poll(async () => (await list().getByRole('link').allInnerTexts()).sort())
    .toEqual(['sp a', 'sp a\\x20', 'sp\\x20\\x20a']);
  expect(await list().locator('[aria-current]').textContent()).toBe('sp a\\x20');
  await button('Delete').click();
  await page.getByRole('dialog').getByText('sp a\\x20').waitFor();
  await submit('Delete');
  expect([(await fetch(url('sp a '))).status, await read('sp a')]).toEqual([404, 'v']);
});

test('a deletion reports a later write that wins over it', async () => {
  await write(url('raced', 'cache'), 'seen');
  await open({ bucket: 'cache', key: 'raced', prefix: 'raced' });
  await button('Delete').click();
  await write(url('raced', 'cache'), 'later');
  await submit('Delete');
  const result = page.getByText(/survived the deletion|deletion was applied/);
  expect(await result.textContent()).toContain('A concurrent write survived the deletion.');
  expect(await read('raced', 'cache')).toBe('later');
  await detail().getByText('later', { exact: true }).waitFor();
  await button('Delete').click();
  await submit('Delete');
  await page.getByText('The deletion was applied.').waitFor();
});

test("a value that replaces a deleted key gets the bucket's default TTL", async () => {
  await write(url('gone', 'cache'), 'stored');
  await open({ bucket: 'cache', key: 'gone', prefix: 'gone' });
  await button('Edit').click();
  await write(url('gone', 'cache'), '', { method: 'DELETE' });
  await button('Replace this change when I save').click();
  await submit('Save');
  const { headers } = await fetch(url('gone', 'cache'), { method: 'HEAD' });
  expect(headers.get('kindred-expires')).toEqual(expect.any(String));
});

test('reports a failed increment even if a later one has succeeded', async () => {
  await write(url('clicks'), '{"count":41}', { method: 'PATCH' });
  await open({ key: 'clicks', prefix: 'clicks' });
  const { held } = await holdNext('Update');
  await button('Increment the counter').click();
  const first = await held;
  await button('Increment the counter').click();
  await detail().getByText('42', { exact: true }).waitFor();
  await failCall(first);
  await detail().getByText('The change may have been applied.').waitFor();
});

test('a view that loads only once recovers from an unavailable node', async () => {
  // The Data page polls with the same method.
  await page.goto('about:blank');
  const { held } = await holdNext('Get');
  await page.goto(`${origin}/console/conflicts?key=missing`);
  await failCall(await held);
  await page.getByRole('heading', { name: 'This key has no value' }).waitFor();
});

test('closes the watch while the tab is hidden, and catches up afterward', async () => {
  const setHidden = (hidden: boolean): Promise<unknown> =>
    page.evaluate(`Object.defineProperty(document, 'hidden', { value: ${hidden}, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'))`);
  await open({ prefix: 'hidden/' });
  const closed = page.waitForEvent('requestfailed', (request) => request.url().endsWith('/Watch'));
  await setHidden(true);
  await closed;
  await write(url('hidden/a'), 'a');
  await setHidden(false);
  await list().getByRole('link', { name: 'hidden/a' }).waitFor();
});

test('a linearizable bucket rejects a stale edit until the user accepts the newer version', async () => {
  await write(url('12a', 'seats'), 'ann');
  await open({ bucket: 'seats', key: '12a' });
  await button('Edit').click();
  await field('Value').fill('carla');
  await write(url('12a', 'seats'), 'ben');
  await button('Replace this change when I save').waitFor();
  await button('Save').click();
  await page.getByRole('alert').getByText('Nothing was changed.').waitFor();
  expect(await read('12a', 'seats')).toBe('ben');
  await button('Replace this change when I save').click();
  await submit('Save');
  expect(await read('12a', 'seats')).toBe('carla');
});

test.for(['seats', 'cache'])(
  'creates a key in %s, shortens its TTL, edits it and deletes it',
  async (bucket) => {
    await open({ bucket, prefix: 'short' });
    await button('New key').click();
    await field('TTL').fill('9h');
    await submit('Create');
    await button('Set TTL').click();
    await field('TTL').fill('3h');
    await submit('Save');
    await detail().getByText('3 h left').waitFor();
    await button('Edit').click();
    await field('Value').fill('edited');
    await submit('Save');
    await detail().locator('pre').getByText('edited').waitFor();
    expect(await detail().getByText('3 h left').count()).toBe(1);
    await button('Delete').click();
    await submit('Delete');
    expect((await fetch(url('short', bucket))).status).toBe(404);
  },
);

test('changes counters, flags, sets and fields', async () => {
  const fields = {
    views: { count: 41 },
    open: { flag: true },
    tags: { set: { add: ['old'] } },
    x: { count: 1 },
  };
  await write(url('stats'), JSON.stringify({ fields }), { method: 'PATCH' });
  await open({ key: 'stats', prefix: 'stats' });
  await button('Increment views').click();
  await detail().getByText('42', { exact: true }).waitFor();
  await button('Disable open').click();
  await button('Enable open').waitFor();
  expect(await tab.violations()).toEqual([]);
  await button('Add a member to tags').click();
  await field('Member to add').fill('new');
  await submit('Apply');
  await button('Remove the member old').click();
  await submit('Remove');
  await button('Remove the field x').click();
  await submit('Remove');
  await button('Add a field').click();
  await field('Type').selectOption('Register');
  await field('Field name').fill('title');
  await field('New value').fill('News');
  expect(await tab.violations()).toEqual([]);
  await submit('Apply');
  expect(JSON.parse(await read('stats'))).toEqual({
    fields: {
      views: { count: '42' },
      open: { flag: false },
      tags: { set: ['new'] },
      title: { assign: 'News' },
    },
  });
});

test('markup in keys, values, content types and metadata stays text', async () => {
  const markup = '<svg id="planted" onload="window.ran=1"><script>window.ran=1</script></svg>';
  const value = { data: Buffer.from(markup), contentType: markup, metadata: { [markup]: markup } };
  await node.keyValue.put({ key: { key: Buffer.from(markup) }, value });
  await open({ prefix: '<', view: 'list' });
  await list().getByRole('link', { name: markup }).click();
  // The markup appears as the key, the content type, the value, and the name and value of the metadata.
  await expect.poll(() => detail().getByText(markup).count()).toBe(5);
  await button('Edit').click();
  expect(await field('Value').inputValue()).toBe(markup);
  expect(await page.evaluate(`[window.ran, document.getElementById('planted')]`)).toEqual([undefined, null]);
});

test.for([
  ['text/html', '<p>stored</p><script>window.ran=1</script>'],
  ['image/svg+xml', '<svg xmlns="http://www.w3.org/2000/svg"><script>window.ran=1</script></svg>'],
] as const)('the browser does not run the script in a stored %s value', async ([type, body]) => {
  await write(url(type), body, { headers: { 'content-type': type } });
  await using stored = await openTab(browser, url(type));
  const state = await stored.page.evaluate('[document.contentType, window.ran, window.origin]');
  expect(state).toEqual([type, undefined, 'null']);
  // Chromium reports the blocked script, and may look for an icon.
  expect(stored.errors.filter((error) => !/Blocked script execution|favicon/.test(error))).toEqual([]);
});

test('the copied curl command reads a key with quotes, dots and percent signs', async () => {
  const key = `odd/../it's "$PATH" %41?#é`;
  await write(url(key), 'found it');
  // Firefox has no such permissions, and a script can't read its clipboard.
  if (!isFirefox) await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await open({ key });
  await detail().getByText('found it').waitFor();
  await button('Copy as').click();
  await button('Copy').click();
  await button('Copied').waitFor();
  expect(await tab.violations()).toEqual([]);
  const command = await page.evaluate<string>(
    isFirefox ? `document.querySelector('dialog pre').textContent` : 'navigator.clipboard.readText()',
  );
  const { stdout } = await promisify(execFile)('sh', ['-c', command], { env: { PATH: process.env['PATH'] } });
  expect(stdout).toBe('found it');
});

test('an edit of a key that has expired is rejected, and the text stays', async () => {
  await write(`${url('fleeting')}?ttl=1h`, 'old');
  await open({ key: 'fleeting', prefix: 'fleeting' });
  await button('Edit').click();
  await field('Value').fill('my work');
  await node.keyValue.touch({
    key: { key: Buffer.from('fleeting') },
    expiry: { $case: 'ttl', value: { nanos: 1e6 } },
  });
  await expect.poll(async () => (await fetch(url('fleeting'))).status).toBe(404);
  await button('Save').click();
  await alert('The key has expired or was deleted');
  expect(await field('Value').inputValue()).toBe('my work');
  await button('Replace this change when I save').click();
  await submit('Save');
  expect(await read('fleeting')).toBe('my work');
});

test.for([
  ['Counter', '0', 'already reads as 0'],
  ['Flag', 'false', 'already reads as false'],
] as const)('says why a new %s of %s is not stored', async ([type, text, reason]) => {
  await open({ prefix: 'neutral' });
  await button('New key').click();
  await button('CRDT').click();
  await field('Type').selectOption({ label: type });
  await (type === 'Flag' ? field('State').selectOption(text) : field('Amount to add').fill(text));
  await button('Create').click();
  await alert(reason);
  await submit('Cancel');
});

test('says that a two-phase set rejects a removed member', async () => {
  const changes = [{ add: [Buffer.from('a'), Buffer.from('b')] }, { remove: [Buffer.from('a')] }].map(
    (value) => ({ change: { $case: 'onceSet', value } }) as const,
  );
  await node.keyValue.update({ key: { key: Buffer.from('once') }, changes });
  await open({ key: 'once', prefix: 'once' });
  await button('Add a member to the two-phase set').click();
  await field('Member to add').fill('a');
  await button('Apply').click();
  await alert("doesn't accept it again");
  await submit('Cancel');
});

test('the list is empty after the deletion of a prefix with more keys than a page', async () => {
  await putEmpty(numbered('many/', 501));
  await open({ prefix: 'many/' });
  await list()
    .getByRole('heading', { name: /keys loaded/ })
    .waitFor();
  // At this rate, the page follows each deletion instead of reloading the list.
  const deletion = { range: { prefix: Buffer.from('many/') }, keysPerSecondMax: 200 };
  await createClient(OperationServiceDefinition, node.channel).startDelete(deletion);
  await list().getByText('No keys found').waitFor();
});

test('the notice of a deletion disappears when the key is created again', async () => {
  await write(url('again'), 'first');
  await open({ key: 'again', prefix: 'again' });
  await button('Delete').click();
  await submit('Delete');
  await detail().getByText('The deletion was applied.').waitFor();
  await write(url('again'), 'second');
  await detail().getByText('second', { exact: true }).waitFor();
  expect(await detail().getByText('The deletion was applied.').count()).toBe(0);
});

test('two submissions in one instant send one write', async () => {
  await write(url('total'), '{"count":1}', { method: 'PATCH' });
  await open({ key: 'total', prefix: 'total' });
  await button('Change the counter').click();
  await field('Amount to add').fill('100');
  let updates = 0;
  page.on('request', (request) => {
    if (request.url().endsWith('/Update')) updates++;
  });
  await page.evaluate(`for (const _ of [1, 2]) document.querySelector('dialog [type=submit]').click()`);
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  expect([updates, await read('total')]).toEqual([1, expect.stringContaining('101')]);
});

test('the TTL dialog starts with the time left, and Enter keeps the expiration time', async () => {
  await write(`${url('lease')}?ttl=2h`, 'v');
  await open({ key: 'lease', prefix: 'lease' });
  await button('Set TTL').click();
  expect(await field('TTL').inputValue()).toMatch(/^(2h|1h5\dm)/);
  expect(await button('Save').isDisabled()).toBe(true);
  await submit('Cancel');
});

test('the TTL field rejects a duration of more than 100 years', async () => {
  await open({ prefix: 'forever' });
  await button('New key').click();
  await field('TTL').fill('999999999999d');
  expect(await button('Create').isDisabled()).toBe(true);
  await page.getByText('up to 100 years').waitFor();
  await submit('Cancel');
});

test('the content type follows the JSON editor', async () => {
  await open({ prefix: 'typed' });
  await button('New key').click();
  await button('JSON').click();
  expect(await field('Content type').inputValue()).toBe('application/json');
  await button('Text').click();
  expect(await field('Content type').inputValue()).toBe('');
  await submit('Cancel');
});

test('the content type of an earlier value does not outlive an upload', async () => {
  await write(url('picture'), 'v', { headers: { 'content-type': 'image/png' } });
  await open({ key: 'picture', prefix: 'picture' });
  await button('Edit').click();
  // Playwright would give the file a type.
  await page.evaluate(`{
    const [input, chosen] = [document.querySelector('input[type=file]'), new DataTransfer()];
    chosen.items.add(new File(['notes'], 'notes'));
    Object.assign(input, { files: chosen.files }).dispatchEvent(new Event('change', { bubbles: true }));
  }`);
  await expect.poll(() => field('Value').inputValue()).toBe('notes');
  expect(await field('Content type').inputValue()).toBe('');
  await submit('Cancel');
});

test.for(['siblings', 'linearizable'])(
  'shows the history in a %s bucket, compares entries, reverts a deletion and purges',
  async (policy) => {
    const bucket = `history-${policy}`;
    const rows = page.getByRole('region', { name: 'Table of writes' }).locator('tbody tr');
    const values = (): Promise<string[]> => rows.locator('.key-history-value').allTextContents();
    const difference = (): Promise<string[]> => page.locator('.key-diff div').allTextContents();
    await page.goto(`${origin}/console/cluster`);
    await button('Create a bucket').click();
    await field('Name').fill(bucket);
    await page.getByRole('radio', { name: new RegExp(`^${policy}`) }).check();
    await field('History (writes per key)').fill('10');
    await field('History age').fill('2d');
    await submit('Create');
    await button(`Change ${bucket}`).click();
    expect(await field('History age').inputValue()).toBe('2d');
    await submit('Cancel');

    for (const text of ['one', 'two', 'three']) await write(url('flag', bucket), text);
    await open({ bucket, key: 'flag' });
    await button('Delete').click();
    await submit('Delete');
    await detail().getByRole('link', { name: 'History' }).click();
    await expect.poll(values).toEqual(['Deleted', 'three', 'two', 'one']);
    expect(await difference()).toEqual(['-three']);
    await rows
      .nth(1)
      .getByLabel(/^Compare to/)
      .check();
    await rows
      .nth(3)
      .getByLabel(/^Compare from/)
      .check();
    await expect.poll(difference).toEqual(['-one', '+three']);
    if (policy === 'siblings') expect(await tab.violations()).toEqual([]);
    await rows.nth(2).getByRole('button', { name: 'Revert to this' }).click();
    await submit('Revert');
    await page.getByText('The earlier value was restored.').waitFor();
    expect(await read('flag', bucket)).toBe('two');

    await rows.last().getByRole('button', { name: 'Revert to this' }).click();
    await write(url('flag', bucket), 'unseen');
    await button('Revert').click();
    await alert('The key has changed since you opened this dialog');
    await submit('Cancel');
    expect(await read('flag', bucket)).toBe('unseen');

    await open({ bucket, key: 'flag' });
    await button('Delete').click();
    await page.getByLabel('Also purge the history').check();
    await submit('Delete and purge');
    await detail().getByRole('link', { name: 'History' }).click();
    await page.getByText('Earlier writes were purged.').waitFor();
    expect((await values()).filter((value) => value !== 'Deleted')).toEqual([]);
  },
);

test('the deletion of a CRDT promises no undo, even in a bucket with a history', async () => {
  const buckets = createClient(ClusterServiceDefinition, node.channel);
  await buckets.createBucket({ name: 'tallies', settings: { history: '10' } });
  await write(url('visits', 'tallies'), '{"count":1}', { method: 'PATCH' });
  await open({ bucket: 'tallies', key: 'visits' });
  await button('Delete').click();
  expect(await page.getByRole('dialog').textContent()).toContain("You can't undo this.");
  await submit('Cancel');
});

test('the bucket dialog explains its limits in its own terms', async () => {
  await page.goto(`${origin}/console/cluster`);
  await button('Create a bucket').click();
  await field('Name').fill('limited');
  await field('Maximum siblings').fill('10');
  await page.getByText('The sibling warning threshold is 25').waitFor();
  expect(await button('Create').isDisabled()).toBe(true);
  await submit('Cancel');
});

test("the bucket dialog says that a linearizable bucket's replication factor is permanent", async () => {
  await page.goto(`${origin}/console/cluster`);
  await button('Create a bucket').click();
  await page.getByRole('radio', { name: /^linearizable/ }).check();
  await page.getByText("it can't be changed later").waitFor();
  await submit('Cancel');
});

test('the bucket dialog says that its bucket was deleted', async () => {
  const buckets = createClient(ClusterServiceDefinition, node.channel);
  await buckets.createBucket({ name: 'doomed' });
  await page.goto(`${origin}/console/cluster`);
  await button('Change doomed').click();
  await field('Default TTL').fill('1h');
  await buckets.deleteBucket({ name: 'doomed' });
  await button('Save').click();
  await alert('It may have been deleted.');
  await submit('Cancel');
});

test('a bucket that is created again does not show the old key count', async () => {
  const buckets = createClient(ClusterServiceDefinition, node.channel);
  const count = page
    .getByRole('row', { name: /^reborn/ })
    .getByRole('cell')
    .first();
  await buckets.createBucket({ name: 'reborn' });
  await putEmpty(numbered('k', 7, 'reborn'));
  await page.goto(`${origin}/console/cluster`);
  await until(async () => {
    await button('Count again').click();
    return (await count.textContent()) === '7';
  });
  await buckets.deleteBucket({ name: 'reborn' });
  await until(async () => (await buckets.getClusterStatus({})).status?.droppedBuckets.length === 0);
  await buckets.createBucket({ name: 'reborn' });
  await count.getByText('0', { exact: true }).waitFor();
});

/** Runs examples/shop against three nodes, and kills one of them while shoppers check out. */

import { get, type IncomingMessage } from 'node:http';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test } from 'vitest';
import { Client, Value } from '../../clients/typescript/src/index.ts';
import shopManifest from '../../examples/shop/package.json' with { type: 'json' };
import { quickFlags, RealCluster, until } from '../support/clusters/real-cluster.ts';
import { Conversation } from '../support/docs/conversation.ts';

/** The shop starts with this much tea. */
const tea = 20;

interface Account {
  readonly shopper: string;
  readonly cart: readonly string[];
  readonly purchases: readonly string[];
}

/** A browser with its own cookie. Like the shop's page, it retries a request that the shop couldn't confirm. */
class Browser {
  shop: string;
  #cookie = '';

  constructor(shop: string) {
    this.shop = shop;
  }

  async send(method: string, path: string): Promise<unknown> {
    let last = { status: 0, text: '' };
    await until(async () => {
      const response = await fetch(`${this.shop}/api/${path}`, { method, headers: { cookie: this.#cookie } });
      this.#cookie = response.headers.get('set-cookie')?.split(';')[0] ?? this.#cookie;
      last = { status: response.status, text: await response.text() };
      return last.status !== 503;
    }, 120_000);
    expect(last.status, last.text).toBe(200);
    return JSON.parse(last.text);
  }

  async account(): Promise<Account> {
    return (await this.send('GET', 'me')) as Account;
  }
}

/** Starts the shop as `npm start` does, and returns its URL. */
async function startShop(endpoints: readonly string[]): Promise<{ url: string; stop(): Promise<void> }> {
  const [, condition = '', script] = shopManifest.scripts.start.split(' ');
  const environment = { KINDRED_ENDPOINT: `kindred://${endpoints}`, PORT: '0', SESSION_SECRET: 'secret' };
  // The shop exits if its setup times out, which can happen on a busy machine.
  for (let attempt = 1; ; attempt++) {
    const shop = new Conversation(process.execPath, [condition, `examples/shop/${script}`], environment);
    onTestFinished(() => shop.end('SIGKILL'));
    try {
      const before = await shop.until((line) => line.startsWith('The shop is open'), 0);
      return { url: shop.lines[before.length]?.split(' ').at(-1) as string, stop: () => shop.end('SIGKILL') };
    } catch (error) {
      if (attempt === 3 || !String(error).includes('KindredError')) throw error;
    }
  }
}

/** Returns a list that receives a product's quantity from each event of the feed. */
async function follow(shop: string, product: string): Promise<readonly number[]> {
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    get(`${shop}/feed`, resolve).on('error', reject),
  );
  const lines = createInterface({ input: response });
  const quantities: number[] = [];
  lines.on('line', (line) => {
    if (line.includes(`"${product}"`)) quantities.push(JSON.parse(line.slice('data: '.length)).left);
  });
  // The stream breaks when the test kills the shop.
  lines.on('error', () => lines.close());
  return quantities;
}

test('the shop keeps its sessions, carts, stock and feed when a node is killed', {
  tags: 'slow',
}, async () => {
  await using cluster = await RealCluster.start({ flags: quickFlags });
  const endpoints = cluster.nodes.map(({ ports }) => `127.0.0.1:${ports.client}`);
  const client = new Client(endpoints.slice(1), { timeoutMs: 60_000, attempts: 20 });
  onTestFinished(() => client.close());
  const shop = await startShop(endpoints);
  expect(await (await fetch(shop.url)).text()).toContain('Kindred shop');
  expect((await fetch(`${shop.url}/api/cart/gold/1`, { method: 'PUT' })).status).toBe(404);
  const feed = await follow(shop.url, 'tea');
  const coffeeFeed = await follow(shop.url, 'coffee');
  await expect.poll(() => feed[0]).toBe(tea);

  // Each shopper wants three teas, which is more than the shop has.
  const wanted = ['tea/1', 'tea/2', 'tea/3'];
  const browsers = Array.from({ length: 8 }, () => new Browser(shop.url));
  const shoppers = await Promise.all(
    browsers.map(async (browser) => {
      const { shopper } = await browser.account();
      await browser.send('PUT', 'cart/cocoa/1');
      const additions = wanted.map((item) => browser.send('PUT', `cart/${item}`));
      await Promise.all([...additions, browser.send('DELETE', 'cart/cocoa/1')]);
      expect((await browser.account()).cart).toEqual(wanted);
      return shopper;
    }),
  );
  expect(new Set(shoppers).size).toBe(browsers.length);

  // Every shopper double-clicks the checkout button. The node dies after the first sale.
  const checkouts = [...browsers, ...browsers].map((browser) => browser.send('POST', 'checkout'));
  const killed = expect
    .poll(() => feed.at(-1))
    .toBeLessThan(tea)
    .then(() => cluster.nodes[0]?.kill('SIGKILL'));
  await Promise.all([...checkouts, killed]);

  const accounts = await Promise.all(browsers.map((browser) => browser.account()));
  expect(accounts.map(({ shopper }) => shopper)).toEqual(shoppers);
  for (const { cart, purchases } of accounts) expect([...cart, ...purchases].sort()).toEqual(wanted);
  expect(accounts.flatMap(({ purchases }) => purchases)).toHaveLength(tea);
  await expect.poll(() => feed.at(-1)).toBe(0);
  expect(feed).toEqual(feed.toSorted((a, b) => b - a));

  // A delayed write of an old cart becomes a sibling, but doesn't bring back the item that was removed.
  const browser = new Browser(shop.url);
  const { shopper } = await browser.account();
  const cart = Value.json({ added: ['coffee/1'], removed: [] });
  await browser.send('PUT', 'cart/coffee/1');
  await browser.send('POST', 'checkout');
  await expect.poll(() => coffeeFeed.at(-1)).toBe(19);
  await client.put('shop-carts', shopper, cart, { blind: 'ADD_SIBLING' });
  expect(await browser.account()).toEqual({ shopper, cart: [], purchases: ['coffee/1'] });

  // If a sale is applied with an unknown outcome, the item stays in the cart. The next checkout must not sell it again.
  await client.put('shop-carts', shopper, cart, { blind: 'OVERWRITE' });
  expect((await browser.account()).cart).toEqual(['coffee/1']);
  expect(await browser.send('POST', 'checkout')).toEqual({ soldOut: [] });
  expect(await browser.account()).toEqual({ shopper, cart: [], purchases: ['coffee/1'] });

  // A restarted shop finds its data, even though the node is still down.
  await shop.stop();
  const restarted = await startShop(endpoints);
  browser.shop = restarted.url;
  expect(await browser.account()).toEqual({ shopper, cart: [], purchases: ['coffee/1'] });
  const feedAfter = await follow(restarted.url, 'tea');
  await expect.poll(() => feedAfter[0]).toBe(0);
});

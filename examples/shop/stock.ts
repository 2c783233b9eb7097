/** An order and the stock that it takes must change together, so both are in one linearizable bucket. */

import type { Client } from 'kindred-db-client';

/** The quantity of each product that the shop starts with. */
export const catalog: ReadonlyMap<string, number> = new Map([
  ['tea', 20],
  ['coffee', 20],
  ['cocoa', 5],
]);

export interface StockLevel {
  readonly product: string;
  readonly left: number;
  readonly sold: number;
}

/** Each product is a counter, and each shopper's orders are a key group. */
const bucket = 'shop-sales';

export class Stock {
  readonly #client: Client;

  private constructor(client: Client) {
    this.#client = client;
  }

  /** Adds the products that don't exist yet. Several processes can do this at the same time. */
  static async open(client: Client): Promise<Stock> {
    await client.ensureBucket(bucket, { conflictPolicy: 'LINEARIZABLE' });
    for (const [product, quantity] of catalog)
      await client.transaction(bucket).check(product, 'absent').add(product, quantity).commit();
    return new Stock(client);
  }

  /**
   * Sells an item, which is `PRODUCT/ID`. Returns false if the product is sold out. If the outcome is unknown, call this method
   * again: it finds the order if the first transaction was applied, and places the order otherwise.
   */
  async sell(shopper: string, item: string): Promise<boolean> {
    const product = item.slice(0, item.indexOf('/'));
    const { applied, failedCheck } = await this.#client
      .transaction(`${bucket}/${shopper}`)
      .check(item, 'absent')
      .put(item, new Date().toISOString())
      .within(bucket)
      .check(product, { atLeast: 1 })
      .add(product, -1)
      .commit();
    // If the first check failed, the order already exists.
    return applied || failedCheck === 0;
  }

  async purchases(shopper: string): Promise<string[]> {
    const items: string[] = [];
    for await (const { text } of this.#client.scan(`${bucket}/${shopper}`)) items.push(text);
    return items;
  }

  /** Yields the level of every product, and then each change. After a gap, it yields every product again. */
  async *watch(): AsyncGenerator<StockLevel> {
    for await (const event of this.#client.watch(bucket, { includeCurrent: true })) {
      if (event.kind !== 'change' || event.state.state !== 'merged') continue;
      const left = Number(event.state.merged.count);
      yield { product: event.text, left, sold: (catalog.get(event.text) ?? left) - left };
    }
  }
}

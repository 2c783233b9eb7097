/** Only one shopper can get the last item, so the stock is in a linearizable bucket, where `update` is a compare-and-set loop. */

import type { Bucket, BucketWatch, Client } from 'kindred-db-client';

/** The quantity of each product that the shop starts with. */
export const catalog: ReadonlyMap<string, number> = new Map([
  ['tea', 20],
  ['coffee', 20],
  ['cocoa', 5],
]);

/** One key holds a product's stock and its sales, so a single write both takes an item and records who bought it. */
export interface Shelf {
  readonly left: number;
  readonly sales: readonly { readonly shopper: string; readonly item: string }[];
}

export class Stock {
  readonly #shelves: Bucket<Shelf>;

  private constructor(shelves: Bucket<Shelf>) {
    this.#shelves = shelves;
  }

  /** Adds the products that don't exist yet. Several processes can do this at the same time. */
  static async open(client: Client): Promise<Stock> {
    await client.ensureBucket('shop-stock', { conflictPolicy: 'LINEARIZABLE' });
    const shelves = client.bucket<Shelf>('shop-stock');
    for (const [product, left] of catalog)
      await shelves.update(product, (shelf) => (shelf === undefined ? { left, sales: [] } : undefined));
    return new Stock(shelves);
  }

  /**
   * Sells an item, which is `PRODUCT/ID`. Returns false if the product is sold out. If the outcome is unknown, call this method
   * again: it finds the sale if the first write was applied, and makes the sale otherwise.
   */
  async sell(shopper: string, item: string): Promise<boolean> {
    const isSold = (shelf: Shelf | undefined): boolean => itemsOf(shelf, shopper).includes(item);
    const after = await this.#shelves.update(item.slice(0, item.indexOf('/')), (shelf) => {
      // Returning undefined leaves the key unchanged.
      if (shelf === undefined || shelf.left === 0 || isSold(shelf)) return undefined;
      return { left: shelf.left - 1, sales: [...shelf.sales, { shopper, item }] };
    });
    return isSold(after);
  }

  async purchases(shopper: string): Promise<string[]> {
    const shelves = await this.#shelves.getMany([...catalog.keys()]);
    return shelves.flatMap((shelf) => itemsOf(shelf, shopper));
  }

  /** Yields every shelf, and then each change. After a gap, it yields every shelf again. */
  watch(): BucketWatch<Shelf> {
    return this.#shelves.watch('', { includeCurrent: true });
  }
}

function itemsOf(shelf: Shelf | undefined, shopper: string): string[] {
  return shelf?.sales.filter((sale) => sale.shopper === shopper).map((sale) => sale.item) ?? [];
}

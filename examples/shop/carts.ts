/** Carts accept concurrent changes without coordination. Kindred keeps those changes as siblings, and `merge` combines them. */

import type { Bucket, Client } from 'kindred-db-client';

/**
 * A cart is a two-phase set of items. A union of the contents alone would bring back a removed item, so the cart also records its
 * removals. Each item has a unique ID, which lets a shopper add the same product again after removing it.
 */
interface Cart {
  readonly added: readonly string[];
  readonly removed: readonly string[];
}

const empty: Cart = { added: [], removed: [] };

function merge(carts: readonly Cart[]): Cart {
  return {
    added: [...new Set(carts.flatMap((cart) => cart.added))].sort(),
    removed: [...new Set(carts.flatMap((cart) => cart.removed))].sort(),
  };
}

function itemsOf({ added, removed }: Cart): string[] {
  const gone = new Set(removed);
  return added.filter((item) => !gone.has(item));
}

/** Every change is idempotent, so it is safe to retry after an unknown outcome. Each method returns the items in the cart. */
export class Carts {
  readonly #carts: Bucket<Cart>;

  private constructor(carts: Bucket<Cart>) {
    this.#carts = carts;
  }

  /** A cart expires `ttlMs` after its first change, which also discards its record of removals. */
  static async open(client: Client, ttlMs: number): Promise<Carts> {
    await client.ensureBucket('shop-carts', { conflictPolicy: 'SIBLINGS', defaultTtlMs: ttlMs });
    return new Carts(client.bucket<Cart>('shop-carts', { resolver: merge }));
  }

  async items(shopper: string): Promise<string[]> {
    return itemsOf((await this.#carts.get(shopper)) ?? empty);
  }

  add(shopper: string, item: string): Promise<string[]> {
    return this.#change(shopper, { added: [item], removed: [] });
  }

  remove(shopper: string, item: string): Promise<string[]> {
    return this.#change(shopper, { added: [], removed: [item] });
  }

  async #change(shopper: string, change: Cart): Promise<string[]> {
    return itemsOf(await this.#carts.update(shopper, (cart = empty) => merge([cart, change])));
  }
}

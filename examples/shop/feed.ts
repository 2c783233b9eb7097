/** Streams the stock to browsers as server-sent events. All visitors share one watch. */

import type { ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { KindredError } from 'kindred-db-client';
import type { Stock, StockLevel } from './stock.ts';

export class Feed {
  readonly #levels = new Map<string, StockLevel>();
  readonly #visitors = new Set<ServerResponse>();

  /** Runs until the process exits. A watch survives the loss of a node, and this loop restarts it after a longer outage. */
  async follow(stock: Stock): Promise<never> {
    for (;;) {
      try {
        for await (const level of stock.watch()) this.#publish(level);
      } catch (error) {
        if (!(error instanceof KindredError)) throw error;
        console.error(`The feed was interrupted: ${error.message}`);
      }
      await sleep(1000);
    }
  }

  /** Sends the current stock, and then every change. A browser that reconnects therefore catches up. */
  subscribe(visitor: ServerResponse): void {
    visitor.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' });
    visitor.flushHeaders();
    this.#visitors.add(visitor);
    visitor.once('close', () => this.#visitors.delete(visitor));
    for (const level of this.#levels.values()) send(visitor, level);
  }

  #publish(level: StockLevel): void {
    // A watch can repeat an older state when it moves to another replica. Sales only accumulate, so they show which is newer.
    if (level.sold < (this.#levels.get(level.product)?.sold ?? 0)) return;
    this.#levels.set(level.product, level);
    for (const visitor of this.#visitors) send(visitor, level);
  }
}

function send(visitor: ServerResponse, level: StockLevel): void {
  // Disconnect a browser that has stopped reading, instead of buffering for it without limit.
  if (!visitor.write(`data: ${JSON.stringify(level)}\n\n`)) visitor.destroy();
}

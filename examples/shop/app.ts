/** The shop's HTTP API. Every request is idempotent, so a browser can retry any request that fails. */

import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import express, { type ErrorRequestHandler, type Express, type Request } from 'express';
import session, { type SessionOptions } from 'express-session';
import { KindredError } from 'kindred-db-client';
import type { Carts } from './carts.ts';
import type { Feed } from './feed.ts';
import { catalog, type Stock } from './stock.ts';

declare module 'express-session' {
  interface SessionData {
    shopper: string;
  }
}

interface Shop {
  readonly carts: Carts;
  readonly stock: Stock;
  readonly feed: Feed;
  readonly sessions: SessionOptions;
}

export function createApp({ carts, stock, feed, sessions }: Shop): Express {
  const app = express();
  app.use(express.static(join(import.meta.dirname, 'public')));
  app.get('/feed', (_request, response) => feed.subscribe(response));
  app.use('/api', session(sessions), (request, _response, next) => {
    if (request.session.shopper !== undefined) return next();
    request.session.shopper = randomUUID();
    // Save the new session first, so that a failed save can't leave a cart without an owner.
    request.session.save(next);
  });

  app.get('/api/me', async (request, response) => {
    const shopper = shopperOf(request);
    const [cart, purchases] = await Promise.all([carts.items(shopper), stock.purchases(shopper)]);
    response.json({ shopper, cart, purchases });
  });

  // The browser chooses the item's ID, so that a retry doesn't add a second item.
  app
    .route('/api/cart/:product/:id')
    .all(({ params }, response, next) => {
      if (catalog.has(params.product) && /^[\w-]{1,64}$/.test(params.id)) next();
      else response.status(404).json({ error: 'There is no such item.' });
    })
    .put(async (request, response) => {
      response.json({ cart: await carts.add(shopperOf(request), itemOf(request.params)) });
    })
    .delete(async (request, response) => {
      response.json({ cart: await carts.remove(shopperOf(request), itemOf(request.params)) });
    });

  app.post('/api/checkout', async (request, response) => {
    const shopper = shopperOf(request);
    const soldOut: string[] = [];
    for (const item of await carts.items(shopper)) {
      // Sell first. If either step fails, the item stays in the cart, and the next checkout finishes the job.
      if (await stock.sell(shopper, item)) await carts.remove(shopper, item);
      else soldOut.push(item);
    }
    response.json({ soldOut });
  });

  app.use(reportOutage);
  return app;
}

function shopperOf({ session }: Pick<Request, 'session'>): string {
  return session.shopper as string;
}

function itemOf({ product, id }: { readonly product: string; readonly id: string }): string {
  return `${product}/${id}`;
}

/** A failed request may have been applied in part or in full, so the message doesn't claim that nothing happened. */
const reportOutage: ErrorRequestHandler = (error, request, response, next) => {
  if (!(error instanceof KindredError) || response.headersSent) return next(error);
  console.error(
    `${request.method} ${request.path} failed with the outcome ${error.outcome}: ${error.message}`,
  );
  response.status(503).json({ error: "We couldn't confirm your request. It is safe to try again." });
};

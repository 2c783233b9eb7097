import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { Client } from 'kindred-db-client';
import { KindredStore } from 'kindred-db-client/express-session';
import { createApp } from './app.ts';
import { Carts } from './carts.ts';
import { Feed } from './feed.ts';
import { Stock } from './stock.ts';

const { PORT = '3000', SESSION_SECRET } = process.env;
const visitMs = 24 * 60 * 60 * 1000;

const client = Client.fromEnv();
await client.ensureBucket('shop-sessions');
const carts = await Carts.open(client, visitMs);
const stock = await Stock.open(client);

const feed = new Feed();
void feed.follow(stock);

const app = createApp({
  carts,
  stock,
  feed,
  sessions: {
    store: new KindredStore({ client, bucket: 'shop-sessions' }),
    secret: SESSION_SECRET || randomUUID(),
    cookie: { maxAge: visitMs, sameSite: 'lax' },
    resave: false,
    saveUninitialized: false,
  },
});
const server = app.listen(Number(PORT), '127.0.0.1');
await once(server, 'listening');
console.log(`The shop is open at http://127.0.0.1:${(server.address() as AddressInfo).port}`);

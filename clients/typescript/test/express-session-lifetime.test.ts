/** @module-tag slow */

import { promisify } from 'node:util';
import type { SessionData } from 'express-session';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { KindredStore } from '../src/express-session.ts';
import { Client } from '../src/index.ts';
import type { TestServer } from '../src/test-server.ts';
import { startServer } from './support/test-server.ts';

const hourMs = 3_600_000;
let server: TestServer;
let sessions = 0;

beforeAll(async () => {
  server = await startServer();
  await server.client.ensureBucket('linearizable', { conflictPolicy: 'LINEARIZABLE' });
});

afterAll(() => server?.stop());

/** Stores a session that lasts for an hour. `load` returns a copy of it, like the one that a request gets. */
async function storedSession(bucket: string, client = server.client) {
  const store = new KindredStore({ client, bucket });
  const id = `id-${++sessions}`;
  const writes = { set: promisify(store.set.bind(store)), touch: promisify(store.touch.bind(store)) };
  await writes.set(id, { cookie: { originalMaxAge: hourMs, expires: new Date(Date.now() + hourMs) } });
  const load = async () => (await promisify(store.load.bind(store))(id)) as SessionData;
  return {
    load,
    write: (how: keyof typeof writes, session: SessionData) => writes[how](id, session),
    async remember(): Promise<void> {
      const session = await load();
      session.cookie.maxAge = 100 * hourMs;
      await writes.set(id, session);
    },
    hoursLeft: async () => ((await load())?.cookie.maxAge ?? 0) / hourMs,
  };
}

describe.each(['default', 'linearizable'])('in the bucket %s', (bucket) => {
  test.each([
    ['set', -1],
    ['set', 0.1],
    ['touch', -1],
    ['touch', 0.1],
  ] as const)(
    "a long request's %s doesn't shorten the session if its cookie has %d hours left",
    async (how, hours) => {
      const { load, write, hoursLeft } = await storedSession(bucket);
      const session = await load();
      // Time has passed, but the application hasn't changed the cookie's lifetime.
      session.cookie.maxAge = hours * hourMs;
      session.cookie.originalMaxAge = hourMs;
      await write(how, session);
      expect(await hoursLeft()).toBeCloseTo(1, 1);
    },
  );

  test.each(['set', 'touch'] as const)('a %s applies a shorter lifetime', async (how) => {
    const { load, write, hoursLeft } = await storedSession(bucket);
    for (const hours of [0.5, 0]) {
      const session = await load();
      session.cookie.maxAge = hours * hourMs;
      await write(how, session);
      expect(await hoursLeft()).toBeCloseTo(hours, 1);
    }
  });

  test('a touch keeps a lifetime that changes between its attempts', async () => {
    const { load, write, remember, hoursLeft } = await storedSession(bucket);
    const session = await load();
    await write('set', await load());
    const touch = server.client.touch.bind(server.client);
    using spy = vi.spyOn(server.client, 'touch');
    spy.mockImplementationOnce(touch).mockImplementationOnce(async (...args) => {
      await remember();
      return touch(...args);
    });
    session.cookie.maxAge = hourMs;
    await write('touch', session);
    expect(await hoursLeft()).toBeCloseTo(100, 1);
  });

  test("a session is read from a majority, whatever the client's defaults are", async () => {
    const client = new Client(server.endpoint, { read: { consistency: 'ONE' } });
    onTestFinished(() => client.close());
    const { load } = await storedSession(bucket, client);
    using get = vi.spyOn(client, 'get');
    await load();
    expect(get.mock.lastCall?.[2]?.fallback).toEqual([]);
    expect((await get.mock.results.at(-1)?.value)?.report.achieved).toMatch(/QUORUM|LINEARIZABLE/);
  });
});

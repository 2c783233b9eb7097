/** @module-tag slow */

import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import express from 'express';
import session, { type CookieOptions, type SessionData } from 'express-session';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { runOrThrow } from '../../../tools/command.ts';
import { KindredStore, type KindredStoreOptions } from '../src/express-session.ts';
import { ConflictError, KindredError, Value } from '../src/index.ts';
import { hashed } from '../src/session-names.ts';
import type { TestServer } from '../src/test-server.ts';
import { startServer } from './support/test-server.ts';

declare module 'express-session' {
  interface SessionData {
    user?: string;
    theme?: string;
  }
}

const hourMs = 3_600_000;
let server: TestServer;
let sites = 0;

beforeAll(async () => {
  server = await startServer();
  await server.client.ensureBucket('linearizable', { conflictPolicy: 'LINEARIZABLE' });
});

afterAll(() => server?.stop());

/** Starts an Express application with its own key prefix. `/slow` waits until the test releases it. */
async function startSite(options: Partial<KindredStoreOptions>, cookie: CookieOptions = { maxAge: hourMs }) {
  const prefix = `site-${++sites}/`;
  const store = new KindredStore({ client: server.client, prefix, ...options });
  const slow = { entered: Promise.withResolvers<void>(), released: Promise.withResolvers<void>() };
  const pause = (): Promise<void> => {
    slow.entered.resolve();
    return slow.released.promise;
  };
  const errors: unknown[] = [];
  const listener = express()
    .use(session({ store, cookie, secret: 'test', resave: false, saveUninitialized: false }))
    .use((request, _, next) => ('waits' in request.query ? pause().then(next) : next()))
    .get('/user', (request, response) => response.send(request.session.user ?? 'nobody'))
    .get('/id', (request, response) => response.send(request.sessionID))
    .get('/logout', (request, response) => request.session.destroy((error) => response.send(error ?? 'bye')))
    .get('/login/:user', (request, response) => {
      request.session.user = request.params.user;
      response.send('hello');
    })
    .get('/passport-logout', async (request, response) => {
      delete request.session.user;
      await promisify(request.session.save.bind(request.session))();
      request.session.regenerate((error) => response.send(error ?? 'bye'));
    })
    .get('/renew', async (request, response) => {
      const { user } = request.session;
      if (request.query['pause'] === 'before') await pause();
      if ('saves' in request.query) await promisify(request.session.save.bind(request.session))();
      await promisify(request.session.regenerate.bind(request.session))();
      if (request.query['pause'] === 'after') await pause();
      response.send(Object.assign(request.session, { user }).id);
    })
    .get('/remember/:hours', (request, response) => {
      request.session.user = 'remembered';
      request.session.cookie.maxAge = Number(request.params.hours) * hourMs;
      response.send('hello');
    })
    .get('/theme{/:theme}', (request, response) => {
      if (request.params.theme === undefined) delete request.session.theme;
      else request.session.theme = request.params.theme;
      response.send('done');
    })
    .get('/slow{/:user}', async (request, response) => {
      await pause();
      if (request.params.user !== undefined) request.session.user = request.params.user;
      response.send('done');
    })
    .get('/redirect', (request, response) => {
      request.session.user = 'redirected';
      response.redirect('/user');
    })
    .use((error: unknown, _request: unknown, _response: unknown, next: (error: unknown) => void) => {
      errors.push(error);
      next(error);
    })
    .listen(0, '127.0.0.1');
  await once(listener, 'listening');
  onTestFinished(() => listener[Symbol.asyncDispose]());
  const origin = `http://127.0.0.1:${(listener.address() as AddressInfo).port}`;
  /** Logs in, and returns a function that sends requests with the session's cookie. */
  const logIn = async (user: string): Promise<(path: string) => Promise<string>> => {
    const response = await fetch(`${origin}/login/${user}`);
    expect(await response.text()).toBe('hello');
    const headers = { cookie: response.headers.get('set-cookie')?.split(';')[0] ?? '' };
    return async (path) => (await fetch(origin + path, { headers })).text();
  };
  return {
    prefix,
    store,
    slow,
    origin,
    errors,
    logIn,
    visit: async (path: string, cookie: string) =>
      (await fetch(origin + path, { headers: { cookie } })).text(),
    get: promisify(store.get.bind(store)),
    set: promisify(store.set.bind(store)),
    all: promisify(store.all.bind(store)),
    length: promisify(store.length.bind(store)),
    clear: promisify(store.clear.bind(store)),
  };
}

function cookieOf(id: string): string {
  const signature = createHmac('sha256', 'test').update(id).digest('base64').replace(/=+$/, '');
  return `connect.sid=${encodeURIComponent(`s:${id}.${signature}`)}`;
}

function sessionData(user: string, expires?: Date): SessionData {
  return { user, cookie: { originalMaxAge: null, expires } };
}

describe.each(['default', 'linearizable'])('in the bucket %s', (bucket) => {
  test('keeps the sessions of two users apart until one logs out', async () => {
    const { logIn } = await startSite({ bucket });
    const [ann, ben] = [await logIn('ann'), await logIn('ben')];
    await ben('/login/benjamin');
    expect([await ann('/user'), await ben('/user')]).toEqual(['ann', 'benjamin']);
    expect(await ann('/logout')).toBe('bye');
    expect([await ann('/user'), await ben('/user')]).toEqual(['nobody', 'benjamin']);
  });

  test.each([
    ['touches', '/slow'],
    ['saves', '/slow/eve'],
  ])("a request that %s the session after a logout doesn't restore it", async (_, path) => {
    const { logIn, slow, length } = await startSite({ bucket });
    const ann = await logIn('ann');
    const request = ann(path);
    await slow.entered.promise;
    await ann('/logout');
    slow.released.resolve();
    await request;
    expect(await ann('/user')).toBe('nobody');
    expect(await length()).toBe(0);
  });

  describe.each(['/logout', '/passport-logout'])('%s ends a session that is regenerated', (logout) => {
    test.each([
      ['after the logout', '/renew?pause=before', logout],
      ['before the logout arrives', '/renew?pause=after', logout],
      ['after the logout has loaded it', `${logout}?waits`, '/renew'],
      ['after a save and the logout', '/renew?saves&pause=before', logout],
      ['after a save, before the logout arrives', '/renew?saves&pause=after', logout],
      ['after a save, when the logout has loaded it', `${logout}?waits`, '/renew?saves'],
    ])('%s', async (_, slowPath, path) => {
      const { logIn, slow, all } = await startSite({ bucket });
      const ann = await logIn('ann');
      const request = ann(slowPath);
      await slow.entered.promise;
      const response = await ann(path);
      slow.released.resolve();
      expect([await request, response]).toContain('bye');
      expect(Object.values((await all()) ?? {}).filter(({ user }) => user !== undefined)).toEqual([]);
    });

    test('twice, once on each side of the logout', async () => {
      const { logIn, slow, get } = await startSite({ bucket });
      const ann = await logIn('ann');
      const second = ann('/renew?pause=before');
      await slow.entered.promise;
      const first = await ann('/renew');
      await ann(logout);
      slow.released.resolve();
      expect([await get(first), await get(await second)]).toEqual([null, null]);
    });
  });

  test('two concurrent requests can regenerate a session, and its old ID has access to neither result', async () => {
    const { logIn, slow, get, length } = await startSite({ bucket });
    const ann = await logIn('ann');
    const second = ann('/renew?pause=before');
    await slow.entered.promise;
    const first = await ann('/renew');
    slow.released.resolve();
    const ids = [first, await second];
    expect([await ann('/user'), await length()]).toEqual(['nobody', 2]);
    await ann('/login/eve');
    for (const id of ids) expect((await get(id))?.user).toBe('ann');
  });

  test.each(['before', 'after'])(
    'a logout with a new ID ends a concurrent request that pauses %s it regenerates the old one',
    async (pause) => {
      const { logIn, slow, get, store } = await startSite({ bucket });
      const ann = await logIn('ann');
      const slower = ann('/renew?pause=before');
      await slow.entered.promise;
      const first = await ann('/renew');
      if (pause === 'after') await Promise.all([slow.released.resolve(), slower]);
      await promisify(store.destroy.bind(store))(first);
      slow.released.resolve();
      expect(await get(await slower)).toBeNull();
    },
  );

  test.each(['/renew', '/renew?saves'])(
    'after %s, the first ID can log out for as long as a successor lives',
    async (path) => {
      const { logIn, get, visit } = await startSite({ bucket });
      const ann = await logIn('ann');
      const second = await ann(path);
      const third = await visit(path, cookieOf(second));
      await visit('/remember/1000', cookieOf(third));
      await server.advanceClock(900 * hourMs);
      expect([await ann('/user'), (await get(third))?.user]).toEqual(['nobody', 'remembered']);
      await ann('/logout');
      expect(await get(third)).toBeNull();
    },
  );

  test('a touch renews the links only if the session would outlive them', async () => {
    const { logIn, get, store, prefix, visit } = await startSite({ bucket });
    const ann = await logIn('ann');
    const id = await ann('/renew');
    using reads = vi.spyOn(server.client, 'get');
    using updates = vi.spyOn(server.client, 'update');
    await visit('/user', cookieOf(id));
    expect([reads.mock.calls.map(([, key]) => key), updates.mock.calls]).toEqual([[prefix + hashed(id)], []]);
    const touch = () =>
      promisify(store.touch.bind(store))(id, sessionData('ann', new Date(Date.now() + 1_000 * hourMs)));
    await touch();
    updates.mockClear();
    await touch();
    expect(updates).not.toHaveBeenCalled();
    await server.advanceClock(900 * hourMs);
    expect(await get(id)).not.toBeNull();
    await ann('/logout');
    expect(await get(id)).toBeNull();
  });

  test('writes no ID to a key or a value, and a key gives no access', async () => {
    const { logIn, get, all, store, visit, length } = await startSite({ bucket });
    const written: string[] = [];
    const update = server.client.update.bind(server.client);
    using _ = vi.spyOn(server.client, 'update').mockImplementation((name, key, change, options) => {
      const record = async (current: Value | undefined) => {
        const next = await change(current);
        if (next !== undefined) written.push(String(key));
        if (next instanceof Value) written.push(next.text(), JSON.stringify(next.metadata));
        return next;
      };
      return update(name, key, record, options);
    });
    const ann = await logIn('ann');
    const ids = [await ann('/id'), await ann('/renew')];
    ids.push(await visit('/renew?saves', cookieOf(ids[1] as string)));
    const [name = ''] = Object.keys((await all()) ?? {});
    expect([await get(name), await visit('/user', cookieOf(name))]).toEqual([null, 'nobody']);
    await promisify(store.destroy.bind(store))(name);
    expect(await length()).toBe(0);
    await ann('/logout');
    expect(written.join()).toContain(name);
    expect(ids.filter((id) => written.join().includes(id))).toEqual([]);
  });

  test('an unhashed session stays valid and unhashed until its ID changes', async () => {
    const before = await startSite({ bucket, hashIds: false });
    const { prefix } = before;
    const { visit, get } = await startSite({ bucket, prefix });
    const stateOf = async (key: string) => (await server.client.get(bucket, prefix + key)).state;
    const old = await (await before.logIn('ann'))('/id');
    await visit('/login/anna', cookieOf(old));
    expect([await stateOf(old), await stateOf(hashed(old))]).toEqual(['found', 'absent']);
    const id = await visit('/renew', cookieOf(old));
    expect([await stateOf(id), (await before.get(id))?.user]).toEqual(['absent', 'anna']);
    await visit('/logout', cookieOf(old));
    expect(await get(id)).toBeNull();
  });

  test('shares the lists of successors with release 0.8.0', async () => {
    const { logIn, get, set, prefix } = await startSite({ bucket, hashIds: false });
    const ann = await logIn('ann');
    const list = `${prefix}${await ann('/id')}/kindred-successors`;
    const ours = await ann('/renew');
    await set('theirs', sessionData('ann'));
    await server.client.update(bucket, list, (items) => Value.json([...(items?.json<[]>() ?? []), 'theirs']));
    await ann('/logout');
    expect([await get(ours), await get('theirs')]).toEqual([null, null]);
    const { value } = await server.client.update(bucket, list, () => undefined);
    expect(value?.json()).toEqual([ours, 'theirs', null]);
  });

  test.each([
    ['sets', '/theme/dark', 'dark'],
    ['removes', '/theme', undefined],
  ])('a request keeps the change of a concurrent one that %s another attribute', async (_, path, theme) => {
    const { logIn, slow, get } = await startSite({ bucket });
    const ann = await logIn('ann');
    await ann('/theme/light');
    const request = ann('/slow/anna');
    await slow.entered.promise;
    await ann(path);
    slow.released.resolve();
    await request;
    const saved = await get(await ann('/id'));
    expect([saved?.user, saved?.theme]).toEqual(['anna', theme]);
  });

  test.each([
    ['saves', '/theme/dark', 100],
    ['saves', '/theme/dark', 0.1],
    ['touches', '/user', 100],
    ['touches', '/user', 0.1],
  ])('a request that %s the session at %s keeps a concurrent maxAge of %d hours', async (_, path, hours) => {
    const { logIn, slow, get } = await startSite({ bucket });
    const ann = await logIn('ann');
    const id = await ann('/id');
    const request = ann(`${path}?waits`);
    await slow.entered.promise;
    await ann(`/remember/${hours}`);
    const expiresHours = async (): Promise<number> =>
      ((await get(id))?.cookie.expires?.getTime() ?? Number.NaN) / hourMs;
    const before = await expiresHours();
    slow.released.resolve();
    await request;
    expect(((await get(id))?.cookie.originalMaxAge ?? 0) / hourMs).toBeCloseTo(hours, 1);
    expect(await expiresHours()).toBeCloseTo(before, 0);
  });

  test('a second save sends only what changed since the first', async () => {
    const { get, set } = await startSite({ bucket });
    await set('id', sessionData('ann'));
    const [first, second] = [(await get('id')) as SessionData, (await get('id')) as SessionData];
    await set('id', Object.assign(first, { user: 'anna' }));
    await set('id', Object.assign(second, { user: 'annie' }));
    await set('id', Object.assign(first, { theme: 'dark' }));
    expect(await get('id')).toMatchObject({ user: 'annie', theme: 'dark' });
  });

  test("a request's second save isn't overwritten by its first", async () => {
    const { get, set } = await startSite({ bucket });
    await set('id', sessionData('ann'));
    const loaded = (await get('id')) as SessionData;
    const update = server.client.update.bind(server.client);
    using spy = vi.spyOn(server.client, 'update');
    // The first save starts only after any save that doesn't wait for it has finished.
    spy.mockImplementationOnce(async (...args) => {
      await get('unrelated');
      await spy.mock.results[1]?.value;
      return update(...args);
    });
    await Promise.all(['light', 'dark'].map((theme) => set('id', Object.assign(loaded, { theme }))));
    expect((await get('id'))?.theme).toBe('dark');
  });

  test("a request that created a session can't restore it after a logout", async () => {
    const { store, get, set } = await startSite({ bucket });
    const created = Reflect.construct(session.Session, [{ sessionID: 'id' }, sessionData('ann')]);
    await set('id', created);
    await promisify(store.destroy.bind(store))('id');
    await set('id', Object.assign(created, { theme: 'dark' }));
    expect(await get('id')).toBeNull();
  });

  test('a get sees the save or the logout that was started before it', async () => {
    const { store, get } = await startSite({ bucket });
    store.set('id', sessionData('ann'));
    expect((await get('id'))?.user).toBe('ann');
    store.destroy('id');
    expect(await get('id')).toBeNull();
  });

  test('a redirect to another process sees the save', async () => {
    const { origin, prefix } = await startSite({ bucket });
    const other = await startSite({ bucket, prefix });
    const update = server.client.update.bind(server.client);
    using spy = vi.spyOn(server.client, 'update');
    // A redirect that doesn't wait for the save arrives during these round trips.
    spy.mockImplementationOnce(async (...args) => {
      for (let trip = 0; trip < 5; trip++) await other.get('unrelated');
      return update(...args);
    });
    const redirect = await fetch(`${origin}/redirect`, { redirect: 'manual' });
    const headers = { cookie: redirect.headers.get('set-cookie')?.split(';')[0] ?? '' };
    expect(await (await fetch(`${other.origin}/user`, { headers })).text()).toBe('redirected');
  });

  test("the saves of one process don't race each other", async () => {
    const { get, set } = await startSite({ bucket });
    await set('id', sessionData('ann'));
    const copies = (await Promise.all(Array.from({ length: 40 }, () => get('id')))) as SessionData[];
    const update = server.client.update.bind(server.client);
    using spy = vi.spyOn(server.client, 'update');
    spy.mockImplementation((name, key, change, options) =>
      update(name, key, change, { ...options, updateAttempts: 1 }),
    );
    await Promise.all(copies.map((copy, place) => set('id', Object.assign(copy, { [place]: true }))));
    expect(Object.keys((await get('id')) ?? {})).toHaveLength(42);
    expect(spy).toHaveBeenCalledTimes(40);
  });

  test("an expired session doesn't load, even if the server still has it", async () => {
    const { logIn, all, length } = await startSite({ bucket });
    const ann = await logIn('ann');
    // Other tests have advanced the server's clock.
    using _ = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 100_000 * hourMs);
    expect([await ann('/user'), await all(), await length()]).toEqual(['nobody', {}, 0]);
  });

  test('a cookie can expire in the year 9999', async () => {
    const { logIn, errors } = await startSite({ bucket }, { expires: new Date('9999-12-31') });
    const ann = await logIn('ann');
    await ann('/login/anna');
    expect([await ann('/user'), await ann('/user'), errors]).toEqual(['anna', 'anna', []]);
  });

  test('lists, counts and clears only its own sessions', async () => {
    const { store, all, length, clear } = await startSite({ bucket });
    await server.client.put(bucket, 'unrelated', 'kept');
    const users = Array.from({ length: 40 }, (_, place) => `user-${place}`);
    await Promise.all(users.map((user) => promisify(store.set.bind(store))(user, sessionData(user))));
    expect(await length()).toBe(40);
    expect(await all()).toEqual(Object.fromEntries(users.map((user) => [hashed(user), sessionData(user)])));
    await clear();
    expect(await all()).toEqual({});
    expect((await server.client.get(bucket, 'unrelated')).state).toBe('found');
  });
});

describe('expiry', () => {
  test.each([
    ["the cookie's maxAge", {}, { maxAge: hourMs }],
    ['ttlMs if the cookie has no maxAge', { ttlMs: hourMs }, {}],
  ])('follows %s, and each request extends it', async (_, options, cookie) => {
    const ann = await (await startSite(options, cookie)).logIn('ann');
    for (let round = 0; round < 2; round++) {
      await server.advanceClock(0.75 * hourMs);
      expect(await ann('/user')).toBe('ann');
    }
    await server.advanceClock(hourMs);
    expect(await ann('/user')).toBe('nobody');
  });

  test("a loaded cookie has the last touch's expiration time, and an expired cookie ends the session", async () => {
    const { store, get } = await startSite({});
    const [set, touch] = [promisify(store.set.bind(store)), promisify(store.touch.bind(store))];
    await set('id', sessionData('ann', new Date(Date.now() + hourMs)));
    await touch('id', sessionData('ann', new Date(Date.now() + 100 * hourMs)));
    expect((await get('id'))?.cookie.expires?.getTime()).toBeGreaterThan(Date.now() + 99 * hourMs);
    for (const write of [set, touch]) {
      await set('id', sessionData('ann'));
      await write('id', sessionData('ann', new Date(0)));
      expect(await get('id')).toBeNull();
    }
  });
});

// On one node, these tests write the siblings that result when two replicas each coordinate one of the racing writes.
describe('siblings', () => {
  async function loggedIn() {
    const site = await startSite({});
    const ann = await site.logIn('ann');
    const id = await ann('/id');
    const key = site.prefix + hashed(id);
    const found = await server.client.get('default', key);
    if (found.state !== 'found') throw new Error(found.state);
    const touchConcurrently = (ttlMs: number) =>
      server.client.put('default', key, found.value, { context: found.context, ttlMs });
    return { ...site, ann, id, key, touchConcurrently };
  }

  test('a logout wins over a later concurrent touch', async () => {
    const { ann, key, touchConcurrently, store, id, all, length } = await loggedIn();
    await ann('/logout');
    expect((await touchConcurrently(hourMs)).versionsHeld).toBe(2);
    expect([await ann('/user'), await all(), await length()]).toEqual(['nobody', {}, 0]);
    await promisify(store.touch.bind(store))(id, sessionData('ann'));
    expect((await server.client.get('default', key)).state).toBe('absent');
  });

  test('a save wins over a later concurrent touch, and the next request merges them', async () => {
    const { ann, key, touchConcurrently } = await loggedIn();
    await ann('/login/anna');
    expect((await touchConcurrently(hourMs)).versionsHeld).toBe(2);
    expect(await ann('/user')).toBe('anna');
    expect((await server.client.get('default', key)).state).toBe('found');
    expect(await ann('/user')).toBe('anna');
  });

  test('an expired sibling is not mistaken for a logout', async () => {
    const { ann, touchConcurrently } = await loggedIn();
    await touchConcurrently(hourMs / 4);
    await touchConcurrently(hourMs);
    await server.advanceClock(hourMs / 2);
    expect(await ann('/user')).toBe('ann');
  });

  /** Returns the value that a save writes, and then restores the session, as if the save had reached only another replica. */
  async function savedElsewhere(key: string, save: () => Promise<unknown>): Promise<Value> {
    const before = await stored(key);
    await save();
    const after = await stored(key);
    await server.client.update('default', key, () => before);
    return after;
  }

  async function stored(key: string): Promise<Value> {
    const found = await server.client.get('default', key);
    if (found.state !== 'found') throw new Error(found.state);
    return found.value;
  }

  async function race(key: string, values: readonly Value[]): Promise<void> {
    const { context } = await server.client.get('default', key);
    for (const value of values) await server.client.put('default', key, value, { context, ttlMs: hourMs });
  }

  test.each([
    ['/login/anna', '/theme/dark', 'dark'],
    ['/theme/dark', '/login/anna', 'dark'],
    ['/login/anna', '/theme', undefined],
    ['/theme', '/login/anna', undefined],
  ])('%s and then %s both keep their change', async (first, second, theme) => {
    const { ann, key, id, get } = await loggedIn();
    await ann('/theme/light');
    await race(key, [
      await savedElsewhere(key, () => ann(first)),
      await savedElsewhere(key, () => ann(second)),
    ]);
    const merged = await get(id);
    expect([merged?.user, merged?.theme]).toEqual(['anna', theme]);
    expect(await ann('/user')).toBe('anna');
    expect((await stored(key)).json<SessionData>().theme).toBe(theme);
  });

  test('changes still merge after more attributes have changed than the metadata can list', async () => {
    const { ann, key, id, get, set } = await loggedIn();
    const many = Object.fromEntries(Array.from({ length: 500 }, (_, place) => [`attribute-${place}`, place]));
    const saveMany = async () => set(id, Object.assign((await get(id)) as SessionData, many));
    await race(key, [
      await savedElsewhere(key, () => ann('/login/anna')),
      await savedElsewhere(key, saveMany),
    ]);
    expect(await get(id)).toMatchObject({ ...many, user: 'anna' });
  });

  test('a save merges with a concurrent one whose metadata has only a generation', async () => {
    const { ann, key } = await loggedIn();
    const withGeneration = (data: object, generation: string): Value =>
      new Value(JSON.stringify(data), { contentType: 'application/json', metadata: { generation } });
    const data = (await stored(key)).json<SessionData>();
    await server.client.update('default', key, () => withGeneration(data, '7'));
    const ours = await savedElsewhere(key, () => ann('/theme/dark'));
    await race(key, [ours, withGeneration({ ...data, user: 'anna' }, '8')]);
    expect(await ann('/user')).toBe('anna');
    const merged = await stored(key);
    expect(merged.json()).toEqual({ cookie: expect.anything(), user: 'anna', theme: 'dark' });
    expect(merged.metadata['generation']).toBe('8');
  });

  test('the later of two concurrent saves wins', async () => {
    const { prefix, get } = await startSite({});
    const saves = ['ann', 'ben'].map((user) => Value.json(sessionData(user)));
    await server.createSiblings('default', prefix + hashed('id'), ...saves);
    expect((await get('id'))?.user).toBe('ben');
  });
});

test.each(['CONFLICT', 'REQUEST_FORGOTTEN'])(
  'retries a save whose outcome is hidden by %s',
  async (reason) => {
    const { get, set } = await startSite({});
    await set('id', sessionData('ann'));
    const loaded = (await get('id')) as SessionData;
    const fields = { code: 'FAILED_PRECONDITION', outcome: 'UNKNOWN', detail: { reason } };
    using update = vi.spyOn(server.client, 'update');
    update.mockRejectedValueOnce(new KindredError('overtaken', fields as never));
    await set('id', Object.assign(loaded, { user: 'anna' }));
    expect((await get('id'))?.user).toBe('anna');
  },
);

test('a save outlasts updates that lose every race until their timeout', async () => {
  const { get, set, prefix } = await startSite({});
  await set('id', sessionData('ann'));
  const loaded = (await get('id')) as SessionData;
  const { context } = await server.client.get('default', prefix + hashed('id'));
  const lost = new ConflictError('lost', { versions: [], context, outcome: 'NOT_APPLIED', attempts: 9 });
  using update = vi.spyOn(server.client, 'update');
  update.mockRejectedValueOnce(lost).mockImplementationOnce(async (_bucket, _key, change) => {
    for (let race = 0; race < 2; race++) await change(undefined);
    throw new KindredError('late', { code: 'DEADLINE_EXCEEDED', outcome: 'UNKNOWN' } as never);
  });
  await set('id', Object.assign(loaded, { user: 'anna' }));
  expect((await get('id'))?.user).toBe('anna');
  update.mockRejectedValue(lost);
  await expect(set('id', loaded)).rejects.toBe(lost);
});

test.each(['SIBLINGS', 'LINEARIZABLE'] as const)(
  'a logout works in a full %s bucket',
  async (conflictPolicy) => {
    const bucket = `full-${conflictPolicy.toLowerCase()}`;
    await server.client.ensureBucket(bucket, { conflictPolicy });
    const { logIn, get, set, errors, length } = await startSite({ bucket });
    // Removing a short user ID frees less space than it takes to record the removal.
    const [ann, ben] = [await logIn('1'), await logIn('2')];
    const [cy, di] = [await logIn('3'), await logIn('4')];
    const renewed = await cy('/renew');
    for (const path of ['/theme/dark', '/theme']) await ann(path);
    const quota = ['access', 'quota', bucket, '--stored-bytes', '1', '--endpoint', server.endpoint];
    await runOrThrow(process.execPath, ['src/main.ts', ...quota]);
    let fillers = 0;
    const fill = (): Promise<unknown> => server.client.put(bucket, `filler-${++fillers}`, 'x').catch(String);
    await expect.poll(fill, { timeout: 60_000 }).toEqual(expect.stringContaining('quota'));
    // The new session can't be stored, so the request must not appear to have kept its user.
    await di('/renew?saves').catch(String);
    await expect.poll(() => errors.splice(0).join()).toContain('quota');
    // Recording this change takes more space than it frees, and merging without the record could lose it.
    const session = Object.assign((await get(renewed)) as SessionData, { user: undefined, a: 1 });
    await expect(set(renewed, session)).rejects.toThrow('quota');
    expect([
      await cy('/logout'),
      await ann('/passport-logout'),
      await ben('/logout'),
      await ben('/logout'),
      await ben('/passport-logout'),
    ]).toEqual(Array(5).fill('bye'));
    expect([await length(), errors]).toEqual([0, []]);
    await expect(set('id', sessionData('eve'))).rejects.toThrow('quota');
  },
);

test('rejects a last-write-wins bucket, which could lose a logout', async () => {
  await server.client.ensureBucket('latest', { conflictPolicy: 'LAST_WRITE_WINS' });
  using emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  const { store, length } = await startSite({ bucket: 'latest' });
  await expect.poll(() => emitWarning.mock.calls.join()).toContain('can lose a logout');
  await expect(promisify(store.set.bind(store))('id', sessionData('ann'))).rejects.toThrow(
    'can lose a logout',
  );
  expect(await length()).toBe(0);
});

test('passes a failure to the callback, or else reports it as a warning', async () => {
  const { store, get } = await startSite({ bucket: 'missing' });
  await expect(get('id')).rejects.toMatchObject({ reason: 'BUCKET_UNKNOWN' });
  const saved = promisify(store.set.bind(store))('id', sessionData('ann'));
  await expect(saved).rejects.toMatchObject({ reason: 'BUCKET_UNKNOWN' });
  using emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  store.destroy('id');
  await expect.poll(() => emitWarning.mock.calls.join()).toContain('could not write a session');
});

test.each([
  [{ client: 'kindred://a' }, 'client: must be a Client'],
  [{ ttl: 60 }, 'ttl: unknown option'],
  [{ ttlMs: '60' }, 'ttlMs: must be a positive number'],
  [{ hashIds: 'no' }, 'hashIds: must be a boolean'],
  [{ prefix: '' }, 'prefix: must be a non-empty string'],
])('rejects the options %o', (options, message) => {
  expect(() => new KindredStore({ client: server.client, ...options } as never)).toThrow(message);
});

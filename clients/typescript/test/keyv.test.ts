/**
 * Runs Keyv's own test suite against the adapter. The suite depends on a native module that it never loads, so `npm ci` leaves it out,
 * and CI unpacks it without its dependencies.
 */

import { existsSync } from 'node:fs';
import Keyv from 'keyv';
import Keyv6 from 'keyv-6';
import * as vitest from 'vitest';
import { LongRunning_State, StartDeleteResponse } from '../src/gen/kindred/v1/operation.ts';
import { KeyvKindred } from '../src/keyv.ts';
import type { TestServer } from '../src/test-server.ts';
import { clientOf, node } from './support/fixtures.ts';
import { startServer } from './support/test-server.ts';

const { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test, vi } = vitest;
const suiteFile = new URL('../../../node_modules/.cache/keyv-suite/dist/index.js', import.meta.url);
const suite = existsSync(suiteFile) ? await import(suiteFile.href) : undefined;
let server: TestServer;

beforeAll(async () => {
  server = await startServer();
});

afterAll(() => server?.stop());

/** Keyv checks expiration times itself, so the suite passes even if the server keeps each entry for an extra hour. */
class LongLivedStore extends KeyvKindred {
  override set(key: string, value: string, ttlMs?: number): Promise<void> {
    return super.set(key, value, ttlMs && ttlMs + 3_600_000);
  }
}

/** These tests must read a value within a TTL of one or three seconds, which a busy machine can miss unless the clock is stopped. */
const racesTheClock = /sets a value that expires|should return array values/;

test("Keyv's suite is installed", { tags: 'slow' }, ({ skip }) => {
  skip(suite === undefined && !process.env['CI'], 'to install it, run .ci/release test-typescript');
  expect(suite).toBeDefined();
});

for (const conflictPolicy of ['SIBLINGS', 'LAST_WRITE_WINS', 'LINEARIZABLE'] as const) {
  if (suite === undefined) break;
  describe(`Keyv's suite in a ${conflictPolicy} bucket`, { tags: 'slow' }, () => {
    const bucket = conflictPolicy.toLowerCase();
    // Some tests don't await their writes. A new prefix keeps those writes away from the next test.
    let finished = 0;
    const store = () => new LongLivedStore({ client: server.client, bucket, prefix: `${finished}/` });
    beforeAll(() => server.client.ensureBucket(bucket, { conflictPolicy }));
    beforeEach(({ task }) => {
      if (racesTheClock.test(task.name)) vi.setSystemTime(Date.now());
    });
    afterEach(() => {
      vi.useRealTimers();
      finished += 1;
    });
    describe('entries', () => suite.default(vitest, Keyv, store));
    describe('iterators', () => suite.keyvIteratorTests(vitest, Keyv, store));
  });
}

describe.each([
  ['5', (store: KeyvKindred, namespace: string) => new Keyv({ store, namespace, throwOnErrors: true })],
  ['6', (store: KeyvKindred, namespace: string) => new Keyv6({ store, namespace })],
])('with Keyv %s', (version, create) => {
  const keyvOf = (namespace: string) =>
    create(new KeyvKindred({ client: server.client, prefix: `v${version}/` }), namespace) as Keyv;

  test('the server expires an entry', async () => {
    const keyv = keyvOf('expiry');
    await keyv.set('code', 493817, 3_600_000);
    await keyv.set('name', 'Ann');
    expect(await keyv.get(['code', 'name'])).toEqual([493817, 'Ann']);
    await server.advanceClock(3_600_000);
    expect(await keyv.get(['code', 'name'])).toEqual([undefined, 'Ann']);
    expect([await keyv.delete('name'), await keyv.delete('name')]).toEqual([true, false]);
  });

  test("clearing a namespace doesn't affect one whose name starts the same way", async () => {
    const [users, admins] = [keyvOf('users'), keyvOf('users/admins')];
    await users.set('ann', 1);
    await admins.set('ben', 2);
    await users.clear();
    expect(await users.has('ann')).toBe(false);
    const entries = [];
    for await (const entry of admins.iterator?.(undefined) ?? []) entries.push(entry);
    expect(entries).toEqual([['ben', 2]]);
  });
});

test('the latest sibling wins', async () => {
  const adapter = new KeyvKindred({ client: server.client });
  await server.createSiblings('default', 'keyv//key', 'first', 'second');
  expect([await adapter.get('key'), await adapter.getMany(['key'])]).toEqual(['second', ['second']]);
});

test('a negative TTL removes the entry', async () => {
  const adapter = new KeyvKindred({ client: server.client });
  await adapter.set('late', 'old');
  await adapter.set('late', 'new', -1);
  expect(await adapter.get('late')).toBeUndefined();
});

test('rejects an unknown option', () => {
  const options = { client: server.client, namespace: 'users' };
  expect(() => new KeyvKindred(options)).toThrow('namespace: unknown option');
});

test('deletePrefix fails if keys remain, but clear tries again', async () => {
  const keysLeft = [1, 1, 0];
  const startDelete = async (): Promise<StartDeleteResponse> =>
    StartDeleteResponse.fromPartial({
      operation: { state: LongRunning_State.STATE_DONE, counters: { keys_left: keysLeft.shift() ?? 1 } },
    });
  const client = clientOf([await node({ startDelete })], { timeoutMs: 60_000 });
  await expect(client.bucket('default').deletePrefix('a')).rejects.toMatchObject({
    code: 'ABORTED',
    outcome: 'UNKNOWN',
    message: expect.stringContaining('repeat the call'),
  });
  await new KeyvKindred({ client }).clear();
  expect(keysLeft).toEqual([]);
});

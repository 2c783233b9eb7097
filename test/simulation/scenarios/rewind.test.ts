/** Rewinds keys of every kind, while other clients write them and while the rewind is killed. */

import { expect, test } from 'vitest';
import type { KeyCalls } from '../../../src/backup/rewind/key-calls.ts';
import { type RewindOptions, RewindRun } from '../../../src/backup/rewind/rewind-run.ts';
import { itemFailure } from '../../../src/cli/client/failure.ts';
import { Bucket, conflictPolicyFromJSON } from '../../../src/gen/kindred/v1/bucket.ts';
import { ExportedRecord } from '../../../src/gen/kindred/v1/export.ts';
import type { Change } from '../../../src/gen/kindred/v1/kv.ts';
import { BlindWrite, ErrorReason, ItemStatus, KeyRange, Version } from '../../../src/gen/kindred/v1/types.ts';
import { at, collect, increment, keyOf, names, textOf, ttl } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const policies = ['siblings', 'last-write-wins', 'linearizable'] as const;
type Policy = (typeof policies)[number];
const sibling = { causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } } as const;
const count = (value: number, ...path: string[]): Change => ({
  path,
  change: { $case: 'count', value: String(value) },
});
const assign = (value: string, ...path: string[]): Change => ({
  path,
  change: { $case: 'assign', value: { data: Buffer.from(value), contentType: '', metadata: {} } },
});
const members = ($case: 'set' | 'onceSet', add: string[], remove: string[] = []): Change => ({
  path: [$case],
  change: {
    $case,
    value: { add: add.map((one) => Buffer.from(one)), remove: remove.map((one) => Buffer.from(one)) },
  },
});

/** Runs before each write of a rewind. */
type BeforeWrite = (number: number) => Promise<unknown> | undefined;

/** Starts a cluster with the bucket `b`. The rewind goes through n1, and other clients go through n2. */
async function start(policy: Policy, ttlMs?: number) {
  const cluster = await SimulatedCluster.start({
    buckets: [{ name: 'b', conflict_policy: policy, ttl_ms: ttlMs }],
  });
  const { keyValue, exports } = cluster.node('n1');
  const other = cluster.node('n2').keyValue;
  const bucket = Bucket.create({
    maxValueBytes: 1024,
    conflictPolicy: conflictPolicyFromJSON(`CONFLICT_POLICY_${policy.toUpperCase().replaceAll('-', '_')}`),
    defaultTtl: ttlMs === undefined ? undefined : { seconds: ttlMs / 1000 },
  });
  const failed = (error: Error): never => {
    throw itemFailure(ItemStatus.create({ ...error, message: error.message }), 'n1');
  };
  const read = (name: string) => other.get({ key: keyOf(`b:${name}`) });
  const options = policy === 'linearizable' ? {} : at('all');
  let saved: ExportedRecord[] = [];
  return {
    cluster,
    read,
    get: (name: string) => cluster.get('n2', `b:${name}`),
    put: (name: string, value: string, more?: object) =>
      cluster.put('n2', `b:${name}`, value, { ...options, ...more }),
    remove: (name: string, more?: object) => cluster.delete('n2', `b:${name}`, { ...options, ...more }),
    update: (name: string, changes: Change[], more?: object) =>
      other.update({ key: keyOf(`b:${name}`), changes, ...options, ...more }),
    touch: (name: string, more: object) => other.touch({ key: keyOf(`b:${name}`), ...options, ...more }),
    async backUp(): Promise<void> {
      saved = (await collect(exports.export({ range: { bucket: 'b' } }))).flatMap(({ records }) => records);
    },
    /** Returns what readers see of every key. */
    async contents(): Promise<Record<string, string[]>> {
      const pages = await collect(other.scan({ range: { bucket: 'b' }, content: 2 }));
      const shown = ({ body, expireTime }: Version): string =>
        JSON.stringify(Version.toJSON(Version.create({ body, expireTime })));
      const rows = pages.flatMap((page) => page.rows);
      return Object.fromEntries(
        rows.map(({ key, result }) => [textOf(key?.key), result?.versions.map(shown).sort() ?? []]),
      );
    },
    /** Returns the totals that aren't zero. */
    async rewind(more: Partial<RewindOptions> = {}, beforeWrite?: BeforeWrite): Promise<object> {
      let writes = 0;
      const calls: KeyCalls = {
        get: (request) => keyValue.get(request).catch(failed),
        async write(name, request) {
          await beforeWrite?.(writes++);
          return await (keyValue[name](request as never) as unknown as Promise<never>).catch(failed);
        },
        batchGet: (request) => keyValue.batchGet(request),
        scan: (request) => keyValue.scan(request),
      };
      async function* read() {
        yield saved.map((record) => ({ bytes: ExportedRecord.encode(record).finish(), place: '' }));
      }
      const run = new RewindRun(
        calls,
        { count: saved.length, read },
        {
          bucket,
          range: KeyRange.create({ bucket: 'b' }),
          isOneKey: false,
          dryRun: false,
          missingOnly: false,
          deleteNew: false,
          signal: new AbortController().signal,
          nowMicros: () => cluster.node('n1').process.clock.wallMicros(),
          onKey: () => {},
          onProgress: () => {},
          ...more,
        },
      );
      await run.run();
      return Object.fromEntries(Object.entries(run.totals).filter(([, total]) => total > 0));
    },
  };
}

type Store = Awaited<ReturnType<typeof start>>;
const only = (name: string) => ({
  range: KeyRange.create({ bucket: 'b', prefix: Buffer.from(name) }),
  isOneKey: true,
});

/** Stores keys of every kind that the policy allows, and backs them up. */
async function fill({ put, remove, update, backUp }: Store, policy: Policy): Promise<void> {
  for (const name of ['same', 'overwritten', 'deleted', 'given-ttl', 'now-crdt', 'gone'])
    await put(name, 'good');
  await put('typed', 'good', {
    value: { data: Buffer.from('{}'), contentType: 'a/b', metadata: { z: '1', a: '2' } },
  });
  await remove('gone');
  for (const name of ['counter', 'deleted-counter', 'now-plain']) await update(name, [count(5)]);
  await update('map', [
    assign('ann', 'name'),
    members('set', ['a', 'b']),
    members('onceSet', ['x', 'y'], ['y']),
  ]);
  for (const part of ['p', 'q'])
    await update(
      'wide',
      names(60, part).map((name) => count(1, name)),
    );
  if (policy !== 'linearizable') {
    await put('expiring', 'good', ttl(3_600));
    await update('expiring-counter', [count(5)], { ttl: { seconds: 3_600 } });
  }
  if (policy === 'siblings') {
    for (const value of ['one', 'two', 'three']) await put('siblings', value, sibling);
    await put('half-deleted', 'good');
    await remove('half-deleted', sibling);
  }
  await backUp();
}

async function damage({ put, remove, update }: Store, policy: Policy): Promise<void> {
  for (const name of ['deleted', 'deleted-counter', 'now-crdt', 'now-plain']) await remove(name);
  for (const name of ['overwritten', 'now-plain', 'gone', 'new']) await put(name, 'bad');
  await put('typed', '{}');
  for (const name of ['counter', 'now-crdt', 'wide']) await update(name, [count(100)]);
  await update('map', [assign('bob', 'name'), members('set', ['c'], ['a']), members('onceSet', [], ['x'])]);
  if (policy !== 'linearizable') {
    await put('given-ttl', 'good', ttl(600));
    await put('expiring', 'good');
    await remove('expiring-counter');
  }
  if (policy === 'siblings') for (const name of ['siblings', 'half-deleted']) await put(name, 'bad');
}

test.for(policies)(
  '%s: a rewind puts every kind of key back, and a second one writes nothing',
  async (policy) => {
    const store = await start(policy);
    await fill(store, policy);
    const good = await store.contents();
    await damage(store, policy);
    const bad = await store.contents();
    const { revision = 0 } = await store.read('overwritten');

    const planned = await store.rewind({ deleteNew: true, dryRun: true });
    expect(await store.contents()).toEqual(bad);
    expect(await store.rewind({ deleteNew: true })).toEqual(planned);
    expect(await store.contents()).toEqual(good);
    expect(planned).toMatchObject({ deleted: 2 });
    if (policy === 'linearizable')
      expect((await store.read('overwritten')).revision).toBeGreaterThan(revision);
    await store.rewind({ deleteNew: true }, () => expect.fail('nothing is left to write'));

    // The member that had been removed from the once-set stays removed.
    await store.update('map', [members('onceSet', ['y'])]);
    expect(await store.contents()).toEqual(good);
  },
);

test.for(policies)(
  '%s: a rewind that is killed after any write finishes when it is rerun',
  async (policy) => {
    const store = await start(policy);
    await fill(store, policy);
    const good = await store.contents();
    for (const name of Object.keys(good)) {
      for (let writesMax = 1, wasKilled = true; wasKilled; writesMax++) {
        // Swap the type, which takes the most steps to undo.
        await store.remove(name);
        if (good[name]?.[0]?.includes('merged')) await store.put(name, 'bad');
        else await store.update(name, increment());
        const kill: BeforeWrite = (number) => (number < writesMax ? undefined : Promise.reject('killed'));
        wasKilled = (await store.rewind(only(name), kill).catch((error) => error)) === 'killed';
        await store.rewind(only(name));
        expect(await store.contents(), `${name} after ${writesMax} writes`).toEqual(good);
      }
    }
  },
);

test.for(policies)('%s: a put that races with any write of a rewind survives', async (policy) => {
  const store = await start(policy);
  const cases = ['overwritten', 'deleted', 'new', 'now-crdt'];
  for (const name of ['overwritten', 'deleted', 'now-crdt']) await store.put(name, 'good');
  await store.backUp();
  for (const name of ['deleted', 'now-crdt']) await store.remove(name);
  for (const name of ['overwritten', 'new']) await store.put(name, 'bad');
  await store.update('now-crdt', increment());
  for (const name of cases) {
    // A CRDT accepts no put until the rewind has deleted it.
    const race: BeforeWrite = (number) =>
      number === (name === 'now-crdt' ? 1 : 0) ? store.put(name, 'racing') : undefined;
    expect(await store.rewind({ ...only(name), deleteNew: true }, race), name).toEqual({ raced: 1 });
    const hasSibling = policy === 'siblings' && name !== 'new';
    expect(await store.get(name), name).toEqual(hasSibling ? ['good', 'racing'] : ['racing']);
  }
});

test.for(policies)('%s: an increment that races with the rewind of a counter is counted', async (policy) => {
  const store = await start(policy);
  for (const name of ['0', '1']) await store.update(name, [count(5)]);
  await store.backUp();
  for (const step of [0, 1]) {
    await store.update(`${step}`, [count(100)]);
    const race: BeforeWrite = (number) =>
      number === step ? store.update(`${step}`, increment()) : undefined;
    expect(await store.rewind(only(`${step}`), race)).toEqual({ raced: 1 });
  }
  // In a linearizable bucket, the first increment makes the conditional deletion fail.
  expect([await store.get('0'), await store.get('1')]).toEqual([
    [policy === 'linearizable' ? '106' : '6'],
    ['6'],
  ]);
});

test.for([
  ['siblings', 0],
  ['linearizable', 1],
] as const)('%s: a register keeps an assignment that races with write %i', async ([policy, step]) => {
  const store = await start(policy);
  await store.update('map', [assign('ann', 'name'), count(5, 'visits')]);
  await store.backUp();
  await store.update('map', [assign('bad', 'name'), count(100, 'visits')]);
  await store.rewind({}, (number) =>
    number === step ? store.update('map', [assign('racing', 'name')]) : undefined,
  );
  const [version] = (await store.read('map')).versions;
  const { name, visits } = version?.body?.$case === 'merged' ? version.body.value.fields : {};
  expect([textOf(name?.assign?.data), visits?.count]).toEqual(['racing', '5']);
});

test('a rewind that cannot write a CRDT back says that it has deleted the key', async () => {
  const store = await start('siblings');
  await store.update('counter', [count(5)]);
  await store.backUp();
  await store.update('counter', [count(1)]);
  const status = ItemStatus.create({ code: 3, detail: { reason: ErrorReason.ERROR_REASON_TOO_LARGE } });
  const reject: BeforeWrite = (number) =>
    number === 0 ? undefined : Promise.reject(itemFailure(status, 'n1'));
  const reports: unknown[] = [];
  await store.rewind({ onKey: (...report) => void reports.push(report) }, reject);
  expect(JSON.stringify(reports)).toContain('may now be absent or incomplete');
});

test('a linearizable key with a TTL is left alone, because it may be a lock', async () => {
  const store = await start('linearizable');
  for (const name of ['released', 'taken-over']) await store.put(name, 'ann', ttl(600));
  await store.put('locked-later', 'ann');
  await store.put('expired', 'ann', ttl(1));
  await store.backUp();
  await store.cluster.advance(2_000);
  await store.remove('released');
  for (const name of ['taken-over', 'locked-later', 'new']) await store.put(name, 'bob', ttl(600));
  await store.put('expired', 'bob');
  const totals = await store.rewind({ deleteNew: true }, () => expect.fail('no key may be written'));
  expect(totals).toEqual({ skipped: 5 });
});

test.for(policies)('%s: permanent values do not get the default TTL of the bucket', async (policy) => {
  const store = await start(policy, 60_000);
  const never = { expiry: { $case: 'never', value: true } };
  await store.put('plain', 'good', never);
  await store.update('counter', [count(5)]);
  await store.touch('counter', never);
  await store.backUp();
  const good = await store.contents();
  for (const name of ['plain', 'counter']) await store.remove(name);
  expect(await store.rewind()).toEqual({ created: 2 });
  expect(await store.contents()).toEqual(good);
});

test('new keys, and keys that have expired in the backup, are deleted only on request', async () => {
  const store = await start('siblings');
  await store.put('expired', 'old', ttl(1));
  for (const name of ['overwritten', 'deleted']) await store.put(name, 'good');
  await store.backUp();
  await store.cluster.advance(2_000);
  for (const name of ['expired', 'new', 'overwritten']) await store.put(name, 'later');
  await store.remove('deleted');

  expect(await store.rewind({ missingOnly: true })).toEqual({ created: 1, kept: 1 });
  expect(await store.rewind()).toEqual({ replaced: 1, unchanged: 1 });
  expect(await store.rewind({ deleteNew: true })).toEqual({ deleted: 2, unchanged: 2 });
  expect(Object.keys(await store.contents()).sort()).toEqual(['deleted', 'overwritten']);
});

test('with room for few hashes, several passes find exactly the new keys', async () => {
  const store = await start('siblings');
  for (const name of names(30, 'old')) await store.put(name, 'good');
  await store.backUp();
  for (const name of names(30, 'new')) await store.put(name, 'bad');
  const phases = new Set<string>();
  const totals = await store.rewind({
    deleteNew: true,
    hashesMax: 8,
    onProgress: (phase) => phases.add(phase),
  });
  expect(totals).toEqual({ deleted: 30, unchanged: 30 });
  expect(phases).toContain('looking for new keys, pass 4');
  expect(Object.keys(await store.contents()).sort()).toEqual(names(30, 'old').sort());
});

test('a rewind works while a replica is down, and that replica does not bring the damage back', async () => {
  const store = await start('last-write-wins');
  await fill(store, 'last-write-wins');
  const good = await store.contents();
  await damage(store, 'last-write-wins');
  await store.cluster.kill('n3');
  await store.rewind({ deleteNew: true });
  await store.cluster.start('n3');
  await store.cluster.inSync(...[...Object.keys(good), 'new', 'gone'].map((name) => `b:${name}`));
  expect(await store.contents()).toEqual(good);
});

import { createHash } from 'node:crypto';
import { gunzipSync } from 'node:zlib';
import { generateX25519Identity } from 'age-encryption';
import { expect, test, vi } from 'vitest';
import {
  BackupWorld,
  encodedRecord,
  hourMs,
  type MemoryStore,
  sourcePart,
} from '../../../test/support/fakes/backup-world.ts';
import { SeededRandom } from '../../../test/support/fakes/seeded-random.ts';
import { CommandError } from '../../toolkit/output/terminal.ts';
import { decodeEntries } from '../core/index-entries.ts';
import { backupKey } from './backup-key.ts';
import { BucketDeleted, type SourcePart } from './backup-source.ts';
import { type LayeredBucket, objectsOf } from './manifest.ts';
import { Repository } from './repository.ts';

function values(count: number, version = 0): Record<string, string> {
  const value = (at: number): string => createHash('sha512').update(`${at}/${version}`).digest('base64');
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`user/${at}`, value(at)]));
}

function filledWorld(options?: ConstructorParameters<typeof BackupWorld>[0]): BackupWorld {
  const world = new BackupWorld(options);
  world.contents = { carts: values(40) };
  return world;
}

const newKey = async () => backupKey([await generateX25519Identity()]);

test('every backup of a random history restores what the cluster held, and passes its check', {
  tags: 'gate',
}, async () => {
  const world = new BackupWorld();
  const random = new SeededRandom(1);
  const history = [];
  for (let round = 0; round < 70; round++) {
    const { carts = {}, users = {} } = world.contents;
    carts['round'] = String(round);
    world.contents = random.percent(10) ? { carts } : { carts, users };
    for (const bucket of Object.values(world.contents))
      for (let change = random.between(1, 12); change > 0; change--) {
        // Long keys need two bytes for their length in the index.
        const key = String(random.below(60)).repeat(random.pick([1, 1, 100]));
        if (random.percent(40)) delete bucket[key];
        else bucket[key] = `value ${round}`;
      }
    history.push({
      ...(await world.backUp({ chunkBytes: 4096 })),
      contents: structuredClone(world.contents),
    });
  }
  for (const { listed, contents } of history) {
    expect(await world.restored(listed)).toEqual(contents);
    expect(await world.problems(listed)).toEqual([]);
  }
  const fullOnes = history.flatMap(({ manifest }, at) => (manifest.parent === null ? [at] : []));
  expect(fullOnes).toEqual([0, 64]);
});

test('a change to 1% of the keys uploads less than 2% of a full backup', { tags: 'gate' }, async () => {
  const world = new BackupWorld();
  const options = { chunkBytes: 2 ** 21 };
  world.contents = { carts: values(10_000), empty: {} };
  await world.backUp(options);
  const full = world.store.bytes;
  Object.assign(world.contents['carts'] ?? {}, values(100, 1));
  await world.backUp(options);
  expect(world.store.bytes - full).toBeLessThan(0.02 * full);
  const objects = world.store.objects.size;
  expect((await world.backUp(options)).manifest.uploadedBytes).toBe(0);
  expect(world.store.objects.size).toBe(objects + 1);
});

test.each<[string, (world: BackupWorld) => unknown]>([
  ['its chain has closed', (world) => world.env.advance(48 * hourMs)],
  ['the partition count has changed', (world) => Object.assign(world, { partitions: 64 })],
  ['an inherited object is missing', ({ store }) => store.objects.delete(named(store.objects, '.records.'))],
  [
    'an inherited object is truncated',
    ({ store }) => store.objects.set(named(store.objects, '.records.'), new Uint8Array(0)),
  ],
  [
    'an inherited object is archived',
    ({ store }) => store.archived.set(named(store.objects, '.records.'), 'listed'),
  ],
  [
    'an inherited object is unreadable',
    ({ store }) => store.archived.set(named(store.objects, '.records.'), 'hidden'),
  ],
  [
    'inherited records are corrupt',
    ({ store }) => flip(store.objects, named(store.objects, '.records.'), 20),
  ],
  ['an inherited index is corrupt', ({ store }) => flip(store.objects, named(store.objects, '.index.'), 20)],
  ['the only manifest is corrupt', ({ store }) => flip(store.objects, named(store.objects, '.json.'), 20)],
])('a backup is a full one if %s', async (_, change) => {
  const world = filledWorld();
  const first = await world.backUp();
  change(world);
  const { listed, manifest } = await world.backUp();
  expect([manifest.parent, listed.chain.name === first.listed.chain.name]).toEqual([null, false]);
  expect(await world.restored(listed)).toEqual(world.contents);
});

test.each<[string, (store: MemoryStore, name: string) => unknown]>([
  ['truncated', ({ objects }, name) => objects.set(name, new Uint8Array(1))],
  ['archived', ({ archived }, name) => archived.set(name, 'listed')],
])('a listing reveals one %s object among more than a backup reads back', async (_, damage) => {
  const world = new BackupWorld();
  world.contents = { carts: values(200) };
  await world.backUp({ chunkBytes: 1 });
  const get = vi.spyOn(world.store, 'get');
  await world.backUp();
  expect(get.mock.calls.filter(([name]) => name.includes('.records.'))).toHaveLength(16);
  damage(world.store, named(world.store.objects, '.records.'));
  expect((await world.backUp()).manifest.parent).toBeNull();
});

test('a shorter --full-every applies to the open chain', async () => {
  const world = filledWorld();
  await world.backUp();
  world.env.advance(2 * hourMs);
  expect((await world.backUp({ fullEveryMs: hourMs })).manifest.parent).toBeNull();
});

function named(objects: Map<string, Uint8Array>, part: string): string {
  return [...objects.keys()].find((name) => name.includes(part)) as string;
}

function flip(objects: Map<string, Uint8Array>, name: string, at: number): void {
  const bytes = objects.get(name) as Uint8Array;
  bytes[at] = (bytes[at] as number) ^ 4;
}

test.each([true, false])(
  'a check finds a flipped bit or a missing object anywhere (encrypted: %s)',
  { tags: 'gate' },
  async (isEncrypted) => {
    const world = filledWorld(isEncrypted ? { key: await newKey() } : {});
    await world.backUp({ chunkBytes: 4096 });
    // The second backup replaces every record, so the first layer is entirely hidden.
    world.contents = { carts: values(40, 1) };
    const { listed, manifest } = await world.backUp({ chunkBytes: 4096 });
    const { objects } = world.store;
    const found = async (): Promise<string[]> =>
      Promise.all(
        [true, false].map((isThorough) =>
          world.problems(listed, isThorough).then(String, (error) => error.message),
        ),
      );
    for (const name of [listed.name, ...objectsOf(manifest.buckets).map(({ name }) => name)]) {
      const bytes = objects.get(name) as Uint8Array;
      // Byte 4 is the time in a gzip header, which gzip's own checksum doesn't cover.
      for (const at of [4, bytes.length - 1]) {
        flip(objects, name, at);
        for (const text of await found()) expect(text).toContain(`${name} does not match its checksum`);
        flip(objects, name, at);
      }
      objects.delete(name);
      for (const text of await found()) expect(text).toContain(`${name} is missing`);
      await expect(world.restored(listed)).rejects.toThrow('is missing');
      objects.set(name, bytes);
    }
    expect(await found()).toEqual(['', '']);
  },
);

test.each<[string, (bucket: LayeredBucket) => Partial<LayeredBucket>, string]>([
  ['a lost layer', ({ layers }) => ({ layers: layers.slice(0, 1) }), 'do not add up'],
  [
    'chunks out of order',
    ({ layers }) => ({ layers: layers.map((layer) => layer.toReversed()) }),
    'not sorted',
  ],
  [
    'records of another layer',
    ({ layers: [old = [], next = []] }) => ({
      layers: [next.map((chunk, at) => ({ ...chunk, records: old[at]?.records ?? chunk.records }))],
    }),
    'does not match its index',
  ],
])('a check finds %s, although every object is intact', async (_, edit, problem) => {
  const world = filledWorld();
  await world.backUp();
  world.contents = { carts: values(40, 1) };
  // This size gives the chunks of both layers the same keys.
  const { listed, manifest } = await world.backUp({ chunkBytes: 4096 });
  const buckets = manifest.buckets.map((bucket) => ({ ...bucket, ...edit(bucket) }));
  const broken = await world.repository.writeManifest(listed.chain, { ...manifest, buckets });
  expect(await world.problems(broken)).toEqual([expect.stringContaining(problem)]);
});

test('no object and no name of an encrypted repository reveals a bucket, a key or a value', async () => {
  const world = filledWorld({ key: await newKey() });
  await world.backUp();
  for (const [name, bytes] of world.store.objects) {
    const text = Buffer.from(bytes).toString('latin1');
    expect(text).toMatch(/^age-encryption.org\/v1\n/);
    expect(name + text).not.toMatch(/carts|user\/|cluster/);
    expect(() => gunzipSync(bytes)).toThrow();
  }
});

test('a wrong key, no key or another cluster is rejected before anything is written', async () => {
  const world = filledWorld({ key: await newKey() });
  const { listed } = await world.backUp();
  const { repository, store } = world;
  const before = [...store.objects.keys()];
  // The key must also be checked when the next backup wouldn't read the chain.
  world.env.advance(100 * hourMs);
  for (const [key, message] of [
    [await newKey(), 'cannot decrypt'],
    [undefined, 'are encrypted: set KINDRED_BACKUP_KEY_FILE'],
  ] as const) {
    world.repository = new Repository('memory', store, key);
    await expect(world.backUp()).rejects.toThrow(message);
    await expect(world.problems(listed)).rejects.toThrow(message);
  }
  Object.assign(world, { repository, cluster: 'staging' });
  await expect(world.backUp()).rejects.toThrow(
    /has backups of the cluster shop\/\w+, but this cluster is staging/,
  );
  expect([...store.objects.keys()]).toEqual(before);
});

test('a reader with a key rejects an unencrypted backup', async () => {
  const world = filledWorld();
  const { listed } = await world.backUp();
  world.repository = new Repository('memory', world.store, await newKey());
  await expect(world.restored(listed)).rejects.toThrow('are not encrypted');
});

test('a new first key starts a chain that needs only that key', async () => {
  const [old, next] = [await generateX25519Identity(), await generateX25519Identity()];
  const world = filledWorld({ key: await backupKey([old]) });
  const first = await world.backUp();
  world.repository = new Repository('memory', world.store, await backupKey([next, old]));
  const second = await world.backUp();
  expect(await world.restored(first.listed)).toEqual(world.contents);
  world.repository = new Repository('memory', world.store, await backupKey([next]));
  expect(await world.restored(second.listed)).toEqual(world.contents);
});

test.each([16, -16])('no backup is made if the clock is %i minutes off', async (minutes) => {
  const world = filledWorld();
  world.clusterAheadMs = minutes * 60_000;
  await expect(world.backUp()).rejects.toThrow(/clock is 16m (behind|ahead of) the cluster's/);
  expect(world.store.objects.size).toBe(0);
});

test('a bucket that is deleted during the scan is left out, instead of being saved in part', async () => {
  const world = new BackupWorld();
  world.contents = { carts: values(40), users: values(3) };
  await world.backUp();
  world.editExport = function* (parts, bucket) {
    yield* bucket === 'carts' ? parts.slice(0, 1) : parts;
    if (bucket === 'carts') throw new BucketDeleted(bucket);
  };
  const { listed, manifest } = await world.backUp();
  expect(await world.restored(listed)).toEqual({ users: values(3) });
  expect(manifest.configuration.buckets.map(({ name }) => name)).toEqual(['users']);
});

test('unavailable buckets are left out without a trace of their records, and only one outage is waited for', async () => {
  const world = new BackupWorld();
  world.contents = { cache: values(40), carts: values(3), sessions: values(40) };
  world.unavailable = ['cache', 'sessions'];
  const exported = vi.spyOn(world.source, 'export');
  const { listed, manifest } = await world.backUp();
  expect(listed).toMatchObject({ isProven: false, isComplete: false });
  expect(manifest.missing).toEqual(world.unavailable.map((name) => ({ name, reason: 'n3 is down' })));
  expect(await world.restored(listed)).toEqual({ carts: values(3) });
  const objects = objectsOf(manifest.buckets);
  expect([...world.store.objects.keys()]).toEqual([...objects, listed].map(({ name }) => name));
  expect(manifest.uploadedBytes).toBe(objects.reduce((sum, { bytes }) => sum + bytes, 0));
  expect(exported.mock.calls.filter(([, , , waits]) => waits?.mayWait === true)).toHaveLength(1);
  world.unavailable = [];
  expect(await world.restored((await world.backUp()).listed)).toEqual(world.contents);
});

test('a bucket that becomes available again while the others are saved is included', async () => {
  const world = new BackupWorld();
  Object.assign(world, { contents: { cache: values(40), carts: values(3) }, unavailable: ['cache'] });
  world.editExport = (parts) => {
    world.unavailable = [];
    return parts;
  };
  const { listed } = await world.backUp();
  expect([listed.isProven, await world.restored(listed)]).toEqual([true, world.contents]);
});

test('no backup is stored if no bucket is available', async () => {
  const world = filledWorld();
  world.unavailable = ['carts'];
  await expect(world.backUp()).rejects.toThrow('n3 is down');
  expect(world.store.objects.size).toBe(0);
});

test('a lone node needs no current map, and its backup is incomplete', async () => {
  const world = filledWorld();
  world.mapNumber = 2;
  await world.backUp();
  const description = { ...(await world.source.describe()), mapNumber: 1, incomplete: 'only n1 was read' };
  world.source.describe = async () => description;
  expect((await world.backUp()).listed).toMatchObject({ isProven: false, isComplete: false });
});

test('whichever objects of a chunk are corrupt, only its own keys are affected, and each loss is reported', async () => {
  const world = filledWorld();
  await world.backUp();
  const saved: Record<string, string> = { ...values(40), ...values(6, 1) };
  delete saved['user/39'];
  world.contents = { carts: saved };
  const { listed, manifest } = await world.backUp();
  const { objects } = world.store;
  for (const [layer, chunks] of (manifest.buckets[0]?.layers ?? []).entries())
    for (const { index, records } of chunks) {
      const text = (await world.repository.read(index)).toString('latin1');
      const own = [...decodeEntries(text)].map(({ key }) => key.slice(key.indexOf('user/')));
      for (const corrupt of [[index], [records], [index, records]]) {
        for (const { name } of corrupt) flip(objects, name, 20);
        const losses: string[] = [];
        const { carts = {} } = await world.restored(listed, (loss) => losses.push(loss));
        for (const { name } of corrupt) flip(objects, name, 20);
        const wrong = Object.keys({ ...saved, ...carts }).filter((key) => carts[key] !== saved[key]);
        expect(own).toEqual(expect.arrayContaining(wrong));
        if (wrong.length > 0) expect(losses.join()).toContain(corrupt[0]?.name);
        if (!corrupt.includes(index))
          expect(
            losses
              .join()
              .match(/user\/\d+/g)
              ?.sort() ?? [],
          ).toEqual(wrong.sort());
        else if (corrupt.length === 1 && layer === 0) expect([wrong, losses]).toEqual([[], []]);
      }
    }
});

test.each<[string, (parts: SourcePart[], stop: AbortController) => Iterable<SourcePart>, string]>([
  [
    'is interrupted',
    function* (parts, stop) {
      yield* parts.slice(0, 1);
      stop.abort(new Error('Ctrl-C'));
    },
    'Ctrl-C',
  ],
  [
    'is out of order',
    (parts) => [...parts.slice(0, 2).reverse(), ...parts.slice(2)],
    'not in the expected order',
  ],
])('a run whose export %s removes its uploads', async (_, edit, message) => {
  const world = filledWorld();
  await world.backUp();
  const before = [...world.store.objects.keys()];
  const stop = new AbortController();
  world.contents = { carts: values(40, 1) };
  world.editExport = (parts) => edit(parts, stop);
  await expect(world.backUp({ signal: stop.signal })).rejects.toThrow(message);
  expect([...world.store.objects.keys()]).toEqual(before);
});

test('a run fails if the storage changes an upload', async () => {
  const world = filledWorld();
  const { store } = world;
  store.put = async (name, bytes) => void store.objects.set(name, bytes.subarray(1));
  await expect(world.backUp()).rejects.toThrow('was corrupt right after it was written');
  expect(store.objects.size).toBe(0);
});

test('the data stays if the upload of the manifest has an unknown outcome', async () => {
  const world = filledWorld();
  const { store } = world;
  store.put = async (name, bytes) => {
    store.objects.set(name, bytes);
    if (name.startsWith('manifests/')) throw new CommandError('the response was lost');
  };
  await expect(world.backUp()).rejects.toThrow('the response was lost');
  for (const listed of await world.repository.backups()) expect(await world.problems(listed)).toEqual([]);
  expect.assertions(2);
});

test('corrections replace, add and remove keys, and the next backup builds on them', async () => {
  const world = new BackupWorld();
  world.contents = { ledger: { a: '1', b: '1', c: '1' } };
  const corrections = [['a', '2'], ['d', '2'], ['b'], ['never'], ['a', '3'], ['e', '2']].map(
    ([key = '', value]) => encodedRecord('ledger', key, value),
  );
  const proof = { proven: true, reason: '', retryable: false };
  world.editExport = (parts) => [...parts.slice(0, -1), sourcePart({ corrections, done: true, proof })];
  const first = await world.backUp();
  expect(await world.restored(first.listed)).toEqual({ ledger: { a: '3', c: '1', d: '2', e: '2' } });
  expect([first.listed.isProven, first.manifest.buckets[0]?.records]).toEqual([true, 4]);
  world.editExport = (parts) => parts;
  const second = await world.backUp();
  expect(await world.restored(second.listed)).toEqual(world.contents);
  for (const { listed } of [first, second]) expect(await world.problems(listed)).toEqual([]);
});

test.each([
  { retryable: true, failures: 1, exports: 2, isComplete: true },
  { retryable: true, failures: 3, exports: 4, isComplete: true },
  { retryable: true, failures: 4, exports: 4, isComplete: false },
  { retryable: false, failures: 2, exports: 2, isComplete: false },
])('a bucket is saved with a proof or not at all: %j', async ({ retryable, failures, ...expected }) => {
  const world = new BackupWorld();
  world.contents = { carts: { a: '1' }, ledger: { a: '1' } };
  let exports = 0;
  world.editExport = (parts, bucket) => {
    if (bucket !== 'ledger') return parts;
    const proof = { proven: ++exports > failures, reason: 'n2 restarted', retryable };
    const corrections = proof.proven ? [] : [encodedRecord('ledger', 'discarded', '1')];
    return [...parts.slice(0, -1), sourcePart({ done: true, proof, corrections })];
  };
  const { listed } = await world.backUp();
  expect({ exports, isComplete: listed.isComplete }).toEqual(expected);
  expect(await world.restored(listed)).toEqual(expected.isComplete ? world.contents : { carts: { a: '1' } });
});

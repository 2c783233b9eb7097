import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { unpackSample } from '../../../test/released-data/samples.ts';
import { brokenDisk, ControlledEngine } from '../../../test/support/fakes/controlled-engine.ts';
import type { Release } from '../../../tools/releases.ts';
import { decodeMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { nodeId } from '../../core/identity.ts';
import { crc32 } from '../../env/crc32.ts';
import { systemEnv } from '../../env/system-env.ts';
import { type DataStore, type DataStoreOptions, openDataStore } from '../data-store.ts';
import type { StorageEngine } from '../engine.ts';
import { openEngine } from '../engines/open-engine.ts';
import { readClusterMap } from '../stores/identity-format.ts';
import { sealValue } from '../value-envelope.ts';
import { putEntry, readNumber } from './raw-identity.ts';

type Entries = Partial<Record<Parameters<typeof putEntry>[0], number | string>>;

const members = ['n1', 'n2', 'n3'].map((id) => ({ id: nodeId(id) }));
const allKeys = { from: Uint8Array.of(0x00), to: Uint8Array.of(0xff) };
const peersOn = (n2: string, n3?: string): Entries => ({
  'peer-releases': JSON.stringify(Object.entries({ n2, ...(n3 && { n3 }) })),
});
const inFormat14: Entries = { format: 14, 'shared-format': 14 };
const upgradedPeers = peersOn('0.8.0', '0.9.0');

/** The engine stays open after the store is closed or rejected, so that the test can inspect and reuse it. */
function open(engine: StorageEngine, options: Partial<DataStoreOptions> = {}): Promise<DataStore> {
  engine.close = async () => {};
  const identity = { clusterId: 'kindred', nodeId: nodeId('n1'), partitionCount: 64, members };
  return openDataStore(
    { env: systemEnv(), openEngine: async () => engine, onCommit: () => {}, quarantine: async () => '/old' },
    { ...identity, kind: 'memory', path: '/data/n1', integrityCheck: 'full', hintBytesMax: 0, ...options },
  );
}

function edit(engine: StorageEngine, entries: Entries): Promise<void> {
  const operations = Object.entries(entries).map(([name, content]) =>
    putEntry(name as keyof Entries, content),
  );
  return engine.write(operations, { sync: true });
}

/** Returns a store that has served in format 1. */
async function oldStore(entries: Entries = {}, hasRecord = true): Promise<ControlledEngine> {
  const engine = new ControlledEngine();
  await (await open(engine)).close();
  await edit(engine, { format: 1, 'written-format': 0, 'high-water': 1_000, ...entries });
  const key = Uint8Array.of(0x01, 0, 0, 0);
  const value = sealValue(crc32, key, Uint8Array.of(1));
  if (hasRecord) await engine.write([{ kind: 'put', key, value }], { sync: true });
  return engine;
}

async function contentsOf(engine: StorageEngine, range = allKeys): Promise<readonly string[]> {
  const entries: string[] = [];
  for await (const [key, value] of engine.entries(range))
    entries.push(`${Buffer.from(key).toString('hex')} ${crc32(value)}`);
  return entries;
}

async function expectRefusal(
  engine: StorageEngine,
  message: RegExp,
  options: Partial<DataStoreOptions> = {},
): Promise<void> {
  const before = await contentsOf(engine);
  await expect(open(engine, options)).rejects.toThrow(message);
  expect(await contentsOf(engine)).toEqual(before);
}

const formatsOf = (engine: StorageEngine) =>
  (['format', 'shared-format', 'written-format'] as const).map((name) => readNumber(engine, name));

describe('the peer check', () => {
  const shards = ['m0-0', 'm0-1', 'm1-0', 'm1-1'].map((id) => ({ id: nodeId(id), machine: id.slice(0, 2) }));
  const shard = { nodeId: nodeId('m0-0'), members: shards };

  test.each<[string, Entries, Partial<DataStoreOptions>]>([
    ['every member runs 0.8.0 or later', upgradedPeers, {}],
    ['the node runs alone', peersOn('0.7.0'), { members: members.slice(0, 1) }],
    ['a member of a cluster in format 14 has never started', { ...inFormat14, ...peersOn('0.8.0') }, {}],
    ['the store has never served', { 'high-water': 0 }, {}],
    ['the only peers are shards of its machine', { node: 'm0-0' }, { ...shard, members: shards.slice(0, 2) }],
    ['the store is a copy for another cluster', peersOn('0.7.0'), { clusterId: 'clone', copyOf: 'kindred' }],
  ])('passes if %s', async (_, entries, options) => {
    const engine = await oldStore(entries);
    await open(engine, options);
    expect(formatsOf(engine)).toEqual([14, 14, 14]);
  });

  test.each<[string, Entries, RegExp, Partial<DataStoreOptions>?]>([
    [
      'a member runs 0.7.0',
      peersOn('0.8.0', '0.7.0'),
      /one: n3 \(last seen on 0.7.0\)\. .*offline_upgrade=true/,
    ],
    ['it does so in format 14', { ...inFormat14, ...peersOn('0.7.0') }, /one: n2 \(last seen on 0.7.0\)\./],
    ['the store knows no releases', {}, /n2 \(release unknown\), n3 \(release unknown\)/],
    ['a member reported no release', peersOn('', '0.8.0'), /one: n2 \(release unknown\)\./],
    ['a crash interrupted the switch to format 14', { 'shared-format': 14 }, /release unknown/],
    ['a store that has never served has met 0.6.0', { 'high-water': 0, ...peersOn('0.6.0') }, /0\.6\.0/],
    ['another machine is unknown', { node: 'm0-0' }, /one: m1 \(release unknown\)\./, shard],
    ['an outdated store would be replaced', { outdated: '\x01', ...peersOn('0.6.0') }, /0\.6\.0/],
  ])('changes nothing if %s', async (_, entries, message, options) => {
    await expectRefusal(await oldStore(entries), message, options);
  });

  test('takes the members from the stored map, and skips lost ones', { tags: 'gate' }, async () => {
    const engine = await sampleStore('0.3.0', 'n1');
    await expectRefusal(engine, /n2 .* n3 .* n4 .* n5 /, { members: members.slice(0, 1) });
    const map = decodeMap(`${readClusterMap(engine, crc32)}`)!;
    const change = { step: 'copy', other: map.present, without: ['n4', 'n5'].map(nodeId) };
    await edit(engine, { ...upgradedPeers, 'cluster-map': encodeMap({ ...map, change } as typeof map) });
    expect((await open(engine)).wasMigrated).toBe(true);
  });

  test('passes a store that was looking for its cluster only while it is empty', async () => {
    await expectRefusal(await oldStore({ 'written-format': 1 }), /release unknown/);
    await expect(open(await oldStore({ 'written-format': 1 }, false))).resolves.toBeDefined();
  });

  test('needs the override only once', async () => {
    const engine = await oldStore(peersOn('0.6.0', '0.8.0'));
    await (await open(engine, { offlineUpgrade: true })).close();
    const { wasMigrated, identity } = await open(engine);
    expect([wasMigrated, identity.peerReleases]).toEqual([false, '[["n3","0.8.0"]]']);
  });

  test('applies after a rollback too, until the store has format 16', async () => {
    const engine = await oldStore(upgradedPeers);
    await (await open(engine)).close();
    await edit(engine, peersOn('0.7.0', '0.8.0'));
    await expectRefusal(engine, /n2 \(last seen on 0.7.0\)/);
    await edit(engine, { format: 16, 'written-format': 16 });
    expect((await open(engine)).identity).toMatchObject({ format: 16, writtenFormat: 16 });
  });

  test('keeps the effect of a dropped log tail, which the engine reports only once', async () => {
    const engine = Object.assign(await oldStore(), { tailDropped: true });
    await expect(open(engine)).rejects.toMatchObject({ code: 'older-members' });
    expect(readNumber(engine, 'epoch-floor')).toBe(readNumber(engine, 'epoch-lease'));
  });
});

test.each<[string, Entries, Partial<DataStoreOptions>, RegExp]>([
  ['cluster', {}, { clusterId: 'other' }, /belongs to cluster kindred/],
  ['node', {}, { nodeId: nodeId('n2') }, /belongs to node n1/],
  ['format', { format: 17 }, {}, /has storage format 17/],
  ['layout', {}, { decideLayout: () => ({ kind: 'corrupt' }) }, /layout is missing or fails/],
])('a store with another %s is rejected before anything changes', async (_, entries, options, message) => {
  await expectRefusal(await oldStore(entries), message, { ...options, offlineUpgrade: true });
});

test('a store that this release has created is never migrated', async () => {
  const engine = new ControlledEngine();
  for (let start = 0; start < 2; start++) {
    const store = await open(engine);
    expect(store.wasMigrated).toBe(false);
    await store.identity.saveHighWater(1_000 + start);
    await store.close();
  }
});

test.each<[string, Entries]>([
  ['is in format 1', { format: 1 }],
  ['may not write format 14 yet', { 'written-format': 13 }],
])('migrates a store again that 0.8.0 took over while it was empty, and that %s', async (_, entries) => {
  const engine = await oldStore(upgradedPeers);
  await (await open(engine)).close();
  await edit(engine, entries);
  expect([(await open(engine)).wasMigrated, formatsOf(engine)]).toEqual([true, [14, 14, 14]]);
});

test('drops the replica ID of an earlier store from the epochs', async () => {
  const engine = await oldStore({ ...upgradedPeers, replica: 2 ** 40, 'epoch-replica': 2 ** 50 });
  await open(engine);
  expect(readNumber(engine, 'epoch-replica')).toBe(2 ** 40);
});

test.each<[string, Entries, boolean, number, boolean]>([
  ['has served', {}, false, 3, true],
  ['has served alone', {}, true, 1, true],
  ['has never served', { 'high-water': 0 }, false, 3, false],
  ['is empty and may still join a cluster', {}, false, 1, false],
])(
  'decides whether a store of 0.5.0 that %s is complete',
  async (_, entries, hasRecord, nodes, isComplete) => {
    const engine = await oldStore({ ...upgradedPeers, ...entries }, hasRecord);
    const { comparisons, identity } = await open(engine, { members: members.slice(0, nodes) });
    expect(comparisons.completeStore()).toBe(isComplete ? identity.replicaId : undefined);
  },
);

test('does not mark a store complete that is rebuilding', async () => {
  const engine = new ControlledEngine();
  const store = await open(engine);
  await store.comparisons.putCompleteStore(1);
  await store.close();
  await edit(engine, { format: 1, 'high-water': 1_000, ...upgradedPeers });
  expect((await open(engine)).comparisons.completeStore()).toBe(1);
});

test.for<[Release, string, Partial<DataStoreOptions>]>([
  ['0.1.0', 'n1/store', { clusterId: 'released', partitionCount: 256 }],
  ['0.4.0', 'n1', {}],
  ['0.7.0', 'm0/m0-0', { nodeId: nodeId('m0-0'), partitionCount: 256 }],
])(
  'a store of %s survives a crash before and after each write',
  { tags: 'gate' },
  async ([release, directory, identity]) => {
    const original = await sampleStore(release, directory);
    const options = { ...identity, offlineUpgrade: true };
    const records = { from: Uint8Array.of(0x01), to: Uint8Array.of(0x04) };
    const outcomeOf = async (engine: StorageEngine) => {
      const { identity, comparisons } = await open(engine, options);
      const { replicaId } = identity;
      return [formatsOf(engine), replicaId, comparisons.completeStore(), await contentsOf(engine, records)];
    };
    const expected = await outcomeOf(await original.copy());
    expect([expected[0], expected[3]]).toEqual([[14, 14, 14], await contentsOf(original, records)]);
    for (let step = 0; ; step++) {
      const engine = await original.copy();
      const write = engine.write.bind(engine);
      let left = step;
      engine.write = async (operations, { sync }) => {
        expect(sync).toBe(true);
        if (left-- > 0) await write(operations, { sync });
        if (left-- <= 0) throw brokenDisk();
      };
      const [started] = await Promise.allSettled([open(engine, options)]);
      if (started.status === 'fulfilled') return expect(step).toBeGreaterThanOrEqual(4);
      expect(started.reason).toEqual(brokenDisk());
      expect(await outcomeOf(await engine.copy()), `step ${step}`).toEqual(expected);
    }
  },
);

async function sampleStore(release: Release, directory: string): Promise<ControlledEngine> {
  using sample = await unpackSample(release, 'btree');
  const stored = await openEngine({ kind: 'btree', path: join(sample.path, 'data', directory) });
  const engine = new ControlledEngine();
  for await (const [key, value] of stored.entries(allKeys))
    await engine.write([{ kind: 'put', key, value }], { sync: true });
  await stored.close();
  return engine;
}

import { expect, test, vi } from 'vitest';
import { BackupWorld } from '../../../test/support/fakes/backup-world.ts';
import { clusterLabel, type NodeIdentities } from '../core/cluster-identity.ts';
import type { RepositoryManifest } from './manifest.ts';

type Change = (world: BackupWorld) => unknown;

function shop(): BackupWorld {
  const world = new BackupWorld();
  world.contents = { carts: { a: '1' }, ledger: { lock: '1' } };
  world.mapNumber = 5;
  return world;
}

async function expectRejected(world: BackupWorld, message: string): Promise<void> {
  const before = [...world.store.objects.keys()];
  await expect(world.backUp()).rejects.toThrow(message);
  expect([...world.store.objects.keys()]).toEqual(before);
}

test.each<[string, Change, string]>([
  ['a rebuilt cluster', (world) => world.rebuild(), 'rebuilt or copied'],
  ['a copy', (world) => Object.assign(world, { nodes: { n1: 7, n2: 8, n3: 9 } }), 'rebuilt or copied'],
  ['an old snapshot of all disks', (world) => Object.assign(world, { mapNumber: 4 }), 'has map version 4'],
  [
    'a rebuilt cluster whose clocks make every backup look misdated',
    (world) => {
      world.rebuild();
      vi.spyOn(world.env.clock, 'wallMicros').mockReturnValue(0);
    },
    'rebuilt or copied',
  ],
  [
    'a cluster that can read no manifest',
    ({ store }) => [...store.objects.keys()].map((name) => store.archived.set(name, 'listed')),
    'it is unknown which cluster they belong to',
  ],
])('%s cannot add a backup', async (_, change, message) => {
  const world = shop();
  await world.backUp();
  change(world);
  await expectRejected(world, message);
});

test.each<[string, NodeIdentities[]]>([
  [
    'replaces every disk',
    [
      { n1: 4, n2: 5, n3: 3 },
      { n1: 4, n2: 5, n3: 6 },
    ],
  ],
  ['grows, and then retires its first nodes', [{ n1: 1, n2: 2, n3: 3, n4: 4 }, { n4: 4 }]],
  [
    'loses the only node that was up during a backup',
    [
      { n1: 1, n2: undefined, n3: undefined },
      { n1: 4, n2: 2, n3: 3 },
    ],
  ],
])('a cluster that %s keeps its repository and its label', async (_, steps) => {
  const world = shop();
  const label = clusterLabel((await world.backUp()).manifest);
  for (const nodes of steps) {
    world.nodes = nodes;
    const { manifest } = await world.backUp();
    expect([clusterLabel(manifest), manifest.parent]).toEqual([label, expect.any(String)]);
  }
});

test('a takeover starts a chain, locks out the former cluster, and does not apply to the next one', async () => {
  const world = shop();
  const takeOver = clusterLabel((await world.backUp()).manifest);
  const { nodes } = world;
  world.rebuild();
  await expect(world.backUp({ takeOver: 'shop' })).rejects.toThrow(
    new RegExp(`names shop, which doesn't own.*back up with --take-over ${takeOver}`),
  );
  world.contents = { carts: { a: '2' } };
  expect((await world.backUp({ takeOver })).manifest.parent).toBeNull();
  expect((await world.backUp({ takeOver })).manifest.parent).not.toBeNull();
  world.rebuild();
  await expect(world.backUp({ takeOver })).rejects.toThrow('rebuilt or copied');
  world.nodes = nodes;
  await expectRejected(world, 'rebuilt or copied');
});

test('a takeover before the restore does not hide the good backup behind an empty one', async () => {
  const world = shop();
  world.contents = { carts: { a: '1', b: '1', c: '1' } };
  const { listed, manifest } = await world.backUp();
  const takeOver = clusterLabel(manifest);
  world.rebuild();
  await expect(world.backUp({ takeOver })).rejects.toThrow(/the cluster is empty, but .* has 3 records/);
  expect(await world.repository.backups()).toEqual([listed]);
  world.contents = { carts: { d: '1' } };
  await world.backUp({ takeOver });
  expect(world.notes).toEqual([expect.stringContaining('this backup has only 1 record')]);
});

test.each(['the first backup', 'a takeover'])(
  '%s is discarded if another cluster adds a backup while it runs',
  async (what) => {
    const [world, rival] = [shop(), shop()];
    rival.repository = world.repository;
    const takeOver = what === 'a takeover' ? clusterLabel((await rival.backUp()).manifest) : undefined;
    world.rebuild();
    world.contents = { carts: { a: '2' } };
    world.env.advance(1000);
    world.editExport = async function* (parts, bucket) {
      rival.env.advance(60_000);
      if (bucket === 'carts') await rival.backUp();
      yield* parts;
    };
    await expect(world.backUp({ takeOver })).rejects.toThrow('is also backing up to');
    expect((await rival.backUp()).manifest.parent).not.toBeNull();
  },
);

test('a backup is discarded if the cluster is rebuilt while it runs', async () => {
  const world = shop();
  await world.backUp();
  world.editExport = (parts) => {
    world.rebuild();
    return parts;
  };
  await expectRejected(world, 'the cluster was replaced while it ran');
});

test('a backup without identities restores, and the next backup needs one takeover', async () => {
  const world = shop();
  const { listed, manifest } = await world.backUp();
  const { identity: _, ...anonymous } = manifest;
  await world.store.delete(listed.name);
  const saved = await world.repository.writeManifest(listed.chain, anonymous as RepositoryManifest);
  expect(await world.restored(saved)).toEqual(world.contents);

  await expectRejected(world, 'back up once with --take-over shop.');
  expect((await world.backUp({ takeOver: 'shop' })).manifest.parent).toBeNull();
  expect((await world.backUp()).manifest.parent).not.toBeNull();
  expect(await world.restored(saved)).toEqual(world.contents);
  world.nodes = { n1: 7 };
  await expectRejected(world, 'rebuilt or copied');
});

import { expect, test, vi } from 'vitest';
import { BackupWorld, hourMs } from '../../../test/support/fakes/backup-world.ts';
import { clusterLabel, type NodeIdentities } from '../core/cluster-identity.ts';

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
  ['returns to a release without identities for a while', [{ n1: undefined }, { n1: 1 }]],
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

test.each<[string, Change]>([
  ['is unchanged', () => {}],
  ['has only new keys', (world) => Object.assign(world, { contents: { carts: { b: '2' } } })],
  ['has lost all keys to their TTLs', (world) => Object.assign(world, { contents: { carts: {} } })],
  ['has new disks, and the same linearizable keys', (world) => Object.assign(world, { nodes: { n1: 9 } })],
  ['has an unavailable bucket', (world) => Object.assign(world, { unavailable: ['carts'] })],
  ['has a closed chain', (world) => world.env.advance(100 * hourMs)],
  [
    'has lost its data objects',
    ({ store }) => store.list('data/').then((all) => all.map(({ name }) => store.delete(name))),
  ],
])(
  'a cluster that %s continues a repository of release 0.5.0, and protects it from then on',
  async (_, change) => {
    const world = shop();
    await world.backUpWithoutIdentity();
    await change(world);
    await world.backUp();
    world.nodes = { n1: 7 };
    await expectRejected(world, 'rebuilt or copied');
  },
);

test('nodes that are too old for identities are recognized by the stores in their records', async () => {
  const world = shop();
  world.nodes = {};
  await world.backUp();
  world.contents = { carts: { b: '2' } };
  await world.backUp();
  world.writer++;
  await expectRejected(world, 'did not write their records');
});

test('a cluster whose linearizable keys have all changed continues a repository of release 0.5.0', async () => {
  const world = shop();
  world.contents = { ledger: { balance: '1' } };
  await world.backUpWithoutIdentity();
  world.contents = { ledger: { balance: '2' } };
  expect((await world.backUp()).manifest.parent).not.toBeNull();
});

test.each<[string, Partial<BackupWorld>, string]>([
  ['is empty', {}, 'did not write their records'],
  [
    'has new values for the same keys',
    { contents: { carts: { a: '1' }, ledger: { lock: '2' } } },
    'did not write their records',
  ],
  ['is being restored', { writer: 100, contents: { carts: { a: '1' } } }, 'did not write their records'],
  ['has an older map', { mapNumber: 1 }, 'has map version 1'],
  ['has another partition count', { partitions: 64 }, '64 partitions instead of 16'],
])(
  'a rebuilt cluster that %s needs a takeover for a repository of release 0.5.0',
  async (_, state, message) => {
    const world = shop();
    await world.backUpWithoutIdentity();
    world.rebuild();
    Object.assign(world, state);
    await expectRejected(world, message);
    world.contents = { carts: { a: '2' } };
    expect((await world.backUp({ takeOver: 'shop' })).manifest.parent).toBeNull();
  },
);

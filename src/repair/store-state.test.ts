import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { ClusterLayout } from '../config/cluster-layout.ts';
import { parseConfig } from '../config/parse-config.ts';
import type { FoundingRecord } from '../core/cluster-uid.ts';
import { nodeId, partitionId, replicaId } from '../core/identity.ts';
import { loadHash64 } from '../env/xxhash.ts';
import { RegionProofs } from './regions/region-proofs.ts';
import { StoreState } from './store-state.ts';

const hash64 = await loadHash64();

function layoutOf(ids: readonly string[], buckets: string): ClusterLayout {
  const members = ids.map((id) => ({ id, host: id, region: id.slice(0, 2) }));
  const text = `{ node: eu1, cluster: { partitions: 64 }, members: ${JSON.stringify(members)}, buckets: ${buckets} }`;
  return new ClusterLayout(parseConfig({ file: { name: 'test', text } }).config, hash64);
}

const first = partitionId(0);
const eu = ['eu1', 'eu2', 'eu3'];
const grown = layoutOf([...eu, 'us1'], '[{ name: carts, copies: { eu: 3, us: 1 } }]');
const carts = grown.ownerClassOf('carts') ?? grown.defaultClass;

/** Starts a node whose configuration dates from before the cluster had a second region. */
function start(
  wasEmpty: boolean,
  { isFounder = false, members = eu, markers = [] as number[], founders = [] as string[] } = {},
) {
  const layout = layoutOf(members, '[]');
  const proofs = new RegionProofs(layout, new FakeEnv().clock);
  const saved = {
    completeStore: () => markers.at(-1),
    putCompleteStore: async (marker: number) => void markers.push(marker),
    syncState: () => undefined,
    putSyncState: async () => {},
  };
  const onError = (error: unknown) => expect.unreachable(String(error));
  const trees = { sharedPartitions: () => [first] };
  const foundingRecord = partial<FoundingRecord>({
    voters: founders.map((id) => ({ node: nodeId(id), store: 1 })),
  });
  const identity = {
    replicaId: replicaId(7),
    isFounder,
    foundingRecord,
  };
  const store = new StoreState(
    { layout, proofs, saved, trees, identity, onError },
    { wasEmpty, isEnforced: true },
  );
  return { layout, proofs, store };
}

test('exchanges with other empty stores under an outdated configuration prove nothing', () => {
  const { layout, proofs, store } = start(true);
  // These peers are empty too, but none of them knows yet that it has to sync.
  for (const peer of ['eu2', 'eu3']) proofs.add(nodeId(peer), layout.defaultClass, 0, false);
  layout.adopt({ ...grown.map, number: 9 });
  expect(store.of(carts, first)).toBe('empty');
  proofs.add(nodeId('us1'), carts, 0, false);
  store.synced(nodeId('us1'), carts);
  expect(store.of(carts, first)).toBe('rebuilding');
});

test('a store with records must sync if it missed the change that added the second region', () => {
  const missed = start(false);
  missed.layout.adopt({ ...grown.map, number: 9 });
  expect(missed.store.of(carts, first)).toBe('empty');

  const { layout, store } = start(false);
  const other = { ...layout.map.present, members: grown.map.present.members };
  layout.adopt({ ...layout.map, number: 2, change: { step: 'copy', other } });
  layout.adopt({ ...grown.map, number: 9 });
  expect([store.isJoiningRegions, store.of(carts, first)]).toEqual([false, 'rebuilding']);
});

test.each([
  [true, [], 'rebuilding'],
  [true, ['eu3'], 'rebuilding'],
  [false, [], 'rebuilding'],
  [false, ['eu3'], 'complete'],
])(
  'if the only report has the predecessor %s and the unmet members %j, a partition is %s',
  (knowsPredecessor, unmet, state) => {
    const { layout, store } = start(true);
    const { defaultClass } = layout;
    expect(store.of(defaultClass, first)).toBe('rebuilding');
    store.reported(nodeId('eu2'), { mapVersion: 1, knowsPredecessor, isComplete: true, unmet });
    store.synced(nodeId('eu2'), defaultClass);
    expect(store.of(defaultClass, first)).toBe(state);
    store.synced(nodeId('eu3'), defaultClass);
    expect(store.of(defaultClass, first)).toBe('complete');
  },
);

test.each([
  ['is a founder itself', ['eu2', 'eu3']],
  ['may have met the founding store of this node', ['eu1', 'eu2']],
])('a member that no report has met is awaited if it %s', (_, founders) => {
  const { layout, store } = start(true, { founders });
  store.reported(nodeId('eu2'), { mapVersion: 1, knowsPredecessor: false, isComplete: true, unmet: ['eu3'] });
  expect(store.of(layout.defaultClass, first)).toBe('rebuilding');
});

test.each([true, false])(
  'the founders vouch for an absent member only if all are complete: %s',
  (isComplete) => {
    const founders = ['eu2', 'eu3', 'eu4'];
    const { store } = start(true, { members: [...eu, 'eu4', 'eu5'], founders });
    const report = { mapVersion: 1, knowsPredecessor: false, unmet: ['eu5'] };
    for (const id of founders)
      store.reported(nodeId(id), { ...report, isComplete: isComplete || id !== 'eu4' });
    expect(store.isComplete).toBe(isComplete);
  },
);

test('two wiped stores do not vouch for each other', () => {
  const { layout, store } = start(true);
  store.reported(nodeId('eu2'), {
    mapVersion: 1,
    knowsPredecessor: false,
    isComplete: false,
    unmet: ['eu3'],
  });
  expect(store.of(layout.defaultClass, first)).toBe('rebuilding');
});

test('a founder is complete until it returns, and a restart does not end its rebuild', () => {
  const disk = { isFounder: true, markers: [] };
  const { store } = start(true, disk);
  expect(store.isComplete).toBe(true);
  store.returned(7);
  expect(start(false, disk).store.isComplete).toBe(false);
});

test('a lone founder is not complete in the cluster that it enters later', () => {
  const markers: number[] = [];
  expect(start(true, { isFounder: true, members: ['eu1'], markers }).store.isComplete).toBe(true);
  expect(start(true, { markers }).store.isComplete).toBe(false);
});

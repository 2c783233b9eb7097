import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { ClusterTime } from '../core/causality/cluster-time.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import { partitionId, replicaId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { unthrottled } from '../core/rate-limit/throttle.ts';
import { ReplicaError_Kind, ScanPartition } from '../gen/kindred/peer/v1/peer.ts';
import type { StoredEntry } from '../storage/stores/record-store.ts';
import { pageCalls } from './page-calls.ts';
import { type PagesRequest, type PartitionPage, PartitionPages, storedRoots } from './partition-pages.ts';

const request: PagesRequest = {
  ownerClass: stableOwnerClass(3),
  partitions: [partitionId(1)],
  range: { from: Uint8Array.of(0), to: Uint8Array.of(255) },
  content: 'keys',
  withDeleted: false,
  recordsMax: 2,
};

function entry(key: number, value: Uint8Array | undefined): StoredEntry {
  const dot = { replica: replicaId(1), epoch: 1, counter: 1 };
  const version = { dot, clock: [], value, writtenAt: 1, expiresAt: undefined, requestId: undefined };
  return [
    Uint8Array.of(key),
    { kind: 'found', record: encodeRecord({ clock: [dot], versions: [version] }, crc32) },
  ];
}

test('the hash matches the snapshot, despite concurrent writes', async () => {
  let writes = 0;
  const pages = new PartitionPages({
    awaitJournal: () => undefined,
    storeState: { of: () => 'complete', worstOf: () => 'complete' },
    env: new FakeEnv(),
    clusterTime: new ClusterTime(new FakeEnv().clock),
    async *blocks() {
      yield [{ at: 0, entries: [entry(1, Uint8Array.of(1))] }];
      writes++;
    },
    rootsOf: () => () => ({ high: 0, low: writes }),
    throttle: unthrottled,
  });
  expect(await pages.read(request)).toMatchObject([{ records: [{ isLive: true }], hash: '0.0' }]);
  expect(writes).toBe(1);
});

test('a partition has no root while a write or a journal entry is pending', () => {
  const root = { high: 0, low: 1 };
  const rootOf = storedRoots(
    { pendingPartitions: () => [partitionId(1)] },
    [partitionId(2)],
    partial({ rootsOf: () => () => root }),
    request.ownerClass,
  );
  expect([0, 1, 2].map((each) => rootOf(partitionId(each)))).toEqual([root, undefined, undefined]);
});

test('a page reports how far it read, including tombstones, and lists corrupt records', async () => {
  const stored: readonly StoredEntry[] = [
    entry(1, undefined),
    [Uint8Array.of(2), { kind: 'corrupt' }],
    [Uint8Array.of(3), { kind: 'found', record: Uint8Array.of(1, 2, 3) }],
    entry(4, undefined),
    entry(5, Uint8Array.of(1)),
  ];
  const pages = new PartitionPages({
    awaitJournal: () => undefined,
    storeState: { of: () => 'complete', worstOf: () => 'complete' },
    env: new FakeEnv(),
    clusterTime: new ClusterTime(new FakeEnv().clock),
    async *blocks() {
      yield [{ at: 0, entries: stored }];
    },
    rootsOf: () => () => undefined,
    throttle: unthrottled,
  });
  const [page] = (await pages.read(request)) as [PartitionPage];
  expect(page.records.map(({ key, digest }) => [key[0], digest])).toEqual([
    [2, undefined],
    [3, undefined],
  ]);
  expect(page.through).toEqual(Uint8Array.of(3));
  const [all] = (await pages.read({ ...request, withDeleted: true, recordsMax: 9 })) as [PartitionPage];
  expect(all.records.map(({ isLive }) => isLive)).toEqual([false, false, false, false, true]);
  expect(all.through).toBeUndefined();
});

test('a full response can end between two partitions or within one', async () => {
  const held = [[1, 2], [], [3, 4], [5], []];
  const pages = new PartitionPages({
    awaitJournal: () => undefined,
    storeState: { of: () => 'complete', worstOf: () => 'complete' },
    env: new FakeEnv(),
    clusterTime: new ClusterTime(new FakeEnv().clock),
    async *blocks() {
      for (const [at, keys] of held.entries())
        for (const key of keys) yield [{ at, entries: [entry(key, Uint8Array.of(1))] }];
    },
    rootsOf: () => (partition) => ({ high: 0, low: partition }),
    throttle: unthrottled,
  });
  const read = async (recordsMax: number): Promise<unknown> => {
    const partitions = held.map((_, at) => partitionId(at));
    const response = await pages.read({ ...request, partitions, recordsMax });
    expect(response.map(({ hash }) => hash)).toEqual(response.map((_, at) => `0.${at}`));
    return response.map(({ records, through }) => [...records.map(({ key }) => key[0]), through?.[0]]);
  };
  expect(await read(1)).toEqual([[1, 1]]);
  expect(await read(2)).toEqual([[1, 2, undefined], [undefined]]);
  expect(await read(3)).toEqual([[1, 2, undefined], [undefined], [3, 3]]);
  expect(await read(9)).toEqual([
    [1, 2, undefined],
    [undefined],
    [3, 4, undefined],
    [5, undefined],
    [undefined],
  ]);
});

test('a caller waits only for its own throttled pages, and a request whose deadline has passed is skipped', async () => {
  const env = new FakeEnv();
  let begun = 0;
  let valueBytes = 100_000;
  const grants: (() => void)[] = [];
  const pages = new PartitionPages({
    awaitJournal: () => undefined,
    storeState: { of: () => 'complete', worstOf: () => 'complete' },
    env,
    clusterTime: new ClusterTime(env.clock),
    async *blocks() {
      begun++;
      yield [{ at: 0, entries: [entry(1, new Uint8Array(valueBytes))] }];
    },
    rootsOf: () => () => undefined,
    throttle: { take: () => new Promise((resolve) => grants.push(resolve)) },
  });
  const { scanPartition } = pageCalls(pages, { serving: 1 });
  const call = ScanPartition.create({ from: Uint8Array.of(0), to: Uint8Array.of(255), recordsMax: 9 });
  const context = { node: 'n2', mapVersion: 1 };
  const responses = Array.from({ length: 6 }, (_, at) =>
    scanPartition(call, { ...context, deadlineMs: at === 4 ? 1_000 : 9_000 }),
  );
  await expect.poll(() => grants).toHaveLength(4);
  expect(begun).toBe(4);
  env.stall(1_000);
  grants[0]?.();
  expect(await responses[4]).toMatchObject({
    $case: 'error',
    value: { kind: ReplicaError_Kind.KIND_EXPIRED },
  });
  await expect.poll(() => grants).toHaveLength(5);
  expect(begun).toBe(5);
  valueBytes = 1;
  for (let count = 0; count < 9; count++)
    await scanPartition({ ...call, caller: 'other' }, { ...context, deadlineMs: 9_000 });
  expect([begun, grants.length]).toEqual([14, 5]);
  for (const grant of grants) grant();
  expect(await responses[5]).toMatchObject({ $case: 'scannedPartition' });
});

test('the hash of a group differs if any of its roots does, and is missing if any root is', async () => {
  const read = (roots: readonly (number | undefined)[]): Promise<readonly PartitionPage[]> =>
    new PartitionPages({
      awaitJournal: () => undefined,
      storeState: {
        of: () => 'complete',
        worstOf: (_, group) => (group.includes(partitionId(1)) ? 'rebuilding' : 'complete'),
      },
      env: new FakeEnv(),
      clusterTime: new ClusterTime(new FakeEnv().clock),
      async *blocks() {},
      rootsOf: () => (partition) => {
        const low = roots[partition];
        return low === undefined ? undefined : { high: 0, low };
      },
      throttle: unthrottled,
    }).read({
      ...request,
      range: undefined,
      partitions: roots.map((_, at) => partitionId(at)),
      partitionsPerHash: 2,
    });
  const own = await read([1, 2, 3, 4, 5, 6, 7]);
  const theirs = await read([1, 2, 4, 3, 5, undefined, 7]);
  expect(own.map(({ hash }, at) => hash === theirs[at]?.hash)).toEqual([true, false, false, true]);
  expect(theirs[2]?.hash).toBeUndefined();
  expect(own.map(({ state }) => state)).toEqual(['rebuilding', undefined, undefined, undefined]);
});

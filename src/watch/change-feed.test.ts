import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { passUntil } from '../../test/support/fakes/scripted-replicas.ts';
import { ClusterTime } from '../core/causality/cluster-time.ts';
import { nodeId, partitionId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { ChangeFeed, type ChangesQuery, type FoundChanges } from './change-feed.ts';
import type { FollowedShare, WatchedLayout } from './followed-share.ts';

const other = nodeId('n2');
const partition = partitionId(0);
const share: FollowedShare = {
  name: 'share',
  ownerClass: stableOwnerClass(0),
  partitions: [partition],
  has: (id) => id === partition,
  others: new Set([other]),
};
const layout: WatchedLayout = {
  version: 1,
  partitions: 1,
  partitionOf: () => partition,
  ownerClassOf: () => stableOwnerClass(0),
  deletedBy: () => 0,
  placementFor: () => ({
    replicas: () => [nodeId('n1'), other, nodeId('n3')],
    ownedPartitions: () => [partition],
  }),
};
const all: ChangesQuery['keys'] = {
  kind: 'range',
  range: { from: Uint8Array.of(0), to: Uint8Array.of(0xff) },
};
const keyOf = (name: string): Uint8Array => Buffer.from(name);

/** A node with one partition and a disk whose speed the test controls. */
function node(logBytes = 64 * 1024, ownLayout = layout) {
  const env = new FakeEnv();
  const records = new Map<string, string>();
  let isKept = false;
  let names = 0;
  let disk: Promise<void> | undefined;
  const feed = new ChangeFeed(
    {
      env,
      clusterTime: new ClusterTime(env.clock),
      layout: ownLayout,
      shown: (recordKey) => {
        const record = records.get(Buffer.from(recordKey).toString());
        return record === undefined ? 'forgotten' : Buffer.from(record);
      },
      storing: () => disk,
      written: () => Promise.resolve(),
      nextName: () => ++names,
      onKept: (now) => {
        isKept = now;
      },
    },
    { logBytes, keepMs: 10_000 },
  );
  const put = (name: string, value: string): void => {
    records.set(name, value);
    if (isKept) feed.changed({ partition, recordKey: keyOf(name) });
  };
  const collect = (name: string): void => void records.delete(name);
  const query = (): ChangesQuery => {
    const { name: log, end: position } = feed.begin() ?? { name: 0, end: 0 };
    return { keys: all, share, log, position };
  };
  const storeLater = (): (() => void) => {
    const { promise, resolve } = Promise.withResolvers<void>();
    disk = promise;
    return () => {
      disk = undefined;
      resolve();
    };
  };
  return { env, feed, put, collect, query, storeLater, isKept: () => isKept };
}

const reported = (found: FoundChanges | undefined): readonly string[] | undefined =>
  found?.entries.map(({ key, record }) => `${Buffer.from(key)}=${Buffer.from(record)}`);

test('notifies a waiting reader once the change is on the disk', async () => {
  const { env, feed, put, query, storeLater } = node();
  let heard: readonly string[] | undefined;
  const read = feed.read(query(), env.clock.monotonicMs() + 5_000).then((found) => {
    heard = reported(found);
  });
  const store = storeLater();
  put('a', '1');
  await new Promise(setImmediate);
  expect(heard).toBeUndefined();
  store();
  await read;
  expect(heard).toEqual(['a=1']);
});

test('notifies a waiting reader of a change right after a new cluster map', async () => {
  const { env, feed, put, query } = node();
  const behind = query();
  const read = feed.read(behind, env.clock.monotonicMs() + 5_000);
  await new Promise(setImmediate);
  feed.layoutChanged();
  put('a', '1');
  const first = await read;
  expect(first).toEqual({ position: 0, end: 0, entries: [] });
  expect(reported(await feed.read({ ...behind, position: 0 }, 0))).toEqual(['a=1']);
});

test('a reader that is skipping other partitions stops at a new cluster map', async () => {
  const changing = { ...layout };
  const { env, feed, put, query } = node(8 * 1024 * 1024, changing);
  const behind = { ...query(), share: { ...share, has: () => false } };
  for (let n = 0; n < 30_000; n++) put(`key ${n}`, 'x');
  let found: FoundChanges | undefined;
  void feed.read(behind, env.clock.monotonicMs() + 5_000).then((result) => (found = result));
  changing.version++;
  feed.layoutChanged();
  await passUntil(env, () => found !== undefined);
  expect(found?.position).toBeLessThan(30_000);
});

test('reports a key that changed three times once, with its current value', async () => {
  const { feed, put, query } = node();
  const behind = query();
  for (const value of ['1', '2', '3']) put('a', value);
  put('b', '1');
  const found = await feed.read(behind, 0);
  expect(reported(found)).toEqual(['a=3', 'b=1']);
  expect(found?.position).toBe(4);
});

test('a reader that falls behind the log is notified and uses no memory', async () => {
  const { env, feed, put, query } = node(8 * 1024);
  const behind = query();
  for (let n = 0; n < 10_000; n++) put(`key ${n}`, 'x');
  expect(feed.logBytes).toBeLessThanOrEqual(8 * 1024);
  expect(await feed.read(behind, 0)).toBeUndefined();
  const next = feed.read(query(), 0);
  env.advance(0);
  expect(await next).toMatchObject({ entries: [] });
});

test('a reader that missed a since-collected tombstone loses its position', async () => {
  const { feed, put, collect, query } = node();
  const behind = query();
  put('a', 'deleted');
  const level = query();
  put('b', '1');
  collect('a');
  expect(await feed.read(behind, 0)).toBeUndefined();
  expect(reported(await feed.read(level, 0))).toEqual(['b=1']);
});

test('drops an idle log, and gives the next one a new name', () => {
  const { env, feed, query, isKept } = node();
  const before = query();
  env.advance(9_000);
  expect(feed.logOf(before)).toBeDefined();
  env.advance(9_000);
  expect(isKept()).toBe(true);
  env.advance(2_000);
  expect(isKept()).toBe(false);
  expect(feed.logBytes).toBe(0);
  const after = query();
  expect(after.log).not.toBe(before.log);
  expect(feed.logOf(before)).toBeUndefined();
});

test('reports no position to anti-entropy until all changes from before the log are on the disk', async () => {
  const { env, feed, put, query } = node();
  query();
  put('a', '1');
  expect(feed.writtenPlace).toBeUndefined();
  env.advance(1_000);
  await new Promise(setImmediate);
  expect(feed.writtenPlace).toEqual({ log: 1, position: 1 });
});

import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { ClusterTime } from '../core/causality/cluster-time.ts';
import { partitionId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { unthrottled } from '../core/rate-limit/throttle.ts';
import { ScanPartition } from '../gen/kindred/peer/v1/peer.ts';
import { OwnPages, pageCalls } from './page-calls.ts';
import { PartitionPages } from './partition-pages.ts';

test('does not report a partition as empty if it is transferred while its request is queued', async () => {
  const layout = { serving: 1 };
  const turn = Promise.withResolvers<void>();
  const pages = new PartitionPages({
    awaitJournal: () => undefined,
    storeState: { of: () => 'complete', worstOf: () => 'complete' },
    env: new FakeEnv(),
    clusterTime: new ClusterTime(new FakeEnv().clock),
    // The partition has been dropped before it is read.
    async *blocks() {
      await turn.promise;
      yield [];
    },
    rootsOf: () => () => undefined,
    throttle: unthrottled,
  });
  const range = { from: Uint8Array.of(0), to: Uint8Array.of(255) };
  const replica = new OwnPages(pages, layout);
  const what = {
    ownerClass: stableOwnerClass(1),
    content: 'keys',
    withDeleted: false,
    recordsMax: 9,
  } as const;
  const own = replica.read({ ...what, partitions: [partitionId(1)], range }, 1);
  const { scanPartition } = pageCalls(pages, layout);
  const call = ScanPartition.create({ ...range, recordsMax: 9 });
  const ofPeer = scanPartition(call, { node: 'n2', mapVersion: 1, deadlineMs: 9_000 });
  layout.serving = 2;
  turn.resolve();
  await expect(ofPeer).rejects.toThrow(WrongLayoutError);
  expect(await own).toEqual({ kind: 'failed', reason: 'wrong-layout' });
});

test('a page has the fields that release 0.8.0 relies on', async () => {
  const pages = partial<PartitionPages>({
    rejects: () => false,
    read: async () => [{ records: [], through: undefined, hash: undefined }],
  });
  const call = ScanPartition.create({ from: Uint8Array.of(0), to: Uint8Array.of(255), reverse: true });
  const { scanPartition } = pageCalls(pages, { serving: 1 });
  expect(await scanPartition(call, { node: 'n2', mapVersion: 1, deadlineMs: 9_000 })).toMatchObject({
    value: { reverse: true, hasStatusRecords: false },
  });
});

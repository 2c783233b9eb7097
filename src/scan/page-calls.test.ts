import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { ClusterTime } from '../core/causality/cluster-time.ts';
import { nodeId, partitionId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { unthrottled } from '../core/rate-limit/throttle.ts';
import { systemEnv } from '../env/system-env.ts';
import { Hello, ScanPartition } from '../gen/kindred/peer/v1/peer.ts';
import { OwnPages, PeerPages, pageCalls } from './page-calls.ts';
import { type FailedPage, PartitionPages } from './partition-pages.ts';
import { PartitionScan } from './partition-scan.ts';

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

test('a scan that needs a replica on release 0.1.0 reports which node to upgrade', async () => {
  const peer = new PeerPages({
    peer: Hello.create(),
    call: (_call, _ms, responded) => responded({ kind: 'lost', reason: 'malformed' }),
  });
  const { timers, ...env } = systemEnv();
  const scan = new PartitionScan(
    {
      env: { ...env, timers: { ...timers, after: (_ms, run) => timers.after(0, run) } },
      clientOf: () => ({
        read: (request, mapVersion) =>
          peer.read({ ...request, partitions: [request.partition] }, mapVersion) as Promise<FailedPage>,
      }),
      nearest: (nodes) => nodes,
      layout: partial({ reached: async () => {} }),
      throttle: unthrottled,
    },
    {
      ownersOf: () => ({
        ownerClass: stableOwnerClass(1),
        groups: [{ nodes: [nodeId('n2')], responses: 1 }],
        mapVersion: 1,
      }),
      records: false,
      withDeleted: false,
      read: async () => undefined,
      recordsMax: () => 9,
    },
    partitionId(1),
  );
  await expect(scan.next({ from: Uint8Array.of(0), to: Uint8Array.of(255) })).rejects.toMatchObject({
    failure: { kind: 'not-ready', problem: expect.stringContaining('upgrade n2') },
  });
});

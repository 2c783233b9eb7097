import { expect, test, vi } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { partial } from '../../../test/support/fakes/partial.ts';
import type { ClusterLayout } from '../../config/cluster-layout.ts';
import type { ChangeStep, ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId, partitionId } from '../../core/identity.ts';
import { copySources } from '../../core/layout/copy-sources.ts';
import { ownerClass } from '../../core/layout/owner-class.ts';
import { silentLogger } from '../../observe/log.ts';
import type { ExchangeOutcome } from '../../repair/anti-entropy/exchange-run.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import { ChangePart, type ChangePartDependencies } from './change-part.ts';

const nodes = (letters: string) => [...letters].map(nodeId);

/** Node `d` replaces `c` in a partition stored on `abc`, unless other nodes are given. `self` is the node under test. */
function partOf(self: string, replication = 3, [oldNodes, nextNodes] = ['abc', 'abd'], region?: string) {
  const env = new FakeEnv();
  const listeners: (() => void)[] = [];
  const did: string[] = [];
  const ends = new Map<string, ExchangeOutcome>();
  const lost: ReturnType<typeof nodeId>[] = [];
  const hints: { for: NodeId | undefined } = { for: undefined };
  const partitions = [5];
  const copyHistories = vi.fn(async () => true);
  /** The current replicas of each class whose copy was requested. */
  const sources: (readonly NodeId[])[] = [];
  const replicasOf = new Map([[replication, oldNodes]]);
  const layout = {
    version: 1,
    step: undefined as ChangeStep | undefined,
    onChange: (listener: () => void) => void listeners.push(listener),
    self: { id: nodeId(self) },
    region,
    regionOf: (node: string) => region && (node < 'u' ? 'eu' : 'us'),
    map: { present: { members: [] }, change: { without: lost } },
    get classNumbers() {
      return [...replicasOf.keys()];
    },
    isComing: () => true,
    placementFor: (each: number) => ({ replicas: () => nodes(replicasOf.get(each) ?? '') }),
    changedPartitions: (each: number) => {
      const [old, next] = [nodes(replicasOf.get(each) ?? ''), nodes(nextNodes)];
      const isDecided = layout.step === 'cleanup';
      const [present, other] = isDecided ? [next, old] : [old, next];
      if (layout.step === undefined) return [];
      return partitions.map((id) => ({ partition: partitionId(id), present, other }));
    },
  };
  const identity = {
    replicaId: 7,
    saveHighWater: async () => {},
    epochs: { raiseFloor: async () => void did.push('raise floor') },
  };
  const dependencies: ChangePartDependencies = {
    env,
    log: silentLogger(),
    layout: layout as unknown as ClusterLayout,
    store: partial({
      identity: identity as unknown as IdentityStore,
      flush: async () => void did.push('flush'),
    }),
    copyHistories,
    copyPartitions: async ({ missing, counts, ownersOf }) => {
      sources.push(...ownersOf(partitionId(5)));
      did.push(`copy ${[...missing].join()}`);
      counts.partitionsDone += missing.size;
      missing.clear();
      return true;
    },
    antiEntropy: {
      compare: async ({ peer }) => {
        did.push(`compare ${peer}`);
        return ends.get(peer) ?? partial<ExchangeOutcome>({ kind: 'equal' });
      },
    },
    hints: { waitsFor: async () => hints.for },
    lateWrites: { keysFor: () => undefined, forget: () => {} },
    unownedRecords: { drop: async () => void did.push('drop'), dropMissed: async () => true },
    droppedBuckets: { upTo: 0, prepare: async () => {} },
    settledEpoch: async () => 77,
    isLevel: () => false,
    diskFree: () => 1,
    disks: { of: () => 'ok' },
  };
  const part = new ChangePart(dependencies);
  const settle = async (): Promise<void> => {
    for (let i = 0; i < 40; i++) {
      await new Promise((resolve) => setImmediate(resolve));
      env.advance(20);
    }
  };
  return {
    part,
    copyHistories,
    did,
    ends,
    lost,
    hints,
    partitions,
    sources,
    replicasOf,
    async adopt(step: ChangeStep | undefined) {
      did.length = 0;
      layout.version++;
      layout.step = step;
      for (const listener of listeners) listener();
      await settle();
      return [...did];
    },
    settle,
  };
}

test('a joining node copies, syncs with the current replicas, and syncs again in the joint phase', async () => {
  const node = partOf('d');
  expect(await node.adopt('copy')).toEqual([
    'raise floor',
    'copy 5',
    'compare a',
    'compare b',
    'compare c',
    'flush',
  ]);
  expect(node.part.progress).toMatchObject({ number: 2, done: true, partitions: 1, partitionsDone: 1 });
  expect(await node.adopt('joint')).toEqual(['compare a', 'compare b', 'compare c', 'flush']);
  expect(node.part.progress.settledEpoch).toBe(0);
  expect(await node.adopt('cleanup')).toEqual(['flush', 'drop', 'flush']);
  expect(node.part.progress).toMatchObject({ done: true, settledEpoch: 77 });
  expect(await node.adopt(undefined)).toEqual([]);
});

test('if the replication factor changes, a remaining replica also syncs in the copy phase', async () => {
  const staying = partOf('a', ownerClass({ present: 3, other: 2 }, 'copy'));
  expect(await staying.adopt('copy')).toEqual(['compare b', 'compare c', 'flush']);
  const leaving = partOf('c', ownerClass({ present: 3, other: 2 }, 'copy'));
  expect(await leaving.adopt('copy')).toEqual(['flush']);
});

test('a remaining replica syncs in the joint phase, and a departing one in the cleanup phase', async () => {
  const staying = partOf('a');
  expect(await staying.adopt('copy')).toEqual(['flush']);
  expect(await staying.adopt('joint')).toEqual(['compare b', 'compare c', 'flush']);
  const leaving = partOf('c');
  expect(await leaving.adopt('joint')).toEqual(['flush']);
  expect(await leaving.adopt('cleanup')).toEqual([
    'compare a',
    'compare b',
    'compare d',
    'flush',
    'drop',
    'flush',
  ]);
});

test('retries only the failed exchange and reports which peer it is waiting for', async () => {
  const node = partOf('d');
  node.ends.set('b', { kind: 'failed', why: 'away', message: 'peer is down' });
  await node.adopt('joint');
  expect(node.part.progress).toMatchObject({
    done: false,
    waitsFor: 'anti-entropy with b did not complete: peer is down',
  });
  expect(node.did.filter((what) => what === 'compare a')).toHaveLength(1);
  node.ends.clear();
  await node.settle();
  expect(node.part.progress).toMatchObject({ done: true, waitsFor: '' });
});

test('a revised plan copies only the partitions that it adds', async () => {
  const node = partOf('d');
  await node.adopt('copy');
  node.partitions.push(6);
  expect((await node.adopt('copy'))[0]).toBe('copy 6');
  expect(node.part.progress).toMatchObject({ partitions: 2, partitionsDone: 2 });
  node.partitions.shift();
  await node.adopt('copy');
  expect(node.part.progress).toMatchObject({ partitions: 1, partitionsDone: 1 });
  node.partitions.push(5);
  expect((await node.adopt('copy'))[0]).toBe('copy 5');
});

test('copies that were dropped after a missed map are redone under a new epoch floor', async () => {
  const node = partOf('d');
  await node.adopt('copy');
  await node.part.dropObsolete({} as ClusterMap);
  expect((await node.adopt('copy')).slice(0, 2)).toEqual(['raise floor', 'copy 5']);
});

test('skips a partition whose replicas are all lost', async () => {
  const node = partOf('d');
  node.lost.push(...nodes('abc'));
  expect(await node.adopt('copy')).toEqual(['flush']);
  expect(node.part.progress.done).toBe(true);
});

test.each([
  ['one class had no other replicas', 'ab', 'u'],
  ['the classes had only those in common', 'abv', 'uv'],
])(
  'copies from the surviving replicas if lost ones stored every class, and %s',
  async (_, other, expected) => {
    const node = partOf('w', 256, ['abu', 'uw'], 'us');
    node.replicasOf.set(257, other);
    node.lost.push(...nodes('ab'));
    await node.adopt('copy');
    const peers = { isUp: (id: NodeId) => !node.lost.includes(id), latencyMs: () => 1 };
    expect(copySources(node.sources, peers, partitionId(0))).toEqual(nodes(expected));
  },
);

test('skips exchanges with a member that was declared lost', async () => {
  const node = partOf('d');
  node.lost.push(nodeId('b'));
  expect(await node.adopt('joint')).toEqual(['compare a', 'compare c', 'flush']);
});

test('work done under one map does not count under the next', async () => {
  const node = partOf('d');
  await node.adopt('joint');
  expect(node.part.progress.done).toBe(true);
  node.ends.set('a', { kind: 'failed', why: 'away', message: 'peer is down' });
  await node.adopt('joint');
  expect(node.part.progress.done).toBe(false);
});

test('no phase finishes while affected hints remain, and the progress names their target', async () => {
  for (const step of ['copy', 'joint', 'cleanup'] as const) {
    const node = partOf('c');
    node.hints.for = nodeId('b');
    // The node keeps the key until it has transferred everything.
    expect(await node.adopt(step)).not.toContain('drop');
    const waitsFor = 'replaying hints for b';
    expect(node.part.progress).toMatchObject({ done: false, waitsFor });
    node.hints.for = undefined;
    await node.settle();
    expect(node.part.progress).toMatchObject({ done: true, waitsFor: '' });
  }
});

test('when a region is removed, the remaining replicas sync with its replicas, which may have unshipped writes', async () => {
  const node = partOf('a', 3, ['abuv', 'ab'], 'eu');
  for (const step of ['copy', 'joint'] as const)
    expect(await node.adopt(step)).toEqual(['compare b', 'compare u', 'compare v', 'flush']);
});

test('backs off while the request histories cannot be copied', async () => {
  const node = partOf('d');
  node.copyHistories.mockResolvedValue(false);
  await node.adopt('joint');
  for (let round = 0; round < 5; round++) await node.settle();
  expect(node.copyHistories.mock.calls.length).toBeLessThan(7);
  node.copyHistories.mockResolvedValue(true);
  for (let round = 0; round < 6; round++) await node.settle();
  expect(node.part.progress.done).toBe(true);
});

import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { keep, keyOf, openStore, written } from '../../test/support/services/hinting-node.ts';
import { parseConfig } from '../config/parse-config.ts';
import type { Arrangement, ClusterMap } from '../core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import { createFoundation } from '../node/foundation.ts';
import type { CallOutcome } from '../peer-link/call-outcome.ts';
import type { CallBody } from '../peer-link/peer-calls.ts';
import { buildHintReplay } from './build-repair.ts';
import type { HintReplay } from './hints/hint-replay.ts';
import { HintTransfer } from './hints/hint-transfer.ts';

const { config } = parseConfig({
  flags: [
    { path: 'node', value: 'n1', name: 'node' },
    {
      path: 'members',
      value: ['n1', 'n2', 'n3', 'n4'].map((id, at) => ({ id, host: `127.0.0.${at + 1}`, zone: id })),
      name: 'members',
    },
    { path: 'cluster.partitions', value: '64', name: 'partitions' },
  ],
  environment: {},
});

/** Returns a node without hints, and a record to store as a hint. */
async function openWithRecord() {
  const store = await openStore();
  const { record, bytes } = written(await store.write('k', 'v'));
  for (const target of [...store.hints.targets().keys()]) await store.hints.remove(target, keyOf('k'), bytes);
  return { store, record };
}

test('a change waits for the hints of keys that move, and a leaving node waits for all of its hints', async () => {
  const foundation = await createFoundation(config, {});
  const { layout } = foundation;
  const { store, record } = await openWithRecord();
  const { hints } = store;
  const replay = { rejectedMs: () => 0, bypassFullDisks: async () => false } as unknown as HintReplay;
  const transfer = new HintTransfer({ ...foundation, hints, replay });
  const waitsFor = () => transfer.waitsFor(new AbortController().signal);

  const all = layout.map.present;
  const without = (left: string): Arrangement => ({
    ...all,
    members: all.members.filter(({ id }) => id !== left),
  });
  const adopt = (present: Arrangement, change: ClusterMap['change']): void =>
    layout.adopt({ ...layout.map, number: layout.version + 1, present, change });
  const target = nodeId('n2');

  adopt(all, { step: 'copy', other: without('n4') });
  const changed = new Set(layout.changedPartitions(stableOwnerClass(3)).map(({ partition }) => partition));
  const names = Array.from({ length: 64 }, (_, number) => `k${number}`);
  const isChanged = (name: string): boolean =>
    changed.has(partitionOf(tokenOf(layout.hash64, keyOf(name)), layout.partitions));
  const [moves, stays] = [names.find(isChanged), names.find((name) => !isChanged(name))] as [string, string];
  await keep(store, stays, record, { counted: true, target });
  expect(await waitsFor()).toBeUndefined();
  await keep(store, moves, record, { counted: true, target });
  adopt(all, { step: 'copy', other: without('n4') });
  expect(await waitsFor()).toBe(target);
  adopt(all, { step: 'joint', other: without('n4') });
  expect(await waitsFor()).toBe(target);
  adopt(without('n4'), { step: 'cleanup', other: all });
  expect(await waitsFor()).toBeUndefined();
  // This node itself leaves.
  adopt(without('n1'), { step: 'cleanup', other: all });
  expect(await waitsFor()).toBe(target);
});

const lost = nodeId('n2');

/** Returns a node that stores a hint for n2, which is down. The node isn't a replica of the key. */
async function startWithLost() {
  const env = new FakeEnv();
  const foundation = await createFoundation(config, { env });
  const { layout } = foundation;
  const { store, record } = await openWithRecord();
  const name = Array.from({ length: 64 }, (_, number) => `k${number}`).find((each) => {
    const replicas = layout.replicasOf(keyOf(each));
    return replicas?.includes(lost) && !replicas.includes(layout.self.id);
  }) as string;
  await keep(store, name, record, { counted: true, target: lost });
  const given: string[] = [];
  const background = (node: NodeId) => ({
    call: (body: CallBody, _: number, done: (outcome: CallOutcome) => void) => {
      given.push(`${body.$case} ${node}`);
      done({ kind: 'reply', reply: { $case: 'merged', value: { changed: true, synced: true } } });
    },
  });
  const peers = { isUp: (node: NodeId) => node !== lost, storedMarkOf: () => 5, background };
  const parts = { ...foundation, store, peers, local: {}, coordinator: {} };
  const replay = buildHintReplay(parts as unknown as Parameters<typeof buildHintReplay>[0]);
  replay.start();
  const poll = async (): Promise<void> => {
    env.advance(500);
    for (let turn = 0; turn < 20; turn++) await new Promise(setImmediate);
  };
  return { foundation, given, look: poll, store, name, replay };
}

test('hints for a lost member go to the other replicas', async () => {
  const { foundation, given, look: poll, store, name, replay } = await startWithLost();
  const { layout } = foundation;
  const { present } = layout.map;
  await poll();
  expect(given.filter((call) => call.endsWith(lost))).toEqual([]);
  given.length = 0;
  const change = { step: 'cleanup', other: present, without: [lost] } as const;
  layout.adopt({ ...layout.map, number: 2, change });
  await poll();
  // It stays a replica until the next change replaces it.
  expect(given).toEqual([]);
  layout.adopt({ ...layout.map, number: 3, change: { ...change, step: 'copy' } });
  await poll();
  expect([given.sort(), store.hints.get(lost, keyOf(name))]).toEqual([['merge n3', 'merge n4'], undefined]);
  await replay.stop();
});

test('hints for a lost member also reach its successor', async () => {
  const { foundation, given, look: poll, store, name, replay } = await startWithLost();
  const { layout } = foundation;
  const { present } = layout.map;
  const members = present.members.map((member) =>
    member.id === lost ? { ...member, id: nodeId('n5'), ringName: lost } : member,
  );
  const change = { step: 'copy', other: { ...present, members }, without: [lost] } as const;
  layout.adopt({ ...layout.map, number: 2, change });
  await poll();
  expect(given.sort()).toEqual(['merge n3', 'merge n4', 'merge n5']);
  expect(store.hints.get(lost, keyOf(name))).toBeUndefined();
  await replay.stop();
});

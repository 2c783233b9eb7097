import { expect, test } from 'vitest';
import { withManualClock } from '../../test/support/fakes/manual-clock.ts';
import { keep } from '../../test/support/services/hinting-node.ts';
import { encodedRecordOf } from '../../test/support/services/record-cache.ts';
import { adoptMap, keyOf, replace, wiredNode } from '../../test/support/services/wired-node.ts';
import { decodeRecord } from '../core/causality/record-codec.ts';
import type { Arrangement, ClusterMap } from '../core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import { systemEnv } from '../env/system-env.ts';
import type { CallOutcome } from '../peer-link/call-outcome.ts';
import type { CallBody } from '../peer-link/peer-calls.ts';
import { HintTransfer } from './hints/hint-transfer.ts';

const members = ['n1', 'n2', 'n3', 'n4'];
const record = decodeRecord(encodedRecordOf(1));

test('a change waits for the hints of keys that move, and a leaving node waits for all of its hints', async () => {
  const node = await wiredNode({ members });
  const { layout } = node;
  const transfer = new HintTransfer({ ...node, hints: node.store.hints });
  const waitsFor = () => transfer.waitsFor(new AbortController().signal);

  const all = layout.map.present;
  const without = (left: string): Arrangement => ({
    ...all,
    members: all.members.filter(({ id }) => id !== left),
  });
  const adopt = (present: Arrangement, change: ClusterMap['change']): void =>
    adoptMap(node, { present, change });
  const target = nodeId('n2');

  adopt(all, { step: 'copy', other: without('n4') });
  const changed = new Set(layout.changedPartitions(stableOwnerClass(3)).map(({ partition }) => partition));
  const names = Array.from({ length: 64 }, (_, number) => `k${number}`);
  const isChanged = (name: string): boolean =>
    changed.has(partitionOf(tokenOf(layout.hash64, keyOf(name)), layout.partitions));
  const [moves, stays] = [names.find(isChanged), names.find((name) => !isChanged(name))] as [string, string];
  await keep(node, stays, record, { counted: true, target });
  expect(await waitsFor()).toBeUndefined();
  await keep(node, moves, record, { counted: true, target });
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
  const { env, time } = withManualClock(systemEnv());
  const node = await wiredNode({ members, env });
  const { layout, replay } = node;
  const name = Array.from({ length: 64 }, (_, number) => `k${number}`).find((each) => {
    const replicas = layout.replicasOf(keyOf(each));
    return replicas?.includes(lost) && !replicas.includes(layout.self.id);
  }) as string;
  await keep(node, name, record, { counted: true, target: lost });
  const given: string[] = [];
  const background = (peer: NodeId) => ({
    call: (body: CallBody, _: number, done: (outcome: CallOutcome) => void) => {
      given.push(`${body.$case} ${peer}`);
      done({ kind: 'reply', reply: { $case: 'merged', value: { changed: true, synced: true } } });
    },
  });
  replace(node.peers, { isUp: (peer) => peer !== lost, storedMarkOf: () => 5, background });
  replay.start();
  const poll = async (): Promise<void> => {
    time.advance(500);
    for (let turn = 0; turn < 20; turn++) await new Promise(setImmediate);
  };
  return { layout, given, look: poll, store: node.store, name, replay };
}

test('hints for a lost member go to the other replicas', async () => {
  const { layout, given, look: poll, store, name, replay } = await startWithLost();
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
  const { layout, given, look: poll, store, name, replay } = await startWithLost();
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

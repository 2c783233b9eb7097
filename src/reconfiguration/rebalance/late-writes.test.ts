import { expect, test } from 'vitest';
import { settledMap } from '../../../test/support/cluster-maps.ts';
import type { Arrangement, ChangeStep, ClusterMap, MapMember } from '../../core/cluster-map/cluster-map.ts';
import { nodeId, partitionId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { abortChange, beginChange, followedBy, type MapDraft } from '../core/change-steps.ts';
import { LateWrites } from './late-writes.ts';

const bucket = { name: 'default', replication: 1, conflictPolicy: 'siblings', ttlMs: undefined } as Bucket;
const arrangement = (...ids: readonly string[]): Arrangement => ({
  members: ids.map((id) => ({ id: nodeId(id), zone: id, weight: 1 }) as MapMember),
  buckets: [bucket],
});
const decided = (map: MapDraft): ClusterMap => ({ ...map, deciders: [] });
const [old, next] = [arrangement('n1'), arrangement('n1', 'n2')];
const settled = settledMap(old);
const none = { nodes: [], stores: [] };
const copy = decided(beginChange(settled, next, none));
const stepAfter = (map: ClusterMap, step: ChangeStep, present: Arrangement, other: Arrangement): ClusterMap =>
  decided(followedBy(map, { present, change: { step, other } }));
const joint = stepAfter(copy, 'joint', old, next);
const cleanUp = stepAfter(joint, 'cleanup', next, old);

const n2 = nodeId('n2');
const dependencies = {
  layout: { leavingPartitions: new Set([partitionId(1)]) },
  exchanges: { lastStoreOf: () => 7 },
};
const record = (key: string) => ({ partition: partitionId(1), recordKey: Buffer.from(key) });

/** Applies the maps, writes one record under each, and returns the tracked keys. */
function knownAfter(...maps: readonly ClusterMap[]): readonly string[] | undefined {
  const late = new LateWrites(dependencies);
  maps.forEach((map, at) => {
    if (at > 0) late.layoutChanged(map, maps[at - 1] as ClusterMap);
    late.changed(record(`written by map ${map.number}`));
    late.changed({ ...record('of a partition that stays'), partition: partitionId(2) });
  });
  return late.keysFor(n2)?.map((key) => Buffer.from(key).toString());
}

test('in the cleanup phase, returns the keys written since the joint phase started', () => {
  expect(knownAfter(settled, copy, joint, cleanUp)).toContain('written by map 3');
  expect(knownAfter(settled, copy, joint, cleanUp)).not.toContain('written by map 2');
  expect(knownAfter(settled, copy, joint, cleanUp, { ...settled, number: 5 })).toBeUndefined();
});

test('tracks only the keys written since the latest joint map', () => {
  const copyAgain = stepAfter(joint, 'copy', old, next);
  const jointAgain = stepAfter(copyAgain, 'joint', old, next);
  const known = knownAfter(copy, joint, copyAgain, jointAgain, stepAfter(jointAgain, 'cleanup', next, old));
  expect(known).toEqual(['written by map 5', 'written by map 6']);
});

test('requires a full exchange after an abort, a missed map or a restart', () => {
  expect(knownAfter(copy, joint, decided(abortChange(joint, none)))).toBeUndefined();
  expect(knownAfter(copy, joint, { ...cleanUp, number: cleanUp.number + 4 })).toBeUndefined();
  expect(knownAfter(cleanUp)).toBeUndefined();
});

test('requires a full exchange with a member that has a new disk', () => {
  let store: number | undefined = 7;
  const late = new LateWrites({ ...dependencies, exchanges: { lastStoreOf: () => store } });
  late.layoutChanged(joint, copy);
  late.changed({ partition: partitionId(1), recordKey: Uint8Array.of(0, 255, 128) });
  late.layoutChanged(cleanUp, joint);
  expect(late.keysFor(n2)?.map((key) => [...key])).toEqual([[0, 255, 128]]);
  store = 8;
  expect(late.keysFor(n2)).toBeUndefined();
  store = undefined;
  expect(late.keysFor(n2)).toBeUndefined();
});

import { expect, test } from 'vitest';
import { CoordinatedCluster, recordKey } from '../../test/support/clusters/coordinated-cluster.ts';
import { noSlowNodes } from '../../test/support/fakes/healthy-nodes.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import type { DiskLevels } from '../core/disk-reserve.ts';
import { nodeId } from '../core/identity.ts';
import { coordinatorsBySpace } from './low-disk-routing.ts';
import { PreferenceLists } from './replica-client.ts';

test.each([
  ['counts as a fallback node, so the replica with space coordinates', '', ['b']],
  ["doesn't count on a replica's machine, so a low replica rejects the write", 'ab', ['c', 'd']],
])('a node that forwards a sloppy write %s', (_, shards, coordinators) => {
  const { env, layout } = new CoordinatedCluster('bcd');
  layout.machines = new Map([...shards].map((id) => [id, 'machine']));
  const self = nodeId('a');
  const disks: DiskLevels = { isAnyLow: true, of: (node) => ('cd'.includes(node) ? 'low' : 'ok') };
  const lists = new PreferenceLists({
    self,
    env,
    layout,
    disks,
    slow: noSlowNodes,
    hash64: () => ({ high: 0, low: 0 }),
    health: partial({ isUp: () => true, latencyMs: () => 1 }),
  });
  const placed = lists.place('default', recordKey);
  const quorum = { kind: 'level', level: 'quorum' } as const;
  const groups = [{ nodes: placed.replicas, responses: 2 }];
  const plan = { placed, groups, fallbacks: [], alive: 4, mayActAsFallback: true };
  expect(coordinatorsBySpace({ self, disks, lists }, plan, quorum)).toEqual(coordinators);
});

import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { type NodeId, nodeId, type PartitionId, partitionId } from '../../core/identity.ts';
import { chooseReplicas, planOf, planSum } from './followed-replicas.ts';

const nodes = ['a', 'b', 'c', 'd', 'e', 'f'].map(nodeId);
const self = nodeId('c');
const replicas = fc.array(fc.shuffledSubarray(nodes, { minLength: 3, maxLength: 3 }), {
  minLength: 1,
  maxLength: 30,
});

test('follows every partition on a live replica, preferring this node', () => {
  fc.assert(
    fc.property(replicas, fc.subarray(nodes), (table, down) => {
      const partitions = table.map((_, at) => partitionId(at));
      const replicasOf = (partition: PartitionId): readonly NodeId[] => table[partition] as readonly NodeId[];
      const isUp = (node: NodeId): boolean => !down.includes(node);
      const list = chooseReplicas(partitions, replicasOf, self, isUp);
      if (list === undefined) {
        expect(table.some((each) => !each.some(isUp))).toBe(true);
        return;
      }
      const plan = planOf(list, partitions, replicasOf) as Uint16Array;
      for (const partition of partitions) {
        const followed = list[plan[partition] as number] as NodeId;
        expect(replicasOf(partition)).toContain(followed);
        expect(isUp(followed)).toBe(true);
        if (isUp(self) && replicasOf(partition).includes(self)) expect(followed).toBe(self);
      }
      expect(new Set(list).size).toBe(list.length);
    }),
  );
});

test('moving one partition to another replica changes the plan', () => {
  const partitions = [partitionId(0), partitionId(1)];
  const [a, b, c] = nodes as [NodeId, NodeId, NodeId];
  const plans = [[a], [b]].map((second) =>
    planOf([a, b], partitions, (partition) => (partition === 0 ? [a] : second)),
  );
  const [sum, otherSum] = plans.map((plan) => planSum(plan as Uint16Array, crc32));
  expect(sum).not.toBe(otherSum);
  expect(planOf([a, b], partitions, () => [c])).toBeUndefined();
});

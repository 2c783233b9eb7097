import { expect, test } from 'vitest';
import { type NodeId, nodeId, type PartitionId } from '../identity.ts';
import { copySources } from './copy-sources.ts';

const nodes = ['n1', 'n2', 'n3', 'far', 'down'].map(nodeId) as [NodeId, NodeId, NodeId, NodeId, NodeId];
const [n1, n2, n3, far, down] = nodes;
const latencies = new Map([
  [n1, 4],
  [n2, 2],
  [n3, 3],
  [far, 80],
]);
const reachable = {
  isUp: (node: NodeId) => node !== down,
  latencyMs: (node: NodeId) => latencies.get(node) as number,
};
const order = (owners: readonly (readonly NodeId[])[], partition = 0) =>
  copySources(owners, reachable, partition as PartitionId);

test('rotates among nearby replicas, puts distant ones last and skips those that are down', () => {
  expect(order([[n1, far, n2, down]], 0)).toEqual([n1, n2, far]);
  expect(order([[n1, far, n2, down]], 1)).toEqual([n2, n1, far]);
  expect(order([[down]])).toEqual([]);
  expect(order([])).toEqual([]);
});

test('prefers replicas that hold all buckets, and otherwise uses every replica', () => {
  expect(order([[n1, n2], [n2]])).toEqual([n2]);
  expect(order([[n1], [n2, n3]])).toEqual([n1, n2, n3]);
});

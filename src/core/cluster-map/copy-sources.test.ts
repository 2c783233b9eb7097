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

test('owners that are about as near take turns, a distant one comes last, and one that is down never', () => {
  expect(order([[n1, far, n2, down]], 0)).toEqual([n1, n2, far]);
  expect(order([[n1, far, n2, down]], 1)).toEqual([n2, n1, far]);
  expect(order([[down]])).toEqual([]);
  expect(order([])).toEqual([]);
});

test('who owns the keys of all buckets is asked for them, and without such a node everybody', () => {
  expect(order([[n1, n2], [n2]])).toEqual([n2]);
  expect(order([[n1], [n2, n3]])).toEqual([n1, n2, n3]);
});

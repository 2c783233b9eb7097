import { expect, test } from 'vitest';
import { type NodeId, nodeId } from '../identity.ts';
import {
  type ClusterMap,
  decodeMap,
  encodeMap,
  type MapMember,
  membersOf,
  partitionOwners,
} from './cluster-map.ts';

const nodes = (ids: string): NodeId[] => ids.split(' ').map(nodeId);
const member = (id: NodeId): MapMember => ({
  id,
  host: '127.0.0.1',
  clientPort: 1,
  peerPort: 2,
  httpPort: 3,
  zone: id,
  weight: 1,
});
const map: ClusterMap = {
  number: 2,
  clusterId: 'shop',
  partitions: 8,
  replication: 3,
  origin: '{}',
  present: { members: nodes('n1 n2 n3').map(member), buckets: [] },
  change: { step: 'copy', other: { members: nodes('n2 n4 n3').map(member), buckets: [] } },
  deciders: [{ node: nodeId('n1'), store: 7 }],
  lost: [],
};

test('both joining and leaving nodes are members during a change', () => {
  expect(membersOf(map).map(({ id }) => id)).toEqual(nodes('n1 n2 n3 n4'));
});

test('new replicas receive writes in the copy phase and count toward quorums in the joint phase', () => {
  const present = nodes('n1 n2 n3');
  const next = nodes('n2 n3 n4');
  expect(partitionOwners(present, 'copy', next)).toEqual({
    replicas: present,
    groups: [present],
    coordinatingReplicas: present,
    learners: nodes('n4'),
  });
  expect(partitionOwners(present, 'joint', next)).toEqual({
    replicas: nodes('n1 n2 n3 n4'),
    groups: [present, next],
    coordinatingReplicas: present,
    learners: [],
  });
});

test('a partition that keeps its replicas is unaffected, regardless of their order', () => {
  const present = nodes('n1 n2');
  for (const step of ['copy', 'joint', 'cleanup', undefined] as const) {
    expect(partitionOwners(present, step, nodes('n2 n1')).groups).toEqual([present]);
  }
});

test('lowering the replication factor also requires a quorum of the remaining replicas', () => {
  expect(partitionOwners(nodes('n1 n2 n3'), 'joint', nodes('n1')).groups).toEqual([
    nodes('n1 n2 n3'),
    nodes('n1'),
  ]);
});

test('round-trips a map and rejects invalid text', () => {
  expect(decodeMap(encodeMap(map))).toEqual(map);
  for (const text of ['', 'null', '{}', '{"number":2}', encodeMap({ ...map, number: 0 })])
    expect(decodeMap(text)).toBeUndefined();
});

test.each([
  ['copy', 'copy'],
  ['joint', 'both'],
  ['cleanup', 'tidy'],
] as const)('the %s phase keeps its stored name', (step, stored) => {
  const other = map.present;
  const released = JSON.stringify({ ...map, change: { step: stored, other, without: [] } });
  const changing = { ...map, change: { step, other, without: [] } };
  expect(encodeMap(changing)).toBe(released);
  expect(decodeMap(released)).toEqual(changing);
  expect(encodeMap(decodeMap(released) as ClusterMap)).toBe(released);
});

test('a map with an unknown phase is invalid', () => {
  expect(
    decodeMap(JSON.stringify({ ...map, change: { step: 'other', other: map.present } })),
  ).toBeUndefined();
});

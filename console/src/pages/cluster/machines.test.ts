import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { ClusterMemberSchema } from '../../gen/kindred/v1/cluster_pb.ts';
import { machinesOf } from './machines.ts';

test('combines the shards of a machine, and keeps other nodes as they are', () => {
  const progress = { partitions: 8, partitionsDone: 3, bytes: 10n };
  const members = [
    {
      id: 'a-0',
      machine: 'a',
      address: 'h:7401',
      ownedFraction: 0.25,
      progress: { ...progress, done: true },
    },
    { id: 'a-1', machine: 'a', address: 'h:7402', ownedFraction: 0.5, progress, decides: true },
    { id: 'b-0', address: 'other:7400' },
  ].map((member) => create(ClusterMemberSchema, member));
  expect(machinesOf(members)).toMatchObject([
    {
      id: 'a',
      nodes: ['a-0', 'a-1'],
      address: 'h:7400',
      ownedFraction: 0.75,
      decides: true,
      progress: { done: false, partitions: 16, partitionsDone: 6, bytes: 20n },
    },
    { id: 'b-0', nodes: ['b-0'], address: 'other:7400' },
  ]);
});

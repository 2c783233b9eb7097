import { expect, test } from 'vitest';
import { clusterShapeOf } from './scaling.ts';

test.each([
  ['12', { system: 'kindred', machines: 12, shards: 1 }],
  ['3x4', { system: 'kindred', machines: 3, shards: 4 }],
  ['etcd5', { system: 'etcd', machines: 5, shards: 1 }],
])('%s names a cluster', (name, shape) => {
  expect(clusterShapeOf(name)).toEqual({ name, ...shape });
});

test.each(['', '0', '3x', '3x0', 'etcd', 'etcd3x2', '50', '16x16'])('"%s" is rejected', (name) => {
  expect(clusterShapeOf(name)).toBeUndefined();
});

import { expect, test } from 'vitest';
import { planBucket } from './planned-bucket.ts';

const saved = { name: 'carts', replication: 3, read_level: 'three', write_level: 'two', ttl_ms: 5 };
const twoNodes = { members: [{}, {}], buckets: [{ name: 'default' }] };

test('caps the replication factor and consistency levels of a new bucket in a smaller cluster', () => {
  expect(planBucket(saved, 'old', twoNodes)).toEqual({
    name: 'old',
    exists: false,
    settings: { replication: 2, read_level: 'all', write_level: 'two', ttl_ms: 5 },
    had: { replication: '3', read_level: 'three' },
  });
  const oneNode = { ...twoNodes, members: [{}] };
  expect(planBucket(saved, 'old', oneNode).settings).toMatchObject({ read_level: 'all', write_level: 'all' });
});

test('keeps the settings of an existing bucket and reports those that differ from the backup', () => {
  const present = { name: 'carts', replication: 2, read_level: 'all', write_level: 'quorum', ttl_ms: 5 };
  const { exists, had } = planBucket(saved, 'carts', { ...twoNodes, buckets: [present] });
  expect([exists, had]).toEqual([true, { write_level: 'two' }]);
});

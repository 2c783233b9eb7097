import { expect, test } from 'vitest';
import { Bucket, ConflictPolicy } from '../../gen/kindred/v1/bucket.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { liveBucket } from './live-bucket.ts';

const siblings = { conflictPolicy: ConflictPolicy.CONFLICT_POLICY_SIBLINGS };
const lastWriteWins = { conflictPolicy: ConflictPolicy.CONFLICT_POLICY_LAST_WRITE_WINS };

function check(bucket: Partial<Bucket>, version: string, savedPolicy?: string): Promise<unknown> {
  const nodes = [
    { id: 'n1', version: '0.5.0' },
    { id: 'n2', version },
  ];
  const response = { bucket: Bucket.create({ name: 'b', ...bucket }), topology: { nodes } };
  const client = { query: async () => response } as unknown as ClusterClient;
  return liveBucket(client, { name: 'b', conflict_policy: savedPolicy }, 'kindred restore');
}

test('an earlier release blocks a rewind only if the bucket needs the options that it ignores', async () => {
  await check(siblings, '0.4.0');
  await check(lastWriteWins, '0.10.0', 'last-write-wins');
  await expect(check(lastWriteWins, '0.4.0')).rejects.toThrow('Upgrade n2 (0.4.0)');
  const expiring = { ...siblings, defaultTtl: { seconds: 1, nanos: 0 } };
  await expect(check(expiring, '0.4.0')).rejects.toThrow('has a default TTL');
  // The coordinator decides about a member whose release is unknown.
  await check(expiring, '');
});

test('a bucket that was re-created with another conflict policy is rejected', async () => {
  await expect(check(lastWriteWins, '0.5.0', 'siblings')).rejects.toThrow('kindred restore --into NAME');
});

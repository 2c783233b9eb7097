import { expect, test } from 'vitest';
import { Bucket, ConflictPolicy } from '../../gen/kindred/v1/bucket.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { liveBucket } from './live-bucket.ts';

function check(savedPolicy: string | undefined): Promise<unknown> {
  const bucket = Bucket.create({ name: 'b', conflictPolicy: ConflictPolicy.CONFLICT_POLICY_LAST_WRITE_WINS });
  const client = { query: async () => ({ bucket, topology: {} }) } as unknown as ClusterClient;
  return liveBucket(client, { name: 'b', conflict_policy: savedPolicy }, 'kindred restore');
}

test('a bucket that was re-created with another conflict policy is rejected', async () => {
  await check(undefined);
  await check('last-write-wins');
  await expect(check('siblings')).rejects.toThrow('kindred restore --into NAME');
});

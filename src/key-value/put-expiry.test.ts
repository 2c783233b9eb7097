import { expect, test } from 'vitest';
import { testBucket } from '../../test/support/grpc/client-port.ts';
import { portForTest } from '../../test/support/grpc/connected-port.ts';

test.each([
  { bucket: 'default', prefersDefaultTtl: true, isKept: true },
  { bucket: 'hourly', prefersDefaultTtl: true, isKept: false },
  { bucket: 'hourly', prefersDefaultTtl: false, isKept: true },
])('a put that inherits the expiry: %o', async ({ bucket, prefersDefaultTtl, isKept }) => {
  const { clients } = await portForTest({ buckets: [{ ...testBucket, name: 'hourly', ttlMs: 3_600_000 }] });
  const put = { key: { bucket, key: Buffer.from('k') }, value: {} };
  const expireTime = { seconds: 4_000_000_000, nanos: 0 };
  await clients.keyValue.put({ ...put, expiry: { $case: 'expireTime', value: expireTime } });
  await clients.keyValue.put({ ...put, inheritsExpiry: true, prefersDefaultTtl });
  const seconds = (await clients.keyValue.get(put)).versions[0]?.expireTime?.seconds;
  if (isKept) expect(seconds).toBe(expireTime.seconds);
  else expect(seconds).toBeLessThan(expireTime.seconds);
});

/** Locks on real nodes whose wall clocks step. */

import { expect, onTestFinished, test } from 'vitest';
import { systemEnv } from '../../src/env/system-env.ts';
import { type LocalNode, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

test('a clock step neither frees a held lock nor keeps an abandoned one', async () => {
  const env = systemEnv();
  let offsetMicros = 0;
  const clock = { ...env.clock, wallMicros: () => env.clock.wallMicros() + offsetMicros };
  const cluster = await startLocalNodes(3, {}, { ...env, clock });
  onTestFinished(() => cluster.stop());
  const { clients } = cluster.nodes[0] as LocalNode;
  const keyValue = retryingClient(clients);
  await clients.cluster.createBucket({ name: 'locks', settings: { conflict_policy: 'linearizable' } });
  const keyOf = (name: string) => ({ bucket: 'locks', key: Buffer.from(name) });
  const acquire = async (name: string, seconds: number) => {
    const { applied } = await keyValue.put({
      key: keyOf(name),
      value: { data: Buffer.from('holder') },
      condition: { test: { $case: 'absent', value: true } },
      expiry: { $case: 'ttl', value: { seconds, nanos: 0 } },
    });
    return applied;
  };

  expect(await acquire('held', 600)).toBe(true);
  offsetMicros = 1_200_000_000;
  expect(await acquire('held', 600)).toBe(false);

  expect(await acquire('abandoned', 1)).toBe(true);
  offsetMicros = 0;
  await until(async () => (await keyValue.get({ key: keyOf('abandoned') })).versions.length === 0);
  expect(await acquire('abandoned', 1)).toBe(true);
});

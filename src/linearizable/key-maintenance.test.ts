import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { putOperation } from '../../test/support/services/leading-node.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { unthrottled } from '../core/rate-limit/throttle.ts';
import { silentLogger } from '../observe/log.ts';
import { KeyMaintenance } from './key-maintenance.ts';

test('does not loop on a record that cannot be repaired yet', async () => {
  const env = new FakeEnv();
  const key = Uint8Array.of(1);
  /** The corruption ID of each attempt. */
  const tended: number[] = [];
  const maintenance: KeyMaintenance = new KeyMaintenance({
    env,
    keyCoordinator: {
      tend: async (_recordKey, _replication, _begin, corruption) => {
        tended.push(corruption?.corruptionId ?? 0);
        // The local store has the corrupt record, and reports it to this node as the leader.
        maintenance.scheduleRepair(key, stableOwnerClass(3));
        maintenance.scheduleRepair(key, stableOwnerClass(3), { acceptor: 1, corruptionId: 7 });
      },
      repairHere: () => expect.unreachable(),
    },
    throttle: unthrottled,
    layout: partial({ bucketOf: () => putOperation.bucket, step: undefined }),
    log: silentLogger(),
  });
  const settled = () => new Promise((resolve) => setImmediate(resolve));
  maintenance.scheduleRepair(key, stableOwnerClass(3));
  await settled();
  expect(tended).toEqual([0, 7]);
  env.advance(1_000);
  maintenance.scheduleRepair(key, stableOwnerClass(3));
  await settled();
  expect(tended).toEqual([0, 7, 0, 7]);
});

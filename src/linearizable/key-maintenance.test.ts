import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { unthrottled } from '../core/rate-limit/throttle.ts';
import { KeyMaintenance } from './key-maintenance.ts';

test('a record that cannot be mended now is not tried again and again', async () => {
  const env = new FakeEnv();
  const key = Uint8Array.of(1);
  /** The damage that was known at each attempt. */
  const tended: number[] = [];
  const maintenance: KeyMaintenance = new KeyMaintenance({
    env,
    coordinator: {
      tend: async (_recordKey, _replication, _begin, { damage: corruption }) => {
        tended.push(corruption);
        // This node's own store has the record, and reports it to this node as the leader.
        maintenance.damaged(key, 3);
        maintenance.damaged(key, 3, { owner: 1, damage: 7 });
      },
      tendHere: () => expect.unreachable(),
      keyOf: () => expect.unreachable(),
    },
    ...{
      throttle: unthrottled,
      isKept: () => true,
      isCopying: () => false,
      onError: () => expect.unreachable(),
    },
  });
  const settled = () => new Promise((resolve) => setImmediate(resolve));
  maintenance.damaged(key, 3);
  await settled();
  expect(tended).toEqual([0, 7]);
  env.advance(1_000);
  maintenance.damaged(key, 3);
  await settled();
  expect(tended).toEqual([0, 7, 0, 7]);
});

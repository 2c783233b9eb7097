import { expect, test } from 'vitest';
import {
  done,
  holdingOwners,
  type LeadingNode,
  leadingNode,
  putOperation as put,
} from '../../test/support/services/leading-node.ts';
import { recordKeyOf } from '../core/layout/record-key.ts';
import { repairRecord } from '../core/linearizable/key-maintenance.ts';

const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** A leader that does not know whether a key of the bucket `locks` was stored. The owners have answered after the deadline. */
async function unsettledLeader(): Promise<LeadingNode> {
  const hold = holdingOwners();
  let isSlow = true;
  const leading = leadingNode({
    others: (query) => {
      const response = hold(query);
      return isSlow && query.kind === 'store' ? undefined : response;
    },
  });
  const recordKey = recordKeyOf('locks', Uint8Array.of(1));
  const failed = expect(
    leading.coordinator.execute({ ...put, recordKey, deadlineMs: 100 }),
  ).rejects.toThrow();
  await tick();
  leading.env.advance(100);
  await failed;
  isSlow = false;
  expect(leading.leaders.keysBusy).toBe(1);
  return leading;
}

test('a leader does not remember a key for ever because its owners were slow once', async () => {
  const { leaders, env, ends } = await unsettledLeader();
  env.advance(60_000);
  await tick();
  expect(leaders.keysBusy).toBe(0);
  expect(ends).toEqual([]);
});

test('a round ends if it knows a key of a deleted bucket, because there may be a new one with that name', async () => {
  const { leaders, ends } = await unsettledLeader();
  leaders.forgetBuckets(['lock', 'others']);
  expect(ends).toEqual([]);
  leaders.forgetBuckets(['others', 'locks']);
  expect(ends).toEqual(['bucket-deleted']);
});

test('a leader goes on when it waits for its slowest owner alone', async () => {
  let asked = 0;
  const { coordinator, env, ends } = leadingNode({
    // Of the two others only one answers when the key is compared.
    others: ({ kind }) => (kind === 'show' && ++asked % 2 === 0 ? undefined : done),
  });
  await coordinator.execute(put);
  asked = 0;
  const tended = coordinator.tendHere(coordinator.keyOf(put.recordKey, 3), 0, repairRecord, 5_000);
  await tick();
  env.advance(5_000);
  await tended;
  expect(ends).toEqual([]);
});

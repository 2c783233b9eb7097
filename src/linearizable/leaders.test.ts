import { expect, test } from 'vitest';
import {
  done,
  holdingOwners,
  type LeadingNode,
  leadingNode,
  putOperation as put,
} from '../../test/support/services/leading-node.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { recordKeyOf } from '../core/layout/record-key.ts';
import { repairRecord } from './core/key-maintenance.ts';

const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Returns a leader with a possibly uncommitted key in the bucket `locks`. The acceptors responded after the deadline. */
async function unsettledLeader(): Promise<LeadingNode> {
  const hold = holdingOwners();
  let isSlow = true;
  const leading = await leadingNode({
    others: (query) => {
      const response = hold(query);
      return isSlow && query.kind === 'store' ? undefined : response;
    },
  });
  const recordKey = recordKeyOf('locks', Uint8Array.of(1));
  const failed = expect(
    leading.keyCoordinator.execute({ ...put, recordKey, deadlineMs: 100 }),
  ).rejects.toThrow();
  await tick();
  leading.time.advance(100);
  await failed;
  isSlow = false;
  expect(leading.leaders.keysBusy).toBe(1);
  return leading;
}

test('a leader eventually stops tracking a key whose write timed out', async () => {
  const { leaders, time, ends } = await unsettledLeader();
  time.advance(60_000);
  await tick();
  expect(leaders.keysBusy).toBe(0);
  expect(ends).toEqual([]);
});

test('a term ends if it tracks a key of a deleted bucket, whose name may be reused', async () => {
  const { leaders, ends } = await unsettledLeader();
  leaders.forgetBuckets(['lock', 'others']);
  expect(ends).toEqual([]);
  leaders.forgetBuckets(['others', 'locks']);
  expect(ends).toEqual(['bucket-deleted']);
});

test('a leader does not step down while it waits only for its slowest acceptor', async () => {
  let asked = 0;
  const { keyCoordinator, time, ends } = await leadingNode({
    // Only one of the two peers responds to the `compare` query.
    others: ({ kind }) => (kind === 'show' && ++asked % 2 === 0 ? undefined : done),
  });
  await keyCoordinator.execute(put);
  asked = 0;
  const tended = keyCoordinator.repairHere(
    keyCoordinator.keyOf(put.recordKey, stableOwnerClass(3)),
    0,
    repairRecord,
    5_000,
  );
  await tick();
  time.advance(5_000);
  await tended;
  expect(ends).toEqual([]);
});

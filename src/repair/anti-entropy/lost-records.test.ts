import { expect, test } from 'vitest';
import { partial } from '../../../test/support/fakes/partial.ts';
import { partitionId } from '../../core/identity.ts';
import type { Logger } from '../../observe/log.ts';
import type { PlacedKey } from '../../replica/replica.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import { LostRecords } from './lost-records.ts';

const place = partial<PlacedKey>({ recordKey: Buffer.from('default\0k'), partition: partitionId(3) });
const graceMs = 1_000;

function setUp() {
  const state = { nowMs: 0, mark: 70, isCorrupt: true, log: [] as string[] };
  const records = new LostRecords(
    {
      replica: {
        isCorrupt: () => state.isCorrupt,
        removeCorrupt: () => {
          state.log.push('remove');
          return state.isCorrupt;
        },
      },
      index: {
        raiseCollected: async (partition, { mark, diedMicros }) => {
          state.log.push(`raise ${partition} to ${mark} and ${diedMicros}`);
        },
      },
      identity: {
        get storedMark() {
          return state.mark;
        },
        running: { now: () => state.nowMs },
      } as IdentityStore,
      clock: {
        get now() {
          return state.mark * 10;
        },
      },
      log: { error: () => state.log.push('given up') } as unknown as Logger,
    },
    graceMs,
  );
  return { records, state };
}

test('discards a record that is still lost half a grace period later, and accepts hints since the first report', async () => {
  const { records, state } = setUp();
  await records.lost(place);
  Object.assign(state, { nowMs: 499, mark: 90 });
  await records.lost(place);
  expect(state.log).toEqual([]);
  state.nowMs = 500;
  await records.lost(place);
  expect(state.log).toEqual(['raise 3 to 70 and 700', 'remove', 'given up']);
});

test('resets a key that was repaired or written in between, and rejects no hints for it', async () => {
  const { records, state } = setUp();
  await records.lost(place);
  state.isCorrupt = false;
  state.nowMs = 600;
  await records.lost(place);
  state.isCorrupt = true;
  state.nowMs = 700;
  await records.lost(place);
  state.nowMs = 1_100;
  await records.lost(place);
  expect(state.log).toEqual([]);
  state.nowMs = 1_200;
  await records.lost(place);
  expect(state.log).toHaveLength(3);
});

test('starts over if a lost record is overwritten and corrupted again between two reports', async () => {
  const { records, state } = setUp();
  await records.lost(place);
  records.replaced(place);
  state.nowMs = 5_000;
  await records.lost(place);
  expect(state.log).toEqual([]);
});

test('overwritten records do not count toward the limit of tracked keys', async () => {
  const { records, state } = setUp();
  for (let i = 0; i < 1_000; i++) {
    const other = { ...place, recordKey: Buffer.from(`default\0${i}`) };
    await records.lost(other);
    records.replaced(other);
  }
  await records.lost(place);
  state.nowMs = 500;
  await records.lost(place);
  expect(state.log.at(-1)).toBe('given up');
});

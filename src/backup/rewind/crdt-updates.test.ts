import { expect, test } from 'vitest';
import type { Change as FieldChange } from '../../core/crdt/fields.ts';
import { updateState } from '../../core/crdt/typed-state.ts';
import { replicaId } from '../../core/identity.ts';
import { type Change, UpdateRequest } from '../../gen/kindred/v1/kv.ts';
import { besideRacingWrites, updatesFor } from './crdt-updates.ts';

test('a set that is larger than a message is split into updates that fit', () => {
  const add = Array.from({ length: 5_000 }, (_, number) => Buffer.from(String(number).padStart(1_024, '0')));
  const changes: FieldChange[] = [{ path: [], type: 'set', change: { add, remove: [] } }];
  const update = { changes, expiresAt: undefined, setsExpiry: true, requestId: undefined, fingerprint: 0 };
  const write = { dot: { replica: replicaId(1), epoch: 1, counter: 1 }, writtenAt: 1, hasSeen: () => true };
  const updates = updatesFor(updateState(undefined, update, write, 1));
  for (const one of updates)
    expect(UpdateRequest.encode(UpdateRequest.create({ changes: [...one] })).finish().length).toBeLessThan(
      2 ** 22,
    );
  const members = updates.flat().flatMap(({ change }) => (change?.$case === 'set' ? change.value.add : []));
  expect(Buffer.concat(members).equals(Buffer.concat(add))).toBe(true);
});

test('a grow-only counter that survived the deletion can only be raised', () => {
  const countUp = (value: string): Change[] => [{ path: [], change: { $case: 'countUp', value } }];
  expect(besideRacingWrites(countUp('5'), countUp('4'), countUp('3'))).toEqual(countUp('2'));
  expect(besideRacingWrites(countUp('5'), countUp('101'), countUp('100'))).toEqual([]);
});

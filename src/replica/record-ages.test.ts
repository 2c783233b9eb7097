import { crc32 } from 'node:zlib';
import { expect, test, vi } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { absentSince } from '../core/linearizable/linearizable-record.ts';
import { encodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { cachedAges } from './record-ages.ts';

const key = partial<AskedKey>({ recordKey: Buffer.from('locks\0a') });
const recordAt = (stamp: number): Uint8Array =>
  encodeLinearizableRecord({ ...absentSince(0), stamp, revision: 1, value: Uint8Array.of(1) }, crc32);
const held = (heldMs: number) => ({ heldMs, priorMs: 0 });

test('a record ages without another read, and a renewal does not inherit its age', () => {
  let nowMs = 5_000;
  const read = vi.fn().mockReturnValueOnce({ heldMs: 3_000, priorMs: 9 }).mockReturnValueOnce(held(7));
  const ageOf = cachedAges(read, () => nowMs);
  expect(ageOf(key, recordAt(1))).toEqual({ heldMs: 3_000, priorMs: 9 });
  nowMs += 50;
  expect(ageOf(key, recordAt(1))).toEqual({ heldMs: 3_050, priorMs: 9 });
  expect(ageOf(key, recordAt(2))).toEqual(held(7));
  expect(read).toHaveBeenCalledTimes(2);
});

test('a record that has just arrived is not a millisecond old as soon as the clock ticks', () => {
  let nowMs = 0;
  const ageOf = cachedAges(
    () => held(0),
    () => nowMs++,
  );
  expect([ageOf(key, recordAt(1)), ageOf(key, recordAt(1))]).toEqual([held(0), held(0)]);
});

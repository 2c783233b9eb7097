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

test('a record ages without another read, and a renewal does not inherit its age', () => {
  let nowMs = 5_000;
  const read = vi.fn().mockReturnValueOnce(3_000).mockReturnValueOnce(7);
  const ageMs = cachedAges(read, () => nowMs);
  expect(ageMs(key, recordAt(1))).toBe(3_000);
  nowMs += 50;
  expect(ageMs(key, recordAt(1))).toBe(3_050);
  expect(ageMs(key, recordAt(2))).toBe(7);
  expect(read).toHaveBeenCalledTimes(2);
});

test('a record that has just arrived is not a millisecond old as soon as the clock ticks', () => {
  let nowMs = 0;
  const ageMs = cachedAges(
    () => 0,
    () => nowMs++,
  );
  expect([ageMs(key, recordAt(1)), ageMs(key, recordAt(1))]).toEqual([0, 0]);
});

import { expect, test } from 'vitest';
import { toHex } from '../../../test/support/hex.ts';
import { MalformedError } from '../../core/binary.ts';
import { groupedRecordKeyOf, recordKeyOf } from '../../core/layout/record-key.ts';
import { isStatusKey, statusKeyOf } from '../../core/linearizable/status-key.ts';
import { decodeStatus, encodeStatus } from './status-codec.ts';
import {
  committed,
  committedStamp,
  emptyStatus,
  fenced,
  forgotten,
  receiptsMax,
  type Status,
} from './status-record.ts';

const attempt = { id: 7, slot: 0, base: 0, startedAt: 0, restarts: 0 };
const recordKey = Uint8Array.of(0x61, 0, 0x62);
const commit = { id: new Uint8Array(8).fill(0xaa), body: 1, outcome: 0, intents: [{ recordKey, stamp: 9 }] };
const time = { process: 3, ms: 4 };
const decided = committed(emptyStatus, attempt, commit, time) as Status;

function afterCommit(receipts: number, now: typeof time): Status | undefined {
  const full = { ...decided, receipts: Array(receipts).fill(decided.receipts[0]) };
  return committed(full, { ...attempt, id: 8, base: 1 }, commit, now);
}

test('either the commit or the fence succeeds, and only once', () => {
  expect(committedStamp(decided, attempt, recordKey)).toBe(9);
  expect(fenced(decided, attempt)).toBeUndefined();
  expect(committed(fenced(emptyStatus, attempt) as Status, attempt, commit, time)).toBeUndefined();
  expect(committed(forgotten(decided, attempt) as Status, attempt, commit, time)).toBeUndefined();
});

test.each([
  ['just under ten minutes later', { process: 3, ms: 600_003 }, 41],
  ['ten minutes later', { process: 3, ms: 600_004 }, 32],
  ['by another process', { process: 4, ms: 9_000_000 }, 41],
])('a commit %s keeps the right receipts and every decision', (_, now, length) => {
  expect(afterCommit(40, now)).toMatchObject({ receipts: { length }, decisions: { length: 2 } });
});

test('a full status record fences the attempt', () => {
  expect(afterCommit(receiptsMax, time)).toMatchObject({
    sequence: 2,
    receipts: { length: receiptsMax },
    decisions: { length: 1 },
  });
});

test('the encoding is stable, and the decoder detects truncation', () => {
  const bytes = new Uint8Array(encodeStatus(decided));
  expect(toHex(bytes)).toBe('0001030401aaaaaaaaaaaaaaaa010000000700000107010903610062');
  expect(decodeStatus(bytes)).toEqual(decided);
  for (let end = 1; end < bytes.length; end++)
    expect(() => decodeStatus(bytes.subarray(0, end))).toThrow(MalformedError);
});

test('no key of a client looks like a status key', () => {
  const suffix = Uint8Array.of(1, 2, 0, 0);
  const keys = [
    statusKeyOf('b', 0),
    recordKeyOf('b', suffix),
    groupedRecordKeyOf('b', Uint8Array.of(0, 0), suffix),
  ];
  expect(keys.map(isStatusKey)).toEqual([true, false, false]);
});

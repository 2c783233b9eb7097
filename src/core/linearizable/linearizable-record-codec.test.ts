import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { toHex } from '../../../test/support/hex.ts';
import { MalformedError } from '../binary.ts';
import { decodeRecord } from '../causality/record-codec.ts';
import { noRequests, withRequest } from './applied-requests.ts';
import type { LinearizableRecord } from './linearizable-record.ts';
import {
  decodeLinearizableRecord,
  encodeLinearizableRecord,
  isLinearizableRecord,
  stampOfRecord,
} from './linearizable-record-codec.ts';

const mark = { id: Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8), body: 0xa1b2c3d4 };
const value: LinearizableRecord = {
  stamp: 2 ** 27 + 3,
  revision: 2 ** 27 + 1,
  writtenAt: 1_000_000,
  expiresAt: 2_000_000,
  requests: withRequest(noRequests, mark, 2 ** 27 + 1, 32).requests,
  forgotten: 300,
  value: Uint8Array.of(0xca, 0xfe),
};
const deletion: LinearizableRecord = {
  ...value,
  expiresAt: undefined,
  requests: noRequests,
  value: undefined,
};

test('the encoding of format 5 is stable', () => {
  const stamps = '03000008000000000100000800000000';
  const request = '0102030405060708d4c3b2a10100000800000000';
  const body = `0502${stamps}c0843d80897aac0201${request}cafe`;
  expect(toHex(encodeLinearizableRecord(value, crc32)).slice(0, -8)).toBe(body);
  expect(toHex(encodeLinearizableRecord(deletion, crc32)).slice(0, -8)).toBe(`0501${stamps}c0843dac0200`);
});

test('the encoding of format 6 is stable', () => {
  const lease = { recordKey: Uint8Array.of(0x61, 0, 0x62), revision: 9 };
  const attempt = { id: 1, slot: 2, base: 3, startedAt: 4, restarts: 5 };
  const staged = { writtenAt: 7, value: Uint8Array.of(0xff), expiresAt: 8, lease };
  const locked = { ...deletion, lease, intent: { attempt, stamp: 6, staged } };
  const bytes = new Uint8Array(encodeLinearizableRecord(locked, crc32));
  const head = '061d03000008000000000100000800000000c0843dac0200';
  expect(toHex(bytes).slice(0, -8)).toBe(`${head}09036100620102030405060f0701ff080903610062`);
  expect(decodeLinearizableRecord(bytes, crc32)).toEqual(locked);
});

test('records round-trip', () => {
  const stamps = fc.tuple(fc.integer({ min: 1, max: 2 ** 52 - 1 }), fc.nat()).map(([stamp, less]) => ({
    stamp,
    revision: Math.max(0, stamp - less),
  }));
  const times = fc.integer({ min: 0, max: 2 ** 52 });
  const records = fc
    .tuple(
      stamps,
      times,
      fc.option(times, { nil: undefined }),
      fc.integer({ min: 0, max: 32 }),
      fc.option(fc.uint8Array(), { nil: undefined }),
    )
    .map(([{ stamp, revision }, writtenAt, expiresAt, count, bytes]): LinearizableRecord => {
      const requests = new Uint8Array(count * 20).fill(7);
      return { stamp, revision, writtenAt, expiresAt, requests, forgotten: revision, value: bytes };
    });
  fc.assert(
    fc.property(records, (record) => {
      const bytes = encodeLinearizableRecord(record, crc32);
      expect(decodeLinearizableRecord(bytes, crc32)).toEqual(record);
      expect(stampOfRecord(bytes)).toBe(record.stamp);
    }),
  );
});

test('detects every single-byte corruption', () => {
  const bytes = encodeLinearizableRecord(value, crc32);
  for (let at = 0; at < bytes.length; at++) {
    const corrupt = bytes.slice();
    corrupt[at] = (corrupt[at] as number) ^ 0x10;
    expect(() => decodeLinearizableRecord(corrupt, crc32)).toThrow(MalformedError);
    expect(() => stampOfRecord(corrupt, crc32)).toThrow(MalformedError);
  }
  for (let length = 0; length < bytes.length; length++)
    expect(() => decodeLinearizableRecord(bytes.subarray(0, length), crc32)).toThrow(MalformedError);
});

test('linearizable and ordinary records cannot be decoded as each other', () => {
  const bytes = encodeLinearizableRecord(value, crc32);
  expect(isLinearizableRecord(bytes)).toBe(true);
  expect(() => decodeRecord(bytes, crc32)).toThrow('record format 5');
  for (const format of [1, 2, 3, 4, 7]) {
    const other = bytes.slice();
    other[0] = format;
    expect(isLinearizableRecord(other)).toBe(false);
    expect(() => decodeLinearizableRecord(other)).toThrow(`record format ${format}`);
  }
});

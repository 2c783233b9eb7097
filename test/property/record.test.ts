/**
 * Checks the laws of records over histories of writes, retries, messages and data loss.
 *
 * @module-tag slow
 */

import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { MalformedError } from '../../src/core/binary.ts';
import { equalBytes } from '../../src/core/bytes.ts';
import { covers, descends } from '../../src/core/causality/clocks.ts';
import {
  type CompleteTo,
  closeEpochs,
  hasClosed,
  lastEpoch,
} from '../../src/core/causality/closed-epochs.ts';
import { contextOf, mergeRecords, type VersionedRecord } from '../../src/core/causality/record.ts';
import {
  decodeContext,
  decodeRecord,
  decodeRecordClock,
  encodeContext,
  encodedLength,
  encodeRecord,
} from '../../src/core/causality/record-codec.ts';
import { deathOf, deathOfEncoded } from '../../src/core/causality/record-death.ts';
import { replicaId } from '../../src/core/identity.ts';
import { anyHistory, type History } from '../support/record-history.ts';

const numRuns = 1500;

/** The epoch up to which each of the three replicas is compacted. 0 means no compaction. */
const anyCompleteTo = fc
  .array(fc.oneof(fc.nat(12), fc.constant(0), fc.constant(lastEpoch)), { minLength: 3, maxLength: 3 })
  .map(
    (epochs): CompleteTo =>
      (replica) =>
        epochs[replica - 1] as number,
  );

/** Compacts each record to a different point, as different replicas might have. */
function closedDifferently(
  history: fc.Arbitrary<[History, VersionedRecord, VersionedRecord, VersionedRecord]>,
): typeof history {
  return fc
    .tuple(history, anyCompleteTo, anyCompleteTo, anyCompleteTo)
    .map(([[all, a, b, c], ...to]) => [
      all,
      closeEpochs(a, to[0]),
      closeEpochs(b, to[1]),
      closeEpochs(c, to[2]),
    ]);
}

/** Generates three records of one history, which are usually distinct. */
function three(retries: boolean): fc.Arbitrary<[History, VersionedRecord, VersionedRecord, VersionedRecord]> {
  return anyHistory(retries).chain((history) => {
    const one = fc.constantFrom(...history.records);
    return fc.tuple(fc.constant(history), one, one, one);
  });
}

test('merge is commutative and idempotent, and the result descends from both inputs', () => {
  fc.assert(
    fc.property(three(true), ([{ policy }, a, b]) => {
      const both = mergeRecords(a, b, policy);
      expect(mergeRecords(b, a, policy)).toEqual(both);
      expect(mergeRecords(a, structuredClone(a), policy)).toBe(a);
      expect(mergeRecords(both, a, policy)).toBe(both);
      expect(mergeRecords(b, both, policy)).toEqual(both);
      expect(descends(both.clock, a.clock) && descends(both.clock, b.clock)).toBe(true);
    }),
    { numRuns },
  );
});

test('merge is associative without retries', () => {
  fc.assert(
    fc.property(three(false), ([{ policy }, a, b, c]) => {
      const left = mergeRecords(mergeRecords(a, b, policy), c, policy);
      expect(mergeRecords(a, mergeRecords(b, c, policy), policy)).toEqual(left);
    }),
    { numRuns },
  );
});

test('the merge laws also hold for compacted records, including merges with uncompacted ones', () => {
  let closed = 0;
  fc.assert(
    fc.property(closedDifferently(three(false)), ([{ policy }, a, b, c]) => {
      if (hasClosed(a.clock) && !hasClosed(b.clock)) closed++;
      const both = mergeRecords(a, b, policy);
      expect(mergeRecords(b, a, policy)).toEqual(both);
      expect(mergeRecords(both, a, policy)).toBe(both);
      expect(descends(both.clock, a.clock) && descends(both.clock, b.clock)).toBe(true);
      const left = mergeRecords(both, c, policy);
      expect(mergeRecords(a, mergeRecords(b, c, policy), policy)).toEqual(left);
      for (const record of [a, b, left]) {
        const bytes = encodeRecord(record, crc32);
        expect(bytes.length).toBe(encodedLength(record));
        expect(decodeRecord(bytes, crc32)).toEqual(record);
        expect(deathOfEncoded(bytes)).toEqual(deathOf(record));
        const token = encodeContext(contextOf(record), new Uint8Array(8), crc32);
        expect(decodeContext(token, new Uint8Array(8), crc32)).toEqual({
          kind: 'context',
          context: contextOf(record),
        });
      }
    }),
    { numRuns },
  );
  expect(closed).toBeGreaterThan(numRuns / 20);
});

test('a compacted clock covers everything that it covered before, and all of each compacted epoch', () => {
  fc.assert(
    fc.property(three(true), anyCompleteTo, ([, record], completeTo) => {
      const { clock } = closeEpochs(record, completeTo);
      expect(clock.length).toBeLessThanOrEqual(record.clock.length + 3);
      for (let replica = 1; replica <= 3; replica++) {
        const opened = record.clock.filter((entry) => entry.replica === replica).map(({ epoch }) => epoch);
        const to = completeTo(replica);
        // The replica may still be writing in the latest epoch that it had opened.
        const newest = Math.max(0, ...opened.filter((epoch) => epoch <= to));
        const isShorter = to === lastEpoch ? opened.length > 0 : opened.some((epoch) => epoch < newest);
        for (let epoch = 1; epoch <= 14; epoch++) {
          for (const counter of [1, 2, 9]) {
            const dot = { replica: replicaId(replica), epoch, counter };
            const isClosed = isShorter && (to === lastEpoch || epoch < newest);
            expect(covers(clock, dot)).toBe(covers(record.clock, dot) || isClosed);
          }
        }
      }
    }),
    { numRuns },
  );
});

test('with retries, both groupings of a three-way merge converge to one stable record', () => {
  fc.assert(
    fc.property(three(true), ([{ policy }, a, b, c]) => {
      const left = mergeRecords(mergeRecords(a, b, policy), c, policy);
      const right = mergeRecords(a, mergeRecords(b, c, policy), policy);
      const end = mergeRecords(left, right, policy);
      for (const record of [a, b, c, left, right]) expect(mergeRecords(end, record, policy)).toBe(end);
    }),
    { numRuns },
  );
});

test('a record covers its versions and all that they had seen, and no version has seen itself', () => {
  fc.assert(
    fc.property(anyHistory(true), ({ records }) => {
      for (const { clock, versions } of records) {
        for (const version of versions) {
          expect(covers(clock, version.dot)).toBe(true);
          expect(descends(clock, version.clock)).toBe(true);
          expect(covers(version.clock, version.dot)).toBe(false);
        }
      }
    }),
    { numRuns: 500 },
  );
});

test('a record round-trips through its encoding, and equal records have equal bytes', () => {
  fc.assert(
    fc.property(three(true), ([{ policy }, a, b]) => {
      const [left, right] = [encodeRecord(a, crc32), encodeRecord(b, crc32)];
      expect(left.length).toBe(encodedLength(a));
      expect(decodeRecord(left, crc32)).toEqual(a);
      expect(equalBytes(left, right)).toBe(isEqual(a, b));
      const merged = encodeRecord(mergeRecords(a, b, policy), crc32);
      expect(equalBytes(merged, encodeRecord(mergeRecords(b, a, policy), crc32))).toBe(true);
    }),
    { numRuns },
  );
});

/** Byte corruptions, each an index and a new value. */
const anyCorruption = fc.array(fc.tuple(fc.nat(400), fc.nat(255)), { minLength: 1, maxLength: 6 });

test('decoders reject unreadable input only with the expected error', () => {
  let accepted = 0;
  fc.assert(
    fc.property(anyHistory(true), anyCorruption, fc.nat(8), (history, corruption, cut) => {
      const last = history.records[history.records.length - 1] as VersionedRecord;
      const record = cut % 2 === 0 ? last : closeEpochs(last, () => 1 + (cut % 5));
      const bytes = encodeRecord(record, crc32);
      for (const [at, byte] of corruption) bytes[at % bytes.length] = byte;
      const corrupt = bytes.subarray(0, bytes.length - (cut > 4 ? cut : 0));
      // Use a checksum that always matches, so that the corruption reaches the decoder.
      const body = corrupt.subarray(0, Math.max(0, corrupt.length - 4));
      const stored = corrupt.length < 4 ? 0 : new DataView(corrupt.slice(-4).buffer).getUint32(0, true);
      for (const decode of [decodeRecord, decodeRecordClock]) {
        try {
          const read = decode(corrupt, () => stored);
          // Accepted input is canonical, so it encodes back to the same bytes.
          if ('versions' in read) {
            accepted++;
            expect(equalBytes(encodeRecord(read, crc32).subarray(0, -4), body)).toBe(true);
          }
        } catch (error) {
          expect(error).toBeInstanceOf(MalformedError);
        }
      }
      expect(['context', 'invalid']).toContain(
        decodeContext(corrupt, body.subarray(1, 9), () => stored).kind,
      );
    }),
    { numRuns: 5000 },
  );
  expect(accepted).toBeGreaterThan(100);
});

function isEqual(a: VersionedRecord, b: VersionedRecord): boolean {
  return JSON.stringify(plain(a)) === JSON.stringify(plain(b));
}

function plain(record: VersionedRecord): unknown {
  return [
    record.clock,
    record.versions.map(({ dot, clock, value, writtenAt, expiresAt, requestId }) => [
      dot,
      clock,
      value && [...value],
      writtenAt,
      expiresAt,
      requestId && [...requestId],
    ]),
  ];
}

import { readFileSync } from 'node:fs';
import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { contextTokens } from '../../../test/support/context-tokens.ts';
import { toHex } from '../../../test/support/hex.ts';
import { ByteWriter, MalformedError } from '../binary.ts';
import { OperationError } from '../failure.ts';
import { replicaId } from '../identity.ts';
import { recordKeyOf } from '../layout/record-key.ts';
import { writeClock } from './clock-codec.ts';
import type { Dot } from './clocks.ts';
import {
  type CausalContext,
  clockReaches,
  contextAfterWrite,
  contextCovers,
  contextOf,
  emptyContext,
  type Version,
  type VersionedRecord,
} from './record.ts';
import {
  type ContextTokens,
  contextLength,
  contextTokenBytesMax,
  decodeContext,
  decodeRecord,
  decodeRecordClock,
  encodeContext,
  encodedLength,
  encodeRecord,
} from './record-codec.ts';

describe('record codec', () => {
  /** The bytes of format 1. This file must never change, because every release's stores must stay readable. */
  const golden: Record<string, string> = JSON.parse(
    readFileSync(new URL('../../../test/golden/records.json', import.meta.url), 'utf8'),
  );

  const dot = (replica: number, epoch: number, counter: number): Dot => ({
    replica: replicaId(replica),
    epoch,
    counter,
  });
  const largest = 2 ** 53 - 1;

  function version(written: Dot, more: Partial<Version> = {}): Version {
    const value = Uint8Array.of(1, 2, 3);
    return {
      dot: written,
      clock: [],
      value,
      writtenAt: 1,
      expiresAt: undefined,
      requestId: undefined,
      ...more,
    };
  }

  const samples: Record<string, VersionedRecord> = {
    nothing: { clock: [], versions: [] },
    'knowledge only': { clock: [dot(1, 1, 3)], versions: [] },
    'one value': { clock: [dot(1, 1, 1)], versions: [version(dot(1, 1, 1))] },
    'an empty value': {
      clock: [dot(1, 1, 1)],
      versions: [version(dot(1, 1, 1), { value: new Uint8Array(0) })],
    },
    'a deletion': {
      clock: [dot(1, 1, 2)],
      versions: [version(dot(1, 1, 2), { clock: [dot(1, 1, 1)], value: undefined })],
    },
    'siblings with everything': {
      clock: [dot(1, 1, 300), dot(1, 2, 1), dot(0x1234_5678_9abc, 70_000, 2)],
      versions: [
        version(dot(1, 1, 299), {
          requestId: Uint8Array.from({ length: 16 }, (_, i) => i),
          expiresAt: 1_800_000_000_000_000,
          writtenAt: 1_700_000_000_000_000,
        }),
        version(dot(1, 1, 300), { clock: [dot(1, 1, 298)], value: new Uint8Array(200).fill(9) }),
        version(dot(0x1234_5678_9abc, 70_000, 2), {
          clock: [dot(1, 1, 17), dot(0x1234_5678_9abc, 70_000, 1)],
          value: undefined,
        }),
      ],
    },
    'the largest numbers': {
      clock: [dot(largest, 0xffff_ffff, 2 ** 52)],
      versions: [version(dot(largest, 0xffff_ffff, 2 ** 52), { writtenAt: largest, expiresAt: largest })],
    },
  };

  test('the golden file and the samples are the same set', () => {
    expect(Object.keys(golden)).toEqual(Object.keys(samples));
  });

  test.for(Object.entries(samples))('%s round-trips through its golden bytes', ([name, record]) => {
    const bytes = encodeRecord(record, crc32);
    expect(toHex(bytes)).toBe(golden[name]);
    expect(encodedLength(record)).toBe(bytes.length);
    const copy = decodeRecord(bytes, crc32);
    expect(copy).toEqual(record);
    expect(decodeRecordClock(bytes, crc32)).toEqual(record.clock);
  });

  test.for(Object.entries(samples))(
    'rejects %s if it is truncated, extended or has any bit flipped',
    ([, record]) => {
      const bytes = encodeRecord(record, crc32);
      for (let length = 0; length < bytes.length; length++) {
        expect(() => decodeRecord(bytes.subarray(0, length), crc32), `length ${length}`).toThrow(
          MalformedError,
        );
      }
      expect(() => decodeRecord(Uint8Array.of(...bytes, 0), crc32)).toThrow(MalformedError);
      for (let bit = 0; bit < bytes.length * 8; bit++) {
        const corrupt = bytes.slice();
        corrupt[bit >> 3] = (corrupt[bit >> 3] as number) ^ (1 << (bit & 7));
        expect(() => decodeRecord(corrupt, crc32), `bit ${bit}`).toThrow(MalformedError);
        expect(() => decodeRecordClock(corrupt, crc32), `bit ${bit}`).toThrow(MalformedError);
      }
    },
  );

  const a = [1, 0, 0, 0, 0, 0, 0, 0];
  const b = [2, 0, 0, 0, 0, 0, 0, 0];

  test.for<[string, number[], RegExp]>([
    ['an unknown format', [5, 0, 0], /format 5/],
    ['a non-canonical varint', [1, 0x80, 0, 0], /not minimally encoded/],
    ['a number of more than 53 bits', [1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0], /53 bits/],
    ['an unterminated varint', [1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0], /53 bits/],
    ['a replica of more than 53 bits', [1, 1, 0, 0, 0, 0, 0, 0, 0x20, 0, 1, 1, 0], /53 bits/],
    ['replica 0', [1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 0], /actor/],
    ['epoch 0', [1, 1, ...a, 0, 1, 0], /actor/],
    ['an epoch of 33 bits', [1, 1, ...a, 0x80, 0x80, 0x80, 0x80, 0x10, 1, 0], /actor/],
    ['counter 0', [1, 1, ...a, 1, 0, 0], /counter/],
    ['a counter above 2^52', [1, 1, ...a, 1, 0x81, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x08, 0], /counter/],
    ['actors out of order', [1, 2, ...b, 1, 1, ...a, 1, 1, 0], /order/],
    ['a duplicate actor', [1, 2, ...a, 1, 1, ...a, 1, 2, 0], /order/],
    ['too many actors', [1, 0xa1, 0x8d, 0x06, 0], /too many entries: 100001/],
    ['too many versions', [1, 0, 0xa1, 0x8d, 0x06], /too many versions: 100001/],
    ['a dot with an unknown actor', [1, 1, ...a, 1, 1, 1, 1, 1, 1, 0, 1], /not covered/],
    ['a dot beyond the clock', [1, 1, ...a, 1, 1, 1, 0, 2, 1, 0, 1], /not covered/],
    ['a dot with counter 0', [1, 1, ...a, 1, 1, 1, 0, 0, 1, 0, 1], /not covered/],
    ['the request ID of a missing touch', [1, 1, ...a, 1, 1, 1, 0, 1, 32, 0, 1], /flags 32/],
    [
      'a version clock that the record clock does not cover',
      [1, 1, ...a, 1, 1, 1, 0, 1, 1, 1, 0, 2, 1],
      /not covered/,
    ],
    [
      'a version clock longer than the record clock',
      [1, 1, ...a, 1, 2, 1, 0, 2, 1, 2, 0, 1, 0, 1, 1],
      /more actors/,
    ],
    [
      'a version clock out of order',
      [1, 2, ...a, 1, 2, ...b, 1, 1, 1, 0, 2, 1, 2, 1, 1, 0, 1, 1],
      /out of order/,
    ],
    ['versions out of order', [1, 1, ...a, 1, 2, 2, 0, 2, 1, 0, 1, 0, 1, 1, 0, 1], /versions out of order/],
    ['a duplicate version', [1, 1, ...a, 1, 1, 2, 0, 1, 1, 0, 1, 0, 1, 1, 0, 1], /versions out of order/],
    ['a value longer than the record', [1, 1, ...a, 1, 1, 1, 0, 1, 0, 0, 1, 9, 7], /truncated/],
    ['bytes after the last version', [1, 0, 0, 0], /after the last/],
  ])('rejects %s despite a valid checksum', ([, body, problem]) => {
    const writer = new ByteWriter(body.length + 4);
    writer.raw(Uint8Array.from(body));
    writer.u32(crc32(Uint8Array.from(body)));
    const decode = (): VersionedRecord => decodeRecord(writer.bytes, crc32);
    expect(decode).toThrow(MalformedError);
    expect(decode).toThrow(problem);
  });

  test('encoding asserts that the clock covers every version', () => {
    expect(() => encodeRecord({ clock: [], versions: [version(dot(1, 1, 1))] }, crc32)).toThrow(/I1/);
  });
});

describe('context token', () => {
  const binding = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
  const dot = (replica: number, epoch: number, counter: number): Dot => ({
    replica: replicaId(replica),
    epoch,
    counter,
  });
  const sample: CausalContext = {
    clock: [dot(1, 1, 5), dot(2 ** 53 - 1, 0xffff_ffff, 300)],
    dots: [dot(1, 1, 7)],
    writtenAt: 1_700_000_000_000_000,
  };

  function problemOf(token: Uint8Array, of = binding): string {
    const result = decodeContext(token, of, crc32);
    return result.kind === 'invalid' ? result.problem : 'none';
  }

  test.for([emptyContext, sample])('round-trips', (context) => {
    const token = encodeContext(context, binding, crc32);
    expect(token.length).toBe(contextLength(context));
    expect(decodeContext(token, binding, crc32)).toEqual({ kind: 'context', context });
  });

  test('is rejected for another key', () => {
    expect(problemOf(encodeContext(sample, binding, crc32), new Uint8Array(8))).toContain('another key');
  });

  test('is rejected if it is truncated, extended or has any bit flipped', () => {
    const token = encodeContext(sample, binding, crc32);
    for (let bit = 0; bit < token.length * 8; bit++) {
      const corrupt = token.slice();
      corrupt[bit >> 3] = (corrupt[bit >> 3] as number) ^ (1 << (bit & 7));
      expect(problemOf(corrupt), `bit ${bit}`).not.toBe('none');
    }
    for (let length = 0; length < token.length; length++) {
      expect(problemOf(token.subarray(0, length)), `length ${length}`).not.toBe('none');
    }
    expect(problemOf(Uint8Array.of(...token, 0))).not.toBe('none');
  });

  test(`is limited to exactly ${contextTokenBytesMax} bytes`, () => {
    // Each entry takes 13 bytes with a 4-byte counter. The last entry's epoch pads the token.
    const clockOf = (lastEpoch: number): Dot[] => [
      ...Array.from({ length: 5038 }, (_, i) => dot(i + 1, 1, 2 ** 27)),
      dot(10_000, lastEpoch, 2 ** 42),
    ];
    const size = (lastEpoch: number): number =>
      contextLength({ clock: clockOf(lastEpoch), dots: [], writtenAt: 2 ** 48 });
    const epochs = [1, 2 ** 14, 2 ** 21, 2 ** 28];
    const fitting = epochs.filter((epoch) => size(epoch) === contextTokenBytesMax);
    const over = epochs.filter((epoch) => size(epoch) === contextTokenBytesMax + 1);
    expect([fitting.length, over.length]).toEqual([1, 1]);
    const at = (epoch = 0): Uint8Array =>
      encodeContext({ clock: clockOf(epoch), dots: [], writtenAt: 2 ** 48 }, binding, crc32);
    expect(problemOf(at(fitting[0]))).toBe('none');
    expect(problemOf(at(over[0]))).toContain('65537 bytes');
  });

  test.for<[string, CausalContext, boolean]>([
    ['2^48 writes', { ...emptyContext, clock: [dot(2, 1, 2 ** 48)] }, true],
    ['more', { ...emptyContext, clock: [dot(2, 1, 2 ** 48 + 1)] }, false],
    ['more, in a single dot', { ...emptyContext, dots: [dot(2, 1, 2 ** 48 + 1)] }, false],
    ['the largest revision of a linearizable key', { ...emptyContext, clock: [dot(1, 1, 2 ** 52)] }, true],
    ['the year 2112', { ...emptyContext, writtenAt: 2 ** 52 }, true],
    ['later', { ...emptyContext, writtenAt: 2 ** 52 + 1 }, false],
  ])('limits forged numbers: %s', ([, context, isValid]) => {
    expect(problemOf(encodeContext(context, binding, crc32)) === 'none').toBe(isValid);
  });

  test('rejects an unsorted clock despite a valid checksum', () => {
    const writer = new ByteWriter(64);
    writer.u8(1);
    writer.raw(binding);
    writer.varint(0);
    writeClock(writer, [dot(2, 1, 1), dot(1, 1, 1)]);
    writeClock(writer, []);
    writer.u32(crc32(writer.bytes.subarray(0, writer.length)));
    expect(problemOf(writer.bytes.subarray(0, writer.length))).toContain('order');
  });

  test('the context of a record has its clock and latest timestamp', () => {
    const rest = { clock: [], value: undefined, expiresAt: undefined, requestId: undefined };
    const versions = [3, 9, 4].map((writtenAt, i) => ({ ...rest, writtenAt, dot: dot(1, 1, i + 1) }));
    expect(contextOf({ clock: [dot(1, 1, 3)], versions })).toEqual({
      clock: [dot(1, 1, 3)],
      dots: [],
      writtenAt: 9,
    });
    expect(contextOf(undefined)).toEqual(emptyContext);
  });

  test.for<[string, CausalContext, Dot, CausalContext]>([
    ['the first write', emptyContext, dot(1, 1, 1), { clock: [dot(1, 1, 1)], dots: [], writtenAt: 8 }],
    [
      'the next write of its actor',
      { ...emptyContext, clock: [dot(1, 1, 4)] },
      dot(1, 1, 5),
      { clock: [dot(1, 1, 5)], dots: [], writtenAt: 8 },
    ],
    [
      'a write that skips a sibling',
      { ...emptyContext, clock: [dot(1, 1, 3)] },
      dot(1, 1, 5),
      { clock: [dot(1, 1, 3)], dots: [dot(1, 1, 5)], writtenAt: 8 },
    ],
    [
      'a write that the context already covers',
      { ...emptyContext, clock: [dot(1, 1, 6)] },
      dot(1, 1, 5),
      { clock: [dot(1, 1, 6)], dots: [], writtenAt: 8 },
    ],
  ])('after a write: %s', ([, seen, written, expected]) => {
    expect(contextAfterWrite(seen, written, 8)).toEqual(expected);
    expect(contextAfterWrite({ ...seen, writtenAt: 9 }, written, 8).writtenAt).toBe(9);
  });

  test('a single dot covers itself and nothing before it', () => {
    const context: CausalContext = { clock: [dot(1, 1, 3)], dots: [dot(1, 1, 5)], writtenAt: 0 };
    expect([3, 4, 5, 6].map((counter) => contextCovers(context, dot(1, 1, counter)))).toEqual([
      true,
      false,
      true,
      false,
    ]);
    expect([3, 4, 5].map((counter) => clockReaches([dot(1, 1, counter)], context))).toEqual([
      false,
      false,
      true,
    ]);
  });

  const recordKey = recordKeyOf('default', Buffer.from('k'));

  test('a token is bound to cluster, bucket and key', () => {
    const tokens = contextTokens('c');
    const token = tokens.encode({ clock: [], dots: [], writtenAt: 7 }, recordKey);
    expect(tokens.decode(token, recordKey, 'context')?.writtenAt).toBe(7);
    expect(tokens.decode(new Uint8Array(0), recordKey, 'context')).toBeUndefined();
    const others: [ContextTokens, Uint8Array][] = [
      [contextTokens('d'), recordKey],
      [tokens, recordKeyOf('default', Buffer.from('l'))],
      [tokens, recordKeyOf('other', Buffer.from('k'))],
    ];
    for (const [other, name] of others) {
      expect(() => other.decode(token, name, 'context')).toThrow(OperationError);
    }
  });

  test('rejects corrupt tokens', () => {
    const tokens = contextTokens('c');
    const token = tokens.encode(
      { clock: [{ replica: replicaId(9), epoch: 1, counter: 4 }], dots: [], writtenAt: 7 },
      recordKey,
    );
    fc.assert(
      fc.property(fc.nat(token.length * 8 - 1), (bit) => {
        const flipped = new Uint8Array(token);
        flipped[bit >> 3] = (flipped[bit >> 3] as number) ^ (1 << (bit & 7));
        expect(() => tokens.decode(flipped, recordKey, 'context')).toThrow(OperationError);
      }),
    );
    fc.assert(
      fc.property(fc.uint8Array({ minLength: 1, maxLength: 100 }), (bytes) => {
        expect(() => tokens.decode(bytes, recordKey, 'context')).toThrow(OperationError);
      }),
    );
  });
});

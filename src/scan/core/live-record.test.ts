import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { encodeRecord } from '../../core/causality/record-codec.ts';
import { replicaId } from '../../core/identity.ts';
import { isLiveRecord } from './live-record.ts';

const dot = { replica: replicaId(7), epoch: 1, counter: 1 };

test.each([10, 9_000])(
  'only the expiration time decides whether a value with timestamp %i is live',
  (writtenAt) => {
    const recordOf = (value: Uint8Array | undefined): Uint8Array => {
      const version = { dot, clock: [], value, writtenAt, expiresAt: 100, requestId: undefined };
      return encodeRecord({ clock: [dot], versions: [version] }, crc32);
    };
    expect(isLiveRecord(recordOf(Uint8Array.of(1)), 99)).toBe(true);
    expect(isLiveRecord(recordOf(Uint8Array.of(1)), 100)).toBe(false);
    expect(isLiveRecord(recordOf(undefined), 99)).toBe(false);
  },
);

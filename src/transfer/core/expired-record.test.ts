import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { encodeRecord } from '../../core/causality/record-codec.ts';
import { replicaId } from '../../core/identity.ts';
import { isExpiredRecord } from './expired-record.ts';

const nowMicros = 1_000;

test.each([
  [[1_000], true],
  [[999, 'deleted'], true],
  [[1_001], false],
  [[999, 1_001], false],
  [[999, 'never'], false],
  [['deleted'], false],
] as const)('versions that expire at %j: %s', (expiries, isExpired) => {
  const clock = expiries.map((_, at) => ({ replica: replicaId(at + 1), epoch: 1, counter: 1 }));
  const versions = clock.map((dot, at) => {
    const expiry = expiries[at];
    const value = expiry === 'deleted' ? undefined : Uint8Array.of(1);
    const expiresAt = typeof expiry === 'number' ? expiry : undefined;
    return { dot, clock: [], value, writtenAt: 1, expiresAt, requestId: undefined };
  });
  expect(isExpiredRecord(encodeRecord({ clock, versions }, crc32), nowMicros)).toBe(isExpired);
});

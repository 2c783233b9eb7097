import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { MalformedError } from '../binary.ts';
import { replicaId } from '../identity.ts';
import { isStoredAsCopied } from './copied-record.ts';
import type { Version, VersionedRecord } from './record.ts';
import { decodeRecord, encodeRecord } from './record-codec.ts';

const [own, other] = [replicaId(7), replicaId(2 ** 40)];
const dot = { replica: other, epoch: 3, counter: 300 };
const version: Version = {
  dot,
  clock: [],
  value: Buffer.from('value'),
  writtenAt: 1,
  expiresAt: undefined,
  requestId: undefined,
};
const sibling = { ...version, dot: { ...dot, counter: 299 } };
const ownDot = { replica: own, epoch: 1, counter: 1 };
const record: VersionedRecord = { clock: [dot], versions: [version] };
const of = (bytes: Uint8Array, ignoresRequests = false): boolean =>
  isStoredAsCopied(bytes, crc32, { replica: own, ignoresRequests });

test.each([
  { what: 'a value', record, isStored: true },
  {
    what: 'a tombstone',
    record: { ...record, versions: [{ ...version, value: undefined }] },
    isStored: true,
  },
  { what: 'siblings', record: { ...record, versions: [sibling, version] }, isStored: false },
  { what: 'a write of this replica', record: { ...record, clock: [ownDot, dot] }, isStored: false },
])('$what is stored without decoding: $isStored', ({ record: copied, isStored }) => {
  expect(of(encodeRecord(copied, crc32))).toBe(isStored);
});

test('decodes a record with a request ID unless requests are ignored', () => {
  const asked = { ...version, requestId: new Uint8Array(16) };
  const bytes = encodeRecord({ ...record, versions: [asked] }, crc32);
  expect([of(bytes), of(bytes, true)]).toEqual([false, true]);
});

test('rejects a corrupt record', () => {
  const bytes = encodeRecord(record, crc32);
  for (let at = 1; at < bytes.length; at++) {
    const corrupt = new Uint8Array(bytes);
    corrupt[at] = (corrupt[at] as number) ^ 4;
    expect(() => of(corrupt)).toThrow(MalformedError);
  }
});

test('accepts exactly the records that the decoder accepts, whichever byte is wrong under a valid checksum', () => {
  const earlier = { ...dot, epoch: 2, counter: 5 };
  const full = {
    ...version,
    clock: [earlier, sibling.dot],
    expiresAt: 9,
    expirySum: 1,
    requestId: new Uint8Array(16),
  };
  const bytes = encodeRecord({ clock: [earlier, dot], versions: [full] }, crc32);
  const end = bytes.length - 4;
  for (let at = 1; at < end; at++) {
    for (const byte of [0, 1, 2, 3, 4, 6, 0x7f, 0x80, 0xff]) {
      const changed = Buffer.from(bytes).fill(byte, at, at + 1);
      changed.writeUInt32LE(crc32(changed.subarray(0, end)), end);
      const isValid = unlessMalformed(() => decodeRecord(changed, crc32).versions.length === 1);
      expect(
        unlessMalformed(() => of(changed, true)),
        `${byte} at ${at}`,
      ).toBe(isValid);
    }
  }
});

function unlessMalformed(check: () => boolean): boolean {
  try {
    return check();
  } catch (error) {
    if (error instanceof MalformedError) return false;
    throw error;
  }
}

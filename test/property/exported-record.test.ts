/** Checks that any record survives an export and an import byte for byte. */

import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { closeEpochs } from '../../src/core/causality/closed-epochs.ts';
import type { VersionedRecord } from '../../src/core/causality/record.ts';
import { encodeRecord } from '../../src/core/causality/record-codec.ts';
import { updateState } from '../../src/core/crdt/typed-state.ts';
import { replicaId } from '../../src/core/identity.ts';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import { ExportedRecord } from '../../src/gen/kindred/v1/export.ts';
import { Value } from '../../src/gen/kindred/v1/types.ts';
import { encodeValue } from '../../src/key-value/stored-value.ts';
import { exportedRecord, recordOfExport } from '../../src/transfer/exported-record.ts';
import { anyCrdtHistory } from '../support/crdt-history.ts';
import { anyHistory } from '../support/record-history.ts';

const recordKey = recordKeyOf('carts', Uint8Array.of(0, 255));

/** Gives the record values in the format that clients send, and realistic timestamps. */
function stored(record: VersionedRecord): VersionedRecord {
  const versions = record.versions.map((version) => ({
    ...version,
    writtenAt: version.writtenAt + 1,
    value:
      version.value &&
      encodeValue(Value.fromPartial({ data: version.value, contentType: 'a', metadata: { z: '1', b: 'ü' } })),
  }));
  return { ...record, versions };
}

function expectSame(record: VersionedRecord): void {
  const exported = ExportedRecord.decode(ExportedRecord.encode(exportedRecord(recordKey, record)).finish());
  expect(exported.key).toMatchObject({ bucket: 'carts' });
  const imported = recordOfExport(exported);
  expect(encodeRecord(imported, crc32)).toEqual(encodeRecord(record, crc32));
}

test('a record with siblings, deletions, expired values and compacted epochs', () => {
  fc.assert(
    fc.property(anyHistory(true), fc.nat(12), ({ records }, epoch) => {
      const record = stored(records.at(-1) as VersionedRecord);
      if (record.clock.length === 0) return;
      expectSame(record);
      expectSame(closeEpochs(record, () => epoch) as VersionedRecord);
    }),
    { numRuns: 500 },
  );
});

test.each(['count', 'countUp', 'atLeast', 'flag', 'set', 'onceSet'] as const)('a CRDT: %s', (type) => {
  fc.assert(
    fc.property(anyCrdtHistory(type), ({ replicas }) => {
      for (const { clock, state } of replicas)
        if (state !== undefined) expectSame({ clock, versions: [], state });
    }),
    { numRuns: 100 },
  );
});

test('a register that no read could decode is rejected', () => {
  const dot = { replica: replicaId(7), epoch: 1, counter: 1 };
  const value = Buffer.from(encodeValue(Value.fromPartial({ data: Buffer.from('text') })));
  const changes = [{ path: [], type: 'assign', change: value }] as const;
  const update = { changes, expiresAt: undefined, setsExpiry: true, requestId: undefined, fingerprint: 0 };
  const state = updateState(undefined, update, { dot, writtenAt: 1, hasSeen: () => true }, 1);
  const exported = exportedRecord(recordKey, { clock: [dot], versions: [], state });
  const versions = exported.versions.map((one) => {
    const mergeState = Buffer.from(one.mergeState);
    // Protobuf has no wire type 7.
    mergeState[mergeState.indexOf(value)] = 7 + 8 * 15;
    return { ...one, mergeState, version: undefined };
  });
  expect(() => recordOfExport({ ...exported, versions })).toThrow(
    expect.objectContaining({ failure: expect.objectContaining({ field: 'versions[0].merge_state' }) }),
  );
});

/** Checks that importing exports of different ages, in any order, preserves siblings and never restores replaced values. */

import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { mergeImported } from '../../src/coordinator/core/merge-imported.ts';
import {
  addVersion,
  contextOf,
  mergeRecords,
  type VersionedRecord,
} from '../../src/core/causality/record.ts';
import { encodeRecord } from '../../src/core/causality/record-codec.ts';
import { replicaId } from '../../src/core/identity.ts';
import { recordKeyOf } from '../../src/core/layout/record-key.ts';
import type { ExportedRecord } from '../../src/gen/kindred/v1/export.ts';
import { Value } from '../../src/gen/kindred/v1/types.ts';
import { encodeValue } from '../../src/key-value/stored-value.ts';
import { exportedRecord, recordOfExport } from '../../src/transfer/exported-record.ts';
import { anyHistory } from '../support/record-history.ts';

/** Returns the record that a quorum of the target cluster holds after an import. */
type ImportRule = (held: VersionedRecord | undefined, record: ExportedRecord) => VersionedRecord | undefined;

const recordKey = recordKeyOf('carts', Uint8Array.of(1));

const real: ImportRule = (held, exported) => {
  const decision = mergeImported(held, recordOfExport(exported), 'siblings');
  if (decision.kind === 'differs') throw new Error('assertion failed: the export was not modified');
  return decision.kind === 'merge' ? decision.record : held;
};

const broken: Readonly<Record<string, ImportRule>> = {
  'record clock left out': (held, exported) => {
    const entries = exported.versions.flatMap(({ version }) => version?.dot ?? []);
    const last = entries.filter(({ replica, epoch }, at) => {
      const next = entries[at + 1];
      return next === undefined || next.replica !== replica || next.epoch !== epoch;
    });
    const versions = exported.versions.map((each) => ({
      ...each,
      version: each.version && { ...each.version, clock: { entries: [] } },
    }));
    return last.length === 0 ? held : real(held, { ...exported, clock: { entries: last }, versions });
  },
  'siblings put one after the other': (held, exported) =>
    exported.versions.reduce((before, version) => real(before, { ...exported, versions: [version] }), held),
};

/** A key's history and a sequence of its exports to import. */
const anyExports = anyHistory(false)
  .filter(({ policy, records }) => policy === 'siblings' && records.length > 2)
  .chain(({ records }) =>
    fc.tuple(
      fc.constant(records.map(stored)),
      fc.array(fc.nat({ max: records.length - 1 }), { minLength: 1, maxLength: 4 }),
    ),
  );

function stored(record: VersionedRecord): VersionedRecord {
  const versions = record.versions.map((version) => ({
    ...version,
    writtenAt: version.writtenAt + 1,
    value: version.value && encodeValue(Value.fromPartial({ data: version.value })),
  }));
  return { ...record, versions };
}

function law(rule: ImportRule): fc.IProperty<unknown> {
  return fc.property(anyExports, ([records, order]) => {
    let held: VersionedRecord | undefined;
    let all: VersionedRecord = { clock: [], versions: [] };
    for (const at of order) {
      const record = records[at] as VersionedRecord;
      if (record.clock.length === 0) continue;
      const exported = exportedRecord(recordKey, record);
      all = mergeRecords(all, record, 'siblings');
      held = rule(held, exported);
      expect(rule(held, exported)).toBe(held);
    }
    if (held === undefined) return;
    // Exporting again yields the same record.
    expect(encodeRecord(held, crc32)).toEqual(encodeRecord(all, crc32));

    // Once a client of the target cluster resolves the siblings, no import restores them.
    const { clock } = contextOf(held);
    const dot = { replica: replicaId(99), epoch: 1, counter: 1 };
    const version = {
      dot,
      clock,
      value: undefined,
      writtenAt: 9,
      expiresAt: undefined,
      requestId: undefined,
    };
    const resolved = addVersion(held, version, held.versions, 'siblings');
    for (const at of order) {
      const record = records[at] as VersionedRecord;
      if (record.clock.length > 0) expect(rule(resolved, exportedRecord(recordKey, record))).toBe(resolved);
    }
  });
}

test('siblings survive, and replaced values do not reappear', () => {
  fc.assert(law(real), { numRuns: 500 });
});

test.each(Object.entries(broken))('finds %s', (_name, rule) => {
  const { failed, errorInstance } = fc.check(law(rule), { numRuns: 500 });
  expect([failed, (errorInstance as Error | null)?.name]).toEqual([true, 'AssertionError']);
});

import { expect, test } from 'vitest';
import type { Dot } from '../../src/core/causality/clocks.ts';
import type { Version, VersionedRecord } from '../../src/core/causality/record.ts';
import { replicaId } from '../../src/core/identity.ts';
import { exportDifference, importDifference } from './exports-are-whole.ts';

function write(replica: number, counter: number): Version {
  const dot: Dot = { replica: replicaId(replica), epoch: 1, counter };
  const value = Buffer.from(`${replica}/${counter}`);
  return { dot, clock: [], value, writtenAt: counter, expiresAt: undefined, requestId: undefined };
}

const [red, blue, green] = [write(1, 1), write(2, 1), write(1, 2)];
const siblings: VersionedRecord = { clock: [red.dot, blue.dot], versions: [red, blue] };
const resolved: VersionedRecord = { clock: [green.dot, blue.dot], versions: [green] };
const onlyRed: VersionedRecord = { clock: [red.dot], versions: [red] };

test('an export must match the replicas', () => {
  expect(exportDifference(siblings, structuredClone(siblings))).toBeUndefined();
  expect(exportDifference(siblings, undefined)).toBe('the export lacks the key');
  expect(exportDifference(siblings, onlyRed)).toContain('has a value of 1/1/1, and replicas hold');
  expect(exportDifference(resolved, siblings)).toBeDefined();
});

test('an imported version must exist unless another imported version superseded it', () => {
  expect(importDifference(siblings, { all: siblings, merged: siblings })).toBeUndefined();
  expect(importDifference(resolved, { all: resolved, merged: siblings })).toBeUndefined();
  expect(importDifference(undefined, { all: siblings, merged: siblings })).toContain('is missing');
  expect(importDifference(onlyRed, { all: siblings, merged: siblings })).toContain(
    'has lost imported writes',
  );
  const withoutRed = { clock: siblings.clock, versions: [blue] };
  expect(importDifference(withoutRed, { all: siblings, merged: siblings })).toContain('1/1/1 is missing');
  const back = { clock: resolved.clock, versions: [red, green] };
  expect(importDifference(back, { all: resolved, merged: resolved })).toContain('1/1/1 is present');
});

import { expect, test } from 'vitest';
import type { EngineKind, EngineOperation } from '../../../src/storage/engine.ts';
import { DiskCapacity } from './disk-capacity.ts';
import { DiskState } from './disk-state.ts';

/** Returns a put that takes `bytes`, including its key of one byte. */
function put(key: number, bytes: number): EngineOperation {
  return { kind: 'put', key: Uint8Array.of(key), value: new Uint8Array(bytes - 1) };
}

function remove(key: number): EngineOperation {
  return { kind: 'delete', key: Uint8Array.of(key) };
}

function diskOf(kind: EngineKind, writeBufferBytes = 10_000) {
  const state = new DiskState();
  const overflows: string[] = [];
  const onOverflow = (problem: string): number => overflows.push(problem);
  const capacity = new DiskCapacity(state, { bytes: 1_000, writeBufferBytes, onOverflow });
  capacity.kind = kind;
  const write = (...operations: EngineOperation[]): void =>
    capacity.write(operations, () => state.apply(operations, 0));
  return { capacity, overflows, write };
}

test('a write that does not fit is reported', () => {
  const { capacity, overflows, write } = diskOf('lsm');
  write(put(1, 900));
  expect([capacity.admits([put(2, 100)]), capacity.admits([put(2, 101)])]).toEqual([true, false]);
  expect(overflows).toEqual(['a write of 101 bytes found only 100 of 1000 bytes free']);
});

test('an LSM tree keeps overwritten and deleted entries until their range is reclaimed', () => {
  const { capacity, write } = diskOf('lsm');
  write(put(1, 100), put(1, 100), put(2, 300));
  write(remove(2));
  expect(capacity.usedBytes).toBe(501);
  capacity.reclaim({ from: Uint8Array.of(2), to: Uint8Array.of(3) });
  expect(capacity.usedBytes).toBe(200);
});

test('an LSM tree compacts after each write buffer', () => {
  const { capacity, write } = diskOf('lsm', 250);
  const used = [1, 2, 3].map(() => {
    write(put(1, 100));
    return capacity.usedBytes;
  });
  expect(used).toEqual([100, 200, 100]);
});

test('a B-tree reuses space, but does not return it', () => {
  const { capacity, write } = diskOf('btree');
  write(put(1, 900));
  write(remove(1));
  expect([capacity.freeBytes, capacity.reusableBytes]).toEqual([100, 900]);
  expect(capacity.admits([put(2, 950)])).toBe(true);
});

/** Reads and writes identity entries by name, including those that only earlier releases use. */

import { crc32 } from '../../env/crc32.ts';
import type { EngineOperation, StorageEngine } from '../engine.ts';
import { number64, readNumber64 } from '../number64.ts';
import type { IdentityName } from '../stores/identity-format.ts';
import { openValue, sealValue } from '../value-envelope.ts';

/** `shared-format` is the format that releases up to 0.8.0 report to their peers. `migrated` marks the end of `migrateStore`. */
type EntryName = IdentityName | 'shared-format' | 'migrated';

/** Returns `undefined` if the entry is missing or corrupt. Throws EngineError. */
export function readEntry(engine: Pick<StorageEngine, 'get'>, name: EntryName): Uint8Array | undefined {
  const value = engine.get(keyOf(name));
  return value && openValue(crc32, keyOf(name), value);
}

/** Like `readEntry`. */
export function readNumber(engine: Pick<StorageEngine, 'get'>, name: EntryName): number | undefined {
  const payload = readEntry(engine, name);
  return payload && readNumber64(payload);
}

export function putEntry(
  name: EntryName,
  content: number | string | Uint8Array,
): Extract<EngineOperation, { kind: 'put' }> {
  const payload = typeof content === 'number' ? number64(content) : Buffer.from(content);
  return { kind: 'put', key: keyOf(name), value: sealValue(crc32, keyOf(name), payload) };
}

/** Returns the write that keeps a store from issuing more dots in the epochs that it has used. Throws EngineError. */
export function raisedEpochFloor(engine: Pick<StorageEngine, 'get'>): readonly EngineOperation[] {
  const lease = readNumber(engine, 'epoch-lease');
  return lease === undefined ? [] : [putEntry('epoch-floor', lease)];
}

function keyOf(name: EntryName): Uint8Array {
  return Buffer.from(`\0${name}`);
}

/**
 * `index-matches-records`: once a disk says that its key index is complete, every record has an entry that describes it, and there are
 * no other entries.
 *
 * The keys of each batch are checked as soon as the disk has applied it. A crash keeps a prefix of the batches, so this also covers every
 * state that a crash can leave. All keys are checked when the build completes. Flipped bits and lost records are ignored.
 */

import { crc32 } from 'node:zlib';
import { mapKeyOf } from '../../../src/core/bytes.ts';
import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import { decodeShownRecord } from '../../../src/core/linearizable/shown-record.ts';
import { isStatusKey } from '../../../src/core/linearizable/status-key.ts';
import { decodeIndexEntry, type IndexEntry } from '../../../src/storage/core/index-entry.ts';
import type { EngineOperation } from '../../../src/storage/engine.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import type { Violation } from '../../checkers/history.ts';
import { textOfKey } from '../../workload/key-text.ts';
import type { Scheduler } from '../kernel/scheduler.ts';
import { keyPrefix, type SimulatedDisk } from './simulated-disk.ts';

type IndexedDisk = Pick<SimulatedDisk, 'onBatch' | 'intactNow' | 'entriesNow'>;

const positionKey = Uint8Array.of(keyPrefix.index);

export class IndexObserver {
  readonly violations: Violation[] = [];
  readonly #scheduler: Pick<Scheduler, 'nowMicros'>;

  constructor(scheduler: Pick<Scheduler, 'nowMicros'>) {
    this.#scheduler = scheduler;
  }

  watch(node: string, disk: IndexedDisk): void {
    /** The engine key of each record that the disk has ever held, by record key. */
    const engineKeys = new Map<string, Uint8Array>();
    const failed = new Set<string>();
    disk.onBatch((operations: readonly EngineOperation[]) => {
      const isPosition = ({ key }: EngineOperation): boolean =>
        key.length === 1 && key[0] === keyPrefix.index;
      const changed = operations.some(isPosition)
        ? [...disk.entriesNow(keyPrefix.record), ...disk.entriesNow(keyPrefix.index)]
        : operations;
      const recordKeys: Uint8Array[] = [];
      for (const { key } of changed) {
        if (key[0] === keyPrefix.record) engineKeys.set(mapKeyOf(key.subarray(3)), key);
        if (key[0] === keyPrefix.record) recordKeys.push(key.subarray(3));
        else if (key[0] === keyPrefix.index && key.length > 1) recordKeys.push(key.subarray(1));
      }
      if (recordKeys.length === 0 || payloadOf(disk, positionKey)?.length !== 0) return;
      for (const recordKey of recordKeys) {
        const id = mapKeyOf(recordKey);
        const problem = failed.has(id) ? undefined : problemOf(disk, recordKey, engineKeys.get(id));
        if (problem === undefined) continue;
        failed.add(id);
        const name = splitRecordKey(recordKey);
        this.violations.push({
          checker: 'index-matches-records',
          message: `${node} ${problem}`,
          bucket: name.bucket,
          key: textOfKey(name),
          attempts: [],
          atMs: this.#scheduler.nowMicros / 1_000,
        });
      }
    });
  }
}

function payloadOf(disk: IndexedDisk, key: Uint8Array): Uint8Array | undefined {
  const value = disk.intactNow(key);
  return value && openValue(crc32, key, value);
}

function problemOf(
  disk: IndexedDisk,
  recordKey: Uint8Array,
  engineKey: Uint8Array | undefined,
): string | undefined {
  const record = engineKey === undefined || isStatusKey(recordKey) ? undefined : payloadOf(disk, engineKey);
  const stored = payloadOf(disk, Uint8Array.of(keyPrefix.index, ...recordKey));
  if (record === undefined) return stored === undefined ? undefined : 'has an index entry without a record';
  if (stored === undefined) return 'has a record without an index entry';
  const entry = decodeIndexEntry(stored);
  if (entry.partition !== Buffer.from(engineKey as Uint8Array).readUInt16BE(1))
    return `indexes the key under partition ${entry.partition}`;
  return describes(entry, record)
    ? undefined
    : `has the index entry ${JSON.stringify(entry)} for another kind of record`;
}

/** `other` promises nothing, because a scan then reads the record. */
function describes({ kind, expiresAt }: IndexEntry, record: Uint8Array): boolean {
  if (kind === 'other') return true;
  const { versions, state } = decodeShownRecord(record);
  const values = versions.filter(({ value }) => value !== undefined);
  if (state !== undefined) return false;
  if (kind === 'dead') return values.length === 0;
  return versions.length === 1 && values.length === 1 && (values[0]?.expiresAt ?? 0) === expiresAt;
}

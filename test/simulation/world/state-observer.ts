/** Records the state of every record that any replica stores in some buckets, for `readers-change-nothing`. */

import { crc32 } from 'node:zlib';
import { decodeRecord } from '../../../src/core/causality/record-codec.ts';
import { splitRecordKey } from '../../../src/core/layout/record-key.ts';
import {
  decodeLinearizableRecord,
  isLinearizableRecord,
} from '../../../src/core/linearizable/linearizable-record-codec.ts';
import { isStatusKey, slotOf } from '../../../src/core/linearizable/status-key.ts';
import { openValue } from '../../../src/storage/value-envelope.ts';
import type { StoredState } from '../../checkers/readers-change-nothing.ts';
import { textOfKey } from '../../workload/key-text.ts';
import { keyPrefix, type SimulatedDisk } from './simulated-disk.ts';

const recordHeaderLength = 3;

export function statusName(slot: number): string {
  return `status record ${slot}`;
}

export class StateObserver {
  readonly stored: StoredState[] = [];

  constructor(disks: readonly SimulatedDisk[], buckets: readonly string[], nowMs: () => number) {
    const onStored = (engineKey: Uint8Array, sealed: Uint8Array): void => {
      if (engineKey[0] !== keyPrefix.record) return;
      const recordKey = engineKey.subarray(recordHeaderLength);
      const name = splitRecordKey(recordKey);
      const record = buckets.includes(name.bucket) ? openValue(crc32, engineKey, sealed) : undefined;
      if (record === undefined) return;
      const key = isStatusKey(recordKey) ? statusName(slotOf(recordKey.subarray(-2))) : textOfKey(name);
      this.stored.push({ bucket: name.bucket, key, atMs: nowMs(), ...stateOf(record) });
    };
    for (const disk of disks) disk.onStored(onStored);
  }
}

function stateOf(record: Uint8Array): Pick<StoredState, 'content' | 'isLocked'> {
  if (!isLinearizableRecord(record)) {
    // A retry of the owner's put may have left a duplicate with another dot and write time.
    const values = decodeRecord(record, crc32).versions.map(
      ({ value, expiresAt }) => `${textOf(value)}${expiresAt === undefined ? '' : ' with a TTL'}`,
    );
    return { content: [...new Set(values)].join(', '), isLocked: false };
  }
  const { value, revision, writtenAt, expiresAt, intent } = decodeLinearizableRecord(record);
  const time = `written at ${writtenAt}${expiresAt === undefined ? '' : `, expiring at ${expiresAt}`}`;
  return { content: `${textOf(value)} at revision ${revision}, ${time}`, isLocked: intent !== undefined };
}

function textOf(value: Uint8Array | undefined): string {
  return value === undefined ? 'a tombstone' : JSON.stringify(Buffer.from(value).toString('latin1'));
}

import type { Crc32 } from '../binary.ts';
import { emptyClock } from '../causality/clocks.ts';
import { type VersionedRecord, withHistory } from '../causality/record.ts';
import { decodeRecord, hasHistory } from '../causality/record-codec.ts';
import type { TypedState } from '../crdt/typed-state.ts';
import { decodeContent } from './key-content.ts';
import { clockOfRevision, dotOfRevision, type LinearizableRecord } from './linearizable-record.ts';
import {
  decodeLinearizableRecord,
  hasLinearizableHistory,
  isLinearizableRecord,
} from './linearizable-record-codec.ts';

/** Converts a record for display. The result has at most one version, whose dot is the revision. Throws MalformedError. */
export function shownRecord(record: LinearizableRecord): VersionedRecord {
  return withHistory(shownValue(record), record.history);
}

function shownValue({ revision, writtenAt, expiresAt, value }: LinearizableRecord): VersionedRecord {
  const clock = clockOfRevision(revision);
  const dot = dotOfRevision(revision);
  const content = value && decodeContent(value);
  if (content?.kind === 'merged') {
    const expiry = { isFirst: false, setAt: writtenAt, expiresAt };
    const state: TypedState = { fields: content.fields, changedAt: writtenAt, expiry, updates: [] };
    return { clock, versions: [], state };
  }
  if (dot === undefined) return { clock, versions: [] };
  const version = {
    dot,
    clock: emptyClock,
    value: content?.value,
    writtenAt,
    expiresAt: value && expiresAt,
    requestId: undefined,
  };
  return { clock, versions: [version] };
}

/** Decodes a record from any kind of bucket. See `decodeRecord` for `crc32`. Throws MalformedError. */
export function decodeShownRecord(bytes: Uint8Array, crc32?: Crc32): VersionedRecord {
  return isLinearizableRecord(bytes)
    ? shownRecord(decodeLinearizableRecord(bytes, crc32))
    : decodeRecord(bytes, crc32);
}

/** Returns the history of an encoded record from any kind of bucket. It decodes nothing if there is none. Throws MalformedError. */
export function historyOfEncoded(bytes: Uint8Array): Uint8Array | undefined {
  if (isLinearizableRecord(bytes))
    return hasLinearizableHistory(bytes) ? decodeLinearizableRecord(bytes).history : undefined;
  return hasHistory(bytes) ? decodeRecord(bytes).history : undefined;
}

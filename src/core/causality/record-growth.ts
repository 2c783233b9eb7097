/** Detects writes that add data to a key, which a full bucket rejects. Clocks, tombstones and request IDs don't count as data. */

import { ByteMeter } from '../binary.ts';
import { encodeFields, sizeOf } from '../crdt/fields.ts';
import { StateWriter } from '../crdt/state-codec.ts';
import { stateAt } from '../crdt/typed-state.ts';
import { isLive, type VersionedRecord, withState } from './record.ts';

/** The number of bytes by which an in-place change, such as a counter increment, may grow a record without counting as new data. */
export const bytesInPlaceMax = 16;

export function growsRecord(before: VersionedRecord | undefined, after: VersionedRecord): boolean {
  if (valueBytes(after) > valueBytes(before)) return true;
  if (after.state === undefined) return false;
  return (
    sizeOf(after.state.fields) > sizeOf(before?.state?.fields ?? []) ||
    fieldBytes(after) > fieldBytes(before) + bytesInPlaceMax
  );
}

/** Like `growsRecord`, but ignores expired values, which don't count toward a quota. */
export function growsLiveData(
  before: VersionedRecord | undefined,
  after: VersionedRecord,
  nowMicros: number,
): boolean {
  return growsRecord(before && livePart(before, nowMicros), livePart(after, nowMicros));
}

function livePart({ clock, versions, state }: VersionedRecord, nowMicros: number): VersionedRecord {
  const live = { clock, versions: versions.filter((version) => isLive(version, nowMicros)) };
  return withState(live, stateAt(state, nowMicros));
}

function valueBytes(record: VersionedRecord | undefined): number {
  return record?.versions.reduce((bytes, { value }) => bytes + (value?.length ?? 0), 0) ?? 0;
}

function fieldBytes(record: VersionedRecord | undefined): number {
  if (record?.state === undefined) return 0;
  const meter = new ByteMeter();
  encodeFields(record.state.fields, new StateWriter(meter, record.clock));
  return meter.length;
}

/** Converts between stored records, including their replication metadata, and `ExportedRecord` messages. */

import { isDeepStrictEqual } from 'node:util';
import { ByteMeter, ByteReader, ByteWriter, MalformedError } from '../core/binary.ts';
import { covers, type Dot, emptyClock, type VectorClock } from '../core/causality/clocks.ts';
import { withoutClosed } from '../core/causality/closed-epochs.ts';
import { type Touch, type Version, type VersionedRecord, withState } from '../core/causality/record.ts';
import { nameBytesMax, pathNamesMax } from '../core/crdt/change-limits.ts';
import type { Change, Fields } from '../core/crdt/fields.ts';
import type { Assignment } from '../core/crdt/lww-register.ts';
import { StateReader, StateWriter, TooManyItemsError } from '../core/crdt/state-codec.ts';
import {
  decodeState,
  encodeState,
  lifetimesOf,
  type TypedState,
  type Update,
  updateState,
} from '../core/crdt/typed-state.ts';
import { invalid, tooLarge } from '../core/failure.ts';
import { replicaId } from '../core/identity.ts';
import { splitRecordKey } from '../core/layout/record-key.ts';
import { dotOfRevision, type LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import { shownRecord } from '../core/linearizable/shown-record.ts';
import type { ExportedRecord, ExportedTouch, ExportedVersion } from '../gen/kindred/v1/export.ts';
import type { GetResponse } from '../gen/kindred/v1/kv.ts';
import { Value, type VectorClock as WireClock, Version as WireVersion } from '../gen/kindred/v1/types.ts';
import { microsOfTimestamp, timestampOf } from '../grpc-server/protobuf-time.ts';
import { changesToRebuild, removalsOf } from '../key-value/core/removed-members.ts';
import { changesTo, mergedVersion } from '../key-value/merged-value.ts';
import { versionMessage } from '../key-value/read-response.ts';
import { requestIdOf } from '../key-value/request-options.ts';
import { storedLimits } from '../key-value/stored-limits.ts';
import { checkValue, encodeValue } from '../key-value/stored-value.ts';
import { anyChangesOf, storedMembersMax } from '../key-value/update-changes.ts';
import { recordProblem } from './core/record-problem.ts';
import { isSameValue } from './same-value.ts';
import { sizeOfValues, type ValueSize } from './value-size.ts';

const noBytes = new Uint8Array(0);

export function exportedRecord(recordKey: Uint8Array, record: VersionedRecord): ExportedRecord {
  const exported = { key: splitRecordKey(recordKey), ...exportedVersions(record) };
  return record.history === undefined ? exported : { ...exported, history: record.history };
}

export function exportedVersions({ clock, versions, state }: VersionedRecord): Omit<ExportedRecord, 'key'> {
  const exported = versions.map(exportedVersion);
  if (state !== undefined) exported.push(exportedState(state, clock));
  return { clock: { entries: clock.slice() }, versions: exported };
}

/** Includes the value even if it has expired. */
function exportedVersion({
  dot,
  clock,
  value,
  writtenAt,
  expiresAt,
  requestId,
  touch,
}: Version): ExportedVersion {
  return {
    version: {
      body:
        value === undefined
          ? { $case: 'deleted', value: {} }
          : { $case: 'value', value: Value.decode(value) },
      dot,
      clock: { entries: clock.slice() },
      writtenAt: timestampOf(writtenAt),
      expireTime: expiresAt === undefined ? undefined : timestampOf(expiresAt),
    },
    requestId: requestId ?? noBytes,
    mergeState: noBytes,
    touch: touch && {
      dot: touch.dot,
      writtenAt: timestampOf(touch.writtenAt),
      requestId: touch.requestId ?? noBytes,
    },
  };
}

function exportedState(state: TypedState, clock: VectorClock): ExportedVersion {
  const meter = new ByteMeter();
  encodeState(state, new StateWriter(meter, clock));
  const writer = new ByteWriter(meter.length);
  encodeState(state, new StateWriter(writer, clock));
  return { version: mergedVersion(state, false), requestId: noBytes, mergeState: writer.bytes };
}

/**
 * Exports a linearizable key, or returns `undefined` if it has no value. Linearizable keys have no mergeable
 * history, so the exported record has a single version: the current value, identified by its revision. If
 * members have been removed from a once-set in `fields`, the version also has a `merge_state` that records
 * those removals.
 */
export function exportedValue(
  recordKey: Uint8Array,
  { versions: [shown], revision }: Pick<GetResponse, 'versions' | 'revision'>,
  fields: Fields = [],
): ExportedRecord | undefined {
  const dot = dotOfRevision(revision ?? 0);
  if (shown === undefined || dot === undefined) return undefined;
  if (removalsOf(fields).length > 0) {
    const state = stateOfChanges(changesToRebuild(fields), dot, shown, 'version');
    return exportedRecord(recordKey, { clock: [dot], versions: [], state });
  }
  const version = { ...shown, dot, clock: { entries: [] } };
  const versions = [{ version, requestId: noBytes, mergeState: noBytes }];
  return { key: splitRecordKey(recordKey), clock: { entries: [dot] }, versions };
}

/** Like `exportedValue`, but for a committed record. The caller must have checked that its value has not expired. */
export function exportedLinearizable(
  recordKey: Uint8Array,
  record: LinearizableRecord,
): ExportedRecord | undefined {
  if (record.value === undefined) return undefined;
  const { versions, state } = shownRecord(record);
  const shown = versions.map((version) => versionMessage(version, 0, false));
  if (state !== undefined) shown.push(mergedVersion(state, false));
  const exported = exportedValue(recordKey, { versions: shown, revision: record.revision }, state?.fields);
  return exported && record.history ? { ...exported, history: record.history } : exported;
}

/**
 * Converts an imported message to a record. Throws an OperationError that names the invalid field. `stateItemsMax` limits the items of a
 * `merge_state` (see `StateReader`).
 */
export function recordOfExport(message: ExportedRecord, stateItemsMax?: number): VersionedRecord {
  const { versions: exported } = message;
  const clock = clockOf(message.clock);
  // A state is read by searching the clock, which must therefore be sorted.
  const wrongClock = recordProblem({ clock, versions: [] });
  if (wrongClock !== undefined) throw invalid(wrongClock.field, wrongClock.problem);
  const versions: Version[] = [];
  let state: TypedState | undefined;
  for (const [index, one] of exported.entries()) {
    const { version, mergeState } = one;
    const field = `versions[${index}]`;
    const isMerged = mergeState.length > 0 || version?.body?.$case === 'merged';
    if (!isMerged) versions.push(versionOf(one, field));
    else if (index !== exported.length - 1)
      throw invalid(field, 'is a CRDT value, so it must be the last version');
    else if (mergeState.length > 0) state = stateOf(one, clock, field, stateItemsMax);
    else {
      checkSize(sizeOfValues(message), `${field}.version`);
      state = stateOfValue(version as WireVersion, clock, `${field}.version`);
    }
  }
  const wrong = recordProblem({ clock, versions });
  if (wrong !== undefined) throw invalid(wrong.field, wrong.problem);
  return withState({ clock, versions: withoutClosed(versions, clock) }, state);
}

function versionOf({ version, requestId, touch }: ExportedVersion, field: string): Version {
  const at = `${field}.version`;
  const { body, dot, clock, writtenAt, expireTime } = version ?? WireVersion.create();
  if (body === undefined || body.$case === 'merged') throw invalid(at, 'must contain a value or a deletion');
  if (dot === undefined) throw invalid(`${at}.dot`, 'is required to identify the write');
  if (body.$case === 'value') checkValue(body.value, storedLimits.valueBytesMax, storedLimits, `${at}.value`);
  return {
    dot: dotOf(dot),
    clock: clockOf(clock),
    value: body.$case === 'deleted' ? undefined : encodeValue(body.value),
    writtenAt: writtenAt === undefined ? 0 : microsOfTimestamp(writtenAt, `${at}.written_at`),
    expiresAt: expireTime === undefined ? undefined : microsOfTimestamp(expireTime, `${at}.expire_time`),
    requestId: requestIdOf(requestId, `${field}.request_id`),
    expirySum: undefined,
    touch: touch && touchOf(touch, `${field}.touch`),
    keptSince: undefined,
    lastTouch: undefined,
  };
}

function touchOf({ dot, writtenAt, requestId }: ExportedTouch, field: string): Touch {
  if (dot === undefined) throw invalid(`${field}.dot`, 'is required to identify the touch');
  return {
    dot: dotOf(dot),
    writtenAt: writtenAt === undefined ? 0 : microsOfTimestamp(writtenAt, `${field}.written_at`),
    requestId: requestIdOf(requestId, `${field}.request_id`),
  };
}

function stateOf(
  { mergeState: bytes, version: shown }: ExportedVersion,
  clock: VectorClock,
  field: string,
  itemsMax: number | undefined,
): TypedState {
  let state: TypedState;
  try {
    const reader = new ByteReader(bytes);
    state = decodeState(new StateReader(reader, clock, itemsMax));
    if (reader.remaining !== 0) throw new MalformedError('trailing bytes');
  } catch (error) {
    if (error instanceof TooManyItemsError)
      throw invalid(
        `${field}.merge_state`,
        'has too many fields, members and dots; split the value across several keys',
        'too-large',
      );
    if (!(error instanceof MalformedError)) throw error;
    throw invalid(`${field}.merge_state`, `is corrupt: ${error.message}`);
  }
  // A read nests one message for each name of a path.
  if (lifetimesOf(state).some(({ fields }) => fields.some(({ path }) => path.length > pathNamesMax)))
    throw invalid(`${field}.merge_state`, `has a path with more than ${pathNamesMax} names`, 'too-large');
  checkRegisters(state.fields, `${field}.merge_state`);
  const isShown = shown === undefined || isSameVersion(shown, mergedVersion(state, false));
  if (isShown) return state;
  const problem =
    'was edited after the export and does not match merge_state; use Update to change a CRDT value';
  throw invalid(`${field}.version`, problem);
}

/** A register is opaque until it is read. If a corrupt one were stored, every read of its key and every backup would fail. */
function checkRegisters(fields: Fields, field: string): void {
  try {
    for (const { type, state } of fields)
      if (type === 'assign') for (const { value } of state as readonly Assignment[]) Value.decode(value);
  } catch (error) {
    throw invalid(field, `has a register that cannot be decoded: ${(error as Error).message}`);
  }
}

/** Only a linearizable key is exported without a `merge_state`, and no merge takes such a key beyond the limit for writes. */
function checkSize({ members, hasLongPath }: ValueSize, field: string): void {
  if (hasLongPath)
    throw invalid(
      field,
      `has a path that exceeds ${pathNamesMax} names of ${nameBytesMax} bytes`,
      'too-large',
    );
  if (members > storedMembersMax) throw tooLarge(field, members, storedMembersMax, 'members and fields');
}

/** Builds CRDT state from a value without a `merge_state`, as if a single writer had created all of it. */
function stateOfValue({ body, dot, ...times }: WireVersion, clock: VectorClock, field: string): TypedState {
  if (body?.$case !== 'merged' || dot === undefined || !covers(clock, dotOf(dot)))
    throw invalid(
      `${field}.dot`,
      'is required when merge_state is empty, and must be covered by the clock of the record',
    );
  const changes = anyChangesOf(changesTo(body.value), `${field}.merged`, storedLimits, storedLimits);
  return stateOfChanges(changes, dotOf(dot), times, field);
}

function stateOfChanges(
  changes: readonly Change[],
  dot: Dot,
  { writtenAt, expireTime }: Pick<WireVersion, 'writtenAt' | 'expireTime'>,
  field: string,
): TypedState {
  const writtenMicros = writtenAt === undefined ? 0 : microsOfTimestamp(writtenAt, `${field}.written_at`);
  const update: Update = {
    changes,
    expiresAt: expireTime === undefined ? undefined : microsOfTimestamp(expireTime, `${field}.expire_time`),
    setsExpiry: true,
    requestId: undefined,
    fingerprint: 0,
  };
  const write = { dot, writtenAt: writtenMicros, hasSeen: () => true };
  return updateState(undefined, update, write, writtenMicros);
}

function isSameVersion(a: WireVersion, b: WireVersion): boolean {
  if (a.body?.$case !== 'merged' || b.body?.$case !== 'merged') return false;
  const [restA, restB] = [a, b].map((version) => WireVersion.toJSON({ ...version, body: undefined }));
  return isDeepStrictEqual(restA, restB) && isSameValue(a.body.value, b.body.value);
}

function clockOf(clock: WireClock | undefined): VectorClock {
  return clock === undefined || clock.entries.length === 0 ? emptyClock : clock.entries.map(dotOf);
}

function dotOf({ replica, epoch, counter }: Omit<Dot, 'replica'> & { readonly replica: number }): Dot {
  return { replica: replicaId(replica), epoch, counter };
}

/** Converts records to the form that clients see, for Get, Touch and diagnostics. */

import {
  compareWritten,
  contextOf,
  distinctVersions,
  isLive,
  type Version,
  type VersionedRecord,
} from '../core/causality/record.ts';
import type { ContextTokens } from '../core/causality/record-codec.ts';
import { stateAt, type TypedState } from '../core/crdt/typed-state.ts';
import { OperationError } from '../core/failure.ts';
import { type GetResponse, GetResponse_State } from '../gen/kindred/v1/kv.ts';
import { Value, type Version as WireVersion } from '../gen/kindred/v1/types.ts';
import { timestampOf } from '../grpc-server/protobuf-time.ts';
import { mergedVersion } from './merged-value.ts';

/** How a read handles concurrent versions. */
export type ConflictMode = 'return-all' | 'pick-latest' | 'fail';

/** Converts a version to its message. An expired version appears as a deletion. */
export function versionMessage(version: Version, nowMicros: number, omitData: boolean): WireVersion {
  const { value, expiresAt } = version;
  let body: WireVersion['body'];
  if (value === undefined || !isLive(version, nowMicros)) body = { $case: 'deleted', value: {} };
  else {
    const decoded = Value.decode(value);
    if (omitData) decoded.data = noBytes;
    body = { $case: 'value', value: decoded };
  }
  return {
    body,
    dot: version.dot,
    clock: { entries: version.clock.slice() },
    writtenAt: timestampOf(version.writtenAt),
    expireTime: expiresAt === undefined ? undefined : timestampOf(expiresAt),
  };
}

/** The state of a record as seen by a reader at a given time. */
export type ReadState =
  | { readonly kind: 'absent' }
  | { readonly kind: 'found'; readonly version: Version }
  /** A CRDT value. */
  | { readonly kind: 'merged'; readonly state: TypedState }
  /** Concurrent versions, including deletions. At least one is live. `state` is set if CRDT updates raced with a put. */
  | {
      readonly kind: 'conflict';
      readonly versions: readonly Version[];
      readonly state: TypedState | undefined;
    };

export function readStateOf(record: VersionedRecord | undefined, nowMicros: number): ReadState {
  if (record === undefined) return absent;
  const versions = distinctVersions(record);
  const state = stateAt(record.state, nowMicros);
  if (state !== undefined) {
    const live = versions.filter((version) => isLive(version, nowMicros));
    return live.length === 0 ? { kind: 'merged', state } : { kind: 'conflict', versions: live, state };
  }
  const first = versions[0];
  if (first !== undefined && versions.length === 1) {
    return isLive(first, nowMicros) ? { kind: 'found', version: first } : absent;
  }
  if (!versions.some((version) => isLive(version, nowMicros))) return absent;
  return { kind: 'conflict', versions, state: undefined };
}

const absent: ReadState = { kind: 'absent' };

/** Returns true if a read that returns all versions would return more than one. */
export function hasSiblings(record: VersionedRecord | undefined, nowMicros: number): boolean {
  if (record === undefined || (record.versions.length < 2 && record.state === undefined)) return false;
  return readStateOf(record, nowMicros).kind === 'conflict';
}

/** Returns the most recently written live version. The dot breaks ties so that every node picks the same version. */
export function latestOf(versions: readonly Version[], nowMicros: number): Version | undefined {
  let latest: Version | undefined;
  for (const version of versions) {
    if (!isLive(version, nowMicros)) continue;
    if (latest === undefined || compareWritten(version, latest) > 0) latest = version;
  }
  return latest;
}

export interface ReadView {
  readonly recordKey: Uint8Array;
  readonly nowMicros: number;
  readonly onConflict: ConflictMode;
  readonly omitData: boolean;
}

/** Builds a read response. Throws OperationError if there are siblings and `onConflict` is `fail`. */
export function getResponseOf(
  record: VersionedRecord | undefined,
  report: GetResponse['report'],
  view: ReadView,
  tokens: ContextTokens,
): GetResponse {
  const { nowMicros, omitData } = view;
  const state = readStateOf(record, nowMicros);
  const context = tokens.encode(contextOf(record), view.recordKey);
  if (state.kind === 'absent')
    return { state: GetResponse_State.STATE_ABSENT, versions: [], context, report };
  if (state.kind === 'found') {
    const versions = [versionMessage(state.version, nowMicros, omitData)];
    return { state: GetResponse_State.STATE_FOUND, versions, context, report };
  }
  const merged = state.state && mergedVersion(state.state, omitData);
  if (state.kind === 'merged') {
    const versions = merged === undefined ? [] : [merged];
    return { state: GetResponse_State.STATE_FOUND, versions, context, report };
  }
  if (view.onConflict === 'fail') {
    const count = state.versions.length + (merged === undefined ? 0 : 1);
    const problem = `the key has ${count} concurrent versions`;
    throw new OperationError({ kind: 'conflict', record, problem });
  }
  if (view.onConflict === 'pick-latest') {
    const latest = latestOf(state.versions, nowMicros) as Version;
    const isMergedLater = merged !== undefined && (state.state?.changedAt ?? 0) > latest.writtenAt;
    return {
      state: GetResponse_State.STATE_FOUND,
      versions: [isMergedLater ? merged : versionMessage(latest, nowMicros, omitData)],
      context,
      report,
    };
  }
  const versions = state.versions.map((version) => versionMessage(version, nowMicros, omitData));
  if (merged !== undefined) versions.push(merged);
  return { state: GetResponse_State.STATE_CONFLICT, versions, context, report };
}

const noBytes = new Uint8Array(0);

/** Converts between the history of a key and the messages of the API. The functions that validate throw OperationError. */

import { invalid, OperationError } from '../core/failure.ts';
import type { Cut } from '../core/history/entry.ts';
import {
  type KeyHistory,
  type PastState,
  type PastWrite,
  stateAtTime,
  stateOfVersion,
} from '../core/history/key-history.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { shellWord } from '../core/shell-words.ts';
import type { Timestamp } from '../gen/google/protobuf/timestamp.ts';
import {
  type HistoryEntry,
  type HistoryPoint,
  RevertOutcome,
  GetHistoryResponse_Cut as WireCut,
} from '../gen/kindred/v1/history.ts';
import { Value } from '../gen/kindred/v1/types.ts';
import { microsOfTimestamp, timestampOf, timestampText } from '../grpc-server/protobuf-time.ts';
import type { RangePlan } from './core/revert-plan.ts';

/** A client's clock, or that of the node that dated a write, may be this far ahead. */
const skewMicros = 1_000_000;
const versionLengthMax = 64;

export const cutMessages: Readonly<Record<Cut, WireCut>> = {
  none: WireCut.CUT_UNSPECIFIED,
  count: WireCut.CUT_COUNT,
  age: WireCut.CUT_AGE,
  bytes: WireCut.CUT_BYTES,
  purge: WireCut.CUT_PURGE,
};

export const outcomeMessages: Readonly<Record<RangePlan['kind'] | 'failed', RevertOutcome>> = {
  restored: RevertOutcome.REVERT_OUTCOME_RESTORED,
  deleted: RevertOutcome.REVERT_OUTCOME_DELETED,
  unchanged: RevertOutcome.REVERT_OUTCOME_UNCHANGED,
  'changed-since': RevertOutcome.REVERT_OUTCOME_CHANGED_SINCE,
  'out-of-reach': RevertOutcome.REVERT_OUTCOME_OUT_OF_REACH,
  expired: RevertOutcome.REVERT_OUTCOME_OUT_OF_REACH,
  failed: RevertOutcome.REVERT_OUTCOME_FAILED,
};

const cutReasons: Readonly<Record<Cut, string>> = {
  none: 'the setting "history_ms" limits its age',
  count: 'the bucket\'s setting "history" limits the number of writes',
  age: 'earlier writes have aged out, or were never recorded',
  bytes: 'it is limited to about 1 MiB',
  purge: 'earlier writes were purged',
};

export function entryMessage(write: PastWrite, omitData = false): HistoryEntry {
  const value = write.value && Value.decode(write.value);
  if (value !== undefined && omitData) value.data = new Uint8Array(0);
  return {
    version: write.version,
    writtenAt: timestampOf(write.writtenAt),
    author: Buffer.from(write.author).toString(),
    body: value === undefined ? { $case: 'deleted', value: {} } : { $case: 'value', value },
    expireTime: write.expiresAt === undefined ? undefined : timestampOf(write.expiresAt),
    current: write.isCurrent,
  };
}

export function requireHistory({ name, history }: Bucket): void {
  if (history !== undefined) return;
  const problem = `bucket "${name}" keeps no history. To record its writes from now on, run \`kindred bucket update ${shellWord(name)} --set history=20\``;
  throw new OperationError({ kind: 'change-rejected', cause: 'state', problem });
}

export function timeText(micros: number): string {
  return timestampText(timestampOf(Math.max(0, micros)));
}

/** Returns Unix microseconds. `reach` says how far the history reaches. */
export function pastMicros(time: Timestamp, field: string, nowMicros: number, reach: () => string): number {
  const micros = microsOfTimestamp(time, field);
  if (micros <= nowMicros + skewMicros) return micros;
  throw invalid(field, `is in the future; the cluster's time is ${timeText(nowMicros)}, and ${reach()}`);
}

/** Rejects a point that can't be valid for any key, before anything is read. */
export function checkPoint({ point }: HistoryPoint, field: string): void {
  if (point === undefined) throw invalid(field, 'must have a time or a version');
  if (point.$case === 'version' && (point.value === '' || point.value.length > versionLengthMax))
    throw invalid(field, `must be the version of an entry, which has 1 to ${versionLengthMax} characters`);
}

export function stateAtPoint(
  history: KeyHistory,
  { point }: HistoryPoint,
  field: string,
  nowMicros: number,
): PastState {
  if (point?.$case !== 'time') return stateOfVersion(history, point?.value ?? '');
  const latest = Math.max(nowMicros, history.entries[0]?.writtenAt ?? 0);
  return stateAtTime(
    history,
    pastMicros(point.value, field, latest, () => reachText(history)),
  );
}

/** Says why a state is unknown. */
export function unknownText(history: KeyHistory, kind: 'out-of-reach' | 'expired'): string {
  if (history.hasCrdt) return 'the key holds a CRDT, whose updates have no history';
  return kind === 'expired' ? 'the value that the key had then has expired since' : reachText(history);
}

/** `point` is undefined for the state before the latest write. */
export function unknownState(
  history: KeyHistory,
  kind: 'out-of-reach' | 'expired',
  point: HistoryPoint | undefined,
  field: string,
): OperationError {
  const why = unknownText(history, kind);
  if (history.hasCrdt) return invalid(field, why);
  if (kind === 'expired') return invalid(field, `${why}; ${reachText(history)}`);
  if (point?.point?.$case === 'version') return invalid(field, `no entry has this version; ${why}`);
  if (point !== undefined) return invalid(field, why);
  const problem =
    history.spans.length === 0
      ? 'the key has no write to undo'
      : 'the state before the latest write is unknown';
  return invalid('key', `${problem}; ${why}`);
}

function reachText({ reaches, cut }: KeyHistory): string {
  return `the history of this key reaches back to ${timeText(reaches)}, because ${cutReasons[cut]}`;
}

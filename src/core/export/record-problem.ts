/**
 * Checks whether a record from a file may be stored. Replicas check each other's records when they decode them. This function
 * describes the problem for the person who has the file.
 */

import {
  compareActors,
  compareDots,
  covers,
  type Dot,
  isClosed,
  timeMicrosMax,
  type VectorClock,
} from '../causality/clocks.ts';
import { hasClosed, lastEpoch } from '../causality/closed-epochs.ts';
import type { Version, VersionedRecord } from '../causality/record.ts';
import { isCounterInBounds } from '../causality/record-codec.ts';

export interface RecordProblem {
  /** In the names of the proto files. */
  readonly field: string;
  readonly problem: string;
}

/** `undefined`: none. Whatever passes can be encoded and decoded again (record-codec.ts). */
export function recordProblem({
  clock,
  versions,
}: Pick<VersionedRecord, 'clock' | 'versions'>): RecordProblem | undefined {
  if (clock.length === 0)
    return { field: 'clock', problem: 'is empty: without it, values that were replaced could come back' };
  const wrong = clockProblem(clock, 'clock');
  if (wrong !== undefined) return wrong;
  for (let index = 0; index < versions.length; index++) {
    const field = `versions[${index}].version`;
    const version = versions[index] as Version;
    const before = versions[index - 1];
    const problem = versionProblem(version, clock, field);
    if (problem !== undefined) return problem;
    if (before !== undefined && compareDots(before.dot, version.dot) >= 0)
      return {
        field: `${field}.dot`,
        problem: 'is out of order: versions ascend by replica, epoch and counter',
      };
  }
  return undefined;
}

function versionProblem(
  { dot, clock, writtenAt, expiresAt }: Version,
  known: VectorClock,
  field: string,
): RecordProblem | undefined {
  if (!isName(dot) || !isCounterInBounds(dot)) return { field: `${field}.dot`, problem: 'names no write' };
  if (!covers(known, dot))
    return {
      field: `${field}.dot`,
      problem: 'is not covered by the clock of the record, which covers all writes',
    };
  const wrong = clockProblem(clock, `${field}.clock`);
  if (wrong !== undefined) return wrong;
  if (hasClosed(clock) || !clock.every((entry) => covers(known, entry)))
    return { field: `${field}.clock`, problem: 'is not covered by the clock of the record' };
  if (!Number.isSafeInteger(writtenAt) || writtenAt <= 0 || writtenAt > timeMicrosMax)
    return { field: `${field}.written_at`, problem: 'is required: a time from 1970 to 2112' };
  if (expiresAt !== undefined && (!Number.isSafeInteger(expiresAt) || expiresAt < 0))
    return { field: `${field}.expire_time`, problem: 'must be a time from 1970 to 2255' };
  return undefined;
}

function clockProblem(clock: VectorClock, field: string): RecordProblem | undefined {
  for (let index = 0; index < clock.length; index++) {
    const entry = clock[index] as Dot;
    const before = clock[index - 1];
    const at = `${field}.entries[${index}]`;
    if (!isName(entry)) return { field: at, problem: 'names no write' };
    if (!isCounterInBounds(entry) && !isClosed(entry))
      return { field: at, problem: 'has too large a counter' };
    if (before !== undefined && compareActors(before, entry) >= 0)
      return {
        field: at,
        problem: 'is out of order: entries ascend by replica and epoch, each of them once',
      };
    if (isClosed(entry) && before?.replica === entry.replica)
      return {
        field: at,
        problem: 'stands for all earlier epochs of its replica, which are there beside it',
      };
  }
  return undefined;
}

function isName({ replica, epoch, counter }: Dot): boolean {
  return (
    Number.isSafeInteger(replica) &&
    replica > 0 &&
    Number.isSafeInteger(epoch) &&
    epoch >= 1 &&
    epoch <= lastEpoch &&
    Number.isSafeInteger(counter) &&
    counter >= 1
  );
}

/** Reads the earlier values of keys, and restores them. The bucket must have the setting `history`. */

import { checkOptions, described, shapes } from './check-options.ts';
import { Context } from './context.ts';
import { InvalidArgument, KindredError, type StatusCode } from './error.ts';
import { prepared, throwIfClosed } from './failure.ts';
import { confirmedRange, FoundKey, type WholeBucketOptions } from './found-key.ts';
import {
  GetHistoryResponse_Cut,
  type RevertedKey,
  RevertOutcome,
  RevertRangeRequest,
  type HistoryEntry as WireEntry,
  type HistoryPoint as WirePoint,
} from './gen/kindred/v1/history.ts';
import {
  type CallOptions,
  enumName,
  type Key,
  type ReadOptions,
  type WriteOptions,
  wireContext,
  wireKey,
  wireTimestamp,
} from './options.ts';
import { asSent, requestIdOf } from './requests.ts';
import { dateOf, MalformedResponse, storedValue } from './results.ts';
import { resumedStream, type StreamCalls, type StreamOptions } from './resumed-stream.ts';
import type { Value } from './value.ts';

/** A time, or the `version` of a history entry. */
export type HistoryPoint = Date | string;

/** Options for reading a key's history. */
export interface HistoryOptions extends Pick<ReadOptions, 'consistency' | 'replicas'>, CallOptions {
  /** Returns only the entries that made up the key's state at this point. */
  readonly at?: HistoryPoint | undefined;
  /** The maximum number of entries to return. */
  readonly limit?: number | undefined;
}

/** One write of a key. */
export interface HistoryEntry<T = Value> {
  readonly version: string;
  readonly writtenAt: Date;
  /** The authenticated identity of the writer. Empty if it had none. */
  readonly author: string;
  /** True if no later write has replaced this one. */
  readonly isCurrent: boolean;
  readonly expireTime: Date | undefined;
  /** Undefined if the write deleted the key, or if there is an `error`. */
  readonly value: T | undefined;
  /** Why a typed bucket can't decode the value. */
  readonly error?: KindredError;
}

/** The writes of a key. */
export interface History<T = Value> {
  /** Newest first. */
  readonly entries: readonly HistoryEntry<T>[];
  /** The earliest time for which the history knows the key's state. */
  readonly reaches: Date | undefined;
  /** Why earlier writes may be missing. Undefined if none is. */
  readonly cut: 'COUNT' | 'AGE' | 'BYTES' | 'PURGE' | undefined;
  /** Pass it to `revert`, which then fails if the key has changed since this read. */
  readonly context: Context;
}

/** Options for reverting one key. */
export interface RevertOptions extends WriteOptions, CallOptions {
  /** The state to restore. Default: the state before the latest write. */
  readonly to?: HistoryPoint | undefined;
  /** Makes the revert fail with CONFLICT if the key has changed since this context was read. */
  readonly context?: Context | undefined;
  /** Reports the outcome without writing anything. */
  readonly dryRun?: boolean | undefined;
}

/** The result of reverting one key. */
export interface RevertResult {
  readonly outcome: 'RESTORED' | 'DELETED' | 'UNCHANGED';
  readonly context: Context;
  /** The key's revision after the revert. Undefined unless the bucket is linearizable. */
  readonly revision: number | undefined;
}

/** Options for reverting the keys under a prefix. */
export interface RevertPrefixOptions extends StreamOptions, WholeBucketOptions {
  /** The time whose state to restore. */
  readonly to: Date;
  /** Skips the keys that were written at or after this time. Default: the start of the call. */
  readonly writtenBefore?: Date | undefined;
  /** Restores only the keys that have been deleted, and changes no key that has a value. */
  readonly deletionsOnly?: boolean | undefined;
  /** Undoes only the writes of this identity. */
  readonly author?: string | undefined;
  /** Uses only the replicas in the client's region. */
  readonly local?: boolean | undefined;
  /** Reports the outcomes without writing anything. */
  readonly dryRun?: boolean | undefined;
}

/** A key that a revert of a prefix left alone. */
export class SkippedKey extends FoundKey {
  readonly outcome: 'CHANGED_SINCE' | 'OUT_OF_REACH' | 'FAILED';
  /** Why the key is out of reach or has failed. */
  readonly reason: string;

  constructor({ key, outcome, reason }: RevertedKey) {
    super(key);
    this.outcome = enumName(RevertOutcome, 'REVERT_OUTCOME_', outcome) ?? 'FAILED';
    this.reason = reason;
  }
}

/** The result of reverting the keys under a prefix. */
export interface RevertPrefixResult {
  readonly restored: number;
  /** The number of keys that were deleted because they didn't exist at that time. */
  readonly deleted: number;
  readonly unchanged: number;
  readonly skipped: readonly SkippedKey[];
}

export async function getHistory(
  { endpoints, attempts, requests }: StreamCalls,
  bucket: string,
  key: Key,
  options: HistoryOptions,
): Promise<History> {
  checkOptions(options, shapes.history, false);
  const { limit } = options;
  const common = prepared(false, () => {
    if (limit !== undefined && !(Number.isInteger(limit) && limit > 0 && limit < 2 ** 32))
      throw new InvalidArgument('limit', 'must be a positive integer');
    return { key: wireKey(bucket, key), at: wirePoint('at', options.at), limit: limit ?? 0 };
  });
  const { entries, reaches, cut, context } = await requests.linearizable.retried(bucket, () => {
    const request = { ...common, options: prepared(false, () => requests.scanOptions(bucket, options)) };
    throwIfClosed(endpoints, undefined);
    return attempts.run(
      { isWrite: false, send: ({ history }, call) => history.getHistory(request, call) },
      options,
    );
  });
  return {
    entries: entries.map(entryOf),
    reaches: reaches && dateOf(reaches),
    cut: enumName(GetHistoryResponse_Cut, 'CUT_', cut),
    context: Context.fromBytes(context),
  };
}

export async function revertKey(
  { endpoints, attempts, requests }: StreamCalls,
  bucket: string,
  key: Key,
  options: RevertOptions,
): Promise<RevertResult> {
  checkOptions(options, shapes.revert, true);
  const requestId = requestIdOf(options);
  const isResent = options.requestId !== undefined;
  const common = prepared(true, () => ({
    key: wireKey(bucket, key),
    to: wirePoint('to', options.to),
    context: wireContext(options.context),
    dryRun: options.dryRun ?? false,
  }));
  return await requests.linearizable.retried(bucket, () => {
    const write = prepared(true, () => requests.wireWriteOptions(bucket, options, requestId));
    throwIfClosed(endpoints, requestId, isResent);
    return attempts.run(
      {
        isWrite: true,
        requestId,
        isResent,
        async send({ history }, call, progress) {
          const response = await history.revert(asSent({ ...common, options: write }, progress), call);
          const outcome = enumName<RevertResult['outcome']>(
            RevertOutcome,
            'REVERT_OUTCOME_',
            response.outcome,
          );
          if (outcome === undefined) throw new MalformedResponse('the response has no outcome');
          return { outcome, context: Context.fromBytes(response.context), revision: response.revision };
        },
      },
      options,
    );
  });
}

/** A node checks for these problems before it writes anything. */
const rejections: readonly StatusCode[] = [
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'FAILED_PRECONDITION',
  'PERMISSION_DENIED',
  'UNAUTHENTICATED',
  'UNIMPLEMENTED',
];

export async function revertPrefix(
  calls: StreamCalls,
  bucket: string,
  prefix: Key,
  options: RevertPrefixOptions,
): Promise<RevertPrefixResult> {
  checkOptions(options, shapes.revertPrefix, true);
  const { to, writtenBefore, author, deletionsOnly = false, local = false, dryRun = false } = options;
  const request = prepared(true, () => {
    if (to === undefined) throw new InvalidArgument('to', `must be a Date, but got ${described(to)}`);
    return RevertRangeRequest.create({
      ...confirmedRange(bucket, prefix, options, 'revert'),
      to: wireTimestamp('to', to),
      writtenBefore: writtenBefore && wireTimestamp('written_before', writtenBefore),
      deletionsOnly,
      author,
      local,
      dryRun,
    });
  });
  const result = { restored: 0, deleted: 0, unchanged: 0, skipped: [] as SkippedKey[] };
  let sent = 0;
  let since: Date | undefined;
  const messages = resumedStream(calls, options, ({ history }, call) => {
    sent += 1;
    return history.revertRange(request, call);
  });
  try {
    for await (const message of messages) {
      since ??= dateOf(message.writtenBefore);
      request.resumeToken = message.resumeToken;
      result.unchanged += message.unchanged;
      for (const reverted of message.keys) {
        if (reverted.outcome === RevertOutcome.REVERT_OUTCOME_RESTORED) result.restored += 1;
        else if (reverted.outcome === RevertOutcome.REVERT_OUTCOME_DELETED) result.deleted += 1;
        else result.skipped.push(new SkippedKey(reverted));
      }
      if (message.done) break;
    }
    return result;
  } catch (error) {
    if (!(error instanceof KindredError)) throw error;
    const isRejected = sent === 1 && since === undefined && error.detail && rejections.includes(error.code);
    if (dryRun || sent === 0 || isRejected) throw error.with('NOT_APPLIED');
    const advice = since === undefined ? '' : ` with writtenBefore set to ${since.toISOString()}`;
    throw error.with('UNKNOWN', `the revert may be incomplete, so call revertPrefix again${advice}`);
  }
}

function wirePoint(field: string, point: HistoryPoint | undefined): WirePoint | undefined {
  if (point === undefined) return undefined;
  return typeof point === 'string'
    ? { point: { $case: 'version', value: point } }
    : { point: { $case: 'time', value: wireTimestamp(field, point) } };
}

function entryOf({ version, writtenAt, author, current, expireTime, body }: WireEntry): HistoryEntry {
  return {
    version,
    writtenAt: dateOf(writtenAt),
    author,
    isCurrent: current,
    expireTime: expireTime && dateOf(expireTime),
    value: body?.$case === 'value' ? storedValue(body.value) : undefined,
  };
}

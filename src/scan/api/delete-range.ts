/**
 * Implements `StartDelete`. Each key is deleted using the context that the scan returned for it, so a value that is written after
 * the scan read the key survives. The deletion can be stopped and restarted at any time.
 */

import { changedAt } from '../../core/causality/record.ts';
import {
  bulkLevelOf,
  type ConsistencyLevel,
  inRegion,
  quorumAtLeast,
  type Strength,
} from '../../core/consistency-level.ts';
import { grouped } from '../../core/failure.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import { forEachOfBatches, Semaphore, sleep } from '../../env/async.ts';
import { DeleteRequest, type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import type { StartDeleteRequest } from '../../gen/kindred/v1/operation.ts';
import { ReadOptions } from '../../gen/kindred/v1/types.ts';
import { microsOfTimestamp } from '../../grpc-server/protobuf-time.ts';
import { StatusError } from '../../grpc-server/status.ts';
import type { ForwardedOperations } from '../../key-value/forwarded-operation.ts';
import type { OperationDependencies } from '../../key-value/operation.ts';
import { levelMessage } from '../../key-value/request-options.ts';
import { agreedMicros } from '../../key-value/request-time.ts';
import { OperationFailedError, type OperationRun, slowerThrottle } from '../../repair/operations.ts';
import type { FoundKey } from '../partition-scan.ts';
import { scanStart } from '../range-scan.ts';
import { type NamedRange, namedRange, requireBounds } from './named-range.ts';
import { type MeteredCaller, ScanMeter } from './scan-meter.ts';
import { ScanResponses } from './scan-responses.ts';
import type { ScanDependencies } from './scan-stream.ts';

export interface DeleteRangeDependencies {
  readonly node: OperationDependencies;
  readonly scans: ScanDependencies;
  readonly operations: Pick<ForwardedOperations, 'execute'>;
  readonly throttle: Throttle;
}

export interface DeleteRange extends NamedRange {
  readonly meter: ScanMeter;
  /** The caller's identity, for the audit log. */
  readonly identity: string;
  readonly dryRun: boolean;
  /** Values written or touched at or after this time, in microseconds since the Unix epoch, are kept. */
  readonly writtenBefore: number | undefined;
  readonly keysPerSecondMax: number | undefined;
  /**
   * The consistency level of both the scan and the deletes. It is set only for a non-linearizable bucket in a
   * cluster with regions.
   */
  readonly level?: ConsistencyLevel | undefined;
}

/** The number of concurrent deletes. Those that start together share their frames and fsyncs. */
const deletesMax = 256;
/** The maximum number of concurrent deletes if each one needs a round trip to another region. */
const distantDeletesMax = 1_024;
const deleteMs = 10_000;
/** The delay before an interrupted scan resumes. */
const retryMs = 1_000;
/** The deletion fails after this many attempts without progress. */
const attemptsMax = 30;

export function deleteRangeOf(
  request: StartDeleteRequest,
  { node }: DeleteRangeDependencies,
  caller: MeteredCaller,
): DeleteRange {
  const named = namedRange(request.range, node.buckets, node.limits);
  requireBounds(request, named.bucket, 'delete');
  agreedMicros(node);
  const { dryRun, writtenBefore, keysPerSecondMax, local } = request;
  const { copies, conflictPolicy } = named.bucket;
  return {
    ...named,
    meter: new ScanMeter(node, caller, named.range),
    identity: caller.rights?.describe().identity ?? '',
    dryRun,
    writtenBefore: writtenBefore && microsOfTimestamp(writtenBefore, 'written_before'),
    keysPerSecondMax: keysPerSecondMax === 0 ? undefined : keysPerSecondMax,
    level: copies === undefined || conflictPolicy === 'linearizable' ? undefined : bulkLevelOf(local),
  };
}

/**
 * Deletes the keys in the range. Rejects if the bucket is deleted, or if `attemptsMax` consecutive attempts fail because too few
 * replicas respond.
 */
export async function deleteRange(
  dependencies: DeleteRangeDependencies,
  range: DeleteRange,
  run: OperationRun,
): Promise<void> {
  await new RangeDeletion(dependencies, range, run).execute();
}

/**
 * Returns the consistency level for the scan, which is at least a quorum. A weaker level could miss keys. The
 * deletion would then report success without deleting them.
 */
function readLevelOf({ bucket, level }: DeleteRange): ConsistencyLevel {
  if (bucket.conflictPolicy === 'linearizable') return 'linearizable';
  return level ?? quorumAtLeast(bucket.readLevel, bucket.replication);
}

function strengthMessage(level: ConsistencyLevel): ReadOptions['strength'] {
  return { $case: 'consistency', value: levelMessage(level) };
}

class RangeDeletion {
  readonly #deps: DeleteRangeDependencies;
  readonly #range: DeleteRange;
  readonly #run: OperationRun;
  readonly #responses: ScanResponses;
  readonly #throttle: Throttle;
  /** A linearizable key can outlive its expiration time, so the scan must also list the keys that look expired. */
  readonly #listsExpired: boolean;
  readonly #turns = new Semaphore(1);
  #progress = 0;
  #isBucketDeleted = false;
  readonly #counters = { keys_seen: 0, keys_deleted: 0, keys_skipped: 0, keys_left: 0 };

  constructor(dependencies: DeleteRangeDependencies, range: DeleteRange, run: OperationRun) {
    this.#deps = dependencies;
    this.#range = range;
    this.#run = run;
    this.#listsExpired = range.bucket.conflictPolicy === 'linearizable';
    const { node, throttle } = dependencies;
    const options = ReadOptions.create({ omitData: true, strength: strengthMessage(readLevelOf(range)) });
    this.#responses = new ScanResponses(range.bucket, options, node);
    this.#throttle = slowerThrottle({ env: node.env, throttle }, 'keys', range.keysPerSecondMax, run.signal);
  }

  async execute(): Promise<void> {
    const width = this.#range.level === 'each-quorum' ? distantDeletesMax : deletesMax;
    const task = async (key: FoundKey<GetResponse>): Promise<void> => {
      await this.#delete(key);
      this.#report();
    };
    await forEachOfBatches(this.#batches(), width, task, this.#run.signal);
  }

  /** Scans the range, and resumes after a failure. */
  async *#batches(): AsyncGenerator<readonly FoundKey<GetResponse>[], void, undefined> {
    const { bucket, range, meter } = this.#range;
    const strength: Strength = { kind: 'level', level: readLevelOf(this.#range) };
    const read = (recordKey: Uint8Array): Promise<GetResponse | undefined> => this.#responses.read(recordKey);
    const options = { range, records: true, withDeleted: this.#listsExpired, read, meter };
    let from = scanStart;
    for (let attempt = 1; !this.#run.signal.aborted; attempt++) {
      try {
        const batches = this.#deps.scans.scanBucket(bucket.name, strength, { ...options, from });
        for await (const { found, next, fraction } of batches) {
          yield found;
          this.#requireBucket();
          this.#progress = fraction;
          this.#report();
          if (next === undefined) return;
          from = next;
          attempt = 1;
          await meter.pace(this.#keepsWaiting);
        }
        return;
      } catch (error) {
        await this.#pauseAfter(error, attempt);
      }
    }
  }

  /** Repeats a read that fails. Resolves with `undefined` if the deletion is canceled first. */
  async #retried<Result>(read: () => Promise<Result>): Promise<Result | undefined> {
    for (let attempt = 1; !this.#run.signal.aborted; attempt++) {
      try {
        return await read();
      } catch (error) {
        await this.#pauseAfter(error, attempt);
      }
    }
    return undefined;
  }

  /** Throws if the deletion must give up instead. */
  async #pauseAfter(error: unknown, attempt: number): Promise<void> {
    if (this.#run.signal.aborted) return;
    this.#requireBucket();
    if (attempt === attemptsMax) throw error;
    await sleep(this.#deps.node.env.timers, retryMs, this.#run.signal);
  }

  /**
   * Throws once the bucket has been deleted, because the deletion must not continue in a new bucket with the same name. The name stays
   * reserved for much longer than the time between two calls.
   */
  #requireBucket(): void {
    const { name } = this.#range.bucket;
    this.#isBucketDeleted ||= !this.#deps.node.buckets.has(name);
    if (this.#isBucketDeleted) throw new OperationFailedError(`bucket "${name}" has been deleted`);
  }

  readonly #keepsWaiting = (): boolean => {
    this.#requireBucket();
    return !this.#run.signal.aborted;
  };

  /** Returns `undefined` for a linearizable key that has no value. Only its leader knows whether it has expired. */
  async #stateOf(found: FoundKey<GetResponse>): Promise<GetResponse | undefined> {
    const listed = await this.#responses.of(found);
    if (!this.#listsExpired || found.kind === 'read') return listed;
    if (listed.state === GetResponse_State.STATE_ABSENT) return undefined;
    const end = listed.versions[0]?.expireTime;
    if (end === undefined || microsOfTimestamp(end, '') > this.#deps.node.clusterTime.nowMicros())
      return listed;
    await this.#deps.throttle.take(1, found.recordKey.length);
    try {
      return await this.#responses.read(found.recordKey);
    } catch (error) {
      if (!(error instanceof StatusError)) throw error;
      // The conditional delete finds out instead, and reports its own failure.
      return listed;
    }
  }

  /** Reads the key again, because a response doesn't show touches, and a delete removes even those that came after the scan. */
  async #isRecent(
    { recordKey }: FoundKey<GetResponse>,
    { versions, revision }: GetResponse,
    writtenBefore: number,
  ): Promise<boolean> {
    if (versions.some(({ writtenAt }) => writtenAt && microsOfTimestamp(writtenAt, '') >= writtenBefore))
      return true;
    if (revision !== undefined) return false;
    const { coordination, env, region } = this.#deps.node;
    const { record } = await coordination.read({
      bucket: this.#range.bucket,
      recordKey,
      strength: inRegion({ kind: 'level', level: readLevelOf(this.#range) }, region?.()),
      fallback: [],
      minContext: undefined,
      deadlineMs: env.clock.monotonicMs() + deleteMs,
    });
    return record?.versions.some((version) => changedAt(version) >= writtenBefore) === true;
  }

  async #delete(found: FoundKey<GetResponse>): Promise<void> {
    const state = await this.#retried(() => this.#stateOf(found));
    this.#requireBucket();
    if (state === undefined) return;
    const counters = this.#counters;
    const { dryRun, bucket, level, writtenBefore } = this.#range;
    const { context, revision } = state;
    const isRecent = (): Promise<boolean | undefined> | false =>
      writtenBefore !== undefined && this.#retried(() => this.#isRecent(found, state, writtenBefore));
    // A dry run counts only the keys that it would delete.
    if (dryRun && (await isRecent()) !== false) return;
    counters.keys_seen++;
    if (dryRun) return;
    // Keys take turns, because those that waited together for a rate limit would also start together.
    await this.#turns.run(async () => {
      await this.#range.meter.payForDelete(this.#keepsWaiting);
      await this.#throttle.take(1, found.recordKey.length);
    });
    if (this.#run.signal.aborted) return;
    this.#requireBucket();
    const isKept = await isRecent();
    if (isKept === true) counters.keys_skipped++;
    if (isKept !== false) return;
    const request = DeleteRequest.create({
      key: splitRecordKey(found.recordKey),
      causality: { $case: 'context', value: context },
      // In a linearizable bucket, a stale context fails the call, while a false condition shows whether the key still exists.
      ...(revision !== undefined && {
        causality: undefined,
        condition: { test: { $case: 'revision', value: revision } },
        returnCurrent: true,
      }),
      keepsLater: bucket.conflictPolicy !== 'linearizable',
      options: level && { strength: strengthMessage(level) },
    });
    const { operations, node } = this.#deps;
    const { status, result } = await operations.execute(
      { id: 0, op: { $case: 'delete', value: request }, timeout: undefined },
      {
        // The operation is stopped if its identity loses the permission.
        caller: { kind: 'client', rights: undefined, identity: this.#range.identity },
        deadlineMs: node.env.clock.monotonicMs() + deleteMs,
        isRetry: false,
        fieldPrefix: '',
      },
    );
    const response = status === undefined && result?.$case === 'delete' ? result.value : undefined;
    if (response === undefined) counters.keys_left++;
    // The key counts as deleted only if no concurrent or newer value remains alongside the tombstone.
    else if (response.applied === true || response.versionsHeld === 1) counters.keys_deleted++;
    // A key that has expired or was deleted by another client needs no report.
    else if (response.current?.state !== GetResponse_State.STATE_ABSENT) counters.keys_skipped++;
  }

  #report(): void {
    const { keys_seen: seen, keys_deleted: deleted } = this.#counters;
    const detail = this.#range.dryRun ? `${grouped(seen)} keys found` : `${grouped(deleted)} keys deleted`;
    this.#run.report(this.#progress, detail, this.#counters);
  }
}

/** Reverts the keys that the scan of a range has found, many at a time. */

import { createHash } from 'node:crypto';
import { status } from '@grpc/grpc-js';
import { decodeRecord } from '../core/causality/record-codec.ts';
import type { ConsistencyLevel } from '../core/consistency-level.ts';
import { OperationError } from '../core/failure.ts';
import { splitRecordKey } from '../core/layout/record-key.ts';
import { dependsOnOtherKey } from '../core/linearizable/linearizable-record.ts';
import { decodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { shownRecord } from '../core/linearizable/shown-record.ts';
import { keyTarget } from '../core/permission.ts';
import { Semaphore } from '../env/async.ts';
import { Backoff } from '../env/backoff.ts';
import { crc32 } from '../env/crc32.ts';
import type { RevertedKey } from '../gen/kindred/v1/history.ts';
import { ErrorReason, type ItemStatus, ReadOptions, WriteOptions } from '../gen/kindred/v1/types.ts';
import { failureStatusOf } from '../grpc-server/failure-status.ts';
import { isOutcomeUnknown } from '../grpc-server/retry-outcome.ts';
import type { Call } from '../grpc-server/service.ts';
import { StatusError } from '../grpc-server/status.ts';
import { namedBucket } from '../key-value/named-key.ts';
import type { Circumstances, OperationDependencies } from '../key-value/operation.ts';
import { levelMessage } from '../key-value/request-options.ts';
import type { NamedRange } from '../scan/api/named-range.ts';
import { ScanMeter } from '../scan/api/scan-meter.ts';
import { planInRange, type Reachable, type UndoneWrites } from './core/revert-plan.ts';
import { outcomeMessages, unknownText } from './history-messages.ts';
import { contextToken, historyOf, type ReadHistory, readHistory, restore, verbsOf } from './key-revert.ts';

export interface ScannedKey {
  readonly recordKey: Uint8Array;
  /** Undefined if the replicas disagree. */
  readonly record: Uint8Array | undefined;
}

interface RangeOptions {
  readonly named: NamedRange;
  readonly undone: UndoneWrites;
  readonly level: ConsistencyLevel;
  readonly dryRun: boolean;
  /** Called repeatedly while a write waits for its quota. */
  readonly onWait: () => void;
}

interface Result {
  readonly kind: keyof typeof outcomeMessages;
  readonly reason?: string;
}

const keysAtOnce = 128;
const operationMs = 10_000;
/** A key that keeps failing ends the call, which the client can resume on another node. */
const attemptsMax = 6;

export class ScannedKeyReverts {
  readonly #node: OperationDependencies;
  readonly #call: Call;
  readonly #options: RangeOptions;
  readonly #meter: ScanMeter;
  readonly #window = new Semaphore(keysAtOnce);
  readonly #turns = new Semaphore(1);
  readonly #readOptions: ReadOptions;
  readonly #writeOptions: WriteOptions;
  readonly #identity: string;
  /** See `CallerRights.rejection`. */
  readonly #reported = new Set<string>();
  #isStopped = false;

  constructor(node: OperationDependencies, call: Call, options: RangeOptions) {
    const { named, level } = options;
    const strength = { $case: 'consistency', value: levelMessage(level) } as const;
    this.#node = node;
    this.#call = call;
    this.#options = options;
    this.#meter = new ScanMeter(node, call, named.range);
    this.#readOptions = ReadOptions.create({ strength });
    this.#writeOptions = WriteOptions.create({ strength });
    this.#identity = call.rights?.describe().identity ?? '';
  }

  stop(): void {
    this.#isStopped = true;
  }

  readonly #isWanted = (): boolean => !this.#isStopped && !this.#call.cancelled;

  /** Resolves with `undefined` if the revert was stopped before it reached every key. Settles only once no key is in flight. */
  async revertAll(keys: readonly ScannedKey[]): Promise<RevertedKey[] | undefined> {
    const reverted: RevertedKey[] = [];
    const errors: unknown[] = [];
    let count = 0;
    const revertOne = async (scanned: ScannedKey, at: number): Promise<void> => {
      try {
        const result = await this.#window.run(() => this.#revert(scanned));
        if (result === undefined) return;
        const { kind, reason = '' } = result;
        reverted[at] = { key: splitRecordKey(scanned.recordKey), outcome: outcomeMessages[kind], reason };
        count++;
      } catch (error) {
        errors.push(error);
        this.stop();
      }
    };
    await Promise.all(keys.map(revertOne));
    if (errors.length > 0) throw errors[0];
    return count === keys.length ? reverted : undefined;
  }

  async #revert(scanned: ScannedKey): Promise<Result | undefined> {
    const { undone, dryRun, level } = this.#options;
    const key = splitRecordKey(scanned.recordKey);
    const backoff = new Backoff(this.#node.env, { msMin: 100, msMax: 2_000 });
    let read = this.#decoded(scanned);
    /** The outcome of a write that may have been applied. */
    let uncertain: Result | undefined;
    let isPaid = false;
    for (let attempt = 1; this.#isWanted(); ) {
      let written: Result | undefined;
      try {
        read ??= await readHistory({ key, options: this.#readOptions }, this.#circumstances(), this.#node);
        const plan = planInRange(read.history, undone);
        if (plan.kind === 'changed-since') return plan;
        if (!('entries' in plan)) return { kind: plan.kind, reason: unknownText(read.history, plan.kind) };
        if (plan.kind === 'unchanged') return uncertain ?? plan;
        if (dryRun) return plan;
        const denial = this.#denial(scanned, plan);
        if (denial !== undefined) return { kind: 'failed', reason: denial };
        if (!isPaid) {
          isPaid = true;
          // Keys that waited together for a quota would also start together.
          await this.#turns.run(() => this.#pay(plan));
          // Only a revision can reject a stale write. Elsewhere, a write since the scan would get the restored value as a sibling.
          if (level !== 'linearizable') read = undefined;
          continue;
        }
        written = plan;
        await this.#write(read, plan, uncertain !== undefined);
        return plan;
      } catch (error) {
        if (!(error instanceof StatusError)) throw error;
        if (isOutcomeUnknown(error.item)) uncertain = written;
        else if (written !== undefined && concernsOneKey(error.item))
          return { kind: 'failed', reason: error.message };
        if (attempt++ === attemptsMax) throw error;
        read = undefined;
        if (error.item.detail?.reason !== ErrorReason.ERROR_REASON_CONFLICT)
          await backoff.wait(this.#node.env.timers);
      }
    }
    return undefined;
  }

  /** Returns `undefined` if the key must be read. Throws OperationError once the bucket or its history is gone. */
  #decoded({ recordKey, record }: ScannedKey): ReadHistory | undefined {
    const { buckets, clusterTime } = this.#node;
    const bucket = namedBucket(this.#options.named.bucket.name, buckets, 'range.bucket');
    if (record === undefined) return undefined;
    const base = { key: { bucket, recordKey }, nowMicros: clusterTime.nowMicros() };
    if (bucket.conflictPolicy !== 'linearizable')
      return historyOf({ ...base, record: decodeRecord(record, crc32), revision: undefined });
    const state = decodeLinearizableRecord(record, crc32);
    // Only the key's leader knows whether a value has expired.
    if (dependsOnOtherKey(state) || state.expiresAt !== undefined) return undefined;
    return historyOf({ ...base, record: shownRecord(state), revision: state.revision });
  }

  #denial({ recordKey }: ScannedKey, plan: Reachable): string | undefined {
    for (const verb of verbsOf(plan)) {
      const rejection = this.#call.rights?.rejection(
        verb,
        keyTarget(splitRecordKey(recordKey)),
        this.#reported,
      );
      if (rejection === undefined) continue;
      // An expired token concerns every key.
      if (rejection.kind !== 'permission-denied') throw new OperationError(rejection);
      return failureStatusOf(rejection, { kind: 'write', hasRequestId: true }).message;
    }
    return undefined;
  }

  /** Waits for the caller's quotas, instead of failing as a single write does. */
  async #pay({ entries }: Reachable): Promise<void> {
    await this.#meter.payForDelete(() => {
      this.#options.onWait();
      return this.#isWanted();
    });
    this.#meter.charge({
      records: 0,
      bytes: entries.reduce((sum, { value }) => sum + (value?.length ?? 0), 0),
    });
  }

  /** The request ID is the same on every node, so a resumed revert doesn't add a sibling to a write that is still in flight. */
  async #write(read: ReadHistory, plan: Reachable, retry: boolean): Promise<void> {
    const { after, before } = this.#options.undone;
    const hash = createHash('sha256').update(
      `${after} ${before} ${plan.entries[0]?.version} ${this.#identity}\n`,
    );
    const requestId = hash.update(contextToken(read, this.#node)).digest().subarray(0, 16);
    await restore(read, plan, { ...this.#writeOptions, requestId, retry }, this.#circumstances(), this.#node);
  }

  #circumstances(): Circumstances {
    const caller = { kind: 'client', rights: undefined, identity: this.#identity } as const;
    return {
      caller,
      deadlineMs: this.#node.env.clock.monotonicMs() + operationMs,
      isRetry: false,
      fieldPrefix: '',
    };
  }
}

/** Returns true if repeating the write would fail in the same way, while other keys may succeed. */
function concernsOneKey({ code, detail }: ItemStatus): boolean {
  return code === status.INVALID_ARGUMENT || keyReasons.includes(detail?.reason ?? 0);
}

const keyReasons: readonly ErrorReason[] = [
  ErrorReason.ERROR_REASON_TOO_LARGE,
  ErrorReason.ERROR_REASON_TOO_MANY_SIBLINGS,
  ErrorReason.ERROR_REASON_TYPE_MISMATCH,
];

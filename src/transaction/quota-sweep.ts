/**
 * Frees the dead data that counts toward a storage quota: values whose lease has ended, and values that an abandoned transaction has
 * staged. The leader removes both when the key is read, so this service reads the keys that no client does.
 *
 * Each node sweeps its own records, because it enforces the quota with its own estimate. The sweep decides nothing itself, so a stale
 * record can only cause a needless read.
 */

import type { NodeContext } from '../context/node-context.ts';
import { OperationError } from '../core/failure.ts';
import type { PartitionId } from '../core/identity.ts';
import type { Lease } from '../core/linearizable/linearizable-record.ts';
import {
  decodeLinearizableRecord,
  isDependentRecord,
} from '../core/linearizable/linearizable-record-codec.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { forEachConcurrently } from '../env/async.ts';
import { AbortableTasks, type BackgroundService } from '../env/background-service.ts';
import { nameOf } from '../env/key-name.ts';
import { checkLease } from '../linearizable/core/lease.ts';
import type { StoredBytes } from '../replica/stored-bytes.ts';
import type { RecordStore } from '../storage/stores/record-store.ts';
import type { KeySteps, StepScope } from './key-steps.ts';

export interface QuotaSweepDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  readonly storedBytes: StoredBytes;
  readonly records: Pick<RecordStore, 'bucketEntries'>;
  readonly steps: Pick<KeySteps, 'readLease'>;
  /** Reads a key through its leader. It resolves even if the key is unavailable. */
  readonly read: (scope: StepScope, recordKey: Uint8Array) => Promise<unknown>;
  readonly throttle: Throttle;
  readonly onError: (error: unknown) => void;
}

interface Suspect {
  readonly recordKey: Uint8Array;
  /** Undefined if the key is locked, because it must then be read even if its lease is alive. */
  readonly lease: Lease | undefined;
}

interface LastSweep {
  readonly endedMs: number;
  readonly tookMs: number;
}

/** This is below the 90% at which the alert for a full bucket fires. */
const almostFull = 0.8;
const urgentPauseMs = 2_000;
const pauseMs = 60_000;
const keysPerSlice = 256;
const readsMax = 32;
const readMsMax = 2_000;
const running: LastSweep = { endedMs: Number.POSITIVE_INFINITY, tookMs: 0 };

export class QuotaSweep implements BackgroundService {
  readonly #deps: QuotaSweepDependencies;
  readonly #tasks: AbortableTasks;
  readonly #sweeps = new Map<string, LastSweep>();

  constructor(dependencies: QuotaSweepDependencies) {
    this.#deps = dependencies;
    this.#tasks = new AbortableTasks(dependencies.onError);
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Starts the sweeps that are due. Call this periodically. */
  poll(): void {
    const { env, storedBytes } = this.#deps;
    const nowMs = env.clock.monotonicMs();
    for (const [name, last] of this.#sweeps) if (isDue(last, false, nowMs)) this.#sweeps.delete(name);
    for (const { bucket, bytes, bytesMax } of storedBytes.view()) {
      const last = this.#sweeps.get(bucket);
      if (last !== undefined && !isDue(last, bytes >= almostFull * bytesMax, nowMs)) continue;
      const partitions = storedBytes.dependentPartitions(bucket);
      if (partitions.length === 0) continue;
      this.#sweeps.set(bucket, running);
      void this.#tasks
        .run((signal) => this.#sweep(bucket, partitions, signal))
        .then(() => {
          const endedMs = env.clock.monotonicMs();
          this.#sweeps.set(bucket, { endedMs, tookMs: endedMs - nowMs });
        });
    }
  }

  async #sweep(bucket: string, partitions: readonly PartitionId[], signal: AbortSignal): Promise<void> {
    const { records, throttle } = this.#deps;
    const suspects: Suspect[] = [];
    let keys = 0;
    let bytes = 0;
    const endSlice = async (): Promise<void> => {
      await throttle.take(keys, bytes);
      [keys, bytes] = [0, 0];
      await this.#check(bucket, suspects.splice(0), signal);
    };
    for (const partition of partitions) {
      for await (const [recordKey, read] of records.bucketEntries(partition, bucket)) {
        if (signal.aborted) return;
        if (read.kind !== 'found') continue;
        if (isDependentRecord(read.record)) {
          const { lease, intent } = decodeLinearizableRecord(read.record);
          suspects.push({ recordKey, lease: intent === undefined ? lease : undefined });
        }
        bytes += read.record.length;
        if (++keys === keysPerSlice) await endSlice();
      }
    }
    await endSlice();
  }

  /** Reads each key that is locked or whose lease has ended. Keys with the same lease share one read of the lease key. */
  async #check(name: string, suspects: readonly Suspect[], signal: AbortSignal): Promise<void> {
    const { env, layout, read } = this.#deps;
    const ended = new Map<string, Promise<boolean>>();
    const checkOne = async ({ recordKey, lease }: Suspect): Promise<void> => {
      // A read in a deleted bucket could write a record that the replicas have already dropped.
      const bucket = layout.buckets.get(name);
      if (bucket?.conflictPolicy !== 'linearizable') return;
      const scope = (): StepScope => ({ bucket, deadlineMs: env.clock.monotonicMs() + readMsMax });
      if (lease !== undefined) {
        const id = `${lease.revision} ${nameOf(lease.recordKey)}`;
        if (!ended.has(id)) ended.set(id, this.#hasEnded(scope(), lease));
        if (!(await ended.get(id))) return;
      }
      await read(scope(), recordKey);
    };
    await forEachConcurrently(suspects, readsMax, checkOne, signal);
  }

  async #hasEnded(scope: StepScope, lease: Lease): Promise<boolean> {
    try {
      return !checkLease(lease, await this.#deps.steps.readLease(scope, lease)).isAlive;
    } catch (error) {
      // If the lease key is unavailable, the next sweep tries again.
      if (error instanceof OperationError) return false;
      throw error;
    }
  }
}

/** The pause grows with the duration of a sweep, so that a large bucket doesn't keep the node busy. */
function isDue({ endedMs, tookMs }: LastSweep, isUrgent: boolean, nowMs: number): boolean {
  const waitMs = isUrgent ? Math.max(urgentPauseMs, 4 * tookMs) : Math.max(pauseMs, 50 * tookMs);
  return nowMs >= endedMs + waitMs;
}

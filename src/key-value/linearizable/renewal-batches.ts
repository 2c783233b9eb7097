/**
 * Lets the renewals of leases share frames and fsyncs. They arrive one at a time, and no user waits for them. A holder counts the TTL
 * from when it sent the renewal, so a delay never makes a lock unsafe.
 */

import type { HybridClock } from '../../core/causality/clocks.ts';
import type { ClusterTime } from '../../core/causality/cluster-time.ts';
import type { Env } from '../../env/env.ts';
import type { TouchRequest } from '../../gen/kindred/v1/kv.ts';
import type { CommittedReads } from '../../linearizable/committed-reads.ts';
import { batchIntervalMs, mayWait } from '../core/renewal-delay.ts';
import type { NamedKey } from '../named-key.ts';

export interface RenewalBatchesDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly clusterTime: ClusterTime;
  readonly clock: Pick<HybridClock, 'now'>;
  readonly committedReads: Pick<CommittedReads, 'readLocal'>;
}

export class RenewalBatches {
  readonly #deps: RenewalBatchesDependencies;
  #next: Promise<void> | undefined;

  constructor(dependencies: RenewalBatchesDependencies) {
    this.#deps = dependencies;
  }

  /** Resolves when the next batch starts. Returns `undefined` if the touch must start now. `revision` comes from its context. */
  wait(
    { bucket, recordKey }: NamedKey,
    { expiry, options }: TouchRequest,
    revision: number,
    deadlineMs: number,
  ): Promise<void> | undefined {
    const { env, clock, committedReads } = this.#deps;
    if (expiry?.$case !== 'ttl') return undefined;
    // Without a local record, this node can't tell whether the lease is about to expire.
    const local = committedReads.readLocal(bucket, recordKey);
    if (local === undefined) return undefined;
    const renewal = {
      revision,
      ttlMs: expiry.value.seconds * 1000 + expiry.value.nanos / 1e6,
      timeoutMs: deadlineMs - env.clock.monotonicMs(),
      startMs: ((options?.startByMicros ?? Number.POSITIVE_INFINITY) - clock.now) / 1000,
    };
    const nowMicros = this.#deps.clusterTime.nowMicros();
    if (!mayWait(renewal, local.state, local.ageMs, nowMicros)) return undefined;
    // Batches start at multiples of the interval, so nodes with synchronized clocks also share fsyncs with each other.
    this.#next ??= new Promise((resolve) =>
      env.timers.after(batchIntervalMs - (Math.floor(nowMicros / 1000) % batchIntervalMs), () => {
        this.#next = undefined;
        resolve();
      }),
    );
    return this.#next;
  }
}

/**
 * An operator-initiated repair: one exchange with every peer for every owner class. A dry run only counts
 * differences.
 */

import type { Throttle } from '../core/rate-limit/throttle.ts';
import { sleep } from '../env/async.ts';
import type { Env } from '../env/env.ts';
import type { AntiEntropy } from './anti-entropy/anti-entropy.ts';
import { type ExchangeCounts, noCounts } from './anti-entropy/exchange-run.ts';
import { type OperationRun, slowerThrottle } from './operations.ts';

export interface RepairRequest {
  /** `undefined` means all buckets. */
  readonly bucket: string | undefined;
  /** The owner class of `bucket`. If set, other classes are skipped. */
  readonly ownerClass: number | undefined;
  readonly dryRun: boolean;
  /** Defaults to the rate of scheduled exchanges. */
  readonly bytesPerSecondMax: number | undefined;
}

export interface RepairDependencies {
  readonly env: Env;
  readonly antiEntropy: Pick<AntiEntropy, 'pairs' | 'compare'>;
  /** The throttle of scheduled exchanges. */
  readonly throttle: Throttle;
}

/** The counters of a repair, named as documented in `LongRunning.counters`. */
const noCounters = {
  partitions_compared: 0,
  keys_differing: 0,
  keys_repaired: 0,
  keys_left: 0,
  bytes_exchanged: 0,
  peers_skipped: 0,
};

/** The progress reporting interval. */
const reportMs = 200;
/** How long to wait for a recently started node to finish building its trees. */
const readyWaitMs = 30_000;
const readyPauseMs = 200;

/** Runs a repair. Rejects with EngineError if the local disk fails. */
export async function runRepair(
  { env, antiEntropy, throttle }: RepairDependencies,
  request: RepairRequest,
  run: OperationRun,
): Promise<void> {
  const { bucket, ownerClass, dryRun, bytesPerSecondMax } = request;
  const { signal } = run;
  const pairs = antiEntropy
    .pairs()
    .filter((pair) => ownerClass === undefined || pair.replication === ownerClass);
  const partitions = Math.max(
    1,
    pairs.reduce((sum, pair) => sum + pair.partitions, 0),
  );
  const slowed = slowerThrottle({ env, throttle }, 'bytes', bytesPerSecondMax, signal);
  const skipped = new Set<string>();
  const done = { ...noCounters };
  let before = 0;
  for (const pair of pairs) {
    if (signal.aborted) return;
    const counts = noCounts();
    const report = (): void => {
      const progress = (before + counts.progress * pair.partitions) / partitions;
      const detail = `${dryRun ? 'comparing' : 'repairing'} with ${pair.peer}, ${pair.partitions} partitions of ${pair.replication} replicas`;
      run.report(progress, detail, sum(done, counts));
    };
    report();
    const timer = env.timers.every(reportMs, report);
    try {
      const wanted = { ...pair, bucket, dryRun, signal, throttle: slowed };
      const deadlineMs = env.clock.monotonicMs() + readyWaitMs;
      let outcome = await antiEntropy.compare(wanted, counts);
      while (outcome.kind === 'not-ready' && env.clock.monotonicMs() < deadlineMs && !signal.aborted) {
        await sleep(env.timers, readyPauseMs, signal);
        outcome = await antiEntropy.compare(wanted, counts);
      }
      if (outcome.kind === 'failed' || outcome.kind === 'not-ready') skipped.add(pair.peer);
    } finally {
      timer.cancel();
    }
    Object.assign(done, sum(done, counts));
    done.peers_skipped = skipped.size;
    before += pair.partitions;
  }
  const skippedText = skipped.size === 0 ? '' : `; not compared with ${[...skipped].join(', ')}`;
  const keys = dryRun ? `${done.keys_differing} keys differ` : `${done.keys_repaired} keys repaired`;
  run.report(1, `${keys}${skippedText}`, done);
}

function sum(done: typeof noCounters, counts: ExchangeCounts): typeof noCounters {
  return {
    ...done,
    partitions_compared: done.partitions_compared + counts.partitionsCompared,
    keys_differing: done.keys_differing + counts.keysDiffering,
    keys_repaired: done.keys_repaired + counts.keysRepaired,
    keys_left: done.keys_left + counts.keysLeft,
    bytes_exchanged: done.bytes_exchanged + counts.bytesExchanged,
  };
}

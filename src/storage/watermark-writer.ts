import type { HybridClock } from '../core/causality/clocks.ts';
import type { ClusterTime } from '../core/causality/cluster-time.ts';
import { nextLoneWatermark, nextWatermark, watermarkEveryMs } from '../core/causality/watermark.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Env, Timer } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import { logFailure } from './log-failure.ts';
import type { IdentityStore } from './stores/identity-store.ts';

interface WatermarkWriterDependencies {
  readonly env: Env;
  readonly log: Logger;
  readonly clusterTime: ClusterTime;
  readonly clock: Pick<HybridClock, 'last'>;
  readonly identity: Pick<IdentityStore, 'highWaterMicros' | 'saveHighWater'>;
}

/** Keeps the store's watermark ahead of the hybrid clock. */
export class WatermarkWriter implements BackgroundService {
  readonly #deps: WatermarkWriterDependencies;
  #timer: Timer | undefined;

  constructor(dependencies: WatermarkWriterDependencies) {
    this.#deps = dependencies;
  }

  start(): void {
    const onError = logFailure(this.#deps.log, 'saving the watermark');
    this.#timer = this.#deps.env.timers.every(watermarkEveryMs, () => void this.save().catch(onError));
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Rejects with EngineError. */
  save(): Promise<void> {
    const { clusterTime, clock, identity } = this.#deps;
    const next = clusterTime.isAlone ? nextLoneWatermark : nextWatermark;
    return identity.saveHighWater(next(identity.highWaterMicros, clusterTime.nowMicros(), clock.last));
  }
}

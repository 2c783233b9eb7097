/**
 * Watches the locks that keep requests waiting at this leader. It pushes the holder's coordinator (see running-attempts.ts), and if
 * that stays silent, it resolves the lock from the status record.
 */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { OperationError } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Attempt, Intent } from '../core/linearizable/linearizable-record.ts';
import { TaskGroup } from '../env/background-service.ts';
import type { Env, Timer } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import type { PartitionRegions } from '../linearizable/partition-regions.ts';
import type { LinearizableMetrics } from '../observe/linearizable-metrics.ts';
import { LockWatch, tickMs } from './core/lock-watch.ts';
import { committedStamp } from './core/status-record.ts';
import type { KeySteps, StepScope } from './key-steps.ts';

export interface LockRecoveryDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly steps: Pick<KeySteps, 'status' | 'resolve' | 'push'>;
  readonly regions: Pick<PartitionRegions, 'allowanceMs'>;
  readonly metrics: Pick<LinearizableMetrics, 'intentRecovered'>;
  readonly onError: (error: unknown) => void;
}

interface WatchedLock extends Pick<StepScope, 'bucket'> {
  readonly key: AskedKey;
  readonly intent: Intent;
  readonly watch: LockWatch;
  coordinator: NodeId | undefined;
  timer: Timer;
}

const recoveryMsMax = 5_000;
/** How long a coordinator's slowest response extends the timeouts of its locks. */
const slownessMs = 30_000;
const slowestMsMax = 1_000;

export class LockRecovery {
  readonly #deps: LockRecoveryDependencies;
  readonly #tasks: TaskGroup;
  /** A watch outlives the request that started it, so that clients with short deadlines also get a key unlocked. */
  readonly #locks = new Map<string, WatchedLock>();
  readonly #slowest = new Map<NodeId, { readonly tookMs: number; readonly untilMs: number }>();

  constructor(dependencies: LockRecoveryDependencies) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(dependencies.env.timers, dependencies.onError);
  }

  /** Doesn't wait for recoveries in progress, because the next leader can repeat them. */
  stop(): void {
    void this.#tasks.stop();
  }

  /** Reports that a request waits for an intent. `waiter` is undefined unless the request belongs to a transaction. */
  blocked(
    { bucket }: StepScope,
    key: AskedKey,
    intent: Intent,
    coordinator: NodeId | undefined,
    waiter: Attempt | undefined,
  ): void {
    const name = nameOf(key.recordKey);
    let lock = this.#locks.get(name);
    if (lock?.intent.stamp !== intent.stamp) {
      lock?.timer.cancel();
      const watch = new LockWatch(intent.attempt, this.#deps.regions.allowanceMs(key));
      lock = { bucket, key, intent, watch, coordinator, timer: this.#tickLater(name) };
      this.#locks.set(name, lock);
    }
    lock.coordinator = coordinator;
    if (lock.watch.addWaiter(waiter)) void this.#tasks.run(() => this.#push(lock));
  }

  unlocked(name: string): void {
    this.#locks.get(name)?.timer.cancel();
    this.#locks.delete(name);
  }

  #tickLater(name: string): Timer {
    return this.#tasks.after(tickMs, async () => {
      const lock = this.#locks.get(name) as WatchedLock;
      const { coordinator, watch } = lock;
      const action = watch.tick(coordinator && { slowestMs: this.#slowestMs(coordinator) });
      if (action === 'recover') return await this.#recover(name, lock);
      lock.timer = this.#tickLater(name);
      if (action === 'push') await this.#push(lock);
    });
  }

  async #push({ coordinator, key, intent, watch }: WatchedLock): Promise<void> {
    if (coordinator === undefined || !watch.beginPush()) return;
    const { env, steps } = this.#deps;
    const sentMs = env.clock.monotonicMs();
    const response = await steps.push(coordinator, key.recordKey, intent.attempt, watch.asksToYield);
    watch.endPush(response === 'running');
    const nowMs = env.clock.monotonicMs();
    const tookMs = Math.min(nowMs - sentMs, slowestMsMax);
    if (response !== 'no-response' && tookMs >= this.#slowestMs(coordinator))
      this.#slowest.set(coordinator, { tookMs, untilMs: nowMs + slownessMs });
  }

  #slowestMs(node: NodeId): number {
    const slowest = this.#slowest.get(node);
    return slowest !== undefined && slowest.untilMs > this.#deps.env.clock.monotonicMs() ? slowest.tookMs : 0;
  }

  async #recover(name: string, lock: WatchedLock): Promise<void> {
    const { env, steps, metrics } = this.#deps;
    const [{ recordKey }, { attempt }] = [lock.key, lock.intent];
    const scope = { bucket: lock.bucket, deadlineMs: env.clock.monotonicMs() + recoveryMsMax };
    try {
      const status = await steps.status(scope, attempt.slot, attempt, { $case: 'fence', value: true });
      const stamp = committedStamp(status, attempt, recordKey);
      await steps.resolve(scope, recordKey, attempt, stamp);
      metrics.intentRecovered(stamp === 0 ? 'aborted' : 'committed');
    } catch (error) {
      // If a key is unavailable, the next blocked request starts another watch.
      if (!(error instanceof OperationError)) throw error;
    } finally {
      if (this.#locks.get(name) === lock) this.#locks.delete(name);
    }
  }
}

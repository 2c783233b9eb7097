/** Runs the range deleters. Writes made after a deletion starts must survive it, and a final deletion must remove every key. */

import type { Violation } from '../checkers/history.ts';
import { RangeDeleter } from '../workload/range-deleter.ts';
import type { WatchersDependencies } from './watchers.ts';

const stoppedWithinMs = 20_000;
const endedWithinMs = 60_000;

export class RangeDeleters {
  readonly #deps: WatchersDependencies;
  readonly #deleters: readonly RangeDeleter[];

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
    const { plan, cluster, env, owner, randomFor } = dependencies;
    this.#deleters = Array.from({ length: plan.rangeDeleters ?? 0 }, (_, index) => {
      const name = `d${index + 1}`;
      const transports = cluster.connections(name, owner);
      return new RangeDeleter({ env, transports, random: randomFor(`range deleter ${name}`) }, name);
    });
  }

  start(): void {
    for (const deleter of this.#deleters) deleter.run();
  }

  /** Resolves when no call is in flight. */
  async stop(): Promise<void> {
    const { time } = this.#deps;
    for (const deleter of this.#deleters) deleter.stop();
    if (this.#deleters.length === 0) return;
    const areStopped = (): boolean => this.#deleters.every(({ isUnderWay }) => !isUnderWay);
    await time.until(areStopped, time.nowMs + stoppedWithinMs, 'all range deleters stop');
  }

  /** Call this after the replicas have converged. */
  async end(): Promise<readonly Violation[]> {
    const { time } = this.#deps;
    const violations: Violation[] = [];
    for (const deleter of this.#deleters) {
      let left: readonly string[] | undefined;
      void deleter.end().then((keys) => {
        left = keys;
      });
      await time.until(
        () => left !== undefined,
        time.nowMs + endedWithinMs,
        'the final range deletion finishes',
      );
      const atMs = time.nowMs;
      const checker = 'deletions-keep-later';
      const message = 'the key survived a range deletion, although there was no concurrent write';
      for (const key of left ?? [])
        violations.push({ checker, message, bucket: 'default', key, attempts: [], atMs });
      violations.push(...deleter.kept.violations);
    }
    return violations;
  }
}

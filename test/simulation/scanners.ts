/** Runs the scanners, which scan throughout the run and once more after convergence. */

import type { RunHistory, SeenVersion, Violation } from '../checkers/history.ts';
import { isScanned, rowOf, scanFindsAll } from '../checkers/scan-finds-all.ts';
import { Scanner } from '../workload/scanner.ts';
import type { WatchersDependencies } from './watchers.ts';
import { eventKind } from './world/world.ts';

/** Scan calls end on their own within this time. */
const stoppedWithinMs = 60_000;

export class Scanners {
  readonly #deps: WatchersDependencies;
  readonly #scanners: readonly Scanner[];
  #runs = 0;

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
    const { plan, cluster, recorder, env, owner, randomFor, keys } = dependencies;
    this.#scanners = Array.from({ length: plan.scanners ?? 0 }, (_, index) => {
      const name = `s${index + 1}`;
      const bucket = index % 3 === 2 ? 'lww' : 'default';
      const transports = cluster.connections(name, owner);
      const random = randomFor(`scanner ${name}`);
      const own = keys.filter((key) => key.bucket === bucket);
      return new Scanner(
        { env, recorder, random, transports },
        { name, bucket, keys: own, isSorted: cluster.hasOneRelease },
      );
    });
  }

  start(once = false): void {
    const { scheduler, owner } = this.#deps;
    this.#runs++;
    for (const scanner of this.#scanners)
      scheduler.at(scheduler.nowMicros, owner, eventKind.client, () => void scanner.run(once));
  }

  /** Resolves when no call is in flight. */
  async stop(): Promise<void> {
    for (const scanner of this.#scanners) scanner.stop();
    await this.#ended();
  }

  async #ended(): Promise<void> {
    const { time } = this.#deps;
    if (this.#scanners.length === 0) return;
    const areEnded = (): boolean => this.#scanners.every(({ runs }) => runs === this.#runs);
    await time.until(areEnded, time.nowMs + stoppedWithinMs, 'all scanners stop');
  }

  /** Checks that a scan returns exactly what the converged replicas hold. */
  async end(history: RunHistory): Promise<readonly Violation[]> {
    this.start(true);
    await this.#ended();
    const last = this.#scanners.flatMap(({ finished }) => finished.slice(-1));
    const wrong = last.flatMap((scan) =>
      history.keys
        .filter((key) => isScanned(scan, key) && key.replicas[0]?.merged === undefined)
        .flatMap(({ bucket, key, replicas }): Violation[] => {
          const row = rowOf(scan, key);
          const isRow = scan.found.has(row);
          const mayHaveValue = history.keys.some(
            ({ replicas: [first], ...other }) =>
              isScanned(scan, other) &&
              rowOf(scan, other.key) === row &&
              (first?.merged !== undefined || first?.versions.some(hasValue)),
          );
          const isWrong = isRow ? !mayHaveValue : replicas[0]?.versions.some(isLasting);
          if (!isWrong) return [];
          const message = `the final scan by ${scan.client} ${isRow ? 'has' : 'lacks'} the row ${row}`;
          return [{ checker: 'scan-finds-all', message, bucket, key, attempts: [], atMs: scan.endedMs }];
        }),
    );
    const during = this.#scanners.flatMap(({ finished }) => finished.slice(0, -1));
    const twice = this.#scanners.flatMap(({ violations }) => violations);
    return [...wrong, ...twice, ...scanFindsAll(history, during)];
  }
}

function hasValue({ value }: SeenVersion): boolean {
  return value !== undefined;
}

function isLasting({ value, expiresAtMicros }: SeenVersion): boolean {
  return value !== undefined && expiresAtMicros === undefined;
}

/** Runs the exporters, which copy a bucket to other keys, and checks the copies at the end. */

import { crc32 } from 'node:zlib';
import { decodeRecord } from '../../src/core/causality/record-codec.ts';
import { exportDifference, importDifference } from '../checkers/exports-are-whole.ts';
import type { Violation } from '../checkers/history.ts';
import { copyOf, Exporter, SentRecords } from '../workload/exporter.ts';
import type { WatchersDependencies } from './watchers.ts';
import { eventKind } from './world/world.ts';

const stoppedWithinMs = 20_000;
const exportedWithinMs = 40_000;

export class Exporters {
  readonly #deps: WatchersDependencies;
  readonly #exporters: readonly Exporter[];
  readonly #sent = new SentRecords();

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
    const { plan, cluster, env, owner, randomFor } = dependencies;
    this.#exporters = Array.from({ length: plan.exporters ?? 0 }, (_, index) => {
      const name = `e${index + 1}`;
      return new Exporter({
        env,
        sent: this.#sent,
        random: randomFor(`exporter ${name}`),
        transports: cluster.connections(name, owner),
      });
    });
  }

  start(): void {
    const { scheduler, owner } = this.#deps;
    for (const exporter of this.#exporters)
      scheduler.at(scheduler.nowMicros, owner, eventKind.client, () => void exporter.run());
  }

  /** Resolves when no call is in flight. */
  async stop(): Promise<void> {
    const { time } = this.#deps;
    for (const exporter of this.#exporters) exporter.stop();
    if (this.#exporters.length === 0) return;
    const areStopped = (): boolean => this.#exporters.every(({ isUnderWay }) => !isUnderWay);
    await time.until(areStopped, time.nowMs + stoppedWithinMs, 'all exporters stop');
  }

  /** Call this after the replicas have converged. */
  async end(): Promise<readonly Violation[]> {
    const { time, cluster, keys } = this.#deps;
    const [first] = this.#exporters;
    if (first === undefined) return [];
    let found: Awaited<ReturnType<Exporter['export']>> | undefined;
    void first
      .export(() => true)
      .then((records) => {
        found = records;
      });
    await time.until(() => found !== undefined, time.nowMs + exportedWithinMs, 'the final export finishes');
    const violations: Violation[] = [];
    const accuse = (key: string, message: string | undefined): void => {
      if (message === undefined) return;
      const atMs = time.nowMs;
      violations.push({ checker: 'exports-are-whole', message, bucket: 'default', key, attempts: [], atMs });
    };
    for (const { bucket, key } of keys) {
      const [replica] = cluster.observed(bucket, key).replicas;
      // A record that is being collected may disappear at any moment.
      const isThere =
        replica?.record !== undefined && replica.record !== 'corrupt' && replica.isAged !== true;
      if (bucket !== 'default' || !isThere) continue;
      const held = decodeRecord(Buffer.from(replica.record, 'hex'), crc32);
      if (held.versions.some(({ value, expiresAt }) => value !== undefined && expiresAt === undefined))
        accuse(key, exportDifference(held, found?.get(key)));
    }
    for (const [name, records] of this.#sent.all)
      accuse(copyOf(name), importDifference(found?.get(copyOf(name)), records));
    return violations;
  }
}

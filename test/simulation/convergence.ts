/** The end of a run: hints and comparisons alone make all replicas equal, and after that nobody finds anything to repair. */

import type { Violation } from '../checkers/history.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { ClientTransport } from '../workload/client-transport.ts';
import { finalReads } from '../workload/final-reads.ts';
import type { HistoryRecorder } from '../workload/history-recorder.ts';
import type { EventOwner, Scheduler } from './kernel/scheduler.ts';
import type { SimulatedEnv } from './kernel/simulated-env.ts';
import { type KeyName, pathOf, type SeedPlan } from './plan/seed-plan.ts';
import type { VirtualTime } from './virtual-time.ts';
import type { Cluster } from './world/cluster.ts';
import { eventKind } from './world/world.ts';

export interface ConvergenceDependencies {
  readonly plan: SeedPlan;
  readonly keys: readonly KeyName[];
  readonly membersChange: boolean;
  readonly cluster: Cluster;
  readonly recorder: HistoryRecorder;
  readonly scheduler: Scheduler;
  readonly time: VirtualTime;
  /** Of the clients that read in the end. */
  readonly owner: EventOwner;
  readonly env: SimulatedEnv;
  readonly randomFor: (name: string) => SeededRandom;
  /** For what concerns no single key. */
  readonly violate: (checker: string, message: string) => void;
  readonly accuse: (violation: Violation) => void;
}

const convergedWithinMs = 60_000;
/** Longer than any message travels once the faults have ended. */
const onTheWireMs = 2_000;
/** An answer between two nodes takes less, once nothing fails. */
const countedWithinMs = 500;
/** Nodes through which each key is read at QUORUM before it is read at ALL. */
const quorumReaders = 2;
/** Replicas compare all the time. In a large cluster with slow links a moment without any call between nodes may be long in coming. */
const quietWithinMs = 60_000;
/** All replicas are looked at so often, to see whether they are equal. */
const lookMs = 20;

export class Convergence {
  readonly #deps: ConvergenceDependencies;
  readonly #time: VirtualTime;

  constructor(dependencies: ConvergenceDependencies) {
    this.#deps = dependencies;
    this.#time = dependencies.time;
  }

  /**
   * Hints find their homes, and comparisons bring all replicas together: nobody reads meanwhile, for readers repair. Then no
   * reader finds anything to repair any more, and neither do further comparisons.
   */
  async run(): Promise<void> {
    const { plan, cluster, recorder, keys, membersChange, owner, violate } = this.#deps;
    const time = this.#time;
    const boundMs = time.nowMs + convergedWithinMs;
    await time.until(
      () => cluster.hintsLeft === 0,
      boundMs,
      'every hint is delivered',
      () => `${cluster.hintsLeft} bytes of hints are left`,
    );
    // What is on the wire since the faults still arrives, and must not arrive between the reads.
    const settledMs = time.nowMs + onTheWireMs;
    await time.until(() => time.nowMs >= settledMs && cluster.isQuiet, boundMs, 'what was under way ends');
    const differing = time.seldom(lookMs, () => cluster.differing(keys));
    await time.until(
      () => differing() === undefined && cluster.isQuiet,
      boundMs,
      'the replicas of every key are equal, by hints and comparisons alone',
      () => this.#differenceText(cluster.differing(keys)),
    );
    // A comparison counts what it repaired when its peer has answered.
    const countedMs = time.nowMs + countedWithinMs;
    await time.until(
      () => time.nowMs >= countedMs && cluster.isQuiet,
      countedMs + quietWithinMs,
      'every node is quiet for a moment',
    );
    if (membersChange) {
      const misplaced = time.seldom(lookMs, () => cluster.misplaced);
      await time.until(
        () => misplaced() === undefined,
        boundMs,
        'records lie with their owners only',
        misplaced,
      );
    }
    const workBefore = cluster.work;
    const collectingBefore = new Set(keys.filter((key) => cluster.isBeingCollected(key)).map(pathOf));
    const transports = cluster.connections('final', owner);
    const before = recorder.attempts;
    // A majority alone knows all that was acknowledged.
    await this.#readAll(this.#chosen(transports, quorumReaders), boundMs, 'quorum');
    await this.#readAll(transports, boundMs, 'all');
    const comparedBefore = cluster.work.keysCompared;
    const silentMs = time.nowMs + 2 * (plan.repair?.comparisonMs ?? 0);
    await time.until(
      () => time.nowMs >= silentMs && cluster.isQuiet,
      silentMs + quietWithinMs,
      'every node is quiet for a moment',
    );
    this.#checkSilence(before, workBefore.keysRepaired, comparedBefore, collectingBefore);
    const hasRot = plan.faults.some(({ kind }) => kind === 'bit-flip');
    const { treesRepaired } = cluster.work;
    if (treesRepaired > 0 && !hasRot)
      violate(
        'defect',
        `${treesRepaired} trees were not those of the records on the disk, and no bit has rotted`,
      );
  }

  /** Nothing was repaired since all replicas were equal, but for tombstones that some have collected, and some not yet. */
  #checkSilence(
    attemptsBefore: number,
    repairedBefore: number,
    comparedBefore: number,
    collectingBefore: ReadonlySet<string>,
  ): void {
    const { cluster, recorder, violate, accuse } = this.#deps;
    const message = 'though all replicas were equal before';
    let collecting = 0;
    for (const { bucket, key, attempts } of recorder.keys()) {
      if (collectingBefore.has(pathOf({ bucket, key })) || cluster.isBeingCollected({ bucket, key })) {
        collecting++;
        continue;
      }
      const late = attempts.find(
        ({ kind, id, outcome }) =>
          kind === 'read' && id > attemptsBefore && outcome.kind === 'done' && outcome.repaired,
      );
      if (late === undefined) continue;
      accuse({
        checker: 'repair-falls-silent',
        message: `read ${late.id} repaired a replica, ${message}`,
        bucket,
        key,
        attempts: [late.id],
        atMs: late.returnedMs,
      });
    }
    if (collecting > 0) return;
    const { keysRepaired, keysCompared } = cluster.work;
    const repaired = keysRepaired - repairedBefore;
    if (repaired > 0) violate('repair-falls-silent', `comparisons repaired ${repaired} keys, ${message}`);
    const compared = keysCompared - comparedBefore;
    if (compared > 0)
      violate(
        'repair-falls-silent',
        `comparisons went down to ${compared} keys, ${message}: hashes of equal records differ`,
      );
  }

  #differenceText(key: KeyName | undefined): string | undefined {
    if (key === undefined) return undefined;
    const { replicas } = this.#deps.cluster.observed(key.bucket, key.key);
    const parts = replicas.map(({ node, record, versions }) => {
      const dots = versions.map(({ dot }) => dot).join(' ');
      return `${node}: ${record === undefined ? 'nothing' : record === 'damaged' ? record : `{${dots}}`}`;
    });
    return `the homes of ${key.bucket}/${key.key} differ: ${parts.join('; ')}`;
  }

  #chosen(transports: readonly ClientTransport[], count: number): readonly ClientTransport[] {
    const random = this.#deps.randomFor('readers');
    const left = [...transports];
    while (left.length > count) left.splice(random.below(left.length), 1);
    return left;
  }

  /** Reads every key through each of the transports, and waits until the repairs of that are done. */
  async #readAll(
    transports: readonly ClientTransport[],
    boundMs: number,
    level: 'quorum' | 'all',
  ): Promise<void> {
    const { cluster, recorder, keys, scheduler, owner, env, violate } = this.#deps;
    const time = this.#time;
    let over = false;
    scheduler.at(scheduler.nowMicros, owner, eventKind.client, () => {
      void finalReads(keys, { env, recorder, transports }, { withinMs: boundMs - time.nowMs, level }).then(
        (unread) => {
          for (const { bucket, key, node } of unread) {
            violate(
              'liveness',
              `${bucket}/${key} could not be read at ${level.toUpperCase()} through ${node} after the faults`,
            );
          }
          over = true;
        },
      );
    });
    await time.until(() => over, boundMs + 10_000, 'the final reads end');
    await time.until(() => cluster.isQuiet, boundMs + 20_000, 'repairs and peer calls fall silent');
  }
}

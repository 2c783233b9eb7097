/**
 * Chooses the release for each start of a node in an upgrade from the previous release, and is the checker `format-follows-upgrade`. A
 * node may be rolled back until the last node has been upgraded. No store may adopt the newest format before that, and all must afterward.
 */

import { baseFormat, newestFormat } from '../../src/core/format-numbers.ts';
import { crc32 } from '../../src/env/crc32.ts';
import { readNumber64 } from '../../src/storage/number64.ts';
import { openValue } from '../../src/storage/value-envelope.ts';
import { previousRelease, releaseCommits } from '../../tools/releases.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { SeedPlan } from './plan/seed-plan.ts';
import { oldStartOf } from './plan/starting-format.ts';
import type { VirtualTime } from './virtual-time.ts';
import type { Cluster } from './world/cluster.ts';
import { type NodeProgram, type ProgramOf, releasedProgram, thisRelease } from './world/node-program.ts';
import type { SimulatedProcess } from './world/simulated-process.ts';

export interface UpgradeGround {
  readonly cluster: Cluster;
  readonly time: VirtualTime;
  readonly violate: (checker: string, message: string) => void;
}

const name = 'format-follows-upgrade';
const upgradeStream = 0x1_0000_0000 * 0x7570;
const restartedWithinMs = 30_000;
/** The time in which a cluster must adopt a format once all its nodes run. A connection that a fault has silenced is replaced first. */
const adoptedWithinMs = 25_000;

export class Upgrade {
  /** When the last node started with this release. */
  completedMs: number = Number.POSITIVE_INFINITY;
  readonly #plan: SeedPlan;
  readonly #previous: NodeProgram;
  readonly #founder: NodeProgram | undefined;
  readonly #random: SeededRandom;
  /** The nodes whose latest start was with this release. */
  readonly #upgraded = new Set<string>();
  /** How often a node starts with this release. */
  #upgradePercent = 0;
  /** Set once the founder's nodes start to move to the previous release. */
  #ground: UpgradeGround | undefined;

  /** Returns `undefined` if every node runs this checkout. Rejects if the Git history lacks a release. */
  static async of(plan: SeedPlan): Promise<Upgrade | undefined> {
    if (plan.profile !== 'upgrade' && plan.users?.story !== 'upgrade') return undefined;
    const start = oldStartOf(plan);
    const founder = start && (await releasedProgram(releaseCommits[start.founder]));
    return new Upgrade(plan, await releasedProgram(releaseCommits[previousRelease]), founder);
  }

  private constructor(plan: SeedPlan, previous: NodeProgram, founder: NodeProgram | undefined) {
    this.#plan = plan;
    this.#previous = previous;
    this.#founder = founder;
    this.#random = new SeededRandom(plan.seed + upgradeStream);
  }

  get hasFounder(): boolean {
    return this.#founder !== undefined;
  }

  readonly programOf: ProgramOf = (node) => {
    if (this.#ground === undefined) return this.#founder ?? this.#previous;
    if (this.#isComplete) return thisRelease;
    this.#checkRollbackIsPossible(this.#ground);
    const isUpgraded = this.#random.percent(this.#upgradePercent);
    this.#upgraded[isUpgraded ? 'add' : 'delete'](node);
    if (this.#isComplete) this.completedMs = this.#ground.time.nowMs;
    return isUpgraded ? thisRelease : this.#previous;
  };

  /** Call this once the nodes have started. When it resolves, all of them run the previous release, and a restart may upgrade one. */
  async begin(ground: UpgradeGround): Promise<void> {
    this.#ground = ground;
    const format = oldStartOf(this.#plan)?.format;
    if (format !== undefined) {
      for (const process of ground.cluster.processes) await restart(process, ground);
      await untilFormat(format, ground);
    }
    const { transactors, users } = this.#plan;
    const isRolling = transactors !== undefined || users !== undefined;
    // With the higher share, the upgrade often ends during the faults.
    this.#upgradePercent = isRolling ? 100 : this.#random.pick([50, 85]);
  }

  /** Call this after the faults have ended. It upgrades the remaining nodes, and waits for the newest format. */
  async finish(): Promise<void> {
    const ground = this.#ground as UpgradeGround;
    this.#upgradePercent = 100;
    for (const process of ground.cluster.processes)
      if (!this.#upgraded.has(process.id)) await restart(process, ground);
    await untilFormat(newestFormat, ground);
  }

  get #isComplete(): boolean {
    return this.#upgraded.size === this.#plan.nodes.length;
  }

  /** A format is never lowered, so it is enough to look before each start, up to the one that completes the upgrade. */
  #checkRollbackIsPossible({ cluster, violate }: UpgradeGround): void {
    for (const process of cluster.processes) {
      const format = storedFormatOf(process);
      if (format > baseFormat)
        violate(name, `${process.id} adopted storage format ${format} before the last node was upgraded`);
    }
  }
}

function storedFormatOf({ disk }: SimulatedProcess): number {
  const key = Buffer.from('\0format');
  const value = disk.entryNow(key);
  const payload = value && openValue(crc32, key, value);
  return (payload && readNumber64(payload)) ?? 0;
}

async function restart(process: SimulatedProcess, { time }: UpgradeGround): Promise<void> {
  const { restarts } = process;
  process.restart(0);
  const isBack = (): boolean => process.restarts > restarts && process.node !== undefined;
  const why = (): string | undefined => process.failures.at(-1)?.message;
  await time.until(isBack, time.nowMs + restartedWithinMs, `${process.id} serves after its upgrade`, why);
}

function untilFormat(format: number, { cluster, time }: UpgradeGround): Promise<void> {
  const formatOf = ({ parts }: SimulatedProcess) => parts && Math.max(1, parts.store.identity.writtenFormat);
  return time.until(
    () => cluster.unready === undefined && cluster.processes.every((process) => formatOf(process) === format),
    time.nowMs + adoptedWithinMs,
    `every node writes storage format ${format}`,
    () =>
      cluster.unready ??
      cluster.processes.map((process) => `${process.id} writes ${formatOf(process)}`).join(', '),
  );
}

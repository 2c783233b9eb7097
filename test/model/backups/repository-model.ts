/**
 * Random histories of a repository, with the real code for backups and pruning. Clusters replace nodes, lose buckets, and are rebuilt
 * or copied, while the storage fills up and loses, truncates, corrupts and archives objects. After each backup command:
 *
 * - A cluster that doesn't own the repository has changed nothing, unless it was told to take over.
 * - The owner wasn't rejected, as long as it has one of the stores of its last backup.
 * - A stored backup restores every available bucket exactly, and is a success only if all were available.
 * - If some success could be restored before the command, some success can be restored after it.
 */

import { isDeepStrictEqual } from 'node:util';
import { clusterLabel } from '../../../src/backup/core/cluster-identity.ts';
import { objectsOf, type StoredBackup } from '../../../src/backup/repository/manifest.ts';
import { ForeignRepository } from '../../../src/backup/repository/repository-claim.ts';
import { CallFailure } from '../../../src/toolkit/client/failure.ts';
import { CommandError, UsageError } from '../../../src/toolkit/output/terminal.ts';
import { BackupWorld, type Contents, hourMs } from '../../support/fakes/backup-world.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';

interface Cluster {
  nodes: Record<string, number>;
  contents: Contents;
}

interface Made extends StoredBackup {
  readonly cluster: Cluster;
  readonly stores: readonly number[];
}

const steps = 60;
const buckets = ['cache', 'carts'];
const nodes = ['n1', 'n2', 'n3'];

/** Returns the kinds of outcomes that occurred. Throws if a rule is violated. */
export async function runRepositoryModel(seed: number): Promise<ReadonlySet<string>> {
  const history = new History(seed);
  for (let step = 0; step < steps; step++) await history.step(`seed ${seed}, step ${step}`);
  return history.outcomes;
}

class History {
  readonly outcomes = new Set<string>();
  readonly #random: SeededRandom;
  readonly #world: BackupWorld;
  readonly #clusters: Cluster[] = [];
  /** Newest first. */
  readonly #made: Made[] = [];
  readonly #damaged = new Set<string>();
  readonly #damagePercent: number;
  #stores = 0;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    this.#world = new BackupWorld({ seed });
    this.#damagePercent = this.#random.pick([0, 15, 70]);
    this.#addCluster({});
  }

  async step(place: string): Promise<void> {
    const [random, world] = [this.#random, this.#world];
    const last = this.#made.find(({ listed }) => this.#isIntact(listed.name));
    if (random.percent(4)) this.#addCluster(random.percent(50) ? {} : (last?.cluster.contents ?? {}));
    const cluster = (random.percent(80) && last?.cluster) || random.pick(this.#clusters);
    if (random.percent(20)) cluster.nodes = { ...cluster.nodes, [random.pick(nodes)]: ++this.#stores };
    const bucket = random.pick(buckets);
    const values = { ...cluster.contents[bucket], [random.below(5)]: String(random.next()) };
    cluster.contents = { ...cluster.contents, [bucket]: values };
    Object.assign(world, cluster, { unavailable: buckets.filter(() => random.percent(10)) });
    world.store.bytesMax = random.percent(15) ? world.store.bytes : Number.POSITIVE_INFINITY;
    world.env.advance(hourMs);
    const problem = await this.#backUp(cluster, last);
    if (problem !== undefined) throw new Error(`${place}: ${problem}`);
    if (random.percent(this.#damagePercent)) this.#damage();
  }

  async #backUp(cluster: Cluster, last: Made | undefined): Promise<string | undefined> {
    const [random, world] = [this.#random, this.#world];
    const before = [...world.store.objects.keys()];
    const wasRestorable = this.#isRestorable();
    const stores = Object.values(cluster.nodes);
    const takeOver = last !== undefined && random.percent(15) ? clusterLabel(last.manifest) : undefined;
    const made = await world
      .backUpAndPrune({
        fullEveryMs: random.pick([1, 3]) * hourMs,
        keepMs: random.pick([1, 20 * hourMs]),
        takeOver,
        onBackup: (backup) => this.#made.unshift({ ...backup, cluster, stores }),
      })
      .catch((error: Error) => {
        if (![UsageError, CommandError, CallFailure].some((type) => error instanceof type)) throw error;
        return error;
      });
    const isForeign = last !== undefined && last.cluster !== cluster;
    const hasPruned = before.some((name) => !world.store.objects.has(name));
    if (hasPruned) this.outcomes.add(Number.isFinite(world.store.bytesMax) ? 'pruned when full' : 'pruned');
    if (wasRestorable && !this.#isRestorable()) return 'the last good backup was pruned';
    if (isForeign && takeOver === undefined && !isDeepStrictEqual([...world.store.objects.keys()], before))
      return 'another cluster changed the repository';
    if (made instanceof ForeignRepository) {
      this.outcomes.add('rejected');
      const isLinked = last?.stores.some((store) => stores.includes(store)) === true;
      const isEmpty = Object.entries(cluster.contents).every(
        ([name, values]) => world.unavailable.includes(name) || Object.keys(values).length === 0,
      );
      return isLinked || (takeOver !== undefined && !isEmpty)
        ? `the owner was rejected: ${made.message}`
        : undefined;
    }
    if (made instanceof Error) return undefined;
    this.outcomes.add(isForeign ? 'taken over' : made.listed.isProven ? 'succeeded' : 'incomplete');
    if (made.listed.isProven !== (world.unavailable.length === 0))
      return 'the wrong backups count as successes';
    const available = Object.entries(cluster.contents).filter(([name]) => !world.unavailable.includes(name));
    const restored = await world.restored(made.listed).catch(String);
    return isDeepStrictEqual(restored, Object.fromEntries(available))
      ? undefined
      : `a new backup restores ${JSON.stringify(restored)}`;
  }

  #addCluster(contents: Contents): void {
    this.#clusters.push({
      nodes: Object.fromEntries(nodes.map((node) => [node, ++this.#stores])),
      contents: { cache: {}, carts: {}, ...contents },
    });
  }

  /** Damages one of the newest objects, because pruning relies on the newest chains. */
  #damage(): void {
    const { objects, archived } = this.#world.store;
    if (objects.size === 0) return;
    const name = this.#random.pick([...objects.keys()].slice(-6));
    this.#damaged.add(name);
    this.#random.pick([
      () => objects.delete(name),
      () => objects.set(name, new Uint8Array(0)),
      () => objects.get(name)?.fill(0),
      () => archived.set(name, 'listed'),
      () => archived.set(name, 'hidden'),
    ])();
  }

  #isIntact(name: string): boolean {
    return this.#world.store.objects.has(name) && !this.#damaged.has(name);
  }

  #isRestorable(): boolean {
    return this.#made.some(
      ({ listed, manifest }) =>
        listed.isProven && [listed, ...objectsOf(manifest.buckets)].every(({ name }) => this.#isIntact(name)),
    );
  }
}

import { expect, test } from 'vitest';
import { backupsIn, type ListedBackup } from '../../../src/backup/core/chains.ts';
import { objectsOf } from '../../../src/backup/repository/manifest.ts';
import type { ListedObject, ObjectStore } from '../../../src/backup/repository/object-store.ts';
import { Repository } from '../../../src/backup/repository/repository.ts';
import { Scheduler } from '../../../src/backup/repository/scheduler.ts';
import { sleep } from '../../../src/env/async.ts';
import { CommandError } from '../../../src/toolkit/output/terminal.ts';
import { BackupWorld, type Contents, hourMs, minuteMs, pass } from '../../support/fakes/backup-world.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';

const chainsOf = (backups: readonly ListedBackup[]): string[] => [
  ...new Set(backups.map(({ chain }) => chain.name)),
];

/**
 * Two schedulers with different clocks share a store. Requests take time, fail with unknown outcomes, and take effect even after
 * their process has been killed. In half of the runs, listings are up to three hours old.
 */
class KilledSchedulers {
  readonly world: BackupWorld;
  readonly keepMs: number;
  readonly fullEveryMs = 3 * hourMs;
  /** What each backup's export contained, by manifest name. A backup is added when its manifest is stored. */
  readonly made = new Map<string, Contents>();
  readonly killsDuring = new Set<string>();
  kills = 0;
  readonly #random: SeededRandom;
  readonly #isStale: boolean;
  readonly #listings: ListedObject[][] = [];

  constructor(seed: number, keepMs: number, isStale: boolean) {
    this.world = new BackupWorld({ seed });
    this.keepMs = keepMs;
    this.#random = new SeededRandom(seed);
    this.#isStale = isStale;
  }

  /** Changes the cluster's data, and lets half an hour pass. */
  async step(): Promise<void> {
    const random = this.#random;
    const carts = { ...this.world.contents['carts'] };
    for (let change = 0; change < 6; change++)
      if (random.percent(30)) delete carts[random.below(30)];
      else carts[random.below(30)] = String(random.next());
    this.world.contents = { carts };
    this.#listings.unshift(await this.world.store.list(''));
    await pass(this.world, 30 * minuteMs);
  }

  /** Starts a scheduler, and another one whenever it is killed. */
  spawn(aheadMs: number): void {
    const { world } = this;
    const { env, store } = world;
    const random = this.#random;
    let isDead = false;
    let scanned: Contents = {};
    /** The manifest of the current run. The run itself may still withdraw it, and then reports a failure. */
    let unreported: string | undefined;
    const request = async <Result>(kind: string, apply: () => Promise<Result>): Promise<Result> => {
      if (isDead) return await new Promise(() => {});
      if (random.below(1000) < (kind.endsWith('manifests') && !kind.startsWith('list') ? 60 : 8)) {
        isDead = true;
        this.kills++;
        this.killsDuring.add(kind);
        env.timers.after(random.below(20 * minuteMs), () => this.spawn(aheadMs));
      }
      if (random.percent(30)) await sleep(env.timers, random.below(2 * minuteMs));
      const fails = random.below(1000) < 5;
      const result = (isDead || fails) && random.percent(50) ? undefined : await apply();
      if (isDead) return await new Promise(() => {});
      if (fails) throw new CommandError('the request timed out');
      return result as Result;
    };
    const folderOf = (name: string): string => name.slice(0, name.indexOf('/'));
    const flaky: ObjectStore = {
      get: (name) => request('get', () => store.get(name)),
      delete: (name) =>
        request(`delete ${folderOf(name)}`, () => {
          if (name === unreported) this.made.delete(name);
          return store.delete(name);
        }),
      put: (name, bytes) =>
        request(`put ${folderOf(name)}`, () => {
          if (name.startsWith('manifests/')) {
            this.made.set(name, scanned);
            unreported = name;
          }
          return store.put(name, bytes);
        }),
      list: (folder) =>
        request('list', async () => {
          const stale = this.#isStale && random.percent(40) ? this.#listings[random.below(6)] : undefined;
          return stale?.filter(({ name }) => name.startsWith(folder)) ?? (await store.list(folder));
        }),
    };
    const scheduler = new Scheduler(
      {
        env: { ...env, clock: { ...env.clock, wallMicros: () => env.clock.wallMicros() + aheadMs * 1000 } },
        repository: new Repository('memory', flaky, undefined),
        source: {
          ...world.source,
          async *export(...args) {
            scanned = world.contents;
            yield* world.source.export(...args);
          },
        },
      },
      {
        ...world.options({ fullEveryMs: this.fullEveryMs, chunkBytes: 512 }),
        everyMs: hourMs,
        keepMs: this.keepMs,
        onBackup: () => {
          unreported = undefined;
        },
      },
    );
    void scheduler.run();
  }
}

test.each([
  { seed: 1, keepHours: 24, isStale: true },
  { seed: 2, keepHours: 24, isStale: false },
  { seed: 3, keepHours: 0.1, isStale: true },
  { seed: 4, keepHours: 0.1, isStale: false },
])(
  'two schedulers that are killed 200 times keep every retained backup intact: %j',
  { tags: 'slow' },
  async ({ seed, keepHours, isStale }) => {
    const run = new KilledSchedulers(seed, keepHours * hourMs, isStale);
    const { world, made, keepMs } = run;
    const { objects } = world.store;
    run.spawn(14 * minuteMs);
    run.spawn(-14 * minuteMs);
    /** The objects of each backup that has passed its check. Objects never change, so later steps only look for them. */
    const checked = new Map<string, string[]>();
    while (run.kills < 200) {
      await run.step();
      const all = backupsIn([...made.keys()]);
      const newestChains = chainsOf(all.toSorted((a, b) => b.chain.openedMs - a.chain.openedMs)).slice(0, 3);
      for (const listed of all) {
        const isRetained =
          listed.begunMs + keepMs >= (all[0]?.begunMs ?? 0) || newestChains.includes(listed.chain.name);
        // Only a stale listing can make pruning miss a manifest, and leave it listed without its data until the next time.
        if (!isRetained && (isStale || !objects.has(listed.name))) continue;
        if (!checked.has(listed.name)) {
          expect(await world.problems(listed)).toEqual([]);
          expect(await world.restored(listed)).toEqual(made.get(listed.name));
          const { buckets } = await world.repository.readManifest(listed);
          checked.set(
            listed.name,
            [listed, ...objectsOf(buckets)].map(({ name }) => name),
          );
        }
        const missing = checked.get(listed.name)?.find((name) => !objects.has(name));
        if (missing !== undefined) throw new Error(`${listed.name} has lost ${missing}`);
      }
    }
    expect([...run.killsDuring].sort()).toEqual([
      'delete data',
      'delete manifests',
      'get',
      'list',
      'put data',
      'put manifests',
    ]);
    expect(checked.size).toBeGreaterThan(100);
    expect((await world.repository.backups()).length).toBeLessThan(made.size / 2);
  },
);

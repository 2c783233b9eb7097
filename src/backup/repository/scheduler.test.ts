/** Schedules and pruning in virtual time. */

import { appendFile, mkdtemp, readFile, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { BackupWorld, hourMs, minuteMs, pass, sourcePart } from '../../../test/support/fakes/backup-world.ts';
import { sleep } from '../../env/async.ts';
import { CommandError } from '../../toolkit/output/terminal.ts';
import { backupsIn, type ListedBackup } from '../core/chains.ts';
import { clusterLabel } from '../core/cluster-identity.ts';
import { createKeyFile, keyFileVariable } from './backup-key.ts';
import { nowMs } from './checked-time.ts';
import { makeBackup } from './make-backup.ts';
import { objectsOf } from './manifest.ts';
import type { ObjectStore } from './object-store.ts';
import { openRepository } from './open-repository.ts';
import { Repository } from './repository.ts';
import { type ScheduleOptions, Scheduler } from './scheduler.ts';

function start(world: BackupWorld, options: Partial<ScheduleOptions> = {}): Scheduler {
  const stop = new AbortController();
  const defaults = { everyMs: hourMs, keepMs: undefined, onBackup: () => {} };
  const scheduler = new Scheduler(world, {
    ...world.options({ signal: stop.signal }),
    ...defaults,
    ...options,
  });
  const running = scheduler.run();
  onTestFinished(async () => {
    stop.abort();
    await running;
  });
  return scheduler;
}

function smallWorld(bucket = 'carts'): BackupWorld {
  const world = new BackupWorld();
  world.contents = { [bucket]: { a: '1' } };
  return world;
}

test('a restarted scheduler takes the schedule and the last success from the repository', async () => {
  const world = smallWorld();
  const { listed } = await world.backUp();
  await pass(world, 20 * minuteMs);
  const { status } = start(world);
  await pass(world, 39 * minuteMs);
  expect(status.lastSuccessMs).toBe(listed.finishedMs);
  await pass(world, 2 * hourMs);
  const times = (await world.repository.backups()).map(({ begunMs }) => (begunMs - listed.begunMs) / hourMs);
  expect([times, status.lastSuccessMs]).toEqual([[2, 1, 0], listed.begunMs + 2 * hourMs]);
});

test('listings that lack the last backup cause no extra ones', async () => {
  const world = smallWorld();
  world.store.list = async () => [];
  start(world);
  await pass(world, 90 * minuteMs);
  expect(backupsIn([...world.store.objects.keys()])).toHaveLength(2);
});

test('a backup that is dated in the future neither stops the schedule nor counts as a success', async () => {
  const world = smallWorld();
  const { listed, manifest } = await world.backUp();
  const time = new Date(nowMs(world.env) + 1000 * hourMs).toISOString();
  await world.repository.writeManifest(listed.chain, { ...manifest, begun: time, finished: time });
  const { status } = start(world);
  await pass(world, 61 * minuteMs);
  expect(status.lastSuccessMs).toBe(listed.begunMs + hourMs);
});

test('a clock that jumps ahead while the cluster reports no time prunes nothing, and does not stop the schedule', async () => {
  const world = smallWorld();
  start(world, { fullEveryMs: hourMs, keepMs: 24 * hourMs });
  await pass(world, 5 * hourMs);
  const { wallMicros } = world.env.clock;
  const clockMs = vi.spyOn(world.source, 'clockMs').mockResolvedValue(undefined);
  const clock = vi
    .spyOn(world.env.clock, 'wallMicros')
    .mockImplementation(() => wallMicros() + 720 * hourMs * 1000);
  await pass(world, 10 * minuteMs);
  expect(await world.repository.backups()).toHaveLength(7);
  expect(world.notes).toContainEqual(expect.stringContaining('nothing was pruned'));
  for (const mock of [clock, clockMs]) mock.mockRestore();
  await pass(world, hourMs);
  expect(await world.repository.backups()).toHaveLength(8);
});

test('a running scheduler uses a new key for its next backup', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kindred-keys-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const [keyFile, nextFile] = [join(folder, 'key'), join(folder, 'next')];
  const keys = [await createKeyFile(keyFile), await createKeyFile(nextFile)];
  const world = smallWorld();
  const environment = { [keyFileVariable]: keyFile };
  world.repository = await openRepository(join(folder, 'repository'), { ...world.options(), environment });
  const used: unknown[] = [];
  start(world, { onBackup: ({ manifest }) => used.push(manifest.recipient) });
  await expect.poll(() => world.env.timersPending, { timeout: 20_000 }).toBe(1);
  await appendFile(nextFile, await readFile(keyFile));
  await rename(nextFile, keyFile);
  const advanced = (): unknown[] => {
    if (world.env.timersPending > 0 && used.length < 2) world.env.advance(hourMs);
    return used;
  };
  await expect.poll(advanced, { timeout: 20_000 }).toEqual(keys);
});

test('a chain is kept until --keep has passed since it closed', async () => {
  const world = smallWorld();
  start(world, { fullEveryMs: 2 * hourMs, keepMs: 10 * hourMs });
  const firstMs = nowMs(world.env);
  const oldestMs = async () => (await world.repository.backups()).at(-1)?.begunMs;
  await pass(world, 12 * hourMs);
  expect(await oldestMs()).toBe(firstMs);
  await pass(world, hourMs);
  expect(await oldestMs()).toBe(firstMs + 2 * hourMs);
});

test.each(['fail', 'lack a proof'])(
  'nothing is pruned while backups %s, and three chains survive afterward',
  async (how) => {
    const world = smallWorld('ledger');
    const { status } = start(world, { fullEveryMs: hourMs, keepMs: hourMs });
    await pass(world, 2 * hourMs);
    const before = await world.repository.backups();
    world.editExport = (parts) => {
      if (how === 'fail') throw new CommandError('the cluster is down');
      return [...parts.slice(0, -1), sourcePart({ done: true })];
    };
    await pass(world, 20 * hourMs);
    const proven = async () => (await world.repository.backups()).filter(({ isProven }) => isProven);
    expect([await proven(), status.lastSuccessMs]).toEqual([before, before[0]?.finishedMs]);
    // Failures back off up to the interval.
    expect(status.failures).toBe(25);
    world.editExport = (parts) => parts;
    await pass(world, hourMs);
    expect((await proven()).slice(1)).toEqual(before.slice(0, 2));
  },
);

test.each(['data/', 'manifests/'])(
  'a run that stalls in an upload to %s until its chain is pruned leaves no backup',
  async (folder) => {
    const world = smallWorld();
    const { store } = world;
    await world.backUp({ fullEveryMs: hourMs });
    world.contents = { carts: { a: '1', b: '2' } };
    const slowStore: ObjectStore = Object.assign(Object.create(store), {
      async put(name: string, bytes: Uint8Array) {
        if (name.startsWith(folder)) await sleep(world.env.timers, 6 * hourMs);
        await store.put(name, bytes);
      },
    });
    const repository = new Repository('memory', slowStore, undefined);
    const slow = makeBackup({ ...world, repository }, world.options()).catch(String);
    start(world, { fullEveryMs: hourMs, keepMs: 1 });
    await pass(world, 13 * hourMs);
    expect(await slow).toContain('three newer full backups finished while it ran');
    for (const listed of await world.repository.backups()) expect(await world.problems(listed)).toEqual([]);
  },
);

test('a chain is checked when it closes', async () => {
  const world = smallWorld();
  const { status } = start(world, { fullEveryMs: 2 * hourMs });
  await pass(world, hourMs);
  const { objects } = world.store;
  objects.get([...objects.keys()].find((name) => name.includes('.records.')) as string)?.fill(0);
  await pass(world, hourMs);
  expect([status.hasCheckFailed, world.notes]).toEqual([true, [expect.stringContaining('is corrupt')]]);
  await pass(world, 2 * hourMs);
  expect([status.hasCheckFailed, world.notes.at(-1)]).toEqual([
    false,
    expect.stringContaining('passed its check'),
  ]);
});

/** Returns two closed chains, with a store that fails `failures` times to return the records of the older one. */
async function interruptedWorld(failures: number): Promise<BackupWorld> {
  const world = smallWorld();
  const { store } = world;
  const [, records] = objectsOf((await world.backUp({ fullEveryMs: 1 })).manifest.buckets);
  await world.backUp({ fullEveryMs: 1 });
  let left = failures;
  store.get = async (name) => {
    if (name === records?.name && left-- > 0) throw new CommandError('access denied');
    return store.objects.get(name);
  };
  return world;
}

test('a closed chain is checked after a restart, and again if the storage interrupts the check', async () => {
  const world = await interruptedWorld(2);
  const { status } = start(world);
  await pass(world, minuteMs);
  expect([status.hasCheckFailed, status.failures]).toEqual([false, 2]);
  await pass(world, minuteMs);
  expect([status.hasCheckFailed, world.notes.at(-1)]).toEqual([false, expect.stringContaining('passed')]);
});

test('a check fails if the storage keeps interrupting it', async () => {
  const world = await interruptedWorld(100);
  const { status } = start(world);
  await pass(world, 3 * minuteMs);
  expect(status.hasCheckFailed).toBe(true);
});

test('archived backups fail the check, and are replaced long before the next one is due', async () => {
  const world = smallWorld();
  const { status } = start(world, { everyMs: 24 * hourMs });
  await pass(world, minuteMs);
  const { objects, archived } = world.store;
  for (const name of objects.keys()) if (name.includes('.records.')) archived.set(name, 'listed');
  world.unavailable = ['carts'];
  await pass(world, 5 * minuteMs);
  expect(status.lastSuccessMs).toBe(0);
  world.unavailable = [];
  await pass(world, 5 * minuteMs);
  const [newest] = await world.repository.backups();
  expect([status.hasCheckFailed, status.lastSuccessMs]).toEqual([true, newest?.finishedMs]);
  expect(await world.problems(newest as ListedBackup)).toEqual([]);
});

test('a repository that becomes empty is an error until its backups return', async () => {
  const world = smallWorld();
  const { status } = start(world);
  await pass(world, minuteMs);
  const { objects } = world.store;
  const before = [...objects];
  objects.clear();
  await pass(world, 2 * hourMs);
  expect([objects.size, status.lastSuccessMs]).toEqual([0, 0]);
  expect(world.notes.at(-1)).toContain('had backups, but now lists none');
  for (const [name, bytes] of before) objects.set(name, bytes);
  await pass(world, hourMs);
  expect(await world.repository.backups()).toHaveLength(2);
});

test("a rebuilt cluster's scheduler claims no success, and resumes after a takeover", async () => {
  const world = smallWorld();
  const { manifest } = await world.backUp();
  world.rebuild();
  const { status } = start(world);
  await pass(world, 40 * minuteMs);
  expect([status.lastSuccessMs, status.failures > 0]).toEqual([0, true]);
  world.contents = { carts: { a: '2' } };
  const { listed } = await world.backUp({ takeOver: clusterLabel(manifest) });
  await pass(world, 5 * minuteMs);
  expect(status.lastSuccessMs).toBe(listed.finishedMs);
});

test("a takeover doesn't make the former cluster's successes count", async () => {
  const world = smallWorld();
  const { manifest } = await world.backUp();
  world.rebuild();
  world.env.advance(1000);
  Object.assign(world, { contents: { carts: { a: '2' }, cache: {} }, unavailable: ['cache'] });
  const { status } = start(world, { takeOver: clusterLabel(manifest) });
  await pass(world, 2 * minuteMs);
  expect([status.lastSuccessMs, world.notes.at(-1)]).toEqual([0, expect.stringContaining('incomplete')]);
});

test.each(['succeed', 'fail'])(
  'a scheduler follows the replacement of all nodes while backups %s',
  async (how) => {
    const world = smallWorld();
    const { status } = start(world, { everyMs: 24 * hourMs });
    await pass(world, minuteMs);
    if (how === 'fail') world.unavailable = ['carts'];
    for (const node of Object.keys(world.nodes)) {
      world.nodes = { ...world.nodes, [node]: 10 + (world.nodes[node] as number) };
      await pass(world, 5 * minuteMs);
    }
    world.unavailable = [];
    await pass(world, 20 * minuteMs);
    expect(status.failures > 0).toBe(how === 'fail');
    // A new process remembers nothing, so the repository must have recorded the new stores.
    expect((await world.backUp()).manifest.parent).not.toBeNull();
  },
);

test('an incomplete backup is a failure, and is retried long before the next one is due', async () => {
  const world = smallWorld();
  Object.assign(world, { contents: { cache: {}, carts: { a: '1' } }, unavailable: ['cache'] });
  const { status } = start(world);
  await pass(world, 0);
  expect(status).toMatchObject({ lastSuccessMs: 0, failures: 1 });
  world.unavailable = [];
  await pass(world, minuteMs);
  expect((await world.repository.backups()).map(({ isComplete }) => isComplete)).toEqual([true, false]);
  expect(status.lastSuccessMs).toBe(nowMs(world.env));
});

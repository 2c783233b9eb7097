import { setImmediate } from 'node:timers/promises';
import { beforeEach, expect, test } from 'vitest';
import type { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { withManualClock } from '../../../test/support/fakes/manual-clock.ts';
import { ComparableReplica } from '../../../test/support/services/comparable-replica.ts';
import { adoptMap, bucketOf, errorsOf, replace } from '../../../test/support/services/wired-node.ts';
import { nodeId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { unthrottled } from '../../core/rate-limit/throttle.ts';
import type { Env } from '../../env/env.ts';
import { systemEnv } from '../../env/system-env.ts';
import { Operations, type OperationView } from '../operations.ts';
import { type RepairRequest, runRepair } from '../repair-operation.ts';
import type { AntiEntropy, EndedExchange } from './anti-entropy.ts';

const members = ['a', 'b', 'c', 'd'];
const options = { members, partitions: 16, buckets: [bucketOf('default', 4), bucketOf('two', 2)] };

let virtualEnv: Env;
let time: FakeEnv;
beforeEach(() => {
  const manual = withManualClock(systemEnv());
  time = manual.time;
  virtualEnv = { ...manual.env, random: time.random };
});

/** Advances virtual time by a millisecond in each event-loop iteration until the condition holds. */
async function until(condition: () => boolean, withinMs = 60_000): Promise<void> {
  for (let waitedMs = 0; !condition(); waitedMs++) {
    if (waitedMs >= withinMs) throw new Error(`the condition was not met within ${withinMs} ms`);
    time.advance(1);
    await setImmediate();
  }
}

interface Cluster {
  readonly a: ComparableReplica;
  readonly others: readonly ComparableReplica[];
  readonly antiEntropy: AntiEntropy;
  readonly down: Set<string>;
  readonly compared: { readonly peer: string; readonly outcome: string }[];
  readonly ended: EndedExchange[];
}

async function cluster(intervalMs = 1e6, env: Env = virtualEnv, enabled = true): Promise<Cluster> {
  const settings = { 'anti_entropy.interval_ms': intervalMs, 'anti_entropy.enabled': enabled };
  const open = (id: string) => ComparableReplica.open(id, { ...options, settings, env });
  const [a, others] = [await open('a'), await Promise.all(['b', 'c', 'd'].map(open))];
  const { antiEntropy, peers, metrics, changeFeed } = a.node;
  const all: Cluster = { a, others, antiEntropy, down: new Set(), compared: [], ended: [] };
  a.comparing(...others);
  replace(peers, { isUp: (peer) => !all.down.has(peer) });
  replace(metrics.cluster, { compared: (peer, outcome) => void all.compared.push({ peer, outcome }) });
  replace(changeFeed, { comparedWith: (ended) => void all.ended.push(ended) });
  return all;
}

/** Returns the virtual environment and a count of its repeating timers. */
function watchedEnv(): { readonly env: Env; readonly timers: () => number } {
  const env = virtualEnv;
  let running = 0;
  const every: Env['timers']['every'] = (intervalMs, task) => {
    running++;
    const timer = env.timers.every(intervalMs, task);
    return {
      cancel: () => {
        running--;
        timer.cancel();
      },
    };
  };
  const { timers } = env;
  return {
    env: {
      ...env,
      timers: {
        after: (delayMs, task) => timers.after(delayMs, task),
        endOfTick: (task) => timers.endOfTick(task),
        every,
      },
    },
    timers: () => running,
  };
}

test('syncs repeatedly with every peer that is up, one at a time, and with no others', async () => {
  const { env, timers } = watchedEnv();
  const { antiEntropy, a, others, compared, ended, down } = await cluster(30, env);
  const idle = timers();
  for (let i = 0; i < 30; i++) await a.write(`k${i}`, 'v');
  down.add('c');
  antiEntropy.start();
  await until(() => ['b', 'd'].every((peer) => compared.filter((one) => one.peer === peer).length >= 6));
  await antiEntropy.stop();
  expect(errorsOf(a.node)).toEqual([]);
  expect(compared.some(({ peer }) => peer === 'c')).toBe(false);
  expect(new Set(ended.map(({ replication }) => replication))).toEqual(new Set([2, 4]));
  const { counters } = antiEntropy;
  expect(counters.exchangesEqual).toBe(ended.length);
  expect(counters.keysRepaired).toBe(60);
  expect(await others[0]?.contents()).toEqual(await a.contents());

  // Each exchange is reported with a later start time than the previous one.
  expect(ended.length).toBeGreaterThan(10);
  let before = 0;
  for (const { peer, startedAtMs, process, peerMark } of ended) {
    expect(startedAtMs).toBeGreaterThan(before);
    expect(process.replicaId).toBe(others.find(({ id }) => id === peer)?.hello.replicaId);
    expect(peerMark).toBeGreaterThan(0);
    before = startedAtMs;
  }
  const rounds = antiEntropy.rounds();
  expect(rounds.map(({ peer }) => peer)).toEqual(['b', 'c', 'd']);
  // The stop may have interrupted an exchange.
  const compares = expect.stringMatching(/^(equal|stopped)$/);
  expect(rounds.map(({ lastOutcome }) => lastOutcome)).toEqual([compares, undefined, compares]);

  // No exchange starts after the stop.
  antiEntropy.compareSoon(nodeId('b'));
  antiEntropy.start();
  expect(timers()).toBe(idle);
});

test('an unresponsive peer does not starve the others', async () => {
  const { antiEntropy, others, compared } = await cluster(40);
  const [b] = others as [ComparableReplica];
  b.intercept = () => ({ kind: 'timed-out', sent: true });
  antiEntropy.start();
  await until(() =>
    ['c', 'd'].every(
      (peer) => compared.filter((one) => one.peer === peer && one.outcome === 'equal').length >= 6,
    ),
  );
  await antiEntropy.stop();
  const tries = compared.filter(({ peer }) => peer === 'b');
  expect(tries.length).toBeGreaterThan(1);
  expect(tries.every(({ outcome }) => outcome === 'failed')).toBe(true);
});

test('syncs early with a peer that comes back', async () => {
  const intervalMs = 20_000;
  const { antiEntropy, compared, down } = await cluster(intervalMs);
  down.add('b').add('c').add('d');
  antiEntropy.start();
  down.delete('c');
  antiEntropy.compareSoon(nodeId('c'));
  // Polling and jitter each add up to a tenth of the interval.
  await until(() => compared.some(({ peer }) => peer === 'c'), intervalMs / 2);
  await antiEntropy.stop();
});

test('when disabled, runs only requested exchanges, in order', async () => {
  const { env, timers } = watchedEnv();
  const { antiEntropy, a, others, compared } = await cluster(10, env, false);
  await a.write('k', 'v');
  expect(antiEntropy.pairs().length).toBeGreaterThan(3);
  const idle = timers();
  antiEntropy.start();
  expect(timers()).toBe(idle);
  const outcomes = await Promise.all(
    others.map(({ id }) => antiEntropy.compare({ peer: id, replication: stableOwnerClass(4) })),
  );
  expect(outcomes.map(({ kind }) => kind)).toEqual(['equal', 'equal', 'equal']);
  expect(compared.map(({ peer }) => peer)).toEqual(['b', 'c', 'd']);
  await antiEntropy.stop();
});

async function repaired(
  { a, antiEntropy }: Cluster,
  request: Partial<RepairRequest>,
): Promise<{ readonly view: OperationView }> {
  const { env, operations } = a.node;
  const all = {
    bucket: undefined,
    ownerClass: undefined,
    dryRun: false,
    bytesPerSecondMax: undefined,
    ...request,
  };
  const started = operations.start('repair', (run) =>
    runRepair({ env, antiEntropy, throttle: unthrottled }, all, run),
  );
  if (started.kind !== 'started') throw new Error('another operation is running');
  const { id } = started.operation;
  await until(() => operations.get(id)?.state !== 'running');
  return { view: operations.get(id) as OperationView };
}

test('a repair syncs with every peer and reports its results', async () => {
  const all = await cluster();
  for (let i = 0; i < 20; i++) await all.a.write(`k${i}`, 'v');
  const dry = await repaired(all, { dryRun: true });
  expect(dry.view).toMatchObject({ state: 'done', progress: 1, detail: '60 keys differ' });
  expect(dry.view.counters).toMatchObject({ keys_differing: 60, keys_repaired: 0, peers_skipped: 0 });
  expect((await all.others[0]?.contents())?.size).toBe(0);

  const { view } = await repaired(all, {});
  expect(view).toMatchObject({ id: 'repair-2', kind: 'repair', state: 'done', error: undefined });
  expect(view.counters).toMatchObject({ keys_differing: 60, keys_repaired: 60, keys_left: 0 });
  const shared = all.antiEntropy.pairs().reduce((sum, { partitions }) => sum + partitions, 0);
  expect(view.counters['partitions_compared']).toBe(shared);
  expect(await all.others[2]?.contents()).toEqual(await all.a.contents());
});

test('a rate-limited repair of one bucket skips other buckets and reports unavailable peers', async () => {
  const all = await cluster();
  for (let i = 0; i < 10; i++) {
    await all.a.write(`k${i}`, 'v');
    await all.a.write(`k${i}`, 'v', 'two');
  }
  const [b] = all.others as [ComparableReplica];
  b.intercept = () => ({ kind: 'not-sent', reason: 'not-connected' });
  const { view } = await repaired(all, { bucket: 'default', ownerClass: 4, bytesPerSecondMax: 20_000 });
  expect(view.counters).toMatchObject({ keys_repaired: 20, peers_skipped: 1 });
  expect(view.detail).toBe('20 keys repaired; not compared with b');
  const taken = (view.finishedAtMicros ?? 0) - view.startedAtMicros;
  // The burst allows a tenth of a second's bytes immediately.
  const bytes = view.counters['bytes_exchanged'] as number;
  expect(taken / 1e6).toBeGreaterThan((bytes - 6_000) / 20_000);
});

test('operations run one per kind, can be canceled, report failures and are eventually forgotten', async () => {
  const env = virtualEnv;
  const errors: unknown[] = [];
  const operations = new Operations(
    () => env.clock.wallMicros(),
    (error) => errors.push(error),
  );
  const forever = operations.start('repair', async ({ signal, report }) => {
    while (!signal.aborted) {
      report(0.5, 'half way', { keys: 3 });
      await new Promise<void>((resolve) => {
        env.timers.after(1, resolve);
      });
    }
  });
  expect(forever).toMatchObject({ kind: 'started', operation: { id: 'repair-1', state: 'running' } });
  expect(operations.start('repair', async () => {})).toMatchObject({
    kind: 'busy',
    running: { id: 'repair-1', progress: 0.5, detail: 'half way', counters: { keys: 3 } },
  });
  expect(operations.cancel('repair-2')).toBeUndefined();
  expect(operations.cancel('repair-1')).toMatchObject({ state: 'running' });
  await until(() => operations.get('repair-1')?.state === 'cancelled');
  expect(operations.get('repair-1')?.finishedAtMicros).toBeGreaterThan(0);

  operations.start('repair', async () => {
    throw new Error('the disk failed');
  });
  await until(() => operations.get('repair-2')?.state === 'failed');
  expect(operations.get('repair-2')).toMatchObject({ error: 'the disk failed' });
  expect(errors).toHaveLength(1);

  for (let i = 3; i <= 120; i++) {
    operations.start('repair', async () => {});
    await until(() => operations.get(`repair-${i}`)?.state === 'done');
  }
  expect(operations.list()).toHaveLength(100);
  expect(operations.list()[0]).toMatchObject({ id: 'repair-120', state: 'done', progress: 1 });
  expect(operations.get('repair-1')).toBeUndefined();

  operations.start('other', async ({ signal }) => {
    while (!signal.aborted) {
      await new Promise<void>((resolve) => {
        env.timers.after(1, resolve);
      });
    }
  });
  const stopped = operations.stop();
  time.advance(1);
  await stopped;
  expect(operations.isStopped).toBe(true);
  expect(operations.get('other-121')).toMatchObject({ state: 'cancelled' });
});

test('follows the members of a new map, and soon retries an exchange that the change interrupted', async () => {
  // No scheduled exchange is due during this test.
  const { antiEntropy, a, others, compared, ended } = await cluster(4_000);
  const [b, c] = others as [ComparableReplica, ComparableReplica];
  const all = a.node.layout.members;
  const setMembers = (ids: string, ...nodes: readonly ComparableReplica[]): void => {
    const present = { members: all.filter(({ id }) => ids.includes(id)), buckets: [bucketOf('default', 2)] };
    for (const { node } of nodes) adoptMap(node, { present });
  };
  for (const { trees } of [a, b, c]) trees.start();
  setMembers('ab', a, b, c);
  antiEntropy.start();
  await until(() => antiEntropy.rounds()[0]?.lastOutcome !== undefined);
  expect(ended.every(({ peer, mapVersion }) => peer === b.id && mapVersion === 2)).toBe(true);

  setMembers('abc', a, c);
  expect(antiEntropy.rounds().map(({ peer, lastOutcome }) => [peer, lastOutcome])).toEqual([
    ['b', 'equal'],
    ['c', undefined],
  ]);
  expect(new Set(antiEntropy.pairs().map(({ peer }) => peer))).toEqual(new Set(['b', 'c']));
  // The peer doesn't have the new map yet.
  antiEntropy.compareSoon(b.id);
  await until(() => compared.some(({ outcome }) => outcome === 'failed'));
  setMembers('abc', b);
  await until(() => ended.some(({ peer, mapVersion }) => peer === b.id && mapVersion === 3), 3_000);
  await until(() => ended.some(({ peer, mapVersion }) => peer === c.id && mapVersion === 3), 6_000);

  setMembers('ac', a);
  expect(antiEntropy.rounds().map(({ peer }) => peer)).toEqual(['c']);
  await antiEntropy.stop();
  expect(errorsOf(a.node)).toEqual([]);
});

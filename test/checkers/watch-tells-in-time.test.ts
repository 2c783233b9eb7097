import { expect, test } from 'vitest';
import { seen } from './hand-made-history.ts';
import type { Outage } from './healthy-majority.ts';
import type { WriteAttempt } from './history.ts';
import { noWatchCounts, type WatchedRun, WatchTimes, watchBounds } from './watch-tells-in-time.ts';

const always = { fromMs: 0, untilMs: Number.POSITIVE_INFINITY };
const replicas = ['n1', 'n2', 'n3'];
const minority: readonly Outage[] = [{ node: 'n3', ...always }];
const context = seen('');

/** A put of the key `k` that is acknowledged at 20 s. */
function put(acked = 2, synced = acked): WriteAttempt {
  const outcome = {
    kind: 'done',
    dot: '1/1/2',
    context,
    acked,
    synced,
    hinted: 0,
    replayed: false,
    coordinator: 'n1',
  } as const;
  return {
    kind: 'write',
    id: 7,
    write: 7,
    client: 'c1',
    node: 'n1',
    bucket: 'default',
    key: 'k',
    action: 'put',
    value: 'v',
    causality: 'overwrite',
    context: undefined,
    level: 'quorum',
    durability: 'sync-quorum',
    requestId: undefined,
    ttlMs: undefined,
    invokedMs: 19_990,
    returnedMs: 20_000,
    outcome,
  };
}

/** Returns a watch that started at `atMs` and synced immediately. */
function syncedWatch(atMs = 0): WatchTimes {
  const times = new WatchTimes('s1', 'default');
  times.awaitsSync(atMs);
  times.synced(atMs);
  return times;
}

function toldAt(atMs: number, counter = 2): WatchTimes {
  const times = syncedWatch();
  times.told('k', { versions: [], context: { clock: [[1, 1, counter]], dots: [] } }, atMs);
  return times;
}

/** The bounds are 15 s for a sync and 18 s for a change. */
function check(times: WatchTimes, attempts: readonly WriteAttempt[], run: Partial<WatchedRun> = {}) {
  const counts = noWatchCounts();
  const violations = times.check(
    {
      outages: minority,
      placements: [{ ...always, replicaSets: [replicas] }],
      keys: [{ key: 'k', attempts, currentReplicas: replicas }],
      memoryLosses: [],
      bounds: watchBounds(2_000),
      endedMs: 100_000,
      ...run,
    },
    counts,
  );
  return { counts, messages: violations.map(({ message }) => message) };
}

test('a change must arrive in time although a minority is down', () => {
  expect(check(toldAt(38_000), [put()])).toEqual({
    counts: { changes: 1, degradedChanges: 1, syncs: 1, degradedSyncs: 1 },
    messages: [],
  });
  expect(check(toldAt(38_001), [put()]).messages).toEqual([
    's1 waited for the put #7 of k from 20000 ms until 38001 ms, although n1, n2 were a healthy majority from 20000 to 38000 ms',
  ]);
});

test('an older state does not deliver a change, but a newer one does', () => {
  expect(check(toldAt(21_000, 1), [put()]).messages).toEqual([expect.stringContaining('until the end')]);
  expect(check(toldAt(21_000, 3), [put()]).messages).toEqual([]);
});

test('a gap replaces a change only once the watch has synced again', () => {
  const times = syncedWatch();
  times.awaitsSync(30_000);
  expect(check(times, [put()], { endedMs: 40_000 }).messages).toEqual([expect.stringContaining('the put')]);
  times.synced(31_000);
  expect(check(times, [put()]).messages).toEqual([]);
});

test('further gaps do not extend the deadline of a sync', () => {
  const times = new WatchTimes('s1', 'default');
  times.awaitsSync(1_000);
  times.awaitsSync(10_000);
  times.synced(16_001);
  expect(check(times, []).messages).toEqual([
    expect.stringContaining('`synced` from 1000 ms until 16001 ms'),
  ]);
});

test('the time starts when a majority has recovered', () => {
  const outages = [...minority, { node: 'n2', fromMs: 25_000, untilMs: 30_000 }];
  expect(check(toldAt(48_000), [put()], { outages })).toMatchObject({ counts: { changes: 0 }, messages: [] });
  expect(check(toldAt(48_001), [put()], { outages }).messages).toHaveLength(1);
});

test('allows no time for a failover if all replicas are healthy', () => {
  expect(check(toldAt(28_000), [put()], { outages: [] }).messages).toEqual([]);
  expect(check(toldAt(28_001), [put()], { outages: [] }).messages).toHaveLength(1);
});

test('expects a write only if the healthy majority has stored it', () => {
  expect(check(syncedWatch(), [put(1)]).messages).toEqual([]);
  expect(check(syncedWatch(), [put(1)], { outages: [] }).messages).toHaveLength(1);
  const memoryLosses = [{ node: 'n1', atMs: 20_001, lost: 'unsynced' }] as const;
  expect(check(syncedWatch(), [put(2, 0)], { memoryLosses }).messages).toEqual([]);
  expect(check(syncedWatch(), [put(2, 2)], { memoryLosses }).messages).toHaveLength(1);
});

test('expects no write from before the watch, and nothing after the client has left', () => {
  expect(check(syncedWatch(19_995), [put()])).toMatchObject({ counts: { changes: 0 }, messages: [] });
  expect(check(syncedWatch(), [put()], { endedMs: 30_000 })).toMatchObject({
    counts: { changes: 0 },
    messages: [],
  });
});

import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { passUntil } from '../../test/support/fakes/scripted-replicas.ts';
import type { Strength } from '../core/consistency-level.ts';
import { type NodeId, nodeId, partitionId } from '../core/identity.ts';
import { allKeys, isInRange, recordRangeOf } from '../core/layout/key-range.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { recordKeyOf } from '../core/layout/record-key.ts';
import { sleep } from '../env/async.ts';
import type { ExchangeOutcome } from '../repair/anti-entropy/exchange-run.ts';
import { CallerQueues } from '../scan/caller-queues.ts';
import type { PagesRequest, PagesResponse, PartitionPage } from '../scan/partition-pages.ts';
import { ChangeLog } from './core/change-log.ts';
import type { WatchedKeys } from './core/watched-keys.ts';
import { type FollowedShare, FollowedShares } from './followed-share.ts';
import { SettledChanges } from './settled-changes.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const keyOf = (name: string): Uint8Array => recordKeyOf('b', bytes(name));
const nameOf = (key: Uint8Array): string => new TextDecoder().decode(key.subarray(2));
const prefix = (text: string): WatchedKeys => ({
  kind: 'range',
  range: recordRangeOf('b', { ...allKeys, prefix: bytes(text) }),
});
const partitionOf = (key: Uint8Array) => partitionId((key.at(-1) as number) % 2);
const named = (start: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => start + at);

/** The replicas hold sets of keys. The first one serves the watches. A call takes 10 ms, and a repair 1 ms more for each key. */
function replicas(names = 'n1 n2 n3') {
  const env = new FakeEnv();
  const nodes = names.split(' ').map(nodeId);
  const self = nodes[0] as NodeId;
  const stores = new Map<string, Set<string>>(nodes.map((node) => [node, new Set()]));
  const storeOf = (node: string) => stores.get(node) as Set<string>;
  const state = {
    hasLog: true,
    version: 1,
    generation: 1,
    stalled: '',
    unrepairable: '',
    hasTrees: true,
    isThrottled: false,
  };
  const seen = { flushed: [] as string[], listed: 0, calls: 0, warnings: 0, repairs: 0 };
  const layout = {
    get version() {
      return state.version;
    },
    partitions: 2,
    partitionOf,
    regionOf: (node: string) => node[0],
    ownerClassOf: () => stableOwnerClass(0),
    deletedBy: () => 0,
    placementFor: () => ({ replicas: () => nodes, ownedPartitions: () => [0, 1].map(partitionId) }),
  };
  const log = new ChangeLog(1, 64 * 1024);
  const process = () => ({ replicaId: 1, generation: state.generation, openedAtMark: 1 });
  const read = async (
    node: string,
    { partitions, range, recordsMax }: PagesRequest,
  ): Promise<PagesResponse> => {
    if (node !== self) seen.calls++;
    await (state.stalled.includes(node) ? new Promise(() => {}) : sleep(env.timers, 10));
    const pages: PartitionPage[] = [];
    for (const partition of partitions) {
      const all = [...storeOf(node)].sort().filter((name) => partitionOf(bytes(name)) === partition);
      const keys = all.map(keyOf).filter((key) => range !== undefined && isInRange(range, key));
      const records = keys
        .slice(0, recordsMax)
        .map((key) => ({ key, digest: '1', isLive: true, record: undefined }));
      const through = keys.length > recordsMax ? keys[recordsMax - 1] : undefined;
      seen.listed += records.length;
      pages.push({ records, through, hash: state.hasTrees ? all.join() : undefined });
      if (through !== undefined) break;
    }
    return { kind: 'pages', pages };
  };
  const queues = new CallerQueues(partial({ take: (records: number) => sleep(env.timers, records) }));
  /** Reads through a replica's queues, at a thousand records per second for each page. */
  const readThrottled = async (node: string, request: PagesRequest): Promise<PagesResponse> => {
    const { response } = await queues.run(`${node} ${request.caller}`, async () => {
      const response = await read(node, request);
      const records = response.kind === 'pages' ? response.pages.flatMap((page) => page.records).length : 0;
      return { response, read: { records, bytes: 0 } };
    });
    return response;
  };
  const settled = new SettledChanges({
    env,
    self,
    layout,
    feed: { logNamed: () => (state.hasLog ? log : undefined) },
    storeState: { worstOf: () => 'complete' },
    isUp: () => true,
    penaltyMs: () => 0,
    processOf: process,
    pagesOf: (node) => (request) =>
      (state.isThrottled && request.range !== undefined ? readThrottled : read)(node, request),
    flush: async () => undefined,
    repair: async (node, _, keys) => {
      seen.repairs++;
      await sleep(env.timers, 10 + (keys?.length ?? 0));
      seen.repairs--;
      if (keys.length === 0) seen.flushed.push(node);
      const repaired = (keys ?? []).map(nameOf).filter((name) => name !== state.unrepairable);
      for (const name of repaired) for (const each of [self, node]) storeOf(each).add(name);
      if (repaired.length < (keys?.length ?? 0)) return { kind: 'looked' };
      return partial<Extract<ExchangeOutcome, { kind: 'equal' }>>({
        kind: 'equal',
        isPeerReliable: true,
        process: process(),
      });
    },
    log: partial({ warn: () => void seen.warnings++ }),
  });
  const shares = new FollowedShares(self, layout);
  /** Starts a watch, which asks again every five seconds. */
  const watch = (keys: WatchedKeys, strength?: Strength) => {
    const position = log.append(partitionId(0), new Uint8Array(0));
    const query = { keys, share: shares.of(keys, [self]) as FollowedShare, log: 1, position };
    const result = { syncedAtMs: Number.POSITIVE_INFINITY, isSynced: false, calls: 0, isCanceled: false };
    void (async () => {
      for (; !result.isSynced && !result.isCanceled && state.hasLog; result.calls++)
        result.isSynced = await settled.settle(query, env.clock.monotonicMs() + 5_000, strength);
      result.syncedAtMs = env.clock.monotonicMs();
    })();
    return result;
  };
  const until = (condition: () => boolean) => passUntil(env, condition);
  const untilMs = (ms: number) => until(() => env.clock.monotonicMs() >= ms);
  const write = (node: string, keys: readonly string[]) => keys.forEach((key) => void storeOf(node).add(key));
  return { storeOf, state, seen, watch, until, untilMs, write };
}

test('a watch syncs its own keys in both directions, and no others', async () => {
  const { storeOf, watch, until, write } = replicas();
  write('n1', ['a/mine', 'b/mine']);
  write('n2', ['a/theirs', 'b/theirs']);
  const watched = watch(prefix('a/'));
  await until(() => watched.isSynced);
  expect([...storeOf('n1')].sort()).toEqual(['a/mine', 'a/theirs', 'b/mine']);
  expect([...storeOf('n2')].sort()).toEqual(['a/mine', 'a/theirs', 'b/theirs']);
});

test('partitions with equal Merkle roots are not listed, but those without a root are', async () => {
  const { state, seen, watch, until, write } = replicas();
  for (const node of ['n1', 'n2']) write(node, named('a/', 100));
  const first = watch(prefix('a/'));
  await until(() => first.isSynced);
  expect(seen.listed).toBe(0);
  state.hasTrees = false;
  const second = watch(prefix('a/'));
  await until(() => second.isSynced);
  expect(seen.listed).toBe(200);
});

test('a thousand watches that start together share one sync', async () => {
  const { seen, watch, until, write } = replicas();
  write('n2', named('a/', 100));
  const watches = named('a/', 1_000).map((name) => watch(prefix(name)));
  await until(() => watches.every(({ isSynced }) => isSynced));
  expect(seen).toMatchObject({ calls: 2, flushed: ['n2'] });
});

test('small watches do not wait for a large range that starts with them, or that lies between them', async () => {
  const { storeOf, state, watch, until, write } = replicas('n1 n2 n3');
  state.stalled = 'n3';
  write('n2', ['a/1', 'z/1', ...named('large/', 7_000)]);
  const [first, large, last] = [watch(prefix('a/')), watch(prefix('large/')), watch(prefix('z/'))];
  await until(() => large.isSynced);
  expect(Math.max(first.syncedAtMs, last.syncedAtMs)).toBeLessThan(500);
  expect(storeOf('n1').size).toBe(7_002);
  // The sync outlasted a call, and the next call joined it.
  expect(large.calls).toBe(2);
  expect(large.syncedAtMs).toBeLessThan(8_000);
});

test.each([1, 2])('%i small watches do not queue behind the throttled pages of large ones', async (count) => {
  const { state, watch, until, untilMs, write } = replicas();
  Object.assign(state, { hasTrees: false, isThrottled: true });
  for (const node of ['n1', 'n2', 'n3'])
    write(node, [...named('large/', 2_200), ...named('s0/', 100), ...named('s1/', 100)]);
  for (const [at, start] of named('large/0', 20).entries()) {
    watch({ kind: 'range', range: { from: keyOf(start), to: keyOf('m') } });
    await untilMs(20 + 110 * at);
  }
  await untilMs(2_500);
  const small = named('s', count).map((name) => watch(prefix(name)));
  await until(() => small.every(({ isSynced }) => isSynced));
  expect(small[0]?.syncedAtMs).toBeLessThan(3_000);
});

test('only a few large ranges repair at once, and they stop soon after their watches are canceled', async () => {
  const { seen, watch, untilMs, write } = replicas('n1 n2 n3');
  write('n2', named('a/', 9_000));
  write('n3', named('a/', 9_000));
  for (const end of named('b', 8)) {
    const range = { from: keyOf('a/'), to: keyOf(end) };
    watch({ kind: 'range', range }).isCanceled = true;
  }
  await untilMs(3_000);
  expect(seen.repairs).toBe(4);
  await untilMs(8_000);
  expect(seen.repairs).toBe(0);
});

test('a sync that began before a watch does not count for it', async () => {
  const { storeOf, watch, until, untilMs, write } = replicas();
  write('n2', named('a/', 500));
  watch(prefix('a/'));
  await untilMs(200);
  write('n1', ['a/late']);
  const later = watch(prefix('a/'));
  await until(() => later.isSynced);
  expect(storeOf('n2')).toContain('a/late');
});

test('a sync starts over if the peer restarts before it has flushed', async () => {
  const { storeOf, state, watch, until, untilMs, write } = replicas();
  state.stalled = 'n3';
  write('n1', ['a/unflushed']);
  write('n2', ['a/unflushed', ...named('a/', 200)]);
  const watched = watch(prefix('a/'));
  await untilMs(100);
  storeOf('n2').delete('a/unflushed');
  state.generation++;
  state.stalled = '';
  await until(() => watched.isSynced);
  expect(storeOf('n2').has('a/unflushed') || storeOf('n3').has('a/unflushed')).toBe(true);
});

test('a stalled peer delays a watch only until another peer is tried', async () => {
  const { state, seen, watch, until } = replicas();
  state.stalled = 'n2';
  const watched = watch(prefix('a/'));
  await until(() => watched.isSynced);
  expect(watched.syncedAtMs).toBeLessThan(500);
  expect(seen.flushed).toEqual(['n3']);
});

test('an unrepairable key delays only its own watches, and a range then skips it', async () => {
  const { state, seen, watch, until, write } = replicas();
  state.unrepairable = 'a/bad';
  write('n1', ['a/bad']);
  const [range, other] = [watch(prefix('a/')), watch(prefix('b/'))];
  const key = watch({ kind: 'key', recordKey: keyOf('a/bad') });
  await until(() => range.isSynced);
  expect(other.syncedAtMs).toBeLessThan(500);
  expect(range.syncedAtMs).toBeGreaterThan(10_000);
  expect(key.isSynced).toBe(false);
  expect(seen.warnings).toBe(1);
});

test('a watch has to repeat its sync if the cluster map changes', async () => {
  const { state, watch, until, untilMs, write } = replicas();
  write('n2', named('a/', 200));
  const watched = watch(prefix('a/'));
  await untilMs(100);
  state.version++;
  await until(() => watched.isSynced);
  expect(watched.calls).toBe(2);
});

test('a pending sync responds when the node stops and drops its log', async () => {
  const { state, watch, until, untilMs, write } = replicas();
  state.unrepairable = 'a/bad';
  write('n1', ['a/bad']);
  const watched = watch(prefix('a/'));
  await untilMs(100);
  state.hasLog = false;
  await until(() => watched.calls === 1);
  expect(watched.isSynced).toBe(false);
  expect(watched.syncedAtMs).toBeLessThan(1_000);
});

const regions = 'e1 u1 u2 u3 e2 e3';

test.each([
  ['local-quorum', 'e', 'e2'],
  ['local-quorum', 'u', 'u1 u2'],
  ['local-quorum', 'without copies', 'e2 e3'],
  ['quorum', 'e', 'e2 e3'],
  ['each-quorum', 'e', 'e2 u1 u2'],
] as const)('a watch at %s from region %s syncs with %s', async (level, region, expected) => {
  for (const keys of [prefix('a/'), { kind: 'key', recordKey: keyOf('a') } as const]) {
    const { seen, watch, until } = replicas(regions);
    const watched = watch(keys, { kind: 'level', level, region });
    await until(() => watched.isSynced);
    expect(seen.flushed.join(' ')).toBe(expected);
  }
});

test('a local watch does not wait behind the sync of a watch that needs an unreachable region', async () => {
  const { state, watch, until } = replicas(regions);
  state.stalled = 'u1 u2 u3';
  const global = watch(prefix('a/'), { kind: 'level', level: 'each-quorum', region: 'e' });
  const local = watch(prefix('a/'), { kind: 'level', level: 'local-quorum', region: 'e' });
  await until(() => local.isSynced);
  expect(local.syncedAtMs).toBeLessThan(300);
  expect(global.isSynced).toBe(false);
});

/**
 * The lag and the failover barrier. Scheduled anti-entropy is off, so only a barrier or a repair moves data that a write left behind.
 *
 * @module-tag slow
 */

import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { Origin } from '../../src/gen/kindred/peer/v1/peer.ts';
import { type LongRunning, LongRunning_State as State } from '../../src/gen/kindred/v1/operation.ts';
import { ConsistencyLevel, type Key } from '../../src/gen/kindred/v1/types.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { type HeldCalls, ScheduledRegions } from '../support/clusters/scheduled-regions.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';

const local = { read_level: 'local-quorum', write_level: 'local-quorum' };
const buckets = [
  { name: 'default', copies: { eu: 3, us: 2 }, ...local },
  { name: 'patients', copies: { eu: 3 }, ...local },
  { name: 'thin', copies: { eu: 2, us: 2 }, ...local },
];
const us = ['us1', 'us2'];
const patienceMs = 120_000;
let cluster: ScheduledRegions;
let held: HeldCalls | undefined;

beforeAll(async () => {
  const timeouts = { request_ms: 60_000, request_ms_max: 60_000 };
  cluster = await ScheduledRegions.plan(
    { eu: 3, us: 2, ap: 1 },
    { buckets, timeouts, anti_entropy: { enabled: false } },
  );
  await cluster.start();
  await cluster.ready();
});
afterEach(() => release());
afterAll(() => cluster?.stop());

function release(): void {
  held?.release();
  held = undefined;
}

const keyOf = (name: string, bucket = 'default'): Key => ({ bucket, key: Buffer.from(name) });
const kindred = (id: string, line: string): Promise<CommandResult> =>
  runCommandLine(cluster.addressOf(id), line.split(' '), { columns: 200 });
const put = (id: string, key: Key, options: object = {}): Promise<unknown> =>
  cluster.on(id).keyValue.put({ key, value: { data: Buffer.from('v') }, options });

/** Delays relayed writes and hints, so that only an exchange can carry a record to another region. */
function holdDeliveries(): HeldCalls {
  return cluster.hold(
    ({ $case, value }) => $case === 'relay' || ($case === 'merge' && value.origin === Origin.ORIGIN_HINT),
  );
}

async function holdersInUs(key: Key): Promise<readonly string[]> {
  const { replicas } = await cluster.on('us1').diagnostic.inspectKey({ key });
  const holders = replicas.filter(({ nodeId, storedBytes }) => us.includes(nodeId) && storedBytes > 0);
  return holders.map(({ nodeId }) => nodeId).sort();
}

async function startBarrier(): Promise<string> {
  return (await cluster.on('eu1').operation.startBarrier({ region: 'us' })).operation?.id ?? '';
}

/** Returns the operation on `node` once it has ended or its detail contains `text`. */
async function reached(id: string, text?: string, node = 'eu1'): Promise<LongRunning> {
  let now: LongRunning | undefined;
  await until(async () => {
    now = (await cluster.on(node).operation.getOperation({ id })).operation;
    return now?.state !== State.STATE_RUNNING || (text !== undefined && now.detail.includes(text));
  }, patienceMs);
  return now as LongRunning;
}

async function lagMs(id: string, from: string): Promise<number> {
  const { regionStatus } = await cluster.on(id).topology.getTopology({});
  const lag = regionStatus?.lags.find(({ fromRegion }) => fromRegion === from)?.lag;
  return lag === undefined ? Number.POSITIVE_INFINITY : lag.seconds * 1_000 + lag.nanos / 1e6;
}

test('after the barrier, every replica in the region has the writes that were still on their way', async () => {
  held = holdDeliveries();
  await put('eu1', keyOf('late'));
  expect(await holdersInUs(keyOf('late'))).toEqual([]);
  const { code, out, err } = await kindred('eu2', 'region wait us');
  expect([code, err]).toEqual([0, '']);
  expect(out).toBe(
    'us has every write that was acknowledged before the barrier started; buckets without copies in us: patients\n',
  );
  expect(await holdersInUs(keyOf('late'))).toEqual(us);
  expect(JSON.parse((await kindred('us1', 'region wait us --json')).out)).toMatchObject({
    region: 'us',
    done: true,
    error: null,
    counters: { members_total: 6, members_drained: 6, nodes_total: 2, nodes_synced: 2, restarts: 0 },
  });
});

test('the lag appears in the status, the health and the metrics', async () => {
  const { out } = await kindred('eu1', 'status');
  expect(out).toMatch(/region +nodes up +lag from ap +lag from eu +lag from us +tombstones\n/);
  expect(out).toMatch(/\nus +2 of 2 +- +\d[\dms ]*s +\d/);
  const { nodes } = JSON.parse((await kindred('eu1', 'status --json')).out);
  expect(nodes[4]).toMatchObject({
    id: 'us1',
    region: 'us',
    lags: [{ from: 'eu', lagMs: expect.any(Number) }, {}],
  });
  const { members } = await cluster.on('eu1').diagnostic.getClusterHealth({ nodeIds: ['eu1'] });
  expect(members[0]?.regionStatus).toMatchObject({ region: 'eu', ready: true });
  const metrics = await cluster.node('us1').metrics.text(async () => {});
  expect(metrics).toMatch(/^kindred_region_lag_seconds\{from="eu"\} \d/m);
});

test('lag-from-comparison-end: the lag counts from the start of an exchange', async () => {
  // A repair syncs with the peers in order, so the exchange with eu2 is the one that covers a majority of eu.
  held = cluster.hold(({ $case }, from, to) => $case === 'endComparison' && from === 'us1' && to === 'eu2');
  const { operation } = await cluster.on('us1').operation.startRepair({ bucket: '' });
  await until(async () => (held?.count ?? 0) > 0, patienceMs);
  const startedBeforeMs = performance.now();
  await until(async () => performance.now() - startedBeforeMs > 1_000);
  release();
  await reached(operation?.id ?? '', undefined, 'us1');
  const leastMs = performance.now() - startedBeforeMs;
  expect(await lagMs('us1', 'eu')).toBeGreaterThanOrEqual(leastMs);
});

test('the lag survives a new bucket, and is unproven after a restart', async () => {
  expect(
    (await kindred('eu1', 'bucket create fresh --copies eu=1,us=2 --level local-quorum')).err,
  ).not.toContain('error');
  await until(async () => (await cluster.on('us1').topology.getTopology({})).topology?.epoch === 2);
  expect(await lagMs('us1', 'eu')).toBeLessThan(Number.POSITIVE_INFINITY);
  expect((await kindred('eu1', 'bucket delete fresh --confirm fresh')).code).toBe(0);
  await cluster.stop(['us1']);
  await cluster.start(['us1']);
  await cluster.ready();
  expect(await lagMs('us1', 'eu')).toBe(Number.POSITIVE_INFINITY);
  expect(await cluster.node('us1').metrics.text(async () => {})).toContain(
    'kindred_region_lag_seconds{from="eu"} +Inf',
  );
});

test('barrier-before-hints: the barrier waits for a hint that is the only copy of a write', async () => {
  const key = keyOf('hinted', 'thin');
  const { replicas } = await cluster.on('eu1').topology.locate({ key });
  const keeper = cluster.ids.find(
    (id) => !replicas.some(({ nodeId, home }) => home && nodeId === id),
  ) as string;
  held = holdDeliveries();
  await cluster.cut([keeper]);
  await put(keeper, key, {
    strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ANY },
  });
  await cluster.ready();
  const id = await startBarrier();
  expect((await reached(id, `${keeper} is replaying hints to`)).state).toBe(State.STATE_RUNNING);
  release();
  expect((await reached(id)).state).toBe(State.STATE_DONE);
  expect(await holdersInUs(key)).toEqual(us);
});

test('the barrier starts over if a member restarts, and Ctrl-C cancels it', async () => {
  held = cluster.hold(({ $case }) => $case === 'endComparison');
  const waiting = kindred('eu1', 'region wait us');
  await until(async () => (held?.count ?? 0) > 0, patienceMs);
  process.emit('SIGINT');
  expect(await waiting).toMatchObject({ code: 1, out: '', err: expect.stringContaining('canceled') });

  const id = await startBarrier();
  await reached(id, 'is syncing with');
  // No exchange needs this member, so the barrier doesn't give up on it however long the restart takes.
  await cluster.stop(['ap1']);
  await cluster.start(['ap1']);
  await cluster.ready();
  release();
  expect(await reached(id)).toMatchObject({ state: State.STATE_DONE, counters: { restarts: 1 } });
});

test('the barrier names an unreachable member, and can skip it', async () => {
  held = holdDeliveries();
  await put('eu1', keyOf('skipping'), {
    strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_QUORUM },
  });
  await cluster.stop(['eu3']);
  const [failed, timedOut] = await Promise.all([
    kindred('us1', 'region wait us'),
    kindred('us1', 'region wait us --timeout 1s --json'),
  ]);
  expect(failed.code).toBe(1);
  expect(failed.err).toMatch(
    /us may lack acknowledged writes: eu3 is unreachable from .*\n.*region wait us --without eu3/,
  );
  expect(JSON.parse(timedOut.out)).toMatchObject({
    done: false,
    error: expect.stringMatching(/^timed out: /),
  });
  const skipping = await kindred('us1', 'region wait us --without eu3');
  expect(skipping.out).toContain('every write at a quorum level');
  expect(await holdersInUs(keyOf('skipping'))).toEqual(us);

  await cluster.stop(['eu2']);
  const endpoint = `--endpoint ${cluster.addressOf('us1')}`;
  const { err } = await kindred('us1', `region wait us --without eu3 ${endpoint}`);
  expect(err).toMatch(/eu2 is unreachable from .*, and can't be skipped/);
  expect(err).toContain('what to do: bring back eu2 and retry, or fail over');
  expect(err).toContain(`kindred status ${endpoint}`);
  expect(err).not.toContain('--without');
  await cluster.start(['eu2', 'eu3']);
  await cluster.ready();
});

test.each([
  ['region wait mars', 'unknown region "mars"; the regions are ap, eu, us'],
  ['region wait us --without e9', '--without: "e9" is not a member'],
  [
    'region wait us --without eu1 --without eu2',
    "skipping eu1, eu2 would skip a majority of one region's replicas",
  ],
  ['region wait us --timeout 5', 'must be a number with a unit'],
])('"%s" is rejected', async (line, problem) => {
  const { code, err } = await kindred('eu1', line);
  expect(code).not.toBe(0);
  expect(err.replace(/\s+/g, ' ')).toContain(problem);
});

test('barrier-during-copy: the barrier waits while the region is gaining a bucket', async () => {
  const key = keyOf('record', 'patients');
  await put('eu1', key);
  held = cluster.hold(({ $case }) => $case === 'readRange');
  const plan = await kindred('eu1', 'cluster plan --copies patients:eu=3,us=2 --level local-quorum');
  expect((await kindred('eu1', `cluster apply ${/^plan (\w+)/.exec(plan.out)?.[1]}`)).code).toBe(0);
  await until(async () => (held?.count ?? 0) > 0, patienceMs);
  const id = await startBarrier();
  expect((await reached(id, 'waiting for the membership change')).state).toBe(State.STATE_RUNNING);
  release();
  expect((await reached(id)).state).toBe(State.STATE_DONE);
  expect(await holdersInUs(key)).toEqual(us);
});

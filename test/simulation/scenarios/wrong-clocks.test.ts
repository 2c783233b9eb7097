// @module-tag slow

/** The cluster's time when no majority is at hand, and the cases in which a wrong clock still decides. */

import { expect, test } from 'vitest';
import { newToken } from '../../../src/cli/new-token.ts';
import {
  ballotBound,
  restoredBallotBound,
  revisionFloor,
} from '../../../src/core/linearizable/revision-floor.ts';
import { BlindWrite, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { advanceRevisions } from '../../../src/reconfiguration/core/change-bucket.ts';
import { clusterId } from '../world/node-config.ts';
import { OpenWatch } from './harness/open-watch.ts';
import { at, collect, ifAbsent, increment, keyOf, names, ttl } from './harness/requests.ts';
import { routedCluster } from './harness/routed-cluster.ts';
import { locks, shortGrace } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const hourMicros = 3_600_000_000;
const doubt = 'no majority of the clocks';
const inDoubt = { message: expect.stringContaining(doubt) };
const buckets = [{ name: 'default' }, locks];
let cluster: SimulatedCluster;

/** Sets the nodes' clocks forward, and waits for a heartbeat. */
function jump(byMicros: number, ...ids: readonly string[]): Promise<void> {
  for (const id of ids) cluster.node(id).process.clock.jump(byMicros);
  return cluster.advance(1_000);
}

function nowSeconds(): number {
  return Math.floor(cluster.node('n1').process.clock.wallMicros() / 1e6);
}

async function count(via: string): Promise<number> {
  const responses = await collect(cluster.node(via).keyValue.scan({ range: { bucket: 'default' } }));
  return responses.flatMap(({ rows }) => rows).length;
}

test.each([hourMicros, -hourMicros])(
  'a node whose clock jumps by %d µs while another is down keeps the time of the majority',
  async (byMicros) => {
    cluster = await SimulatedCluster.start();
    await cluster.stop('n3');
    await jump(byMicros, 'n2');
    await cluster.put('n2', 'k', 'v', ttl(10));
    expect([await cluster.get('n1', 'k'), await cluster.get('n2', 'k')]).toEqual([['v'], ['v']]);
    expect(await count('n2')).toBe(1);
    await cluster.advance(10_100);
    expect([await cluster.get('n1', 'k'), await cluster.get('n2', 'k')]).toEqual([[], []]);
  },
);

test('the alarms say which clock is ahead', async () => {
  cluster = await SimulatedCluster.start();
  await jump(hourMicros, 'n3');
  expect(cluster.node('n1').alarms).toMatch(/the clock of n3 is \d+ ms ahead of this node's/);
  expect(cluster.node('n3').alarms).toMatch(/the clock of n1 is \d+ ms behind this node's/);
});

test('a node that is cut off keeps the time of the majority', async () => {
  cluster = await SimulatedCluster.start();
  await jump(hourMicros, 'n3');
  await cluster.put('n1', 'k', 'v', { ...ttl(600), ...at('all') });
  await cluster.cut('n3');
  expect(await cluster.get('n3', 'k', at('one'))).toEqual(['v']);
});

test('values expire on a node that is cut off after its wall clock has stopped', async () => {
  cluster = await SimulatedCluster.start();
  await cluster.put('n1', 'k', 'v', { ...ttl(30), ...at('all') });
  await cluster.cut('n3');
  cluster.node('n3').process.clock.stall();
  await cluster.advance(31_000);
  expect(await cluster.get('n3', 'k', at('one'))).toEqual([]);
});

test('a node that starts with a wrong clock and reaches only one peer rejects what depends on the time', async () => {
  cluster = await SimulatedCluster.start({ buckets });
  await cluster.put('n1', 'session', 'v', { ...ttl(600), ...at('all') });
  await cluster.stop('n2', 'n3');
  await jump(hourMicros, 'n2');
  await cluster.start('n2');
  await expect(cluster.get('n2', 'session')).rejects.toMatchObject(inDoubt);
  await expect(count('n2')).rejects.toMatchObject(inDoubt);
  await expect(cluster.put('n2', 'other', 'v', ttl(600))).rejects.toMatchObject({
    ...inDoubt,
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  });
  expect(cluster.node('n2').alarms).toContain(doubt);
  await cluster.advance(2_000);
  expect(cluster.node('n2').server.readiness('strict')).toMatchObject({ reason: inDoubt.message });
  expect(cluster.node('n2').server.readiness('synced').kind).toBe('ready');
  await cluster.put('n2', 'lasting', 'v');
  expect([await cluster.get('n2', 'lasting'), await cluster.get('n1', 'session')]).toEqual([['v'], ['v']]);

  await cluster.put('n2', 'locks:job', 'ann', { ...ttl(10), ...ifAbsent });
  await cluster.advance(4_000);
  await cluster.start('n3');
  expect(await cluster.get('n2', 'session')).toEqual(['v']);
  expect(await cluster.get('n2', 'locks:job')).toEqual(['ann']);
  expect(cluster.node('n2').alarms).not.toContain(doubt);
});

test.each([
  ['while it ran', false],
  ['when it started', true],
])(
  'a clock that was ahead %s leaves no trace in the timestamps after a restart',
  async (_, restartsAhead) => {
    cluster = await SimulatedCluster.start();
    await jump(hourMicros, 'n3');
    if (restartsAhead) {
      await cluster.stop('n3');
      await cluster.start('n3');
    }
    await cluster.advance(3_000);
    await jump(-hourMicros, 'n3');
    await cluster.stop('n3');
    await cluster.start('n3');
    await cluster.put('n3', 'k', 'v');
    const { versions } = await cluster.node('n3').keyValue.get({ key: keyOf('k') });
    expect(Math.abs((versions[0]?.writtenAt?.seconds ?? 0) - nowSeconds())).toBeLessThan(2);
    expect(cluster.node('n3').alarms).toBe('');
  },
);

test('a node that reaches only a slow peer rejects the writes that depend on whether a value has expired', async () => {
  cluster = await SimulatedCluster.start();
  const { keyValue } = cluster.node('n1');
  const add = (key: string, lifetime = {}) =>
    keyValue.update({ key: keyOf(key), changes: increment(), ...lifetime });
  await add('visits', { ttl: { seconds: 1 } });
  await cluster.put('n1', 'once', 'v', ttl(1));
  await jump(-hourMicros, 'n3');
  await cluster.stop('n1', 'n2');
  await cluster.start('n1');
  await expect(add('visits')).rejects.toMatchObject(inDoubt);
  const ifNew = { causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_REJECT } } as const;
  const keeping = { expiry: { $case: 'keepExpiry', value: true } } as const;
  for (const request of [ifNew, keeping])
    await expect(cluster.put('n1', 'once', 'w', request)).rejects.toMatchObject(inDoubt);
  await add('lasting');
  await cluster.put('n1', 'once', 'w');
});

test.each([hourMicros, -hourMicros])(
  'a range deletion that resumes from its start time deletes exactly the older values, although a clock is off by %d µs',
  async (byMicros) => {
    cluster = await SimulatedCluster.start();
    await jump(byMicros, 'n3');
    await cluster.put('n1', 'older', 'v');
    await cluster.advance(1_000);
    const { operations } = cluster.node('n3');
    const request = { range: { bucket: 'default' }, wholeBucket: true };
    const { operation } = await operations.startDelete({ ...request, dryRun: true });
    await cluster.advance(1_000);
    await cluster.put('n1', 'newer', 'v');
    await operations.startDelete({ ...request, writtenBefore: operation?.startedAt });
    await cluster.advance(3_000);
    expect([await cluster.get('n1', 'older'), await cluster.get('n1', 'newer')]).toEqual([[], ['v']]);
  },
);

test.each([hourMicros, -hourMicros])(
  'a token expires on time on a node whose clock is off by %d µs',
  async (byMicros) => {
    cluster = await SimulatedCluster.start();
    await jump(byMicros, 'n3');
    const { id, text, hash } = newToken();
    const expireTime = { seconds: nowSeconds() + 10 };
    await cluster.node('n3').access.changeAccess({
      changes: [
        { change: { $case: 'identity', value: { name: 'ann', roles: ['admin'] } } },
        { change: { $case: 'token', value: { id, identity: 'ann', hash, expireTime } } },
      ],
    });
    const { tokens } = await cluster.node('n3').access.getAccess({});
    expect(Math.abs((tokens[0]?.createTime?.seconds ?? 0) - nowSeconds())).toBeLessThan(2);
    const { parts } = cluster.node('n1').server;
    await cluster.wait(
      parts.reconfiguration.administration.changeAccess([{ kind: 'mode', mode: 'enforce' }], () => true),
    );
    const shown = { authorization: `Bearer ${text}`, certificate: undefined, address: '10.0.0.1' };
    const rights = cluster.node('n3').server.parts.access.control.rightsOf(shown);
    expect(rights.objection()).toBeUndefined();
    await cluster.advance(11_000);
    expect(rights.objection()?.kind).toBe('unauthenticated');
  },
);

test.each([48 * hourMicros, -48 * hourMicros])(
  'a node whose clock is off by %d µs raises revisions as far as the other nodes would',
  async (byMicros) => {
    cluster = await SimulatedCluster.start({ buckets });
    await jump(365 * 24 * hourMicros, ...cluster.ids);
    await jump(byMicros, 'n3');
    const { admin, server } = cluster.node('n3');
    const lead = (bound: typeof ballotBound) =>
      (server.parts.layout.map.roundsFrom ?? 0) - bound(0, nowSeconds() * 1e6);
    await admin.advanceRevisions({ bucket: 'locks', minRevision: 1 });
    expect(Math.abs(lead(restoredBallotBound))).toBeLessThan(2);
    await jump(30 * 24 * hourMicros, ...cluster.ids);
    await admin.deleteBucket({ name: 'locks' });
    expect(Math.abs(lead(ballotBound))).toBeLessThan(2);
  },
);

test('revisions continue above those of a lost cluster that deleted buckets after its backup', async () => {
  const temporary = ['a', 'b', 'c'].map((name) => ({ ...locks, name }));
  const recentRevision = () =>
    cluster.node('n1').server.parts.reconfiguration.administration.recentRevision();
  cluster = await SimulatedCluster.start({ buckets: [...buckets, ...temporary] });
  await jump(365 * 24 * hourMicros, ...cluster.ids);
  const backedUp = recentRevision();
  for (const { name } of temporary) await cluster.node('n1').admin.deleteBucket({ name });
  const { map } = cluster.node('n1').server.parts.layout;
  const restored = advanceRevisions({ ...map, roundsFrom: 0 }, backedUp, nowSeconds() * 1e6);
  const roundsFrom = restored.kind === 'changed' ? restored.map.roundsFrom : 0;
  expect(revisionFloor(roundsFrom)).toBeGreaterThan(recentRevision());
});

test('a node that started with a wrong clock reports when it really started', async () => {
  cluster = await SimulatedCluster.start();
  await cluster.stop('n3');
  await jump(hourMicros, 'n3');
  const startedSeconds = nowSeconds();
  await cluster.start('n3');
  await cluster.advance(20_000);
  const { topology } = await cluster.node('n3').topology.getTopology({});
  const errors = topology?.nodes.map(({ upSince }) => Math.abs((upSince?.seconds ?? 0) - startedSeconds));
  expect(errors?.map((seconds) => seconds < 5)).toEqual([true, true, true]);
});

test('a leader that reaches only a slow peer does not move the expiry of a value into the past', async () => {
  cluster = await SimulatedCluster.start({ buckets });
  const key = keyOf('locks:visits');
  const { keyValue } = cluster.node('n1');
  await keyValue.update({ key, changes: increment(), ttl: { seconds: 86_400 } });
  const endSeconds = nowSeconds() + 86_400;
  await jump(-48 * hourMicros, 'n3');
  await cluster.stop('n1', 'n2');
  await cluster.start('n1');
  for (let round = 0; round < 8; round++) {
    await cluster.advance(5_000);
    await cluster.eventually(() => keyValue.update({ key, changes: increment() }));
  }
  await cluster.start('n2');
  const { versions } = await cluster.eventually(() => keyValue.get({ key }));
  expect(Math.abs((versions[0]?.expireTime?.seconds ?? 0) - endSeconds)).toBeLessThan(5);
});

test('TTLs work again a heartbeat after all clocks were corrected', async () => {
  cluster = await SimulatedCluster.start();
  await jump(-hourMicros, ...cluster.ids);
  await jump(hourMicros, ...cluster.ids);
  const expireTime = { seconds: nowSeconds() + 10 };
  await cluster.put('n1', 'k', 'v', { expiry: { $case: 'expireTime', value: expireTime } });
  expect(await cluster.get('n2', 'k')).toEqual(['v']);
  await cluster.advance(10_100);
  expect(await cluster.get('n2', 'k')).toEqual([]);
});

test('exception: a majority of wrong clocks decides when values expire', async () => {
  cluster = await SimulatedCluster.start();
  await cluster.put('n1', 'k', 'v', ttl(600));
  await jump(hourMicros, 'n2', 'n3');
  expect(await cluster.get('n1', 'k')).toEqual([]);
});

test('two machines whose clocks are far apart both reject what depends on the time', async () => {
  cluster = await SimulatedCluster.start({ nodes: 2, replication: 2 });
  const add = (via: string) =>
    cluster.node(via).keyValue.update({ key: keyOf('visits'), changes: increment(), ttl: { seconds: 600 } });
  await cluster.put('n1', 'k', 'v', ttl(600));
  await add('n1');
  await jump(hourMicros, 'n2');
  for (const via of cluster.ids) {
    await expect(cluster.get(via, 'k')).rejects.toMatchObject(inDoubt);
    await expect(add(via)).rejects.toMatchObject(inDoubt);
    await cluster.put(via, 'lasting', 'v');
  }
  await jump(-hourMicros, 'n2');
  expect([await cluster.get('n2', 'k'), await cluster.get('n2', 'visits')]).toEqual([['v'], ['1']]);
});

test.each([0, hourMicros, -hourMicros])(
  'one of two machines keeps serving TTLs after the other has gone down with its clock off by %d µs',
  async (byMicros) => {
    cluster = await SimulatedCluster.start({ nodes: 2, replication: 2 });
    await jump(byMicros, 'n2');
    await cluster.kill('n2');
    await cluster.put('n1', 'k', 'v', { ...ttl(60), ...at('one') });
    await cluster.restart('n1');
    expect(await cluster.get('n1', 'k', at('one'))).toEqual(['v']);
    await cluster.advance(60_000);
    expect(await cluster.get('n1', 'k', at('one'))).toEqual([]);
  },
);

test('a node that has booted alone with its clock ahead keeps no trace of it', async () => {
  cluster = await SimulatedCluster.start({
    buckets: [{ name: 'default' }, { name: 'single', replication: 1 }],
  });
  const keys = names(12, 'single:k');
  const owners = await Promise.all(keys.map((key) => cluster.replicas(key)));
  const value = keyOf(keys[owners.flat().indexOf('n3')] as string);
  await cluster.stop(...cluster.ids);
  await jump(hourMicros, 'n3');
  await cluster.start('n3');
  const watch = OpenWatch.synced(cluster.node('n3'), { target: { $case: 'key', value } });
  await (await watch).close();
  await cluster.advance(5_000);
  await cluster.stop('n3');
  await jump(-hourMicros, 'n3');
  await cluster.start(...cluster.ids);
  await cluster.put('n3', 'k', 'v');
  const { versions } = await cluster.node('n3').keyValue.get({ key: keyOf('k') });
  expect(Math.abs((versions[0]?.writtenAt?.seconds ?? 0) - nowSeconds())).toBeLessThan(2);
});

/** Pauses the machine n3 with both of its clocks, briefly enough for its connections to last. Its wall clock stays behind. */
async function pause(): Promise<void> {
  const { process } = cluster.node('n3');
  process.setFrozen(true);
  await cluster.advance(3_000);
  process.setFrozen(false);
}

/** The heartbeats are too rare to reveal a pause in time. */
const rareHeartbeats = {
  heartbeat: { interval_ms: 10_000 },
  failure_detector: { acceptable_pause_ms: 20_000 },
};

test('a paused node learns the time from the responses to a quorum read', async () => {
  cluster = await SimulatedCluster.start({ settings: rareHeartbeats });
  // The other replicas would replace a plain value with a tombstone as soon as it expires.
  await cluster.node('n1').keyValue.update({ key: keyOf('k'), changes: increment(), ttl: { seconds: 2 } });
  await cluster.inSync('k');
  await pause();
  expect(await cluster.get('n3', 'k')).toEqual([]);
});

test('a paused node does not count a TTL from the time at which it stopped', async () => {
  cluster = await SimulatedCluster.start({ settings: rareHeartbeats });
  await pause();
  await expect(cluster.put('n3', 'k', 'v', ttl(2))).rejects.toMatchObject({
    ...inDoubt,
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  });
  await cluster.put('n3', 'k', 'v', ttl(2));
  expect(await cluster.get('n1', 'k')).toEqual(['v']);
});

test('a paused node learns the time from the heartbeats of one peer while the other is down', async () => {
  cluster = await SimulatedCluster.start();
  await cluster.put('n1', 'k', 'v', { ...ttl(10), ...at('all') });
  const endMs = cluster.nowMs + 10_000;
  await cluster.kill('n2');
  await pause();
  await cluster.advance(endMs + 200 - cluster.nowMs);
  expect(await cluster.get('n3', 'k', at('one'))).toEqual([]);
});

test('every shard measures enough machines to overrule its own clock, however uneven they are', async () => {
  const members = Object.entries({ a: 6, b: 6, c: 2 }).map(([id, shards]) => ({ id, host: id, shards }));
  const settings = {
    cluster: { id: clusterId, partitions: 32 },
    failure_detector: { watched_max: 4 },
    members,
  };
  cluster = routedCluster({ nodes: 0, settings });
  for (const { id, shards } of members)
    for (const shard of names(shards, `${id}-`)) cluster.addMachine(shard);
  await cluster.start(...cluster.ids);
  await cluster.put('c-0', 'k', 'v', ttl(600));
  await jump(hourMicros, ...names(6, 'a-'));
  for (const via of cluster.ids) expect(await cluster.get(via, 'k'), via).toEqual(['v']);
});

test('exception: a node that has been alone since it started uses its own clock', async () => {
  cluster = await SimulatedCluster.start();
  await cluster.put('n1', 'k', 'v', { ...ttl(600), ...at('all') });
  await cluster.stop(...cluster.ids);
  await jump(hourMicros, 'n1');
  await cluster.start('n1');
  expect(await cluster.get('n1', 'k', at('one'))).toEqual([]);
});

test('exception: a machine whose clocks were paused is behind until its next heartbeat', async () => {
  cluster = await SimulatedCluster.start();
  await cluster.put('n1', 'k', 'v', { ...ttl(30), ...at('all') });
  await cluster.cut('n3');
  const { clock } = cluster.node('n3').process;
  clock.freeze();
  await cluster.advance(30_000);
  clock.thaw();
  expect(await cluster.get('n3', 'k', at('one'))).toEqual(['v']);
  await cluster.heal();
  expect(await cluster.get('n3', 'k', at('one'))).toEqual([]);
});

test('a value lasts for its TTL although the timestamps have stayed ahead', async () => {
  cluster = await SimulatedCluster.start({ settings: shortGrace });
  await jump(hourMicros, ...cluster.ids);
  await cluster.put('n1', 'early', 'v');
  await jump(-hourMicros, ...cluster.ids);
  await cluster.put('n1', 'k', 'v', ttl(600));
  await cluster.advance(45_000);
  expect(await cluster.get('n2', 'k')).toEqual(['v']);
});

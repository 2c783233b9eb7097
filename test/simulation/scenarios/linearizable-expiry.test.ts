/** An expired linearizable value stays expired, and a live one stays alive, whichever replica leads. */

import { expect, test } from 'vitest';
import { backupRequest } from '../../../src/backup/cluster-facts.ts';
import { decodeLinearizableRecord } from '../../../src/core/linearizable/linearizable-record-codec.ts';
import { collect, keyOf, names, ttl } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const keys = names(16, 'locks:k');
const leader = 'n1';
const follower = 'n2';

async function startWithKeys(seconds: number): Promise<{ cluster: SimulatedCluster; endMs: number }> {
  const cluster = await SimulatedCluster.start({ buckets: [{ name: 'default' }, locks] });
  await Promise.all(keys.map((key) => cluster.put(follower, key, 'v', ttl(seconds))));
  await expectLeader(cluster, leader);
  return { cluster, endMs: cluster.nowMs + seconds * 1_000 };
}

async function expectLeader(cluster: SimulatedCluster, id: string): Promise<void> {
  for (const key of keys) {
    const { replicas } = await cluster.node(follower).topology.locate({ key: keyOf(key) });
    expect(replicas[0]?.nodeId).toBe(id);
  }
}

async function liveCount(cluster: SimulatedCluster): Promise<number> {
  return (await Promise.all(keys.map((key) => cluster.get(follower, key)))).flat().length;
}

function storedValues(cluster: SimulatedCluster) {
  return keys.flatMap(
    (key) => decodeLinearizableRecord(cluster.node(follower).stored(key) as Uint8Array).value ?? [],
  );
}

async function pauseLeader(cluster: SimulatedCluster): Promise<void> {
  await cluster.stop(leader);
  await cluster.advance(10_000);
  await cluster.start(leader);
}

test.for([
  ['was down', pauseLeader],
  [
    'is new',
    async (cluster: SimulatedCluster) => {
      await cluster.advance(10_000);
      await cluster.change(follower, { replace: [{ oldId: leader, newId: 'n0' }] });
      await expectLeader(cluster, 'n0');
    },
  ],
] as const)('values expire on time under a leader that %s', async ([, disturb]) => {
  const { cluster, endMs } = await startWithKeys(90);
  await disturb(cluster);
  await cluster.advance(endMs - 1_000 - cluster.nowMs);
  expect(await liveCount(cluster)).toBe(keys.length);
  await cluster.advance(1_100);
  expect(await liveCount(cluster)).toBe(0);
});

test.for(['stop', 'kill', 'powerOff', 'suspend'] as const)(
  'values expire on time after two rounds of %s, one node at a time',
  async (fault) => {
    const { cluster, endMs } = await startWithKeys(180);
    await cluster.advance(3_000);
    for (const { id, process } of [...cluster.nodes, ...cluster.nodes]) {
      if (fault === 'suspend') process.suspend();
      else await cluster[fault](id);
      await cluster.advance(10_000);
      if (fault === 'suspend') process.resume();
      else await cluster.start(id);
      await cluster.advance(3_000);
    }
    await cluster.advance(endMs - 1_000 - cluster.nowMs);
    expect(await liveCount(cluster)).toBe(keys.length);
    await cluster.advance(1_300);
    expect(await liveCount(cluster)).toBe(0);
  },
);

test("a leader's downtime doesn't shorten the lives of later values", async () => {
  const { cluster } = await startWithKeys(1);
  await cluster.advance(3_000);
  await pauseLeader(cluster);
  await cluster.advance(5_000);
  for (const key of keys) await cluster.put(follower, key, 'w', ttl(15));
  await expectLeader(cluster, leader);
  await cluster.advance(14_000);
  for (const key of keys) expect(await cluster.get(leader, key)).toEqual(['w']);
});

test('scans and backups have the values that are alive by their age, although the clocks say otherwise', async () => {
  const { cluster } = await startWithKeys(60);
  for (const { process } of cluster.nodes) process.clock.jump(600e6);
  await cluster.advance(10_000);
  const { keyValue, exports, process } = cluster.node(follower);
  const scanned = async () =>
    (await collect(keyValue.scan({ range: { bucket: 'locks' } }))).flatMap(({ rows }) => rows);
  expect(await scanned()).toHaveLength(keys.length);
  const records = (await collect(exports.export(backupRequest('locks', {})))).flatMap(
    ({ records }) => records,
  );
  const leftSeconds = records.map(
    ({ versions }) => (versions[0]?.version?.expireTime?.seconds ?? 0) - process.clock.wallMicros() / 1e6,
  );
  expect(leftSeconds).toEqual(keys.map(() => expect.closeTo(50, -1)));
  await cluster.advance(51_000);
  expect(await scanned()).toEqual([]);
});

test("a put that keeps the expiry doesn't add the leader's downtime to it", async () => {
  const { cluster, endMs } = await startWithKeys(30);
  await pauseLeader(cluster);
  for (const key of keys)
    await cluster.put(leader, key, 'w', { expiry: { $case: 'keepExpiry', value: true } });
  await cluster.advance(endMs + 300 - cluster.nowMs);
  expect(await liveCount(cluster)).toBe(0);
});

test('values that no client reads are deleted when they are due, even while their leader is down', async () => {
  const { cluster } = await startWithKeys(10);
  await cluster.kill(leader);
  await cluster.advance(20_000);
  expect(storedValues(cluster)).toEqual([]);
});

// The lifetimes end at different points of the five-second cycle of retries.
test.for([30, 32, 34])(
  'unread values with a TTL of %d s are deleted on time after their leader was down',
  async (seconds) => {
    const { cluster, endMs } = await startWithKeys(seconds);
    await pauseLeader(cluster);
    await cluster.advance(endMs + 2_000 - cluster.nowMs);
    expect(storedValues(cluster)).toEqual([]);
  },
);

test('after downtime, the replicas ask nothing about a value until one has held it for its TTL', async () => {
  const { cluster } = await startWithKeys(60);
  const ids = cluster.nodes.map(({ id }) => id);
  for (const id of ids) await cluster.stop(id);
  await cluster.advance(90_000);
  await Promise.all(ids.map((id) => cluster.start(id)));
  await cluster.advance(10_000);
  const asked: string[] = [];
  cluster.hold(({ call }) => {
    if (call.$case === 'askOwner' || call.$case === 'leadKey') asked.push(call.$case);
    return false;
  });
  await cluster.advance(30_000);
  expect(asked).toEqual([]);

  await cluster.advance(30_000);
  expect(asked).not.toEqual([]);
  expect(storedValues(cluster)).toEqual([]);
});

test('no value is deleted early when all clocks jump ahead', async () => {
  const { cluster } = await startWithKeys(30);
  for (const { process } of cluster.nodes) process.clock.jump(600e6);
  await cluster.advance(25_000);
  expect(await liveCount(cluster)).toBe(keys.length);
});

/** Each story leaves only replicas that have received the values late. */
const copies: Record<string, (cluster: SimulatedCluster) => Promise<void>> = {
  async 'a move to new nodes'(cluster) {
    const replace = ['n1', 'n2', 'n3'].map((oldId, at) => ({ oldId, newId: `m${at}` }));
    await cluster.change(follower, { replace });
  },
  async 'a replacement of each disk'(cluster) {
    for (const { id } of cluster.nodes) {
      await cluster.wipe(id);
      await cluster.start(id);
      await cluster.until(() => cluster.nodes.every(({ alarms }) => alarms === ''));
    }
    await cluster.advance(3_000);
    for (const { id } of cluster.nodes) await cluster.restart(id);
  },
};

test.for(Object.entries(copies))('values expire on time after %s', { tags: 'slow' }, async ([, copy]) => {
  const { cluster, endMs } = await startWithKeys(120);
  await cluster.advance(20_000);
  await copy(cluster);
  const via = cluster.running.at(-1)?.id ?? '';
  const values = async () => (await Promise.all(keys.map((key) => cluster.get(via, key)))).flat();
  await cluster.advance(endMs - 1_000 - cluster.nowMs);
  expect(await values()).toHaveLength(keys.length);
  await cluster.advance(1_500);
  expect(await values()).toEqual([]);
});

test.for([
  ['the leader', leader],
  ['a follower', 'n3'],
] as const)(
  '%s that missed the writes gets their ages with the repair',
  { tags: 'slow' },
  async ([, late]) => {
    const cluster = await SimulatedCluster.start({ buckets: [{ name: 'default' }, locks] });
    await cluster.put(follower, 'locks:first', 'v');
    await cluster.stop(late);
    for (const key of keys) await cluster.eventually(() => cluster.put(follower, key, 'v', ttl(600)));
    const writtenMs = cluster.nowMs;
    await cluster.advance(30_000);
    await cluster.start(late);
    const { server } = cluster.node(late);
    await cluster.until(() => keys.every((key) => cluster.holders(key).includes(late)));
    for (const key of keys) {
      const recordKey = Buffer.from(key.replace(':', '\0'));
      const ageMs = server.parts.records.ageOfValue(recordKey, cluster.node(late).stored(key) as Uint8Array);
      expect(ageMs).toBeGreaterThan(cluster.nowMs - writtenMs - 500);
    }
  },
);

test('a put that keeps the expiry does not make an expired value permanent', async () => {
  const { cluster } = await startWithKeys(1);
  const [key = '', other = ''] = keys;
  const { keyValue } = cluster.node(follower);
  const keep = { expiry: { $case: 'keepExpiry', value: true } } as const;
  const { context } = await keyValue.get({ key: keyOf(key) });
  await cluster.advance(1_500);
  const update = { ...keep, inheritsExpiry: true, causality: { $case: 'context', value: context } } as const;
  await expect(cluster.put(follower, key, 'w', update)).rejects.toThrow('has changed');
  await expect(cluster.put(follower, key, 'w', keep)).rejects.toThrow('no expiration time to keep');
  const mutations = [{ op: { $case: 'put', value: { key: keyOf(key), value: {}, ...keep } } }] as const;
  await expect(keyValue.transact({ mutations: [...mutations] })).rejects.toThrow(
    'no expiration time to keep',
  );
  expect(await cluster.get(follower, key)).toEqual([]);

  // These writers know that the value is gone.
  await cluster.put(follower, key, 'w', { ...keep, condition: { test: { $case: 'absent', value: true } } });
  await cluster.delete(follower, other);
  for (const each of [other, 'locks:new']) await cluster.put(follower, each, 'w', keep);
  for (const each of [key, other, 'locks:new']) expect(await cluster.get(follower, each)).toEqual(['w']);
});

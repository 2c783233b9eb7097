import { expect, test } from 'vitest';
import { decodeRecord } from '../../src/core/causality/record-codec.ts';
import type { Arrangement } from '../../src/core/cluster-map/cluster-map.ts';
import { nodeId } from '../../src/core/identity.ts';
import type { Bucket } from '../../src/core/layout/bucket.ts';
import { type RegionCopies, replicationOf } from '../../src/core/layout/regions.ts';
import { Origin } from '../../src/gen/kindred/peer/v1/peer.ts';
import type { OperationResult } from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel, Handoff } from '../../src/gen/kindred/v1/types.ts';
import { request } from '../../src/peer-link/peer-request.ts';
import { HintTransfer } from '../../src/repair/hints/hint-transfer.ts';
import { crossesWan, keyOf, RelayingCluster } from '../support/clusters/relaying-cluster.ts';

const {
  CONSISTENCY_LEVEL_ANY: any,
  CONSISTENCY_LEVEL_QUORUM: quorum,
  CONSISTENCY_LEVEL_ALL: all,
  CONSISTENCY_LEVEL_LOCAL_QUORUM: local,
  CONSISTENCY_LEVEL_EACH_QUORUM: each,
} = ConsistencyLevel;
const six = 'e1 e2 e3 u1 u2 u3';
const threeEach = { copies: { eu: 3, us: 3 }, write_level: 'local-quorum' };
const sloppy = { handoff: Handoff.HANDOFF_SLOPPY };

function requestOf(key: string, level: ConsistencyLevel, options: object = {}) {
  return {
    key: { bucket: 'default', key: Buffer.from(key) },
    options: { strength: { $case: 'consistency', value: level }, ...options },
  };
}

function put(cluster: RelayingCluster, id: string, key: string, level: ConsistencyLevel, options?: object) {
  const value = { ...requestOf(key, level, options), value: { data: Buffer.alloc(1024, key) } };
  return cluster.run(id, { $case: 'put', value });
}

function reportOf({ result, status }: OperationResult) {
  if (result?.$case !== 'put') throw new Error(`the put failed: ${status?.message}`);
  return result.value.report;
}

/** Removes the recorded calls, and describes those that crossed the WAN. */
function takeWanCalls({ sent }: RelayingCluster): readonly string[] {
  return sent
    .splice(0)
    .filter(crossesWan)
    .map(({ call, channel }) => `${call.$case} on ${channel}`);
}

/** Writes the key at LOCAL_QUORUM through e1, and returns the relay in `us` and the other two replicas there. */
async function findRelay(cluster: RelayingCluster, key: string): Promise<readonly [string, string, string]> {
  await put(cluster, 'e1', key, local);
  await cluster.until(() => cluster.holders(key).length === 6);
  const relay = cluster.sent.splice(0).find(crossesWan)?.to as string;
  return [relay, ...cluster.replicas(key, 'u').filter((id) => id !== relay)] as [string, string, string];
}

function bytesOn(cluster: RelayingCluster, id: string, key: string): Uint8Array | undefined {
  return cluster.node(id).records.newest(keyOf(key));
}

async function agree(cluster: RelayingCluster, key: string, ids: readonly string[]): Promise<void> {
  const textOn = (id: string): string => Buffer.from(bytesOn(cluster, id, key) ?? []).toString('hex');
  await cluster.until(() => new Set(ids.map(textOn)).size === 1);
}

function withCopies({ members, buckets }: Arrangement, copies: RegionCopies): Arrangement {
  return { members, buckets: buckets.map((bucket) => ({ ...bucket, ...replicationOf(copies) })) };
}

test('each write crosses the WAN once per region, on the data channel only if the level waits for it', async () => {
  const cluster = await RelayingCluster.start(`${six} a1`, { ...threeEach, copies: { eu: 3, us: 3, ap: 1 } });
  const ids = `${six} a1`.split(' ');
  const levels = [
    [local, 'background'],
    [quorum, 'data'],
    [each, 'data'],
    [all, 'data'],
  ] as const;
  for (const [level, channel] of levels) {
    const report = reportOf(await put(cluster, 'e1', 'k', level));
    if (level === all) expect(report).toMatchObject({ acked: 7, synced: 7 });
    await agree(cluster, 'k', ids);
    expect(takeWanCalls(cluster)).toEqual([`relay on ${channel}`, `relay on ${channel}`]);
  }

  const record = decodeRecord(bytesOn(cluster, 'e1', 'k') as Uint8Array);
  const { coordinator, layout, metrics } = cluster.node('e1');
  const importing = coordinator.import({
    bucket: layout.buckets.get('default') as Bucket,
    recordKey: keyOf('imported'),
    record,
    deadlineMs: cluster.env.clock.monotonicMs() + 2_000,
    recordBytesMax: 1 << 20,
    mayGrow: true,
  });
  expect(await cluster.finish(importing)).toBe('merged');
  await cluster.run('e1', { $case: 'delete', value: requestOf('k', local) });
  await cluster.until(() => cluster.holders('imported').length === 7);
  await agree(cluster, 'k', ids);
  expect(decodeRecord(bytesOn(cluster, 'a1', 'k') as Uint8Array).versions[0]?.value).toBeUndefined();
  expect(takeWanCalls(cluster).map((call) => call.split(' ')[0])).toEqual(Array(4).fill('relay'));

  await cluster.elapse(50);
  const text = await metrics.text(async () => {});
  expect(text).toContain('kindred_region_sent_records_total{to="us",kind="write"} 6\n');
  expect(text).toContain('kindred_region_delivery_seconds_count{to="ap"} 6\n');
  const bytes = Number(/kindred_region_sent_bytes_total\{to="us"\} (\d+)/.exec(text)?.[1]);
  expect(Math.floor(bytes / 1024)).toBeOneOf([5, 6]);
});

test('a relayed write keeps its trace', async () => {
  const cluster = await RelayingCluster.start(six, threeEach);
  const [relay, second] = await findRelay(cluster, 'k');
  for (const level of [local, each]) {
    cluster.spans.length = 0;
    await cluster.run('e1', { $case: 'delete', value: requestOf('k', level) }, cluster.spanOf('e1'));
    await cluster.elapse(20);
    const relayed = ` Delete@e1 replica/relay@e1 replica/relay@${relay}`;
    expect(cluster.spans).toContain(`${relayed} fsync@${relay}`);
    expect(cluster.spans).toContain(`${relayed} replica/write@${relay} replica/write@${second}`);
  }
});

test('concurrent counter updates are relayed, and add up in both regions', async () => {
  const cluster = await RelayingCluster.start(six, threeEach);
  const changes = [{ change: { $case: 'count', value: '1' } }];
  const update = (id: string, level: ConsistencyLevel) =>
    cluster.run(id, { $case: 'update', value: { ...requestOf('k', level), changes } });
  const results = await Promise.all(['e1', 'e1', 'e1', 'u1', 'u2'].map((id) => update(id, local)));
  expect(results.map(({ result }) => result?.$case)).toEqual(Array(5).fill('update'));
  await agree(cluster, 'k', six.split(' '));
  expect(new Set(takeWanCalls(cluster))).toEqual(new Set(['relay on background']));
  expect((await update('u3', each)).result).toMatchObject({ value: { value: { count: '6' } } });
});

test("a relay's acknowledgment counts only for the replicas that it names", async () => {
  const cluster = await RelayingCluster.start(six, threeEach);
  const [, ...others] = await findRelay(cluster, 'k');
  for (const id of others) cluster.engines.get(id)?.hold();
  const { status } = await put(cluster, 'e1', 'k', each);
  expect(status?.detail).toMatchObject({ region: 'us', required: 2, answered: 1 });
  expect(reportOf(await put(cluster, 'e1', 'k', quorum))).toMatchObject({ acked: 4, synced: 4 });
});

test('the coordinator bypasses a relay that is slow or cannot reach its region, and the relay keeps hints', async () => {
  const cluster = await RelayingCluster.start(six, threeEach);
  const [relay, second, third] = await findRelay(cluster, 'k');
  cluster.stall(({ from, to, channel }) => from === 'e1' && to === relay && channel === 'data');
  expect(reportOf(await put(cluster, 'e1', 'k', each))?.acked).toBe(5);
  expect(takeWanCalls(cluster)).toEqual(['relay on data', ...Array(3).fill('merge on data')]);

  cluster.stall(() => false);
  for (const id of [second, third]) cluster.node(relay).peers.link(nodeId(id)).close();
  await cluster.elapse(20);
  takeWanCalls(cluster);
  const startedMs = cluster.env.clock.monotonicMs();
  reportOf(await put(cluster, 'e1', 'k', each));
  expect(cluster.env.clock.monotonicMs() - startedMs).toBeLessThan(50);
  expect(takeWanCalls(cluster)).toEqual(['relay on data', 'merge on data', 'merge on data']);
  expect(cluster.hints('k').toSorted()).toEqual([`${relay}>${second}`, `${relay}>${third}`]);
});

test('an import that has bypassed its relay still ends at its deadline', async () => {
  const cluster = await RelayingCluster.start(six, { ...threeEach, write_level: 'each-quorum' });
  await findRelay(cluster, 'k');
  for (const id of ['u1', 'u2', 'u3']) cluster.engines.get(id)?.hold();
  const { coordinator, layout } = cluster.node('e1');
  const deadlineMs = cluster.env.clock.monotonicMs() + 2_000;
  const importing = coordinator.import({
    bucket: layout.buckets.get('default') as Bucket,
    recordKey: keyOf('imported'),
    record: decodeRecord(bytesOn(cluster, 'e1', 'k') as Uint8Array),
    deadlineMs,
    recordBytesMax: 1 << 20,
    mayGrow: true,
  });
  await expect(cluster.finish(importing)).rejects.toMatchObject({ failure: { outcome: 'unknown' } });
  expect(cluster.env.clock.monotonicMs() - deadlineMs).toBeLessThan(50);
});

test('a stalled link delays no local write, holds few of them in memory, and catches up with one copy each', async () => {
  const cluster = await RelayingCluster.start(six, threeEach);
  const keys = Array.from({ length: 40 }, (_, at) => `k${at}`);
  cluster.stall(crossesWan);
  for (const key of keys) {
    const startedMs = cluster.env.clock.monotonicMs();
    reportOf(await put(cluster, 'e1', key, local));
    expect(cluster.env.clock.monotonicMs() - startedMs).toBeLessThan(5);
    // The first writes fill the window of every relay.
    if (key === 'k19') await cluster.elapse(1_100);
  }
  expect(takeWanCalls(cluster)).toHaveLength(20);
  expect(keys.flatMap((key) => cluster.hints(key))).toHaveLength(20);

  await cluster.until(() => !cluster.node('e1').peers.background(nodeId('u1')).connected);
  await cluster.elapse(1_000);
  for (const key of keys) expect(cluster.hints(key)).toEqual([expect.stringMatching(/^e1>u/)]);
  takeWanCalls(cluster);
  cluster.stall(() => false);
  await cluster.until(() => keys.every((key) => cluster.holders(key).length === 6));
  expect(takeWanCalls(cluster)).toEqual(Array(40).fill('merge on background'));
});

test('a relay forwards its merged record, so an old version cannot bypass a tombstone', async () => {
  const cluster = await RelayingCluster.start(six, threeEach);
  const [relay, collector] = await findRelay(cluster, 'k');
  const link = cluster.node('e1').peers.background(nodeId(relay));
  const key = keyOf('k');
  const record = bytesOn(cluster, 'e1', 'k') as Uint8Array;
  await cluster.run('e1', { $case: 'delete', value: requestOf('k', all) });
  const { replica, records } = cluster.node(collector);
  expect(replica.remove(records.place(key), () => true).kind).toBe('removed');

  await cluster.finish(request(link, 'relay', { key, record, sync: true, wanted: 3 }, { timeoutMs: 1_000 }));
  expect(bytesOn(cluster, collector, 'k')).toEqual(bytesOn(cluster, relay, 'k'));

  // A hint that changes nothing is not forwarded at all.
  cluster.sent.length = 0;
  const hint = { key, record, origin: Origin.ORIGIN_HINT, sync: true, receiverMark: 0 };
  expect((await cluster.finish(request(link, 'merge', hint, { timeoutMs: 1_000 }))).kind).toBe('reply');
  expect(cluster.sent).toHaveLength(1);
});

test("a relay forwards a write under the coordinator's map, even if its own has changed", async () => {
  const cluster = await RelayingCluster.start(six, threeEach);
  const [relay, second, third] = await findRelay(cluster, 'k');
  const { records, layout } = cluster.node(relay);
  const queueMerge = records.queueMerge.bind(records);
  records.queueMerge = async (...call) => {
    records.queueMerge = queueMerge;
    const queued = await queueMerge(...call);
    cluster.adopt(layout.map.present, undefined, [relay, second, third]);
    return queued;
  };
  await put(cluster, 'e1', 'k', local);
  await cluster.until(() => cluster.hints('k').length === 2);
  expect(cluster.sent.filter(({ from }) => from === relay).map(({ placedBy }) => placedBy)).toEqual([1, 1]);
  await agree(cluster, 'k', six.split(' '));
});

test('a region that gains copies gets one copy as learners, and its forwarded writes need its own majority', async () => {
  const cluster = await RelayingCluster.start(six, { copies: { eu: 3 } });
  const { present } = cluster.node('e1').layout.map;
  const other = withCopies(present, { eu: 3, us: 3 });
  cluster.adopt(present, { step: 'copy', other });
  await put(cluster, 'e1', 'k', quorum);
  await agree(cluster, 'k', six.split(' '));
  expect(takeWanCalls(cluster)).toEqual(['relay on background']);

  cluster.adopt(present, { step: 'both', other });
  expect(reportOf(await put(cluster, 'u1', 'k', local))?.coordinator).toMatch(/^e/);
  expect(takeWanCalls(cluster)).toEqual(['forwarded on data', 'relay on data']);
  for (const id of ['u2', 'u3']) cluster.engines.get(id)?.hold();
  expect((await put(cluster, 'u1', 'k', local)).result).toBeUndefined();
  reportOf(await put(cluster, 'e1', 'k', local));
});

test('a region without copies forwards, and stores no hints even if every replica is down', async () => {
  const cluster = await RelayingCluster.start('e1 e2 e3 u1 u2', { copies: { eu: 3 } });
  expect(reportOf(await put(cluster, 'u1', 'k', local))?.coordinator).toMatch(/^e/);
  const record = bytesOn(cluster, 'e1', 'k') as Uint8Array;
  await cluster.stop('e3');
  const { coordinator, layout, peers } = cluster.node('u1');
  const bucket = layout.buckets.get('default') as Bucket;
  const deadlineMs = cluster.env.clock.monotonicMs() + 2_000;
  const limits = { deadlineMs, recordBytesMax: 1 << 20, mayGrow: true };
  // The import's write times out, which would leave a hint in a region with copies.
  const importing = coordinator.import({
    bucket,
    recordKey: keyOf('i'),
    record: decodeRecord(record),
    ...limits,
  });
  const releases = ['e1', 'e2'].map((id) => cluster.engines.get(id)?.hold());
  await expect(cluster.finish(importing)).rejects.toMatchObject({ failure: { outcome: 'unknown' } });
  for (const release of releases) release?.();
  const keep = { target: 'e3', key: keyOf('k'), record, targetMark: 0 };
  const kept = await cluster.finish(
    request(peers.link(nodeId('u2')), 'keepHint', keep, { timeoutMs: 1_000 }),
  );
  expect(kept).toEqual({ kind: 'reply', value: { stored: false } });

  await cluster.stop('e2');
  expect((await put(cluster, 'e1', 'k', quorum, sloppy)).result).toBeUndefined();
  await cluster.stop('e1');
  for (const level of [any, quorum])
    expect((await put(cluster, 'u1', 'k', level, sloppy)).result).toBeUndefined();
  for (const id of ['u1', 'u2']) expect(cluster.node(id).store.hints.kept.size).toBe(0);
});

test('hints that count stay in the region of their target, and must be delivered before it loses the bucket', async () => {
  const cluster = await RelayingCluster.start('e1 e2 u1 u2', { copies: { eu: 1, us: 1 } });
  const [eu, us] = [...cluster.replicas('k', 'e'), ...cluster.replicas('k', 'u')] as [string, string];
  const [euSpare, usSpare] = [eu === 'e1' ? 'e2' : 'e1', us === 'u1' ? 'u2' : 'u1'];
  await cluster.stop(us);
  expect(reportOf(await put(cluster, eu, 'k', each, sloppy))).toMatchObject({ acked: 1, hinted: 1 });
  expect(cluster.hints('k')).toContain(`${usSpare}>${us}`);

  await cluster.stop(eu);
  expect((await put(cluster, euSpare, 'k', each, sloppy)).result).toBeUndefined();
  expect(reportOf(await put(cluster, euSpare, 'k', any))?.hinted).toBe(1);
  expect(cluster.hints('k')).toEqual([`${euSpare}>${eu}`, `${usSpare}>${us}`]);

  const spare = cluster.node(usSpare);
  const { hints } = spare.store;
  const how = { policy: 'siblings', receiverMark: 0, madeHere: false, unsent: false, sync: false } as const;
  const record = hints.get(nodeId(us), keyOf('k'))?.record as Uint8Array;
  await cluster.finish(hints.keep(nodeId(us), keyOf('uncounted'), record, { ...how, counted: false }));
  const transfer = new HintTransfer({ ...spare, hints });
  const waitsFor = () => cluster.finish(transfer.waitsFor(new AbortController().signal));
  const { present } = spare.layout.map;
  cluster.adopt(withCopies(present, { eu: 1 }), { step: 'tidy', other: present }, [usSpare]);
  expect(await waitsFor()).toBe(us);
  await cluster.finish(hints.remove(nodeId(us), keyOf('k'), record));
  expect(await waitsFor()).toBeUndefined();
  expect(hints.bytes).toBe(0);
});

test('hints for other regions use at most half of the budget', async () => {
  const cluster = await RelayingCluster.start(
    'e1 e2 e3 u1',
    { copies: { eu: 3, us: 1 } },
    { hints: { bytes_max: 20_000 } },
  );
  const { hints } = cluster.node('e1').store;
  await cluster.stop('u1');
  for (let at = 0; at < 20; at++) reportOf(await put(cluster, 'e1', `k${at}`, local));
  expect(hints.bytes).toBeGreaterThan(8_000);
  expect(hints.bytes).toBeLessThanOrEqual(10_000);
  await cluster.stop('e3');
  await put(cluster, 'e1', 'near', local);
  await cluster.until(() => cluster.hints('near').length > 0);
  expect(cluster.hints('near')).toEqual(['e1>e3']);
});

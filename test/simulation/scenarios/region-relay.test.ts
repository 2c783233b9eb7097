/**
 * A write crosses the WAN once, to a relay in each region. Anti-entropy is off, so only the write path or a hint moves a record.
 *
 * @module-tag slow
 */

import { expect, test } from 'vitest';
import { decodeRecord } from '../../../src/core/causality/record-codec.ts';
import type { Arrangement, ClusterMap } from '../../../src/core/cluster-map/cluster-map.ts';
import { nodeId } from '../../../src/core/identity.ts';
import type { Bucket } from '../../../src/core/layout/bucket.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { type RegionCopies, replicationOf } from '../../../src/core/layout/regions.ts';
import { Origin } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { Handoff } from '../../../src/gen/kindred/v1/types.ts';
import type { Span, Tracer } from '../../../src/observe/tracing/span.ts';
import { request } from '../../../src/peer-link/peer-request.ts';
import { HintTransfer } from '../../../src/repair/hints/hint-transfer.ts';
import { type NodeProgram, thisRelease } from '../world/node-program.ts';
import type { PeerCall } from './harness/peer-traffic.ts';
import { at, increment, keyOf, type Level, names } from './harness/requests.ts';
import { localBucket, noAntiEntropy } from './harness/settings.ts';
import { type ClusterOptions, regionOf, SimulatedCluster } from './harness/simulated-cluster.ts';

const threeEach = { eu: 3, us: 3 };
const sloppy = { handoff: Handoff.HANDOFF_SLOPPY };
const timeout = { timeoutMs: 1_000 };
const unknownOutcome = { failure: { outcome: 'unknown' } };
let cluster: SimulatedCluster;

/** By default, each region has as many nodes as copies. */
async function start(copies: RegionCopies, options?: ClusterOptions): Promise<void> {
  const buckets = [localBucket('default', copies)];
  cluster = await SimulatedCluster.start({ regions: copies, buckets, settings: noAntiEntropy, ...options });
}

const partsOf = (id: string) => cluster.node(id).server.parts;
const recordKey = (key: string) => recordKeyOf('default', Buffer.from(key));
const recordOn = (id: string) => partsOf(id).records.newest(recordKey('k')) as Uint8Array;
const crossesWan = ({ from, to }: PeerCall) => regionOf(from) !== regionOf(to);

async function put(via: string, key: string, level: Level = 'local-quorum', options?: object) {
  return (await cluster.put(via, key, key.padEnd(1_024), at(level, options))).report;
}

/** Returns the calls that have carried a record or a write since the last time. */
function takeWrites(): readonly PeerCall[] {
  const kinds = ['merge', 'relay', 'keepHint', 'forwarded'];
  return cluster.traffic.calls.splice(0).filter(({ call }) => kinds.includes(call.$case));
}

function takeWanWrites(): readonly string[] {
  return takeWrites().flatMap((sent) => (crossesWan(sent) ? `${sent.call.$case} on ${sent.channel}` : []));
}

/** Lists the key's hints on all running nodes, as `holder>target`. */
function hintsFor(key: string): readonly string[] {
  return cluster.running.flatMap(({ id }) => {
    const { hints } = partsOf(id).store;
    return cluster.ids.flatMap((target) =>
      hints.get(nodeId(target), recordKey(key)) ? `${id}>${target}` : [],
    );
  });
}

/** Writes `k` through eu1, and returns its relay in `us` and the other two replicas there. */
async function findRelay(): Promise<[string, string, string]> {
  await put('eu1', 'k');
  await cluster.inSync('k');
  const relay = takeWrites().find(crossesWan)?.to;
  return [relay, ...['us1', 'us2', 'us3'].filter((id) => id !== relay)] as [string, string, string];
}

/** Imports a copy of `k` as `imported`, with a deadline of two seconds. */
function importCopy(via: string): Promise<unknown> {
  const { coordinator, layout } = partsOf(via);
  const importing = coordinator.import({
    bucket: layout.buckets.get('default') as Bucket,
    recordKey: recordKey('imported'),
    record: decodeRecord(recordOn('eu1')),
    deadlineMs: cluster.nowMs + 2_000,
    recordBytesMax: 1 << 20,
    mayGrow: true,
  });
  return cluster.wait(importing);
}

/** Gives the nodes their next map, and keeps them from continuing its membership change. */
function adoptMap(ids: readonly string[], present: Arrangement, change?: ClusterMap['change']): void {
  for (const { layout, reconfiguration, changePart } of ids.map(partsOf)) {
    for (const service of [reconfiguration, changePart]) void service.stop();
    layout.adopt({ ...layout.map, number: layout.version + 1, present, change });
  }
}

function withCopies({ members, buckets }: Arrangement, copies: RegionCopies): Arrangement {
  return { members, buckets: buckets.map((bucket) => ({ ...bucket, ...replicationOf(copies) })) };
}

/** Records each span as the path of `name@node` from its request. */
function pathTracer(node: string, paths: string[]): Tracer {
  const spanAt = (path: string): Span => {
    paths.push(path);
    return {
      recordsKeys: false,
      context: () => ({ traceparent: path, tracestate: '' }),
      child: (name) => spanAt(`${path} ${name}@${node}`),
      rename: () => {},
      set: () => {},
      end: () => {},
    };
  };
  return {
    request: () => spanAt('request'),
    peerCall: (name, { traceparent }) => spanAt(`${traceparent} ${name}@${node}`),
  };
}

test('each write crosses the WAN once per region, on the data channel only if the level waits for it', async () => {
  await start({ ...threeEach, ap: 1 });
  for (const level of ['local-quorum', 'quorum', 'each-quorum', 'all'] as const) {
    const report = await put('eu1', 'k', level);
    if (level === 'all') expect(report).toMatchObject({ acked: 7, synced: 7 });
    await cluster.inSync('k');
    const channel = level === 'local-quorum' ? 'background' : 'data';
    expect(takeWanWrites()).toEqual([`relay on ${channel}`, `relay on ${channel}`]);
  }

  expect(await importCopy('eu1')).toBe('merged');
  await cluster.delete('eu1', 'k');
  await cluster.inSync('k');
  await cluster.until(() => cluster.holders('imported').length === 7);
  expect(decodeRecord(recordOn('ap1')).versions[0]?.value).toBeUndefined();
  expect(takeWanWrites()).toEqual(Array(4).fill(expect.stringMatching(/^relay/)));

  await cluster.advance(50);
  const metrics = await cluster.node('eu1').metrics();
  expect(metrics).toContain('kindred_region_sent_records_total{to="us",kind="write"} 6\n');
  expect(metrics).toContain('kindred_region_delivery_seconds_count{to="ap"} 6\n');
  const bytes = Number(/kindred_region_sent_bytes_total\{to="us"\} (\d+)/.exec(metrics)?.[1]);
  expect(Math.floor(bytes / 1_024)).toBeOneOf([5, 6]);
});

test('a relayed write keeps its trace', async () => {
  const spans: string[] = [];
  const startNode: NodeProgram['startNode'] = (config, overrides) =>
    thisRelease.startNode(config, { ...overrides, tracer: pathTracer(config.node, spans) });
  await start(threeEach, { program: { ...thisRelease, startNode } });
  const [relay, second] = await findRelay();
  for (const level of ['local-quorum', 'each-quorum'] as const) {
    spans.length = 0;
    await cluster.delete('eu1', 'k', at(level));
    await cluster.inSync('k');
    const relayed = `request Delete@eu1 replica/relay@eu1 replica/relay@${relay}`;
    expect(spans).toContain(`${relayed} fsync@${relay}`);
    expect(spans).toContain(`${relayed} replica/write@${relay} replica/write@${second}`);
  }
});

test('concurrent counter updates are relayed, and add up in both regions', async () => {
  await start(threeEach);
  const update = { key: keyOf('k'), changes: increment() };
  await Promise.all(
    cluster.select('eu1', 'eu1', 'eu1', 'us1', 'us2').map(({ keyValue }) => keyValue.update(update)),
  );
  await cluster.inSync('k');
  expect(new Set(takeWanWrites())).toEqual(new Set(['relay on background']));
  const { value } = await cluster.node('us3').keyValue.update({ ...update, ...at('each-quorum') });
  expect(value?.count).toBe('6');
});

test("a relay's acknowledgment counts only for the replicas that it names", async () => {
  await start(threeEach);
  const [, ...others] = await findRelay();
  for (const { disk } of cluster.select(...others)) disk.hold();
  const detail = { region: 'us', required: 2, answered: 1 };
  await expect(put('eu1', 'k', 'each-quorum')).rejects.toMatchObject({ detail });
  expect(await put('eu1', 'k', 'quorum')).toMatchObject({ acked: 4, synced: 4 });
});

test('the coordinator bypasses a relay that is slow or cannot reach its region, and the relay keeps hints', async () => {
  await start(threeEach);
  const [relay, second, third] = await findRelay();
  const slow = cluster.hold(({ from, to, channel }) => from === 'eu1' && to === relay && channel === 'data');
  expect((await put('eu1', 'k', 'each-quorum'))?.acked).toBe(5);
  expect(takeWanWrites()).toEqual(['relay on data', ...Array(3).fill('merge on data')]);

  slow.release();
  for (const id of [second, third]) partsOf(relay).peers.link(nodeId(id)).close();
  await cluster.advance(20);
  takeWrites();
  const startedMs = cluster.nowMs;
  await put('eu1', 'k', 'each-quorum');
  expect(cluster.nowMs - startedMs).toBeLessThan(50);
  expect(takeWanWrites()).toEqual(['relay on data', 'merge on data', 'merge on data']);
  expect(hintsFor('k')).toEqual([`${relay}>${second}`, `${relay}>${third}`]);
});

test('an import that has bypassed its relay still ends at its deadline', async () => {
  await start(threeEach, { buckets: [{ name: 'default', copies: threeEach, write_level: 'each-quorum' }] });
  await findRelay();
  for (const { disk } of cluster.select('us')) disk.hold();
  const startedMs = cluster.nowMs;
  await expect(importCopy('eu1')).rejects.toMatchObject(unknownOutcome);
  expect(cluster.nowMs - startedMs).toBeLessThan(2_050);
});

test('a stalled link delays no local write, holds few of them in memory, and catches up with one copy each', async () => {
  await start(threeEach);
  const keys = names(40);
  cluster.separate(['eu'], ['us']);
  for (const key of keys) {
    const startedMs = cluster.nowMs;
    await put('eu1', key);
    expect(cluster.nowMs - startedMs).toBeLessThan(10);
    // The first writes fill the window of every relay.
    if (key === 'k19') await cluster.advance(1_100);
  }
  expect(takeWanWrites()).toHaveLength(20);
  expect(keys.flatMap(hintsFor)).toHaveLength(20);

  for (const { id } of cluster.select('us'))
    await cluster.until(() => !partsOf('eu1').peers.background(nodeId(id)).connected);
  await cluster.until(() => keys.flatMap(hintsFor).length >= 40);
  for (const key of keys) expect(hintsFor(key)).toEqual([expect.stringMatching(/^eu1>us/)]);
  takeWrites();
  await cluster.heal();
  await cluster.until(() => keys.flatMap(hintsFor).length === 0);
  await cluster.inSync(...keys);
  expect(takeWanWrites()).toEqual(Array(40).fill('merge on background'));
});

test('a relay forwards its merged record, so an old version cannot bypass a tombstone', async () => {
  await start(threeEach);
  const [relay, collector] = await findRelay();
  const link = partsOf('eu1').peers.background(nodeId(relay));
  const old = { key: recordKey('k'), record: recordOn('eu1'), sync: true };
  await cluster.delete('eu1', 'k', at('all'));
  const { replica, records } = partsOf(collector);
  expect(replica.remove(records.place(old.key), () => true).kind).toBe('removed');

  await cluster.wait(request(link, 'relay', { ...old, wanted: 3 }, timeout));
  expect([...recordOn(collector)]).toEqual([...recordOn(relay)]);

  // A hint that changes nothing is not forwarded at all.
  takeWrites();
  const hint = { ...old, origin: Origin.ORIGIN_HINT, receiverMark: 0 };
  expect((await cluster.wait(request(link, 'merge', hint, timeout))).kind).toBe('reply');
  expect(takeWrites()).toHaveLength(1);
});

test("a relay forwards a write under the coordinator's map, even if its own has changed", async () => {
  await start(threeEach);
  const [relay, ...others] = await findRelay();
  const { records, layout } = partsOf(relay);
  const { version } = layout;
  const queueMerge = records.queueMerge.bind(records);
  records.queueMerge = async (...call) => {
    records.queueMerge = queueMerge;
    const queued = await queueMerge(...call);
    adoptMap([relay, ...others], layout.map.present);
    return queued;
  };
  await put('eu1', 'k');
  await cluster.until(() => hintsFor('k').length === 2);
  const forwarded = takeWrites().filter(({ from }) => from === relay);
  expect(forwarded.map(({ mapVersion }) => mapVersion)).toEqual([version, version]);
  await cluster.inSync('k');
});

test('a region that gains copies gets one copy as learners, and its forwarded writes need its own majority', async () => {
  await start({ eu: 3 }, { regions: threeEach });
  const { present } = partsOf('eu1').layout.map;
  const other = withCopies(present, threeEach);
  adoptMap(cluster.ids, present, { step: 'copy', other });
  await put('eu1', 'k', 'quorum');
  await cluster.until(() => cluster.holders('k').length === 6);
  expect(takeWanWrites()).toEqual(['relay on background']);

  adoptMap(cluster.ids, present, { step: 'joint', other });
  expect((await put('us1', 'k'))?.coordinator).toMatch(/^eu/);
  expect(takeWanWrites()).toEqual(['forwarded on data', 'relay on data']);
  for (const { disk } of cluster.select('us2', 'us3')) disk.hold();
  await expect(put('us1', 'k')).rejects.toThrow('DEADLINE_EXCEEDED');
  await put('eu1', 'k');
});

test('a region without copies forwards, and stores no hints even if every replica is down', async () => {
  await start({ eu: 3 }, { regions: { eu: 3, us: 2 } });
  expect((await put('us1', 'k'))?.coordinator).toMatch(/^eu/);
  await cluster.stop('eu3');

  // The import's write times out, which would leave a hint in a region with copies.
  for (const { disk } of cluster.select('eu')) disk.hold();
  await expect(importCopy('us1')).rejects.toMatchObject(unknownOutcome);
  for (const { disk } of cluster.select('eu')) disk.release();
  const hint = { target: 'eu3', key: recordKey('k'), record: recordOn('eu1'), targetMark: 0 };
  const kept = request(partsOf('us1').peers.link(nodeId('us2')), 'keepHint', hint, timeout);
  expect(await cluster.wait(kept)).toEqual({ kind: 'reply', value: { stored: false } });

  await cluster.stop('eu2');
  await expect(put('eu1', 'k', 'quorum', sloppy)).rejects.toThrow('UNAVAILABLE');
  await cluster.stop('eu1');
  for (const level of ['any', 'quorum'] as const)
    await expect(put('us1', 'k', level, sloppy)).rejects.toThrow('UNAVAILABLE');
  for (const id of ['us1', 'us2']) expect(partsOf(id).store.hints.kept.size).toBe(0);
});

test('hints that count stay in the region of their target, and must be delivered before it loses the bucket', async () => {
  await start({ eu: 1, us: 1 }, { regions: { eu: 2, us: 2 } });
  const [eu, us] = (await cluster.replicas('k')) as [string, string];
  const [euSpare, usSpare] = cluster.ids.filter((id) => id !== eu && id !== us) as [string, string];
  await cluster.stop(us);
  expect(await put(eu, 'k', 'each-quorum', sloppy)).toMatchObject({ acked: 1, hinted: 1 });
  expect(hintsFor('k')).toContain(`${usSpare}>${us}`);

  await cluster.stop(eu);
  await expect(put(euSpare, 'k', 'each-quorum', sloppy)).rejects.toThrow('UNAVAILABLE');
  expect((await put(euSpare, 'k', 'any'))?.hinted).toBe(1);
  expect(hintsFor('k')).toEqual([`${euSpare}>${eu}`, `${usSpare}>${us}`]);

  const spare = partsOf(usSpare);
  const { hints } = spare.store;
  const how = { policy: 'siblings', receiverMark: 0, madeHere: false, unsent: false, sync: false } as const;
  const record = hints.get(nodeId(us), recordKey('k'))?.record as Uint8Array;
  await cluster.wait(hints.keep(nodeId(us), recordKey('uncounted'), record, { ...how, counted: false }));
  const transfer = new HintTransfer({ ...spare, hints });
  const waitsFor = () => cluster.wait(transfer.waitsFor(new AbortController().signal));
  const { present } = spare.layout.map;
  adoptMap([usSpare], withCopies(present, { eu: 1 }), { step: 'cleanup', other: present });
  expect(await waitsFor()).toBe(us);
  await cluster.wait(hints.remove(nodeId(us), recordKey('k'), record));
  expect(await waitsFor()).toBeUndefined();
  expect(hints.bytes).toBe(0);
});

test('hints for other regions use at most half of the budget', async () => {
  await start({ eu: 3, us: 1 }, { settings: { ...noAntiEntropy, hints: { bytes_max: 20_000 } } });
  await cluster.stop('us1');
  for (const key of names(20)) await put('eu1', key);
  expect(cluster.node('eu1').gauge('hint_bytes')).toBeGreaterThan(8_000);
  expect(cluster.node('eu1').gauge('hint_bytes')).toBeLessThanOrEqual(10_000);

  await cluster.stop('eu3');
  await put('eu1', 'near');
  await cluster.eventually(() => expect(hintsFor('near')).toEqual(['eu1>eu3']));
});

// @module-tag slow

/** Exports with `whole_transactions`, in the schedules that break simpler protocols. */

import { beforeEach, expect, test } from 'vitest';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../../src/core/layout/token.ts';
import { hash64 } from '../../../src/env/xxhash.ts';
import { AskOwner_Step, AskWitness_Step } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { KeyStep } from '../../../src/gen/kindred/peer/v1/transaction.ts';
import type { DeepPartial, ExportProof, ExportRequest } from '../../../src/gen/kindred/v1/export.ts';
import { exportedValues } from '../../support/exported-values.ts';
import { bank, key, put, remove } from '../../support/transaction-parts.ts';
import type { HeldCalls, PeerCall } from './harness/peer-traffic.ts';
import { at, collect, names, textOf, ttl } from './harness/requests.ts';
import { noAntiEntropy, twoPhaseOnly } from './harness/settings.ts';
import { partitions, SimulatedCluster } from './harness/simulated-cluster.ts';
import type { SimulatedNode } from './harness/simulated-node.ts';

interface Backup {
  readonly values: Record<string, string>;
  readonly proof: ExportProof | undefined;
}

let cluster: SimulatedCluster;
/** The keys of one partition, in scan order. Each page has one key. */
let keys: string[];
let first: string;
let second: string;
/** The replicas of that partition. */
let leader: SimulatedNode;
let follower: SimulatedNode;
let laggard: SimulatedNode;
/** This node isn't one of those replicas, so a test can delay everything that it sends them. */
let exporter: SimulatedNode;

beforeEach(async () => {
  cluster = await SimulatedCluster.start({
    nodes: 4,
    buckets: [bank],
    settings: { ...noAntiEntropy, ...twoPhaseOnly },
  });
  const placeOf = (name: string) =>
    partitionOf(tokenOf(hash64, recordKeyOf(bank.name, Buffer.from(name))), partitions);
  keys = names(200)
    .map((name) => `${name}.`)
    .filter((name) => placeOf(name) === 0)
    .sort();
  const { replicas } = await cluster.anyNode.topology.locate({ key: key(keys[0] as string) });
  [first, second] = keys as [string, string];
  const nodes = replicas.filter(({ home }) => home).map(({ nodeId }) => cluster.node(nodeId));
  [leader, follower, laggard] = nodes as [SimulatedNode, SimulatedNode, SimulatedNode];
  exporter = cluster.nodes.find((node) => !nodes.includes(node)) as SimulatedNode;
  for (const { rarePaths } of cluster.nodes) rarePaths['scan-page-of-one'] = 100;
  await writeBoth('old');
  await cluster.advance(100);
});

async function writeBoth(text: string, more = {}, via = exporter): Promise<void> {
  const { applied } = await via.keyValue.transact({
    mutations: [put(first, text), put(second, text)],
    ...more,
  });
  expect(applied).toBe(true);
}

async function backUp(more: DeepPartial<ExportRequest> = {}): Promise<Backup> {
  const request = { range: { bucket: bank.name }, wholeTransactions: true, ...more };
  const messages = await collect(exporter.exports.export(request));
  return { values: exportedValues(messages), proof: messages.at(-1)?.proof };
}

function provenWith(text: string): Backup {
  return { values: { [first]: text, [second]: text }, proof: { proven: true, reason: '', retryable: false } };
}

function holdPageAfter(name: string): HeldCalls {
  return cluster.hold(({ call }) => call.$case === 'scanPartition' && textOf(call.value.from).includes(name));
}

function holdWitnessStep(step: AskWitness_Step, node?: SimulatedNode): HeldCalls {
  return cluster.hold(
    ({ call, to }) => call.$case === 'askWitness' && call.value.step === step && (node?.id ?? to) === to,
  );
}

/** Keeps the leader's writes of the first key from reaching a replica. */
function holdWrites(node: SimulatedNode): HeldCalls {
  const isWrite = ({ call }: PeerCall): boolean =>
    call.$case === 'askOwner' &&
    call.value.step === AskOwner_Step.STEP_STORE &&
    textOf(call.value.key).endsWith(first);
  return cluster.hold((call) => call.to === node.id && isWrite(call));
}

/** Takes a backup, and runs `work` after it has read the first key and before it reads the second. */
async function backUpAround(
  work: () => Promise<unknown>,
  more?: DeepPartial<ExportRequest>,
): Promise<Backup> {
  const page = holdPageAfter(first);
  const backup = backUp(more);
  await cluster.until(page.hasCaught);
  await work();
  page.release();
  return await backup;
}

/** Makes the exporter prefer the other two replicas whenever a majority is enough. */
async function makeLeaderFarthest(): Promise<void> {
  for (const name of names(5)) {
    const reads = cluster.hold(({ call, to }) => call.$case === 'read' && to === leader.id);
    const read = cluster.get(exporter.id, name, at('all'));
    await cluster.advance(30);
    reads.release();
    await read;
  }
}

/** Lets the follower complete the majority for the first key's lock, and kills it before it reports that lock. */
async function commitThroughFollower(writes: HeldCalls, transaction: Promise<void>): Promise<void> {
  holdWitnessStep(AskWitness_Step.STEP_POLL, follower);
  writes.release();
  await transaction;
  await cluster.advance(50);
  follower.kill();
}

test('a key that a transaction deletes during a backup is corrected to a deletion', async () => {
  const page = holdPageAfter(first);
  const request = { range: { bucket: bank.name }, wholeTransactions: true, includeRecentDeadKeys: true };
  const messages = collect(exporter.exports.export(request));
  await cluster.until(page.hasCaught);
  await exporter.keyValue.transact({ mutations: [remove(first), put(second, 'new')] });
  page.release();
  const corrected = (await messages).flatMap(({ corrections }) => corrections);
  expect(corrected.findLast(({ key }) => textOf(key?.key) === first)?.versions).toMatchObject([
    { version: { body: { $case: 'deleted' } } },
  ]);
  expect(exportedValues(await messages)).toEqual({ [second]: 'new' });
});

test('a plain export holds half of a transaction', async () => {
  const backup = await backUpAround(() => writeBoth('new'), { wholeTransactions: false });
  expect(backup).toEqual({ values: { [first]: 'old', [second]: 'new' }, proof: undefined });
});

test('corrections complete a transaction that commits during the scan', async () => {
  expect(await backUpAround(() => writeBoth('new'))).toEqual(provenWith('new'));
});

test('corrections add and remove keys, but only within the range', async () => {
  const mutations = [remove(first), put('k', 'added'), put('outside', 'added')];
  const range = { bucket: bank.name, prefix: Buffer.from('k') };
  const { values } = await backUpAround(() => exporter.keyValue.transact({ mutations }), { range });
  expect(values).toEqual({ k: 'added', [second]: 'old' });
});

test('a lock that only the leader has reported is committed by a witness that then dies', async () => {
  await makeLeaderFarthest();
  const [writes] = [holdWrites(follower), holdWrites(laggard)];
  const page = holdPageAfter(second);
  await cluster.put(leader.id, `bank:${keys[2]}`, 'last');
  const backup = backUp();
  await cluster.until(page.hasCaught);
  const transaction = writeBoth('new');
  await cluster.advance(20);
  page.release();
  await cluster.advance(100);
  await commitThroughFollower(writes, transaction);
  expect(await backup).toMatchObject(provenWith('new'));
});

test('a transaction that ignores the pause commits between two rereads', async () => {
  holdWitnessStep(AskWitness_Step.STEP_PAUSE);
  const reread = cluster.hold(
    ({ call }) =>
      call.$case === 'leadKey' &&
      textOf(call.value.key).endsWith(second) &&
      KeyStep.decode(call.value.operation).holdsKey,
  );
  const backup = backUpAround(async () => {
    await writeBoth('new');
    await cluster.advance(50);
  });
  await cluster.until(reread.hasCaught);
  await cluster.advance(20);
  await writeBoth('newer', {}, leader);
  reread.release();
  expect(await backup).toEqual(provenWith('newer'));
});

test('a bucket without concurrent transactions is not paused', async () => {
  const pause = holdWitnessStep(AskWitness_Step.STEP_PAUSE);
  expect(await backUp()).toEqual(provenWith('old'));
  expect(pause.hasCaught()).toBe(false);
});

test('a lock that reached only the leader before the mark is committed by a witness that then dies', async () => {
  await makeLeaderFarthest();
  const [writes] = [holdWrites(follower), holdWrites(laggard)];
  const transaction = writeBoth('new');
  await cluster.advance(20);
  const backup = backUp();
  await cluster.advance(100);
  await commitThroughFollower(writes, transaction);
  expect(await backup).toEqual(provenWith('new'));
});

test('locks are still queued for the disks at the mark', async () => {
  const disks = [leader, follower, laggard].map(({ disk }) => disk);
  for (const disk of disks) disk.hold();
  const transaction = writeBoth('new');
  await cluster.advance(20);
  const backup = backUpAround(() => transaction);
  await cluster.advance(50);
  for (const disk of disks) disk.release();
  expect(await backup).toEqual(provenWith('new'));
});

test.each([
  [1, { proven: true }],
  [2, { proven: false, reason: expect.stringContaining('restarted'), retryable: true }],
])('%i of the witnesses restart', async (count, proof) => {
  const backup = await backUpAround(async () => {
    await writeBoth('new');
    await cluster.advance(100);
    const busy = cluster.traffic.calls.findLast(
      ({ call }) => call.$case === 'scanPartition' && textOf(call.value.from).includes(first),
    );
    const idle = [leader, follower, laggard].filter(({ id }) => id !== busy?.to);
    for (const { id } of idle.slice(0, count)) await cluster.restart(id);
  });
  expect(backup.proof).toMatchObject(proof);
  expect(backup.values[first]).toBe(count === 1 ? 'new' : 'old');
});

test.each(['before', 'during'])('a backup is proven although a replica dies %s the scan', async (when) => {
  if (when === 'before') await cluster.kill(leader.id);
  const backup = await backUpAround(async () => {
    await writeBoth('new');
    await cluster.kill(leader.id);
  });
  expect(backup).toEqual(provenWith('new'));
});

test('a backup is proven although a replica cannot list its keys', async () => {
  cluster.hold(({ call, to }) => call.$case === 'scanPartition' && to === laggard.id);
  expect(await backUp()).toEqual(provenWith('old'));
});

test('the witnesses keep their logs during a long scan', async () => {
  const later = keys.slice(2, 10);
  for (const name of later) await cluster.put(leader.id, `bank:${name}`, 'later');
  const pages = [first, second, ...later.slice(0, -1)].map(holdPageAfter);
  const [backup, begunMs] = [backUp(), cluster.nowMs];
  for (const page of pages) {
    await cluster.until(page.hasCaught);
    await cluster.advance(9_000);
    page.release();
  }
  expect(cluster.nowMs - begunMs).toBeGreaterThan(70_000);
  expect(await backup).toMatchObject(provenWith('old'));
});

test('a membership change leaves a backup unproven, and the next one is proven', async () => {
  const { proof } = await backUpAround(() => cluster.change(leader.id, { add: ['n5'] }));
  expect(proof).toEqual({
    proven: false,
    reason: expect.stringContaining('replicas of the bucket'),
    retryable: true,
  });
  expect(await backUp()).toEqual(provenWith('old'));
});

test('a new cluster map with the same replicas does not affect the proof', async () => {
  const backup = await backUpAround(async () => {
    await leader.admin.createBucket({ name: 'other' });
    await writeBoth('new');
  });
  expect(backup).toEqual(provenWith('new'));
});

test('a backup waits for a rate quota, instead of failing and losing its proof', async () => {
  const quota = { bucket: bank.name, quota: { bytesPerSecond: 400 } };
  await exporter.access.changeAccess({ changes: [{ change: { $case: 'bucketQuota', value: quota } }] });
  await cluster.advance(1_000);
  await cluster.put(exporter.id, `bank:${keys[2]}`, 'x'.repeat(1_000));
  expect(await backUp()).toMatchObject(provenWith('old'));
});

test('a resumed export is complete, but unproven', async () => {
  const [{ resumeToken } = {}] = await collect(exporter.exports.export({ range: { bucket: bank.name } }));
  const { proof } = await backUp({ resumeToken: resumeToken as Uint8Array });
  expect(proof).toEqual({ proven: false, reason: 'the export was interrupted and resumed', retryable: true });
});

async function attachBoth(seconds: number): Promise<void> {
  const { revision = 0 } = await cluster.put(leader.id, 'bank:lease', 'held', ttl(seconds));
  await writeBoth('attached', { lease: { key: key('lease'), revision } });
  await cluster.advance(50);
}

test('attached keys are saved while their lease is alive', async () => {
  await attachBoth(60);
  expect(await backUp()).toMatchObject(provenWith('attached'));
});

test.each([
  ['is revoked', () => cluster.delete(leader.id, 'bank:lease')],
  ['is replaced', () => cluster.put(leader.id, 'bank:lease', 'other', ttl(60))],
  ['expires', () => cluster.advance(4_000)],
])('a lease that %s during the scan takes all of its keys with it', async (_, end) => {
  await attachBoth(3);
  const { values, proof } = await backUpAround(end);
  expect([values[first], values[second], proof?.proven]).toEqual([undefined, undefined, true]);
});

test('a key that leaves its lease during the scan survives the end of the lease', async () => {
  await attachBoth(60);
  const { values } = await backUpAround(async () => {
    await cluster.put(leader.id, `bank:${first}`, 'detached');
    await cluster.delete(leader.id, 'bank:lease');
  });
  expect([values[first], values[second]]).toEqual(['detached', undefined]);
});

test('a transaction ends a lease after the backup has checked it', async () => {
  await attachBoth(60);
  const poll = holdWitnessStep(AskWitness_Step.STEP_POLL);
  const backup = backUp();
  await cluster.until(poll.hasCaught);
  await cluster.advance(50);
  await exporter.keyValue.transact({ mutations: [remove('lease'), put('released', 'yes')] });
  poll.release();
  expect((await backup).values).toEqual({ released: 'yes' });
});

test('a lease ends after the backup has checked it, and before a correction reads one of its keys', async () => {
  const { revision = 0 } = await cluster.put(leader.id, 'bank:lease', 'held', ttl(60));
  // Only the first key is locked after the mark, so the witnesses don't report the second.
  const lock = cluster.hold(({ call }) => call.$case === 'leadKey' && textOf(call.value.key).endsWith(first));
  const transaction = writeBoth('attached', { lease: { key: key('lease'), revision } });
  await cluster.advance(10);
  const poll = holdWitnessStep(AskWitness_Step.STEP_POLL);
  const backup = backUpAround(async () => {
    lock.release();
    await transaction;
  });
  await cluster.until(poll.hasCaught);
  await cluster.advance(50);
  await cluster.delete(leader.id, 'bank:lease');
  poll.release();
  const { values, proof } = await backup;
  expect([values[first], values[second], proof?.proven]).toEqual([undefined, undefined, true]);
});

test('a pause lets a backup finish under constant transactions, and none of them fails', async () => {
  for (const { rarePaths } of cluster.nodes) rarePaths['scan-page-of-one'] = 0;
  let isOver = false;
  const writers = cluster.nodes.flatMap((node) =>
    names(2, node.id).map(async (name) => {
      for (let count = 0; !isOver; count++)
        await node.keyValue.transact({
          mutations: [put(`${name}-a`, `${count}`), put(`${name}-b`, `${count}`)],
        });
      return name;
    }),
  );
  await cluster.advance(20);
  const { values, proof } = await backUp();
  isOver = true;
  expect(proof?.proven).toBe(true);
  for (const name of await Promise.all(writers)) expect(values[`${name}-a`]).toBe(values[`${name}-b`]);
});

test("a pause ends after two seconds if its exporter doesn't end it, and single writes do not wait", async () => {
  const close = holdWitnessStep(AskWitness_Step.STEP_CLOSE);
  await backUpAround(() => writeBoth('new'));
  await cluster.until(close.hasCaught);
  const pausedMs = cluster.nowMs;
  await cluster.put(leader.id, `bank:${first}`, 'single');
  expect(cluster.nowMs - pausedMs).toBeLessThan(100);
  await writeBoth('newer', {}, leader);
  expect(cluster.nowMs - pausedMs).toBeGreaterThan(1_800);
  expect(cluster.nowMs - pausedMs).toBeLessThan(2_100);
});

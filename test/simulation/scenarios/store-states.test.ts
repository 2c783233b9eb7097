/**
 * Tries every kind of read and every health check against each kind of store. The store in question is on n1, and n2 is down. Unless
 * the cluster is new, n2 has the only copy of the keys.
 */

import { expect, test } from 'vitest';
import { plan } from '../../../deploy/helm/controller/plan.ts';
import { backupRequest } from '../../../src/backup/cluster-facts.ts';
import { baseFormat } from '../../../src/core/format-numbers.ts';
import { ExportedRecord } from '../../../src/gen/kindred/v1/export.ts';
import { GetWriteOutcomeResponse_Outcome as Outcome } from '../../../src/gen/kindred/v1/kv.ts';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { exportedValues } from '../../support/exported-values.ts';
import { releasedProgram, thisRelease } from '../world/node-program.ts';
import { OpenWatch, rangeOf, type WatchRequest } from './harness/open-watch.ts';
import { releaseWith } from './harness/releases.ts';
import { at, collect, keyOf, names, textOf, valuesOf } from './harness/requests.ts';
import { localBucket, locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';
import type { SimulatedNode } from './harness/simulated-node.ts';

const requestId = new Uint8Array(16).fill(7);
const coordinators = ['n1', 'n3'];

/** Each read has its own key, so that none repairs another's. It returns whether it saw the write. */
const reads: Record<string, (node: SimulatedNode, key: string) => Promise<boolean>> = {
  get: async ({ keyValue }, key) => valuesOf(await keyValue.get({ key: keyOf(key) })).includes('v'),
  async scan({ keyValue }, key) {
    const pages = await collect(keyValue.scan({ range: { prefix: Buffer.from(key) }, ...at('quorum') }));
    return pages.some(({ rows }) => rows.some((row) => textOf(row.key?.key) === key));
  },
  writeOutcome: async ({ keyValue }, key) =>
    (await keyValue.getWriteOutcome({ key: keyOf(key), requestId })).outcome === Outcome.OUTCOME_APPLIED,
  keyWatch: (node, key) => watch(node, key, { target: { $case: 'key', value: keyOf(key) } }),
  rangeWatch: (node, key) => watch(node, key, rangeOf('default', key)),
  backup: async ({ exports }, key) =>
    key in exportedValues(await collect(exports.export(backupRequest('default', {})))),
  async readBeforeDelete(node, key) {
    await node.keyValue.delete({ key: keyOf(key) });
    return (await node.keyValue.get({ key: keyOf(key), ...at('one') })).versions.length === 0;
  },
  async readBeforeRestore({ exports, keyValue }, key) {
    const dot = { replica: 77, epoch: 1, counter: 1 };
    const body = { $case: 'value', value: { data: Buffer.from('saved') } } as const;
    const versions = [{ version: { body, dot, writtenAt: { seconds: 1_700_000_000 } } }];
    async function* messages(): AsyncGenerator<{ records: ExportedRecord[] }> {
      yield {
        records: [ExportedRecord.fromPartial({ key: keyOf(key), clock: { entries: [dot] }, versions })],
      };
    }
    const [failure] = (await collect(exports.import(messages()))).flatMap(({ failures }) => failures);
    if (failure !== undefined) throw new Error(JSON.stringify(failure));
    return valuesOf(await keyValue.get({ key: keyOf(key), ...at('one') })).includes('v');
  },
};

/** Each check returns true if the node has no objection to stopping another one. */
const checks: Record<string, (node: SimulatedNode) => boolean> = {
  strictReadiness: isStrictlyReady,
  status: ({ process }) => process.node?.snapshot.alarms.every(({ peer }) => peer !== undefined) === true,
  helm(node) {
    const pod = { phase: 'ready', isStable: true, hasRemovedData: false } as const;
    const pods = [node.id, 'other'].map((name) => ({ ...pod, name, isOutdated: name === 'other' }));
    return plan(pods, [], { objecting: isStrictlyReady(node) ? [] : [node.id] }).step.kind === 'evict';
  },
};

/** Each story starts from a healthy cluster, and ends with n1 and n3 down. */
const stores: Record<string, (cluster: SimulatedCluster, n1: SimulatedNode) => Promise<void>> = {
  async wiped(cluster, { disk }) {
    await writeWithoutN3(cluster);
    disk.wipe();
  },
  async copied(cluster, { disk }) {
    const copy = disk.copy();
    await writeWithoutN3(cluster);
    disk.restore(copy, { keepsMarks: false });
  },
  async returned(cluster, { disk }) {
    await cluster.stop('n1');
    const unmounted = disk.copy();
    disk.wipe();
    await cluster.start('n1');
    await cluster.until(() => isStrictlyReady(cluster.node('n1')));
    await writeWithoutN3(cluster);
    disk.restore(unmounted, { keepsMarks: true });
  },
  async 'formerly lone'(cluster, n1) {
    await writeWithoutN3(cluster);
    await cluster.stop('n2');
    const members = cluster.ids.map((id) => ({ id, host: id }));
    n1.disk.wipe();
    n1.configure({ members: members.slice(0, 1) });
    await cluster.start('n1');
    await cluster.stop('n1');
    n1.configure({ members });
    await cluster.start('n2');
  },
  async foreign(cluster, { disk }) {
    await cluster.put('n1', 'leftover', 'v');
    await cluster.stop('n1');
    const leftover = disk.copy();
    await cluster.wipe(...cluster.ids);
    await cluster.start(...cluster.ids);
    await writeWithoutN3(cluster);
    disk.restore(leftover, { keepsMarks: true });
  },
};

function isStrictlyReady({ process }: SimulatedNode): boolean {
  return process.node?.readiness('strict').kind === 'ready';
}

async function watch(node: SimulatedNode, key: string, request: WatchRequest): Promise<boolean> {
  const open = await OpenWatch.synced(node, { ...request, includeCurrent: true });
  await open.close();
  return open.values[key] === 'v';
}

const trials = coordinators.flatMap((via) =>
  Object.entries(reads).map(([name, read]) => ({ via, read, key: `${name} via ${via}` })),
);

async function write(cluster: SimulatedCluster): Promise<void> {
  for (const { key } of trials) await cluster.put('n1', key, 'v', { options: { requestId } });
}

async function writeWithoutN3(cluster: SimulatedCluster): Promise<void> {
  await cluster.stop('n3');
  await write(cluster);
  await cluster.stop('n1');
}

/** A read is `withheld` if it waits, or if it fails for a lack of replicas. */
async function expectReads(cluster: SimulatedCluster, expected: 'seen' | 'withheld'): Promise<void> {
  const results = trials.map(async ({ via, read, key }) => {
    const result = read(cluster.node(via), key).then(
      (hasSeen) => (hasSeen ? 'seen' : 'missed'),
      ({ message }: Error) => (/replicas/.test(message) ? 'withheld' : message),
    );
    return `${key}: ${(await Promise.race([result, cluster.advance(6_000)])) ?? 'withheld'}`;
  });
  expect.soft(await Promise.all(results)).toEqual(trials.map(({ key }) => `${key}: ${expected}`));
}

function passedChecks(node: SimulatedNode): string[] {
  return Object.entries(checks).flatMap(([name, passes]) => (passes(node) ? name : []));
}

test('everything relies on the stores of a new cluster, although a member has never started', async () => {
  const cluster = new SimulatedCluster();
  await cluster.start('n1', 'n3');
  await write(cluster);
  await expectReads(cluster, 'seen');
  await cluster.eventually(() => expect(passedChecks(cluster.node('n1'))).toEqual(Object.keys(checks)));
});

test.each(Object.entries(stores))('nothing relies on a %s store until it has synced', async (kind, story) => {
  const cluster = await SimulatedCluster.start();
  const n1 = cluster.node('n1');
  await story(cluster, n1);
  // A copy starts only once every replica has accepted it, so n2 stays up for that long without passing on any keys.
  const repairs = cluster.hold(({ call }) => call.$case === 'readTree');
  await cluster.start('n3');
  n1.start();
  await cluster.until(() => n1.process.node !== undefined);
  await cluster.during(cluster.advance(1_500), 250, async () => expect.soft(passedChecks(n1)).toEqual([]));
  cluster.node('n2').kill();
  repairs.release();
  await cluster.advance(3_000);
  await expectReads(cluster, 'withheld');
  expect.soft(passedChecks(n1)).toEqual([]);

  if (kind === 'foreign') {
    await cluster.wipe('n1');
    n1.start();
  }
  await cluster.start('n2');
  await cluster.until(() => passedChecks(n1).length > 0);
  await cluster.kill('n2');
  await expectReads(cluster, 'seen');
  await cluster.eventually(() => expect(passedChecks(n1)).toEqual(Object.keys(checks)));
});

test('a member that starts after the founding can be backed up while another has never started', async () => {
  const cluster = new SimulatedCluster({ nodes: 5 });
  await cluster.start('n1', 'n3', 'n4');
  await cluster.start('n5');
  await write(cluster);
  await expectReads(cluster, 'seen');
});

test('a cluster with a member that has never started can be backed up after a rolling upgrade', {
  tags: 'slow',
}, async () => {
  const cluster = new SimulatedCluster({ program: await releasedProgram(releaseCommits[previousRelease]) });
  await cluster.start(...coordinators);
  cluster.program = thisRelease;
  for (const id of coordinators) {
    await cluster.restart(id);
    await cluster.advance(2_000);
  }
  await write(cluster);
  await expectReads(cluster, 'seen');
});

test('no check passes while linearizable keys await a recovery', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 2, buckets: [locks] });
  await cluster.put('n1', 'locks:k', 'v');
  await cluster.wipe('n1');
  await cluster.start('n1');
  await cluster.advance(5_000);
  await expect(cluster.get('n1', 'locks:k')).rejects.toThrow('kindred cluster recover');
  for (const node of cluster.nodes) {
    expect(passedChecks(node)).toEqual([]);
    expect(node.server.readiness('strict')).toMatchObject({
      reason: expect.stringContaining('kindred cluster recover'),
    });
  }
  await cluster.anyNode.admin.recoverCluster({ confirm: cluster.anyNode.server.parts.layout.map.clusterId });
  await cluster.until(() => cluster.nodes.every(isStrictlyReady));
  expect(await cluster.get('n2', 'locks:k')).toEqual(['v']);
});

test.each([
  ['two machines', 2, 2],
  ['a bucket with two replicas', 3, 2],
])(
  "with %s, no check passes while linearizable keys need a peer's new store",
  async (_, nodes, replication) => {
    const cluster = await SimulatedCluster.start({ nodes, buckets: [{ ...locks, replication }] });
    const n1 = cluster.node('n1');
    await cluster.wipe('n2');
    const held = cluster.hold(({ call }) => call.$case === 'voteOnMap' || call.$case === 'readChange');
    await cluster.start('n2');
    await cluster.advance(1_000);
    const keys = names(12).map((key) => `locks:${key}`);
    await expect(Promise.all(keys.map((key) => cluster.get('n1', key)))).rejects.toThrow();
    expect(passedChecks(n1)).toEqual([]);
    expect(n1.alarms).toContain('linearizable keys are unavailable until the new store of n2 can vote');
    held.release();
    await cluster.until(() => cluster.nodes.every(isStrictlyReady));
    for (const key of keys) await cluster.put('n1', key, 'v');
  },
);

test("a peer's new store doesn't fail the checks while the other replicas are a majority", async () => {
  const cluster = await SimulatedCluster.start({ buckets: [locks] });
  await cluster.wipe('n2');
  cluster.hold(({ call }) => call.$case === 'voteOnMap');
  await cluster.start('n2');
  await cluster.advance(1_000);
  expect(cluster.nodes.map(isStrictlyReady)).toEqual([true, false, true]);
  await cluster.kill('n3');
  expect(isStrictlyReady(cluster.node('n1'))).toBe(false);
});

test.each([
  ['an ordinary', { name: 'pairs', replication: 2 }],
  ['a linearizable', { ...locks, name: 'locks', replication: 1 }],
])('only the strict check fails while %s bucket with few replicas lacks a quorum', async (_, bucket) => {
  const cluster = await SimulatedCluster.start({ buckets: [bucket] });
  await cluster.kill('n3');
  const { server } = cluster.node('n1');
  await cluster.until(() => server.readiness('synced').kind === 'ready');
  expect(server.readiness('strict')).toMatchObject({
    reason: expect.stringContaining(`in bucket ${bucket.name}, because n3 cannot be reached`),
  });
});

test('linearizable keys work in a new cluster as soon as any check passes', async () => {
  const cluster = new SimulatedCluster({ buckets: [locks] });
  const held = cluster.hold(({ call }) => call.$case === 'voteOnMap');
  for (const node of cluster.nodes) node.start();
  await cluster.advance(5_000);
  for (const node of cluster.nodes)
    if (passedChecks(node).length > 0) await cluster.put(node.id, `locks:${node.id}`, 'v');
  held.release();
  await cluster.until(() => cluster.nodes.every(isStrictlyReady));
  await cluster.put('n1', 'locks:k', 'v');
});

test('a cluster that has no voters says so, and can still be restarted', { tags: 'slow' }, async () => {
  const cluster = new SimulatedCluster({ buckets: [locks], program: releaseWith(baseFormat) });
  for (const node of cluster.select(...coordinators)) node.start();
  await cluster.advance(10_000);
  cluster.program = thisRelease;
  for (const node of cluster.select(...coordinators)) {
    node.stop();
    await cluster.until(() => !node.process.isRunning);
    node.start();
    await cluster.until(() => isStrictlyReady(node));
    expect(node.alarms).toContain(
      'linearizable keys are unavailable until the members have chosen their voters',
    );
  }
  await write(cluster);
  await expectReads(cluster, 'seen');
  await cluster.start('n2');
  await cluster.until(() => cluster.nodes.every(({ alarms }) => alarms === ''));
});

test.each([
  ['ordinary', []],
  ['linearizable', [locks]],
])(
  'with %s buckets, the next disk can be moved as soon as any check passes',
  { tags: 'slow' },
  async (_, buckets) => {
    const cluster = await SimulatedCluster.start({ buckets });
    const key = buckets.length > 0 ? 'locks:k' : 'k';
    await cluster.anyNode.admin.createBucket({ name: 'first' });
    await cluster.put('n1', key, 'v');
    for (const node of cluster.nodes) {
      await cluster.stop(node.id);
      expect(await cluster.get(cluster.anyNode.id, key)).toEqual(['v']);
      await cluster.anyNode.admin.createBucket({ name: `without-${node.id}` });
      node.disk.restore(node.disk.copy(), { keepsMarks: false });
      await cluster.start(node.id);
      await cluster.until(() => passedChecks(node).length > 0);
    }
  },
);

test('a returned store learns of its replacement before it serves a read', async () => {
  const cluster = await SimulatedCluster.start();
  await stores['returned']?.(cluster, cluster.node('n1'));
  await cluster.kill('n2');
  cluster.hold(({ call }) => call.$case === 'readChange');
  await cluster.start('n1', 'n3');
  for (const via of coordinators)
    await expect(cluster.get(via, 'get via n1')).rejects.toThrow('1 of 2 required');
});

test('a node that has met only the replacement recognizes a returned founder', { tags: 'slow' }, async () => {
  const cluster = new SimulatedCluster();
  const { disk } = cluster.node('n1');
  await cluster.start('n1', 'n2');
  await cluster.stop('n1');
  const unmounted = disk.copy();
  disk.wipe();
  await cluster.start('n1', 'n3');
  await cluster.advance(5_000);
  await writeWithoutN3(cluster);
  await cluster.kill('n2');
  disk.restore(unmounted, { keepsMarks: true });
  await cluster.start('n1', 'n3');
  await expect(cluster.get('n3', 'get via n3')).rejects.toThrow('1 of 2 required');
});

test('a local quorum in a multi-region bucket does not rely on a returned store', {
  tags: 'slow',
}, async () => {
  const regions = { n: 3, us: 1 };
  const cluster = await SimulatedCluster.start({ regions, buckets: [localBucket('default', regions)] });
  await cluster.kill('us');
  await stores['returned']?.(cluster, cluster.node('n1'));
  await cluster.kill('n2');
  await cluster.start('n1', 'n3');
  await expect(cluster.get('n3', 'get via n3')).rejects.toThrow('1 of 2 required');
  await cluster.start('n2');
  await cluster.until(() => isStrictlyReady(cluster.node('n1')));
  await cluster.kill('n2');
  expect(await cluster.get('n3', 'get via n3')).toEqual(['v']);
});

test('a returned store without its mark folder waits for the node that has seen its replacement', async () => {
  const cluster = await SimulatedCluster.start();
  const n1 = cluster.node('n1');
  await cluster.stop('n1', 'n3');
  const unmounted = n1.disk.copy();
  n1.disk.wipe();
  await cluster.start('n1');
  await cluster.put('n1', 'k', 'v', at('one'));
  await cluster.stop('n1', 'n2');
  n1.disk.restore(unmounted, { keepsMarks: false });
  for (const node of cluster.select('n1', 'n3')) node.start();
  await cluster.advance(10_000);
  await expect(cluster.get('n3', 'k')).rejects.toThrow('replicas');
  expect(passedChecks(n1)).toEqual([]);
  await cluster.start('n2');
  expect(await cluster.get('n3', 'k')).toEqual(['v']);
});

test('a replacement acknowledges no quorum write that its returning predecessor could hide', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start();
  const n1 = cluster.node('n1');
  await cluster.stop('n1', 'n3');
  const unmounted = n1.disk.copy();
  n1.disk.wipe();
  await cluster.start('n1');
  const { context } = await cluster.node('n1').keyValue.get({ key: keyOf('k'), ...at('one') });
  const informed = { causality: { $case: 'context', value: context } } as const;
  await expect(cluster.put('n1', 'k', 'v', informed)).rejects.toThrow('n1 has a new data directory');
  await cluster.stop('n1', 'n2');
  n1.disk.restore(unmounted, { keepsMarks: true });
  // These two disks are exactly as they would be after an ordinary restart, in which they must serve reads.
  await cluster.start('n1', 'n3');
  expect(await cluster.get('n3', 'k')).toEqual([]);
});

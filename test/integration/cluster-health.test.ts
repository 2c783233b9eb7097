/** GetClusterHealth on real processes. The tests share one cluster and run in order. */

import { status } from '@grpc/grpc-js';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { MemberCounters, MemberHealth } from '../../src/gen/kindred/v1/diagnostic.ts';
import { NodeState } from '../../src/gen/kindred/v1/topology.ts';
import { BlindWrite, ConflictMode, ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { patientDetectorFlags } from '../support/clusters/tolerant-settings.ts';

const patiently = { timeout: 120_000, interval: 100 };
const slow = { tags: 'slow' };
const atAll = { strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ALL } } as const;
const everything = { includeHistory: true, includeBucketUsage: true };
const keyOf = (name: string) => ({ key: Buffer.from(name) });

let cluster: RealCluster;
let n1: RealNode;
let n4: RealNode;

beforeAll(async () => {
  // With four nodes, each node has to forward some writes.
  cluster = await RealCluster.start({ nodes: 4, flags: [...quickFlags, ...patientDetectorFlags] });
  [n1, , , n4] = cluster.nodes as [RealNode, RealNode, RealNode, RealNode];
});

afterAll(() => cluster[Symbol.asyncDispose]());

const health = async (...nodeIds: string[]) => (await n1.diagnostics.getClusterHealth({ nodeIds })).members;

/** Retries, because a member of a busy machine can take more than a second to respond. */
async function healthOfAll(): Promise<readonly MemberHealth[]> {
  let members: readonly MemberHealth[] = [];
  await expect
    .poll(async () => {
      members = await health();
      return members.flatMap(({ error }) => error ?? []);
    }, patiently)
    .toEqual([]);
  return members;
}

test('every member reports its disk and its view of the others', { tags: 'gate' }, async () => {
  await expect
    .poll(
      async () => (await health()).map(({ dataBytes, diskFreeBytes }) => dataBytes > 0 && diskFreeBytes > 0),
      patiently,
    )
    .toEqual([true, true, true, true]);
  const members = await healthOfAll();
  const ids = ['n1', 'n2', 'n3', 'n4'];
  expect(members.map(({ nodeId }) => nodeId)).toEqual(ids);
  for (const { nodeId, peers, gauges, startTime, diskTotalBytes, diskFreeBytes } of members) {
    expect(peers.map((peer) => peer.nodeId)).toEqual(ids.filter((id) => id !== nodeId));
    expect(gauges).toHaveProperty('hints_pending');
    expect(startTime?.seconds).toBeGreaterThan(0);
    expect(diskTotalBytes).toBeGreaterThanOrEqual(diskFreeBytes);
  }
});

test('node_ids selects members and peers, and is limited to 256', { tags: 'gate' }, async () => {
  await expect
    .poll(() => health('nobody', 'n3', 'n2', 'n3'), patiently)
    .toMatchObject([
      { nodeId: 'n2', peers: [{ nodeId: 'n3', state: NodeState.NODE_STATE_UP }] },
      { nodeId: 'n3', peers: [{ nodeId: 'n2' }] },
      { nodeId: 'nobody', error: { code: status.NOT_FOUND } },
    ]);
  await expect(health(...Array.from({ length: 257 }, () => 'n1'))).rejects.toThrow('at most 256');
});

test('counts each client operation once, ignores polls and scans, and does not count an invalid request as an error', {
  tags: 'gate',
}, async () => {
  for (let index = 0; index < 20; index++) await n1.keyValue.put({ key: keyOf(`k${index}`), value: {} });
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
  await n1.keyValue.put({ key: keyOf('k0'), value: { data: Buffer.of(1) }, causality });
  await n1.keyValue.get({
    key: keyOf('k0'),
    options: { onConflict: ConflictMode.CONFLICT_MODE_PICK_LATEST },
  });
  await n1.keyValue.get({ key: keyOf('k1') });
  await expect(n1.keyValue.get({})).rejects.toMatchObject({ code: status.INVALID_ARGUMENT });
  let scanned = 0;
  for await (const { rows } of n1.keyValue.scan({ range: {} })) scanned += rows.length;
  expect(scanned).toBe(20);
  const [own, ...others] = await healthOfAll();
  expect(own?.counters).toMatchObject({ reads: 3, writes: 21, errors: 0, readsWithSiblings: 1 });
  expect(own?.latency.at(-1)).toEqual({ upperBound: undefined, count: 24 });
  const idle: Partial<MemberCounters> = { reads: 0, writes: 0, errors: 0 };
  expect(others.map(({ counters }) => counters)).toMatchObject([idle, idle, idle]);
});

test('reports the history and the live keys of each bucket, but only on request', {
  tags: 'gate',
}, async () => {
  expect(await health('n1')).toMatchObject([{ history: undefined, bucketUsage: undefined }]);
  const { context } = await n1.keyValue.get({ key: keyOf('k1') });
  await n1.keyValue.delete({
    key: keyOf('k1'),
    causality: { $case: 'context', value: context },
    options: atAll,
  });
  const totals = async () => {
    const { members } = await n4.diagnostics.getClusterHealth(everything);
    const samples = members.flatMap(({ bucketUsage }) => bucketUsage?.samples ?? []);
    const sum = (field: 'keys' | 'fraction') => samples.reduce((total, sample) => total + sample[field], 0);
    return { keys: sum('keys'), fraction: sum('fraction'), first: members[0]?.history?.samples[0] };
  };
  await expect.poll(totals, patiently).toMatchObject({ keys: 19, fraction: 1, first: { errors: 0 } });
});

test('a paused member gets an error entry', slow, async () => {
  n4.signal('SIGSTOP');
  const members = await health('n1', 'n4').finally(() => n4.signal('SIGCONT'));
  expect(members[0]?.error).toBeUndefined();
  expect([status.DEADLINE_EXCEEDED, status.UNAVAILABLE]).toContain(members[1]?.error?.code);
  await cluster.ready();
});

test('a dead member raises an alarm, and its hints are counted when stored and replayed', slow, async () => {
  await n4.kill('SIGKILL');
  await expect
    .poll(async () => (await health('n1'))[0]?.alarms, patiently)
    .toContainEqual({
      peerId: 'n4',
      problem: expect.stringMatching(/^n4 is down or unreachable: .*\.$/),
      remedy: expect.stringMatching(/^Start n4 /),
    });
  expect((await n1.diagnostics.getNodeStatus({})).alarms).toContainEqual(
    expect.stringMatching(/^n4 is failed: /),
  );
  expect(await health('n4')).toMatchObject([{ error: { code: status.UNAVAILABLE }, counters: undefined }]);

  const names = Array.from({ length: 20 }, (_, index) => `hinted${index}`);
  for (const name of names) await n1.keyValue.put({ key: keyOf(name), value: {} });
  const reads = await Promise.allSettled(
    names.map((name) => n1.keyValue.get({ key: keyOf(name), options: atAll })),
  );
  const failed = reads.filter((read) => read.status === 'rejected').length;
  expect(failed).toBeGreaterThan(0);
  expect((await health('n1'))[0]?.counters?.errors).toBe(failed);

  const hintsForN4 = async (field: 'hints' | 'hintsStored' | 'hintsReplayed'): Promise<number> =>
    (await health())
      .flatMap(({ peers }) => peers.filter(({ nodeId }) => nodeId === 'n4'))
      .reduce((sum, peer) => sum + peer[field], 0);
  await expect.poll(() => hintsForN4('hints'), patiently).toBeGreaterThanOrEqual(failed);
  n4.start();
  await expect.poll(() => hintsForN4('hintsReplayed'), patiently).toBeGreaterThan(0);
  await expect.poll(() => hintsForN4('hintsStored'), patiently).toBeGreaterThanOrEqual(failed);
});

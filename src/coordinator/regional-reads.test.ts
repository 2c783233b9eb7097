/** Reads and catch-up with regions. The coordinator `a` and the replicas up to `f` are in `eu`, and later letters are in `us`. */

import { expect, test } from 'vitest';
import {
  bucket,
  CoordinatedCluster,
  madeOf,
  queued,
  recordKey,
  recordOf,
} from '../../test/support/clusters/coordinated-cluster.ts';
import { contextOf } from '../core/causality/record.ts';
import type { UpdateIntent } from '../core/causality/write-intent.ts';
import type { ConsistencyLevel, Strength } from '../core/consistency-level.ts';
import { nodeId } from '../core/identity.ts';
import type { Handoff } from '../core/layout/bucket.ts';
import type { ReadOperation } from './operation.ts';

const record = recordOf(5);
const minContext = contextOf(record);
const inEu = (level: ConsistencyLevel): Strength => ({ kind: 'level', level, region: 'eu' });

function regional(
  replicas = 'abcxyz',
  options: ConstructorParameters<typeof CoordinatedCluster>[1] = {},
): CoordinatedCluster {
  const cluster = new CoordinatedCluster(replicas, options);
  cluster.layout.region = 'eu';
  cluster.layout.regionOf = (node) => (node <= 'f' ? 'eu' : 'us');
  return cluster;
}

function store(cluster: CoordinatedCluster, replicas: string): void {
  for (const name of replicas) cluster.of(name).record = record;
}

/** Makes the replicas hang, as in a cut that the failure detector has not noticed yet. */
function stall(cluster: CoordinatedCluster, replicas: string): void {
  for (const name of replicas)
    Object.assign(cluster.of(name), { reading: 'silent', merging: 'silent', finding: 'silent' });
}

function called(cluster: CoordinatedCluster, ...kinds: string[]): string {
  const isCounted = (call: string): boolean => kinds.length === 0 || kinds.includes(call);
  return cluster.replicas.flatMap(({ node, calls }) => (calls.some(isCounted) ? node : [])).join('');
}

function holders(cluster: CoordinatedCluster): string {
  return cluster.replicas.flatMap(({ node, record: held }) => (held === undefined ? [] : node)).join('');
}

function read(cluster: CoordinatedCluster, level: ConsistencyLevel, more: Partial<ReadOperation> = {}) {
  return cluster.end(cluster.read(level, { strength: inEu(level), ...more }));
}

function repaired(cluster: CoordinatedCluster): Promise<void> {
  return expect.poll(() => cluster.coordinator.repairsPending).toBe(0);
}

test('LOCAL_QUORUM repairs a local majority before it responds, and calls no other region', async () => {
  const cluster = regional();
  store(cluster, 'a');
  expect(await read(cluster, 'local-quorum')).toMatchObject({
    record,
    report: { achieved: inEu('local-quorum') },
  });
  expect([called(cluster), holders(cluster)]).toEqual(['ab', 'ab']);
});

test('other regions cannot make up for missing local replicas, and the error names the region', async () => {
  const cluster = regional();
  cluster.of('b').reading = 'storage-failed';
  cluster.of('c').reading = 'storage-failed';
  const counts = { required: 2, region: 'eu' };
  expect(await read(cluster, 'local-quorum')).toMatchObject({ kind: 'replica-failure', ...counts });
  for (const name of 'bc') cluster.down.add(nodeId(name));
  expect(await read(cluster, 'local-quorum')).toEqual({ kind: 'not-enough-replicas', ...counts, alive: 1 });
  expect(await read(cluster, 'local-quorum', { fallback: ['quorum'] })).toMatchObject({
    report: { achieved: inEu('quorum') },
  });
});

test('EACH_QUORUM reads every region even if one replica in each is enough', async () => {
  const cluster = regional('ax');
  store(cluster, 'x');
  expect(await read(cluster, 'each-quorum')).toMatchObject({ record });
  cluster.down.add(nodeId('x'));
  expect(await read(cluster, 'each-quorum')).toMatchObject({ kind: 'not-enough-replicas', region: 'us' });
});

test('EACH_QUORUM falls back to LOCAL_QUORUM before the deadline if a cut is still undetected', async () => {
  const cluster = regional();
  store(cluster, 'b');
  stall(cluster, 'xyz');
  expect(await read(cluster, 'each-quorum', { fallback: ['local-quorum'] })).toMatchObject({
    record,
    report: { achieved: inEu('local-quorum') },
  });
});

test('a region without copies reads a majority of all replicas', async () => {
  const cluster = regional('abcxy');
  const strength = { ...inEu('local-quorum'), region: 'ap' };
  store(cluster, 'cxy');
  expect(await read(cluster, 'local-quorum', { strength })).toMatchObject({
    record,
    report: { answered: 3 },
  });
});

test('a region that is gaining copies repairs its future replicas before it responds', async () => {
  const cluster = regional('xyzabc');
  cluster.adopt('xyz', 'joint', 'abcxyz');
  store(cluster, 'xyz');
  expect(await read(cluster, 'local-quorum')).toMatchObject({ record });
  expect(holders(cluster)).toBe('xyzab');
});

test('a hedge stays in the local set', async () => {
  const cluster = regional('abxyz', { hedgeFactor: 1 });
  cluster.usualMs = 5;
  stall(cluster, 'b');
  expect(await read(cluster, 'local-quorum')).toMatchObject({ kind: 'quorum-timeout', region: 'eu' });
  expect(called(cluster)).toBe('ab');
});

test('a hedge at EACH_QUORUM goes to the region that is slow', async () => {
  const cluster = regional('abcxyz', { hedgeFactor: 1 });
  cluster.usualMs = 5;
  stall(cluster, 'x');
  expect(await read(cluster, 'each-quorum')).toMatchObject({ report: { answered: 4 } });
  expect(called(cluster)).toBe('abxyz');
  expect(cluster.env.clock.monotonicMs() - new CoordinatedCluster('a').env.clock.monotonicMs()).toBeLessThan(
    50,
  );
});

test('background repair after a local read covers only the local set', async () => {
  const cluster = regional('abcxyz', { repairChance: 1 });
  store(cluster, 'c');
  await read(cluster, 'local-one');
  await repaired(cluster);
  expect([called(cluster), holders(cluster)]).toEqual(['abc', 'abc']);
});

test('a context is fetched from the rest of the local set before any other region', async () => {
  const cluster = regional();
  store(cluster, 'cxyz');
  expect(await read(cluster, 'local-quorum', { minContext })).toMatchObject({ record });
  expect(called(cluster)).toBe('abc');
});

test('a context from another region is stored on a local majority before the response', async () => {
  const cluster = regional();
  store(cluster, 'yz');
  expect(await read(cluster, 'local-quorum', { minContext })).toMatchObject({ record });
  expect(called(cluster, 'merge')).toBe('abc');

  const failing = regional();
  store(failing, 'xyz');
  for (const name of 'bc') failing.of(name).merging = 'storage-failed';
  expect(await read(failing, 'local-quorum', { minContext })).toMatchObject({
    kind: 'replica-failure',
    region: 'eu',
  });
});

test('a hung local replica delays the search for a context only briefly', async () => {
  const cluster = regional();
  store(cluster, 'xyz');
  stall(cluster, 'c');
  const fromMs = cluster.env.clock.monotonicMs();
  expect(await read(cluster, 'local-quorum', { minContext })).toMatchObject({ record });
  expect(cluster.env.clock.monotonicMs() - fromMs).toBeLessThan(200);
});

test('a context that only an unreachable region has fails the read', async () => {
  const cluster = regional();
  store(cluster, 'xyz');
  stall(cluster, 'xyz');
  expect(await read(cluster, 'local-one', { minContext })).toMatchObject({ kind: 'context-not-reached' });
});

test('a local lookup of a request ID stays in the region', async () => {
  const cluster = regional();
  const lookup = { bucket, recordKey, strength: inEu('local-quorum'), fallback: [], minContext: undefined };
  const deadlineMs = cluster.env.clock.monotonicMs() + 1_000;
  expect(await cluster.coordinator.findWrite({ ...lookup, deadlineMs }, new Uint8Array(16))).toEqual({
    kind: 'not-seen',
  });
  expect(called(cluster)).toBe('abc');
});

test('a corrupt record is restored only once its own region has responded too', async () => {
  const cluster = regional();
  store(cluster, 'b');
  cluster.of('a').reading = 'record-corrupt';
  for (const name of 'xyz') cluster.of(name).record = recordOf(1);
  cluster.down.add(nodeId('b'));
  cluster.coordinator.repairLater(bucket, recordKey);
  await repaired(cluster);
  expect(cluster.of('a').record).toBeUndefined();

  cluster.down.clear();
  await read(cluster, 'local-quorum');
  await repaired(cluster);
  expect(cluster.of('a').record).toEqual(recordOf(1, 5));
});

test('the only local replica is restored from another region after a local read finds it corrupt', async () => {
  const cluster = regional('axyz');
  store(cluster, 'xyz');
  cluster.of('a').reading = 'record-corrupt';
  expect(await read(cluster, 'local-quorum')).toMatchObject({ kind: 'replica-failure' });
  await repaired(cluster);
  expect(cluster.of('a').record).toEqual(record);
});

/** The local record is corrupt, and it can't be restored without the stores in `us`, which are still syncing. */
function withSyncingRegion(): CoordinatedCluster {
  const cluster = regional('abxy');
  cluster.of('a').reading = 'record-corrupt';
  for (const name of 'xy') cluster.of(name).reading = 'syncing';
  return cluster;
}

test('syncing stores help to restore a corrupt record only if every replica responds', async () => {
  const cluster = withSyncingRegion();
  cluster.of('b').record = recordOf(1);
  store(cluster, 'y');
  cluster.down.add(nodeId('y'));
  cluster.coordinator.repairLater(bucket, recordKey);
  await repaired(cluster);
  expect(cluster.of('a').record).toBeUndefined();

  cluster.down.clear();
  cluster.coordinator.repairLater(bucket, recordKey);
  await repaired(cluster);
  expect(cluster.of('a').record).toEqual(recordOf(1, 5));
});

test('a corrupt record is kept if a syncing store fails during the restore', async () => {
  const cluster = withSyncingRegion();
  store(cluster, 'b');
  const last = cluster.of('y');
  last.read = (_key, _digestOnly, _timeoutMs, done, _mapVersion, includeSyncing) =>
    done({ kind: 'failed', reason: includeSyncing ? 'lost' : 'syncing' });
  cluster.coordinator.repairLater(bucket, recordKey);
  await repaired(cluster);
  expect(cluster.of('a').record).toBeUndefined();
});

test.each(['syncing', 'answer'] as const)(
  'a corrupt record is reported as lost if neither the syncing stores nor the other replicas have the key (%s)',
  async (manner) => {
    const cluster = withSyncingRegion();
    cluster.of('x').reading = manner;
    cluster.coordinator.repairLater(bucket, recordKey);
    await repaired(cluster);
    expect(cluster.givenUp).toBe(1);
  },
);

test('a corrupt record is restored if only a syncing store has the key', async () => {
  const cluster = withSyncingRegion();
  cluster.of('x').reading = 'answer';
  store(cluster, 'y');
  cluster.coordinator.repairLater(bucket, recordKey);
  await repaired(cluster);
  expect(cluster.of('a').record).toEqual(record);
});

/** Runs a removal whose replica must catch up first. Returns what the replica then learned, and whom the catch-up called. */
async function caughtUp(
  cluster: CoordinatedCluster,
  level: ConsistencyLevel,
  more: Partial<UpdateIntent> = {},
) {
  const fromMs = cluster.env.clock.monotonicMs();
  let result: object | undefined;
  cluster.coordinate = (_key, _intent, { peers, found: held, attempt }) => {
    if (!peers) return queued({ kind: 'rejected', why: 'must-read', record: held });
    const tookMs = cluster.env.clock.monotonicMs() - fromMs;
    result = {
      hasQuorum: peers === 'quorum',
      attempt: attempt?.dot,
      held,
      tookMs,
      asked: called(cluster, 'read', 'digest'),
    };
    return queued(madeOf(recordOf(9)));
  };
  const intent: UpdateIntent = {
    kind: 'update',
    changes: [{ path: [new Uint8Array(1)], type: 'remove' }],
    context: undefined,
    expiresAt: undefined,
    setsExpiry: false,
    requestId: new Uint8Array(16),
    fingerprint: 0,
    isRetry: false,
    ...more,
  };
  await cluster.end(cluster.write(level, { strength: inEu(level), intent }));
  return result;
}

test('a local removal catches up with a local majority and never waits for a cut', async () => {
  const cluster = regional();
  store(cluster, 'bc');
  stall(cluster, 'xyz');
  expect(await caughtUp(cluster, 'local-one')).toMatchObject({
    hasQuorum: true,
    held: record,
    asked: 'ab',
    tookMs: 0,
  });
});

test('a removal at EACH_QUORUM sees a write that only another region has acknowledged', async () => {
  const cluster = regional();
  store(cluster, 'yz');
  expect(await caughtUp(cluster, 'each-quorum')).toMatchObject({ hasQuorum: true, held: record });
});

test('a local write fetches its context from another region without waiting for every replica there', async () => {
  const cluster = regional();
  store(cluster, 'y');
  stall(cluster, 'xz');
  expect(await caughtUp(cluster, 'local-quorum', { context: minContext })).toMatchObject({
    hasQuorum: true,
    held: record,
    tookMs: 0,
  });
});

test('a local write whose context is behind an undetected cut still has time to decide', async () => {
  const cluster = regional();
  stall(cluster, 'xyz');
  expect(await caughtUp(cluster, 'local-quorum', { context: minContext })).toMatchObject({
    hasQuorum: true,
    held: undefined,
  });
});

test('a retried update finds its first attempt in another region', async () => {
  const cluster = regional();
  const dot = record.clock[0] ?? expect.fail('the record has no writes');
  store(cluster, 'z');
  for (const node of 'yz') cluster.of(node).finding = { kind: 'found', dot };
  expect(await caughtUp(cluster, 'local-quorum', { isRetry: true })).toMatchObject({
    attempt: dot,
    held: record,
  });
});

test('a retried update is not applied during an undetected cut', async () => {
  const cluster = regional();
  stall(cluster, 'xyz');
  expect(await caughtUp(cluster, 'local-quorum', { isRetry: true })).toBeUndefined();
});

test('a store that started empty catches up from the other replicas, although it serves no reads', async () => {
  for (const [replicas, more] of [
    ['bc', {}],
    ['z', { context: minContext }],
  ] as const) {
    const cluster = regional();
    store(cluster, replicas);
    cluster.of('a').reading = 'syncing';
    expect(await caughtUp(cluster, 'local-quorum', more)).toMatchObject({ hasQuorum: true, held: record });
  }
});

test('a store that started empty does not count toward the majority that it catches up with', async () => {
  const cluster = regional();
  store(cluster, 'c');
  cluster.of('a').reading = 'syncing';
  cluster.down.add(nodeId('c'));
  // The write fails before its replica learns anything.
  expect(await caughtUp(cluster, 'local-quorum')).toBeUndefined();
});

test('the errors of forwarded and hints-only writes name the region', async () => {
  const cluster = regional('bcxyz', { fallbacks: 'd' });
  const write = (level: ConsistencyLevel, handoff: Handoff = 'strict') =>
    cluster.end(cluster.write(level, { strength: inEu(level), handoff }));
  const counts = { required: 2, region: 'eu' };
  expect(await write('local-quorum')).toMatchObject({ kind: 'not-enough-replicas', ...counts });
  expect(await write('each-quorum')).toEqual({ kind: 'not-enough-replicas', required: 2, alive: 0 });
  cluster.of('d').keeping = 'silent';
  expect(await write('local-quorum', 'sloppy')).toMatchObject({ outcome: 'unknown', answered: 1, ...counts });
  cluster.of('b').forwarding = { kind: 'failed', reason: 'lost' };
  expect(await write('local-quorum')).toMatchObject({ outcome: 'unknown', answered: 0, ...counts });
});

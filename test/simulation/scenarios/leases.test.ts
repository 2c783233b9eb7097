// @module-tag slow

/** What leases cost, and what happens to their renewals and their expiry events under faults and overload. */

import { describe, expect, test } from 'vitest';
import { ConsistencyLevel } from '../../../src/gen/kindred/v1/types.ts';
import { bank, key, put } from '../../support/transaction-parts.ts';
import { OpenWatch, rangeOf } from './harness/open-watch.ts';
import { names, ttl } from './harness/requests.ts';
import { noAntiEntropy } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

const absent = '(absent)';
const ttlSeconds = 20;
const ttlMs = ttlSeconds * 1000;
const intervalMs = 0.3 * ttlMs;

let cluster: SimulatedCluster;

async function start({ settings, ...options }: ClusterOptions = {}): Promise<void> {
  const buckets = [{ name: 'default' }, bank];
  cluster = await SimulatedCluster.start({
    buckets,
    settings: { ...noAntiEntropy, ...settings },
    ...options,
  });
}

interface Lease {
  renew(via: string): Promise<void>;
  readonly context: Uint8Array;
  /** The nodes, starting with the leader of the lease key. */
  readonly nodes: readonly [string, string, string];
}

async function acquire(name: string, attached: readonly string[] = []): Promise<Lease> {
  const { revision = 0, context, report } = await cluster.put('n1', `bank:${name}`, '', ttl(ttlSeconds));
  for (let from = 0; from < attached.length; from += 100)
    await cluster.node('n1').keyValue.transact({
      lease: { key: key(name), revision },
      mutations: attached.slice(from, from + 100).map((each) => put(each, 'up')),
    });
  const leader = report?.coordinator as string;
  return {
    nodes: [leader, ...cluster.ids.filter((id) => id !== leader)] as [string, string, string],
    context,
    async renew(via) {
      const { applied } = await cluster
        .node(via)
        .keyValue.touch({ key: key(name), context, ...ttl(ttlSeconds) });
      expect(applied).toBe(true);
    },
  };
}

/** Watches the attached keys. */
async function watch(via: string): Promise<OpenWatch> {
  const request = { ...rangeOf('bank', 'k'), includeCurrent: true, reportExpiry: true };
  return await OpenWatch.synced(cluster.node(via), request);
}

/** Returns when the watch reported that the key is gone. */
async function reportedAtMs(watching: OpenWatch, name: string, untilMs: number): Promise<number> {
  await watching.readUntil(() => watching.values[name] === absent || cluster.nowMs > untilMs);
  return cluster.nowMs;
}

/** Counts the calls to leaders and acceptors that `work` causes. */
async function linearizableCalls(work: () => Promise<unknown>): Promise<number> {
  const { calls } = cluster.traffic;
  const before = calls.length;
  await work();
  return calls.slice(before).filter(({ call }) => ['askOwner', 'leadKey'].includes(call.$case)).length;
}

describe('a watch of attached keys', () => {
  test('makes no calls while their lease is renewed, and reports its end on time', async () => {
    await start();
    const lease = await acquire('lease', names(50));
    const watches = [];
    for (const id of cluster.ids) watches.push(await watch(id));
    const renewals = 12;
    const calls = await linearizableCalls(async () => {
      for (let count = 0; count < renewals; count++) {
        await cluster.advance(intervalMs);
        await lease.renew(lease.nodes[0]);
      }
    });
    expect(calls).toBe(2 * renewals);
    const dueMs = cluster.nowMs + ttlMs;
    for (const watching of watches) {
      const lateMs = (await reportedAtMs(watching, 'k7', dueMs + ttlMs)) - dueMs;
      expect(lateMs).toBeGreaterThan(-100);
      expect(lateMs).toBeLessThan(1_000);
    }
  });

  test.each([3, 5])('polls only the lease while it is overdue, on %i nodes', async (nodes) => {
    await start({ nodes });
    await acquire('lease', names(200));
    await cluster.kill(...cluster.ids);
    await cluster.advance(ttlMs);
    await cluster.start(...cluster.ids);
    const dueMs = cluster.nowMs + ttlMs;
    const watching = await watch('n2');
    await cluster.advance(2_000);
    expect(await linearizableCalls(() => cluster.advance(5_000))).toBeLessThan(30);
    const lateMs = (await reportedAtMs(watching, 'k7', dueMs + ttlMs)) - dueMs;
    // The lease had used a few seconds of its TTL before the downtime and during the restart.
    expect(lateMs).toBeGreaterThan(-ttlMs / 2);
    expect(lateMs).toBeLessThan(6_000);
  });

  test('reports no expiry if its replica has missed the renewals', async () => {
    await start();
    const lease = await acquire('lease', ['k']);
    const [leader, stale] = lease.nodes;
    const watching = await watch(stale);
    cluster.hold(({ to, call }) => to === stale && call.$case === 'askOwner' && call.value.record.length > 0);
    for (let count = 0; count < 8; count++) {
      await cluster.advance(intervalMs);
      await lease.renew(leader);
    }
    const untilMs = cluster.nowMs;
    await watching.readUntil(() => cluster.nowMs > untilMs);
    expect(watching.values).toEqual({ k: 'up' });
  });

  test('is not delayed by a renewal that never committed', async () => {
    await start();
    const dueMs = cluster.nowMs + ttlMs;
    const lease = await acquire('lease', ['k']);
    const [leader, other] = lease.nodes;
    const watching = await watch(leader);
    // The renewal is still pending when the watch checks the lease. Later, the leader's next term would reveal that it's uncommitted.
    await cluster.advance(dueMs - 200 - cluster.nowMs);
    const isolated = cluster.hold(
      ({ from, to, call }) =>
        call.$case === 'askOwner' &&
        [from, to].includes(leader) &&
        (call.value.key.length === 0 || Buffer.from(call.value.key).includes('lease')),
    );
    await expect(lease.renew(leader)).rejects.toThrow();
    await cluster.eventually(() => cluster.get(other, 'bank:lease'));
    expect(isolated.hasCaught()).toBe(true);
    const expiredMs = cluster.nowMs;
    expect(expiredMs).toBeLessThan(dueMs + ttlMs / 2);
    expect(await reportedAtMs(watching, 'k', dueMs + ttlMs)).toBeLessThan(expiredMs + 2_000);
  });

  test("reports the end of a renewed lease although its node's clock is behind", async () => {
    await start();
    const lease = await acquire('lease', ['k']);
    const [leader, behind] = lease.nodes;
    const watching = await watch(behind);
    await cluster.advance(intervalMs);
    await lease.renew(leader);
    cluster.node(behind).process.clock.jump(-600e6);
    const untilMs = cluster.nowMs + 2 * ttlMs;
    expect(await reportedAtMs(watching, 'k', untilMs)).toBeLessThan(untilMs);
  });
});

describe('renewals', () => {
  async function durationMs(work: Promise<unknown>): Promise<number> {
    const startMs = cluster.nowMs;
    await work;
    return cluster.nowMs - startMs;
  }

  test('that arrive one at a time share disk writes', async () => {
    await start();
    const leases = [];
    for (const name of names(100, 'lease')) leases.push(await acquire(name));
    await cluster.advance(intervalMs);
    const { disk } = cluster.node('n1');
    const before = disk.appliedBatches;
    const renewing = [];
    for (const [at, lease] of leases.entries()) {
      renewing.push(lease.renew(cluster.ids[at % 3] as string));
      await cluster.advance(5);
    }
    await Promise.all(renewing);
    expect(disk.appliedBatches - before).toBeLessThan(50);
  });

  test('never wait when the lease is about to expire', async () => {
    await start();
    for (const [at, name] of names(5, 'lease').entries()) {
      // The leases expire at different points of the batch interval.
      await cluster.advance(10 * at + 1);
      const lease = await acquire(name);
      await cluster.advance(ttlMs - 20);
      expect(await durationMs(lease.renew(lease.nodes[1]))).toBeLessThan(15);
    }
  });

  test('succeed on a node that rejects other requests', async () => {
    await start({ settings: { limits: { requests_in_flight_max: 8 } } });
    const lease = await acquire('lease');
    const held = cluster.hold(({ call }) => call.$case === 'merge');
    const slow = names(8).map((name) => cluster.put('n1', name, 'x'));
    await cluster.advance(10);
    await expect(cluster.put('n1', 'bank:other', 'x')).rejects.toThrow('overloaded');
    await expect(cluster.node('n1').keyValue.touch({ key: key('lease'), ...ttl(1) })).rejects.toThrow(
      'overloaded',
    );
    await lease.renew('n1');
    const { keyValue } = cluster.node('n1');
    const release = { key: key('lease'), causality: { $case: 'context', value: lease.context } } as const;
    await expect(keyValue.delete(release)).rejects.toThrow('overloaded');
    const value = ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE;
    await keyValue.delete({ ...release, options: { strength: { $case: 'consistency', value } } });
    held.release();
    await Promise.all(slow);
  });

  test.each([{ operationsPerSecond: 30 }, { bytesPerSecond: 150 }])(
    'succeed when other requests have used up a quota of %j, but keep to it themselves',
    async (quota) => {
      await start();
      const lease = await acquire('lease');
      const change = { $case: 'bucketQuota', value: { bucket: 'bank', quota } } as const;
      await cluster.anyNode.access.changeAccess({ changes: [{ change }] });
      /** Returns the number of calls that succeed before the quota rejects one. */
      const exhaust = async (call: () => Promise<unknown>): Promise<number> => {
        for (let count = 0; count < 100; count++) {
          const error = await call().then(() => undefined, String);
          if (error === undefined) continue;
          expect(error).toContain('quota');
          return count;
        }
        return Number.POSITIVE_INFINITY;
      };
      await exhaust(() => cluster.put('n1', 'bank:other', 'x'.repeat(20)));
      // This node's share of either quota is ten renewals per second.
      const renewed = await exhaust(() => lease.renew('n1'));
      expect(renewed).toBeGreaterThanOrEqual(10);
      expect(renewed).toBeLessThan(15);
      await cluster.advance(500);
      await expect(cluster.get('n1', 'bank:other')).rejects.toThrow('quota');
    },
  );
});

test.each([{ operationsPerSecond: 3 }, { bytesPerSecond: 30 }])(
  'locks are released although other requests have used up a quota of %j',
  async (quota) => {
    await start();
    const contexts = new Map<string, Uint8Array>();
    for (const name of names(20))
      contexts.set(name, (await cluster.put('n1', `bank:${name}`, '', ttl(ttlSeconds))).context);
    const change = { $case: 'bucketQuota', value: { bucket: 'bank', quota } } as const;
    await cluster.anyNode.access.changeAccess({ changes: [{ change }] });
    await cluster.put('n1', 'bank:other', 'x'.repeat(20));
    const { keyValue } = cluster.node('n1');
    for (const [name, value] of contexts) {
      const released = await keyValue.delete({ key: key(name), causality: { $case: 'context', value } });
      expect(released.applied).toBe(true);
    }
    await expect(keyValue.delete({ key: key('other') })).rejects.toThrow('quota');
  },
);

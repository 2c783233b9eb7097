import { expect, test } from 'vitest';
import {
  CoordinatedCluster,
  madeOf,
  queued,
  recordOf,
} from '../../test/support/clusters/coordinated-cluster.ts';
import { type CausalContext, contextOf } from '../core/causality/record.ts';
import type { UpdateIntent } from '../core/causality/write-intent.ts';
import { nodeId } from '../core/identity.ts';

/** Runs a removal or retry whose replica must catch up first. Returns the options that the replica then received. */
async function caughtUp(cluster: CoordinatedCluster, intent: Partial<UpdateIntent> = {}) {
  const reported: { hasQuorum: boolean; attempt: unknown; found: unknown }[] = [];
  cluster.coordinate = (_key, _intent, { peers, found, attempt }) => {
    if (peers) reported.push({ hasQuorum: peers === 'quorum', attempt: attempt?.dot, found });
    const record = cluster.of('a').record;
    return queued(peers ? madeOf(recordOf(9)) : { kind: 'rejected', why: 'must-read', record });
  };
  const fromMs = cluster.env.clock.monotonicMs();
  await cluster.end(
    cluster.write('one', {
      deadlineMs: fromMs + 10_000,
      intent: {
        kind: 'update',
        changes: [{ path: [new Uint8Array(1)], type: 'remove' }],
        context: undefined,
        expiresAt: undefined,
        setsExpiry: false,
        requestId: new Uint8Array(16),
        fingerprint: 0,
        isRetry: false,
        ...intent,
      },
    }),
  );
  return { ...reported[0], tookMs: cluster.env.clock.monotonicMs() - fromMs };
}

/** Replica `c` hangs, and `b` has data that this node lacks. */
function withHungReplica(): CoordinatedCluster {
  const cluster = new CoordinatedCluster('abc');
  cluster.of('b').record = recordOf(5);
  const hung = cluster.of('c');
  hung.reading = 'silent';
  hung.finding = 'silent';
  return cluster;
}

test('a removal does not wait for a hung replica', async () => {
  const cluster = withHungReplica();
  const removal = await caughtUp(cluster);
  expect(removal).toMatchObject({ hasQuorum: true });
  expect(removal.tookMs).toBeLessThan(100);
  expect(removal.found).toEqual(recordOf(5));
});

test('a retry finds its first attempt on any replica that remembers it', async () => {
  const cluster = withHungReplica();
  const dot = recordOf(5).clock[0];
  if (dot !== undefined) cluster.of('b').finding = { kind: 'found', dot };
  expect(await caughtUp(cluster, { isRetry: true })).toMatchObject({ hasQuorum: true, attempt: dot });
});

test('a retry waits for its first attempt even if only the slowest replica has it', async () => {
  const cluster = new CoordinatedCluster('abc');
  const last = cluster.of('c');
  last.record = recordOf(5);
  const dot = recordOf(5).clock[0];
  if (dot !== undefined) last.finding = { kind: 'found', dot };
  const read = last.read.bind(last);
  last.read = (...call) => void cluster.env.timers.after(300, () => read(...call));
  expect(await caughtUp(cluster, { isRetry: true })).toMatchObject({ attempt: dot, found: recordOf(5) });
});

test('waits for a context that only the slowest replica covers', async () => {
  const cluster = new CoordinatedCluster('abc');
  const last = cluster.of('c');
  last.record = recordOf(5);
  const read = last.read.bind(last);
  last.read = (...call) => void cluster.env.timers.after(300, () => read(...call));
  const context: CausalContext = contextOf(recordOf(5));
  expect(await caughtUp(cluster, { context })).toMatchObject({ hasQuorum: true, found: recordOf(5) });
});

test('does not wait if no quorum is available', async () => {
  const cluster = new CoordinatedCluster('abc');
  for (const node of 'bc') cluster.down.add(nodeId(node));
  const { hasQuorum, tookMs } = await caughtUp(cluster);
  expect(hasQuorum).toBe(false);
  expect(tookMs).toBeLessThan(100);
});

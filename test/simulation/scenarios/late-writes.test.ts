// @module-tag slow

/** A node doesn't apply a write that its caller has given up on. */

import { expect, test } from 'vitest';
import { ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { at, ifAbsent, names } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [{ name: 'default' }, { name: 'lww', conflict_policy: 'last-write-wins' }, locks];
const late = {
  detail: {
    reason: ErrorReason.ERROR_REASON_LATE_WRITE,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
  },
};

async function startDeadline(cluster: SimulatedCluster): Promise<number> {
  const { clockMicros } = await cluster.node('n1').probes.probe({});
  expect(clockMicros).toBeDefined();
  return (clockMicros as number) + 400_000;
}

test.each([
  ['running', 1_000],
  ['running', 6_000],
  ['stopped', 1_000],
  ['stopped', 20_000],
])(
  'a node that thaws with %s clocks after %i ms undoes no later write',

  async (clocks, pauseMs) => {
    const cluster = await SimulatedCluster.start({ nodes: 4, buckets });
    const keys = [...names(6), ...names(6, 'lww:k'), ...names(6, 'locks:k')];
    for (const key of keys) await cluster.put('n3', key, 'first');
    const { process } = cluster.node('n3');
    const startByMicros = await startDeadline(cluster);
    process.suspend();
    process.setFrozen(clocks === 'stopped');
    const abandoned = keys.map((key) =>
      cluster.delete('n3', key, { options: { startByMicros } }).catch(() => {}),
    );
    await cluster.advance(500);
    for (const key of keys) {
      await cluster.eventually(async () => {
        const options = { startAfterMicros: startByMicros, startByMicros: await startDeadline(cluster) };
        await cluster.delete('n1', key, { options });
      });
      await cluster.put('n1', key, 'later');
    }
    await cluster.advance(pauseMs - 500);
    process.setFrozen(false);
    process.resume();
    await Promise.all(abandoned);
    await cluster.settled();
    await cluster.inSync(...keys);
    for (const key of keys) expect(await cluster.get('n3', key), key).toEqual(['later']);
  },
);

test('a node whose clocks stopped learns from its peers that an attempt was abandoned', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  const { process } = cluster.node('n3');
  const keys = names(8, 'locks:k');
  const startByMicros = await startDeadline(cluster);
  // The clock is so far behind that heartbeats don't correct it.
  process.clock.jump(-60_000_000);
  process.setFrozen(true);
  await cluster.advance(20_000);
  for (const key of keys)
    await cluster.put('n1', key, 'resent', { options: { startAfterMicros: startByMicros } });
  for (const key of keys) await cluster.delete('n1', key);
  process.setFrozen(false);
  await cluster.settled();
  await cluster.inSync(...keys);
  for (const key of keys)
    await expect(
      cluster.put('n3', key, 'abandoned', { ...ifAbsent, options: { startByMicros } }),
    ).rejects.toMatchObject(late);
  await expect(cluster.put('n3', 'plain', 'abandoned', { options: { startByMicros } })).rejects.toMatchObject(
    late,
  );
  expect((await cluster.node('n1').probes.probe({})).clockMicros).toBeUndefined();
});

test('a write without a start deadline is rejected if it may have timed out during a pause', async () => {
  const cluster = await SimulatedCluster.start({ buckets });
  const { process } = cluster.node('n3');
  process.suspend();
  const abandoned = cluster.put('n3', 'lww:k', 'abandoned').catch((error: unknown) => error);
  await cluster.advance(6_000);
  await cluster.put('n1', 'lww:k', 'later');
  process.resume();
  expect(await abandoned).toMatchObject(late);
  await cluster.settled();
  expect(await cluster.get('n1', 'lww:k', at('all'))).toEqual(['later']);
});

test("a resend can't push the clock far into the future", async () => {
  const cluster = await SimulatedCluster.start();
  const startByMicros = await startDeadline(cluster);
  await expect(cluster.put('n1', 'k', 'v', { options: { startAfterMicros: 2 ** 52 } })).rejects.toMatchObject(
    late,
  );
  await cluster.put('n1', 'k', 'v', { options: { startByMicros } });
});

test("a resend that names a future deadline doesn't affect other writes", async () => {
  const cluster = await SimulatedCluster.start();
  const beforeMicros = await startDeadline(cluster);
  for (const startAfterMicros of [beforeMicros, beforeMicros + 8_000_000])
    await expect(cluster.put('n1', 'k', 'v', { options: { startAfterMicros } })).rejects.toMatchObject(late);
  await cluster.put('n2', 'other', 'v', { options: { startByMicros: beforeMicros } });
});

/** Writes through n3 while its clock is ahead. The node has started alone, so no majority can correct its time. */
async function putWhileAhead(cluster: SimulatedCluster, micros: number, attempt?: 'resent'): Promise<void> {
  await cluster.advance(3_000);
  await cluster.stop('n');
  await cluster.start('n3');
  const { clock } = cluster.node('n3').process;
  clock.jump(micros);
  await cluster.put('n3', 'k', 'v', at('one', attempt && { startAfterMicros: clock.wallMicros() }));
  clock.jump(-micros);
  await cluster.start('n1', 'n2');
}

test('no node offers a clock while one still carries the time of a wall clock that was far ahead', async () => {
  const cluster = await SimulatedCluster.start();
  await putWhileAhead(cluster, 60_000_000);
  await cluster.advance(3_000);
  for (const { probes } of cluster.nodes) expect((await probes.probe({})).clockMicros).toBeUndefined();
  await cluster.advance(50_000);
  await startDeadline(cluster);
});

test('a node whose clock was far ahead raises an alarm until it is replaced', async () => {
  const cluster = await SimulatedCluster.start();
  const n3 = cluster.node('n3');
  await putWhileAhead(cluster, 8 * 3_600_000_000);
  await cluster.advance(3_000);
  const alarm = /timestamps stay ahead until \d{4}-.*Z; until then, .*last-write-wins.*replace n3/;
  expect(n3.alarms).toMatch(alarm);
  await cluster.restart('n3');
  expect(n3.alarms).toMatch(alarm);
  expect(cluster.node('n1').alarms).toBe('');

  await cluster.change('n1', { replace: [{ oldId: 'n3', newId: 'n4' }] });
  await cluster.advance(3_000);
  for (const { alarms } of cluster.select('n1', 'n2', 'n4')) expect(alarms).toBe('');
  await startDeadline(cluster);
});

test('a start deadline from a clock that was far ahead raises an alarm until all nodes have stopped', async () => {
  const cluster = await SimulatedCluster.start();
  await putWhileAhead(cluster, 8 * 3_600_000_000, 'resent');
  await cluster.advance(3_000);
  await cluster.restart('n1');
  await cluster.get('n1', 'k');
  expect(cluster.node('n1').alarms).toContain('a clock in the cluster was ahead');
  await cluster.stop('n');
  await cluster.start('n');
  expect(cluster.node('n1').alarms).toBe('');
});

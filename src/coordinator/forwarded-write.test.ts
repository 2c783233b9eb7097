import { expect, test } from 'vitest';
import { CoordinatedCluster } from '../../test/support/clusters/coordinated-cluster.ts';

for (const [first, outcome] of [
  ['not-sent', 'tried elsewhere'],
  ['overloaded', 'tried elsewhere'],
  ['rejected', 'tried elsewhere'],
  ['lost', { kind: 'replica-failure', outcome: 'unknown' }],
  ['storage-failed', { kind: 'replica-failure', outcome: 'unknown' }],
  ['timed-out', { kind: 'quorum-timeout', outcome: 'unknown' }],
] as const) {
  test(`a forwarded write whose first node fails with ${first}`, async () => {
    const cluster = new CoordinatedCluster('bcd');
    cluster.of('b').forwarding = { kind: 'failed', reason: first };
    cluster.of('c').forwarding = { kind: 'result', bytes: Uint8Array.of(1) };
    const result = await cluster.end(cluster.write('quorum'));
    if (outcome === 'tried elsewhere')
      expect(result).toEqual({ kind: 'forwarded', result: Uint8Array.of(1) });
    else {
      expect(result).toMatchObject(outcome);
      expect(cluster.of('c').calls).toEqual([]);
    }
  });
}

test('a forwarded write that no replica accepted is not applied and reports the reason', async () => {
  const cluster = new CoordinatedCluster('bcd');
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ kind: 'not-enough-replicas' });
  cluster.of('c').forwarding = { kind: 'failed', reason: 'overloaded' };
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ kind: 'overloaded' });
  expect(await cluster.end(cluster.write('quorum', { forwardedUnder: 4 }))).toMatchObject({
    kind: 'invalid',
  });
  expect(await cluster.end(cluster.write('quorum', { deadlineMs: 0 }))).toEqual({
    kind: 'expired',
    outcome: 'not-applied',
  });
});

import { expect, test } from 'vitest';
import { ClusterStatus, MemberState } from '../../gen/kindred/v1/cluster.ts';
import type { NodeReport } from './cluster-status.ts';
import { clusterStatusText } from './cluster-text.ts';
import { machineReports } from './machine-rows.ts';

test('a machine with a failed shard is degraded, and has the totals and the worst gauges of its shards', () => {
  const shard = (index: number, state: string) =>
    ({
      id: `a-${index}`,
      machine: 'a',
      address: `[::1]:${7401 + index}`,
      state,
      ownedFraction: 0.25,
      upSince: state === 'up' ? `2026-01-0${9 - index}T00:00:00Z` : null,
      gauges: { hints_pending: 5, comparison_oldest_ms: 100 * index },
    }) as Partial<NodeReport> as NodeReport;
  expect(machineReports([shard(1, 'up'), shard(0, 'failed'), shard(2, 'up')])).toMatchObject([
    {
      id: 'a',
      address: '[::1]:7400',
      state: 'degraded',
      shards: 3,
      shardsUp: 2,
      ownedFraction: 0.75,
      upSince: '2026-01-07T00:00:00Z',
      gauges: { hints_pending: 15, comparison_oldest_ms: 200 },
    },
  ]);
});

test('cluster status suggests giving up a machine only if all its shards are down', () => {
  const members = ['a-0', 'a-1', 'b-0', 'b-1', 'c-0', 'c-1'].map((id) => ({
    id,
    machine: id[0],
    state: id[0] === 'c' ? MemberState.MEMBER_STATE_WAITING : MemberState.MEMBER_STATE_MEMBER,
  }));
  const liveness = new Map(['a-0', 'b-0', 'b-1'].map((id) => [id, 'failed']));
  const text = clusterStatusText(ClusterStatus.create({ members }), liveness, { endpoint: [] }, 120);
  expect(text).toMatch(/\na +member, degraded.*\nb +member, failed.*\nc +waiting/);
  expect(text.match(/plan .*/g)).toEqual(['plan --add c', 'plan --replace b=c --lost b']);
});

import { expect, test } from 'vitest';
import { nodeId } from '../core/identity.ts';
import { GetClusterHealthResponse, MemberHealth } from '../gen/kindred/v1/diagnostic.ts';
import { NodeState } from '../gen/kindred/v1/topology.ts';
import { abridged, clusterHealth } from './cluster-health.ts';

/** Asks a cluster in which the members from `firstFailed` on are down. The reports are as large as real ones. */
function healthOf(count: number, firstFailed: number): Promise<GetClusterHealthResponse> {
  const ids = Array.from({ length: count }, (_, at) => nodeId(`kindred-${String(at).padStart(3, '0')}`));
  const failed = new Set<string>(ids.slice(firstFailed));
  const of = async (member: string, { nodeIds }: { nodeIds: string[] }): Promise<MemberHealth> =>
    abridged(
      MemberHealth.create({
        nodeId: member,
        alarms: [...failed, ''].map((peerId) => ({
          peerId,
          problem: 'x'.repeat(120),
          remedy: 'x'.repeat(160),
        })),
        peers: nodeIds
          .filter((id) => id !== member)
          .map((id, at) => ({
            nodeId: id,
            state: failed.has(id) ? NodeState.NODE_STATE_FAILED : NodeState.NODE_STATE_UP,
            hints: at === 5 ? 1 : 0,
            lastSyncAgo: at === 0 ? undefined : { seconds: at === 7 ? 0 : 9, nanos: 1 },
          })),
      }),
    );
  return clusterHealth(nodeId('kindred-000'), { memberIds: () => ids, of }, { nodeIds: [] }, 1_000);
}

test('the reports of 256 members fit in the default message size of gRPC, even while a zone is down', async () => {
  const health = await healthOf(256, 170);
  expect(health.members).toHaveLength(256);
  expect(GetClusterHealthResponse.encode(health).finish().length).toBeLessThan(2 * 1024 * 1024);
  expect(health.members[0]?.alarms.map(({ peerId }) => peerId)).toContain('');
});

test('a report on more than 100 members lists the peers that are down, have hints or synced last', async () => {
  const { members } = await healthOf(101, 100);
  expect(members[0]?.peers.map((peer) => peer.nodeId)).toEqual(['kindred-006', 'kindred-008', 'kindred-100']);
});

test('a report on up to 100 members is complete', async () => {
  const { members } = await healthOf(100, 70);
  expect([members[0]?.peers.length, members[0]?.alarms.length]).toEqual([99, 31]);
});

/**
 * `addresses-follow`: after the faults, every member reports the current address of every member, and the newest cluster map
 * records those addresses.
 */

import { type ClusterMember, MemberState } from '../../src/gen/kindred/v1/cluster.ts';
import { LivenessFailure } from './virtual-time.ts';
import type { WatchersDependencies } from './watchers.ts';
import { eventKind } from './world/world.ts';

const followedWithinMs = 30_000;
const pauseMs = 250;

/** Waits for the guarantee to hold, and returns a violation on timeout. */
export async function checkAddresses({
  cluster,
  env,
  owner,
  scheduler,
  time,
}: Pick<WatchersDependencies, 'cluster' | 'env' | 'owner' | 'scheduler' | 'time'>): Promise<
  string | undefined
> {
  const connections = cluster.connections('address checker', owner);
  const isOutdated = ({
    id,
    address,
    peerAddress,
  }: Pick<ClusterMember, 'id' | 'address' | 'peerAddress'>): boolean => {
    const { clientPort, peerPort } = cluster.portsOf(id);
    return address !== `${id}:${clientPort}` || peerAddress !== `${id}:${peerPort}`;
  };
  const findProblem = async (): Promise<string | undefined> => {
    for (const connection of [...connections]) {
      const result = await connection.clusterStatus({ timeoutMs: 8_000 });
      if (result.kind === 'failed') return `${connection.node} does not respond: ${result.message}`;
      const members = result.response.status?.members ?? [];
      const stale = members.find((one) => one.state !== MemberState.MEMBER_STATE_WAITING && isOutdated(one));
      if (stale !== undefined)
        return `${connection.node} reports ${stale.id} at its old address ${stale.peerAddress}`;
    }
    const stale = cluster.maps.recordedMembers.find(
      ({ id, peerPort }) => peerPort !== cluster.portsOf(id).peerPort,
    );
    return stale && `map ${cluster.maps.number} has the old address of ${stale.id}`;
  };
  let problem: string | undefined = 'no member has responded';
  let isOver = false;
  const poll = async (): Promise<void> => {
    problem = await findProblem();
    if (problem !== undefined && !isOver) env.timers.after(pauseMs, () => void poll());
  };
  scheduler.at(scheduler.nowMicros, owner, eventKind.client, () => void poll());
  try {
    await time.until(() => problem === undefined, time.nowMs + followedWithinMs, 'addresses are current');
  } catch (error) {
    if (!(error instanceof LivenessFailure)) throw error;
  }
  isOver = true;
  return problem;
}

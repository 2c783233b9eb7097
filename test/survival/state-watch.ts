/** Polls each node's view of its peers. */

import { setTimeout as sleep } from 'node:timers/promises';
import { NodeState } from '../../src/gen/kindred/v1/topology.ts';
import { statesSeenBy } from '../campaign/campaign-cluster.ts';
import type { RealCluster, RealNode } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { Loops } from '../support/loops.ts';

/** A change in one node's view of another. */
export interface StateSeen {
  readonly observer: string;
  readonly of: string;
  readonly state: 'up' | 'suspect' | 'failed';
}

const everyMs = 50;

export function watchStates(cluster: RealCluster, onSeen: (seen: StateSeen) => void): Loops {
  const last = new Map<string, NodeState>();
  return new Loops(cluster.nodes.length, async (index) => {
    const observer = cluster.node(index);
    for (const [of, state] of await statesSeenBy(observer).catch(() => [])) {
      const link = `${observer.id} ${of}`;
      if (last.get(link) !== state) onSeen({ observer: observer.id, of, state: nameOf(state) });
      last.set(link, state);
    }
    await sleep(everyMs);
  });
}

/** Waits until each observer has seen all of `lost` as FAILED. */
export async function untilFailed(
  observers: readonly RealNode[],
  lost: readonly RealNode[],
  withinMs: number,
): Promise<void> {
  const noticing = observers.map((observer) =>
    waitFor(`${observer.id} has detected the failure`, withinMs, async () => {
      const states = await statesSeenBy(observer);
      return lost.every(({ id }) => states.get(id) === NodeState.NODE_STATE_FAILED);
    }),
  );
  await Promise.all(noticing);
}

function nameOf(state: NodeState): StateSeen['state'] {
  if (state === NodeState.NODE_STATE_UP) return 'up';
  return state === NodeState.NODE_STATE_FAILED ? 'failed' : 'suspect';
}

/** An acceptor's request history. Nothing expires, because a run is shorter than the retry window. */

import { requestWithId } from '../../../src/core/linearizable/applied-requests.ts';
import type { LinearizableRecord } from '../../../src/core/linearizable/linearizable-record.ts';
import type { OwnHistory } from '../../../src/core/linearizable/request-history.ts';
import {
  type HistoryLookup,
  historyChange,
  unreadableHistory,
} from '../../../src/core/linearizable/request-history.ts';
import type { AcceptorState, Node, World } from './world.ts';

/** Queues the change to the history that precedes replacing or removing the node's record. */
export function extendHistory(world: World, node: Node, after: LinearizableRecord | undefined): void {
  const { record, corruptionId, evicted, gaps } = node.held;
  const change = historyChange(corruptionId > 0 ? 'corrupt' : record, after, world.weather.requestsKept);
  if (change.gap !== undefined && world.bug !== 'history-gaps-ignored')
    world.enqueue(node, { gaps: [...gaps, change.gap] });
  if (change.evicted.length > 0 && world.bug !== 'evicted-requests-dropped')
    world.enqueue(node, { evicted: [...evicted, ...change.evicted] });
}

export function lookUp({ corruptionId, evicted, gaps }: AcceptorState, id: Uint8Array): HistoryLookup {
  return corruptionId > 0 ? unreadableHistory : { found: requestWithId(evicted, id), gaps };
}

export function ownHistory(node: Node): OwnHistory {
  return {
    has: (id) => lookUp(node.held, id).found !== undefined,
    show: (id) => ({ record: node.held.record, history: lookUp(node.held, id) }),
  };
}

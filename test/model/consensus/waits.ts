/** Collects the responses of acceptors for waiting callers. */

import type { ShownState } from '../../../src/linearizable/core/key-agreement.ts';
import type { Message, Node, TimedState, Wait, World } from './world.ts';

export function receiveResponse(
  world: World,
  { to: node, process, wait, response, shown }: Extract<Message, { readonly kind: 'answer' }>,
): void {
  if (node.process !== process || !node.waits.has(wait)) return;
  switch (response.kind) {
    case 'wrong-layout':
      if (response.layout > node.held.layout) world.change(node, { layout: response.layout });
      endWait(node, wait, undefined);
      return;
    case 'rejected':
      node.greatestRound = Math.max(node.greatestRound, response.round);
      if (world.bug !== 'refusal-ignored' && (node.lead?.round ?? response.round) < response.round)
        node.lead = undefined;
      return;
    case 'corrupt':
      if (wait.countsCorrupt) count(node, wait, shown);
      return;
    case 'shown':
    case 'done':
      count(node, wait, shown);
  }
}

function count(node: Node, wait: Wait, shown: TimedState): void {
  const { answered: responded, isEnough } = wait;
  if (responded.has(shown.acceptor)) return;
  responded.add(shown.acceptor);
  wait.shown.push(shown);
  if (isEnough((acceptor) => responded.has(acceptor))) endWait(node, wait, wait.shown);
}

/** `shown` is `undefined` if the caller times out. */
export function endWait(node: Node, wait: Wait, shown: readonly ShownState[] | undefined): void {
  if (node.waits.delete(wait)) wait.end(shown);
}

/** The acceptor role, which executes the decisions of `src/replica/core/acceptor.ts` and responds once they are on disk. */

import { roundOf } from '../../../src/core/cluster-map/stamp.ts';
import { promiseRound, withRound } from '../../../src/core/linearizable/partition-promise.ts';
import {
  type AcceptorCall,
  type AcceptorDecision,
  type HeldRecord,
  handleCall,
} from '../../../src/replica/core/acceptor.ts';
import { extendHistory, lookUp } from './request-history.ts';
import { receiveResponse } from './waits.ts';
import {
  type AcceptorState,
  type CallMessage,
  type Message,
  type PromiseCall,
  type Response,
  recordText,
  type World,
} from './world.ts';

export function serveCall(world: World, message: CallMessage): void {
  const { to: node, store, layout, call } = message;
  const { held } = node;
  // The call was addressed to a lost store.
  if (store !== held.store) return;
  // The acceptor fetches the newer layout before it serves the call.
  if (layout > held.layout) world.change(node, { layout });
  if (layout < held.layout && world.bug !== 'older-layout-served') {
    reply(world, message, { kind: 'wrong-layout', layout: held.layout }, held);
    return;
  }
  if (call.kind === 'promise') {
    servePromise(world, message, call);
    return;
  }
  const shown = world.bug === 'queue-not-shown' && call.kind === 'read' ? { ...node.disk } : { ...held };
  const { response: answer, promise, change } = decide(world, message);
  // Queue the promise first, because a crash can truncate the queue at any point.
  if (promise !== held.promise) world.change(node, { promise });
  if (change !== undefined) extendHistory(world, node, message.record);
  if (change === 'remove') {
    world.trace?.(`node ${node.index} drops ${recordText(held.record)}`);
    world.counts.collected++;
    world.change(node, { record: undefined });
  }
  if (change === 'store') {
    if (held.corruptionId > 0) world.counts.repaired++;
    world.change(node, { record: message.record, corruptionId: 0 });
  }
  reply(world, message, answer, shown);
}

function servePromise(world: World, message: CallMessage, { round, leader }: PromiseCall): void {
  const { held } = message.to;
  const isTaken = world.bug === 'round-promised-twice' && round === held.promise.round;
  const promise = isTaken ? { ...held.promise, leader } : promiseRound(held.promise, round, leader);
  if (promise !== undefined && promise !== held.promise) world.change(message.to, { promise });
  reply(
    world,
    message,
    promise === undefined ? { kind: 'rejected', round: held.promise.round } : { kind: 'done' },
    held,
  );
}

/** Mirrors the real implementation, except for the planted bugs. */
function decide({ bug }: World, { to, call, isForced }: CallMessage): AcceptorDecision {
  const { held } = to;
  const { promise, record, corruptionId } = held;
  const holds: HeldRecord =
    corruptionId > 0
      ? { kind: 'corrupt', corruptionId }
      : record === undefined
        ? { kind: 'absent' }
        : { kind: 'found', stamp: record.stamp };
  if (call.kind === 'promise') throw new Error('a promise does not refer to a key');
  if (call.kind === 'write' || call.kind === 'copy') {
    const ignoresPromise =
      isForced || bug === (call.kind === 'copy' ? 'repairs-ignore-promises' : 'lower-round-accepted');
    const replaces = bug === 'damage-replaced-by-a-write';
    const asked: AcceptorCall = replaces ? { kind: 'write', stamp: call.stamp, mends: corruptionId } : call;
    if (!ignoresPromise) return handleCall(promise, holds, asked);
    const decision = handleCall({ ...promise, round: 0 }, holds, asked);
    return { ...decision, promise: withRound(promise, roundOf(call.stamp)) };
  }
  const decision = handleCall(promise, holds, call);
  return bug === 'floor-forgotten' && call.kind === 'remove' ? { ...decision, promise } : decision;
}

/** Sends the response once all earlier queued writes are on disk. */
function reply(world: World, message: CallMessage, answer: Response, state: AcceptorState): void {
  const { to: node, from, process, wait } = message;
  if (wait === undefined) return;
  const { store: acceptor, record, promise } = state;
  const history = wait.recalls && lookUp(state, wait.recalls);
  const shown = {
    acceptor,
    stamp: record?.stamp ?? 0,
    floor: promise.floor,
    record,
    history,
    step: world.step,
  };
  const response: Message = { kind: 'answer', to: from, process, wait, response: answer, shown };
  const send = (): void => {
    if (from === node) receiveResponse(world, response);
    else world.send(response);
  };
  const isHasty = world.bug === 'answered-before-stored' || world.bug === 'queue-not-shown';
  if (isHasty || node.queue.length === 0) send();
  else world.change(node, {}, send);
}

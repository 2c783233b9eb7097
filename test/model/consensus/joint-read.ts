/**
 * Runs the production joint read on the model's key. The history records the read at the instant of the peer's step. If every key's
 * history allows that, a read of several keys that share the step is atomic.
 */

import { allAcceptors } from '../../../src/core/cluster-map/acceptor-groups.ts';
import type { LinearizableRecord } from '../../../src/core/linearizable/linearizable-record.ts';
import { areMajority, readJointly } from '../../../src/linearizable/core/joint-read.ts';
import { serveCall } from './acceptor.ts';
import type { CallMessage, Node, TimedState, Wait, World } from './world.ts';

export interface JointResult {
  readonly state: LinearizableRecord;
  /** The step at which the peer read its store. */
  readonly step: number;
}

/** Calls `end` once, unless the process crashes first. */
export function jointRead(world: World, node: Node, end: (result: JointResult | undefined) => void): void {
  const { number: layout, groups } = world.layoutOf(node);
  const peer = choosePeer(world, node);
  if (peer === undefined) {
    end(undefined);
    return;
  }
  const steps = readJointly(1, () => false);
  const responses: TimedState[] = [];
  const resume = (shown: readonly TimedState[]): void => {
    responses.push(...shown);
    const next = steps.next(shown);
    if (next.done === true) {
      const [state] = next.value ?? [];
      if (state !== undefined) count(world, groups.length > 1);
      end(state && { state, step: (responses[1] as TimedState).step });
    } else if (next.value === 'peer-versions') show(world, node, peer, layout, resume);
    else if (next.value === 'own-versions' && world.bug === 'own-store-read-once')
      resume(responses.slice(0, 1));
    else show(world, node, node.held.store, layout, resume);
  };
  resume([]);
}

/** Mirrors the real implementation, except for the planted bugs. */
function choosePeer(world: World, node: Node): number | undefined {
  const { groups } = world.layoutOf(node);
  const own = node.held.store;
  const others = allAcceptors(groups).filter((store) => store !== own);
  const isNewStore = own > world.nodes.length;
  const suitable =
    world.bug === 'new-store-reads-jointly' && isNewStore
      ? others
      : others.filter((store) =>
          areMajority(world.bug === 'new-acceptors-read-jointly' ? groups.slice(-1) : groups, own, store),
        );
  return suitable.length === 0 ? undefined : world.random.pick(suitable);
}

/** `end` gets an empty list if the store doesn't respond. */
function show(
  world: World,
  from: Node,
  store: number,
  layout: number,
  end: (shown: readonly TimedState[]) => void,
): void {
  const wait: Wait = {
    ...{ answered: new Set(), shown: [], isEnough: () => true, countsCorrupt: false, key: undefined },
    end: (shown) => end(shown === undefined ? [] : wait.shown),
  };
  from.waits.add(wait);
  const to = world.nodeWith(store);
  if (to === undefined) return;
  const message: CallMessage = {
    ...{ kind: 'call', from, process: from.process, to, store, layout },
    ...{ call: { kind: 'read', round: 0 }, record: undefined, wait, isForced: false },
  };
  if (to === from) serveCall(world, message);
  else world.send(message);
}

function count(world: World, isChanging: boolean): void {
  const { jointReads } = world;
  jointReads.all++;
  if (isChanging) jointReads.duringChanges++;
  if (world.nodes.some(({ held }) => held.store > world.nodes.length)) jointReads.afterLostDisks++;
}

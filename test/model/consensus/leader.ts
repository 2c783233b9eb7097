/** The leader role, which acquires ballots and executes the steps yielded by the generators in `src/linearizable/core`. */

import { type AcceptorGroups, allAcceptors } from '../../../src/core/cluster-map/acceptor-groups.ts';
import type { LinearizableRecord } from '../../../src/core/linearizable/linearizable-record.ts';
import {
  type AcceptorsCall,
  type Asking,
  hasEnough,
  type ShownState,
} from '../../../src/linearizable/core/key-agreement.ts';
import { Leadership, type LedKey } from '../../../src/linearizable/core/leadership.ts';
import type { AcceptorCall } from '../../../src/replica/core/acceptor.ts';
import { serveCall } from './acceptor.ts';
import { endWait } from './waits.ts';
import {
  type CallMessage,
  keyName,
  type Node,
  type PromiseCall,
  recordText,
  type Wait,
  type World,
} from './world.ts';

type Shown = readonly ShownState[] | undefined;

export interface Query {
  readonly call: (acceptor: number) => AcceptorCall | PromiseCall;
  readonly record?: LinearizableRecord;
  /** The responses required. See `hasEnough`. */
  readonly needs: Parameters<typeof hasEnough>[0];
  readonly recall?: Extract<AcceptorsCall, { readonly kind: 'recall' }>;
  readonly isForced?: boolean;
}

/** Calls all acceptors, starting with the node's own store. Calls `end` once, unless the process crashes first. */
export function askOwners(
  world: World,
  node: Node,
  groups: AcceptorGroups,
  { call, record, needs, recall, isForced = false }: Query,
  end: (shown: Shown) => void,
): void {
  const wait: Wait = {
    answered: new Set(),
    shown: [],
    isEnough: (has) => hasEnough(needs, groups, has) || recall?.isEnough(wait.shown) === true,
    recalls: recall?.id,
    countsCorrupt: needs === 'confirm',
    key: undefined,
    end: (shown) => end(recall === undefined ? shown : wait.shown),
  };
  node.waits.add(wait);
  const messages: CallMessage[] = [];
  for (const store of allAcceptors(groups)) {
    const to = world.nodeWith(store);
    if (to === undefined) continue;
    const { process, held } = node;
    const message: CallMessage = {
      ...{ kind: 'call', from: node, process, to, store, layout: held.layout },
      ...{ call: call(store), record, wait, isForced },
    };
    if (to === node) messages.unshift(message);
    else messages.push(message);
  }
  for (const message of messages) {
    if (message.to !== node) world.send(message);
    else if (call(message.store).kind !== 'write' || !world.chance(world.weather.readErrors))
      serveCall(world, message);
    // The leader's own store no longer has the latest record of this ballot.
    else if (world.bug !== 'own-failure-ignored') node.lead = undefined;
  }
}

/** Runs an operation as the key's leader. The result is `undefined` if the node can't become the leader. */
export function lead<Result>(
  world: World,
  node: Node,
  begin: (lead: Leadership, key: LedKey) => Asking<Result>,
  end: (result: Result | undefined) => void,
): void {
  const present = presentLead(world, node);
  if (present !== undefined) execute(world, node, present, begin, end);
  else {
    takeRound(world, node, (taken) => {
      if (taken === undefined) end(undefined);
      else execute(world, node, taken, begin, end);
    });
  }
}

/** Asks the acceptors to promise the next ballot. */
export function takeRound(world: World, node: Node, end?: (lead: Leadership | undefined) => void): void {
  const { groups } = world.layoutOf(node);
  const { store, promise } = node.held;
  if (!allAcceptors(groups).includes(store) || node.isTakingRound) {
    end?.(undefined);
    return;
  }
  node.isTakingRound = true;
  const round = Math.max(promise.round, node.greatestRound) + 1;
  const call: PromiseCall = { kind: 'promise', round, leader: { store, process: node.process } };
  askOwners(world, node, groups, { call: () => call, needs: 'write' }, (promised) => {
    node.isTakingRound = false;
    if (promised === undefined || !areSame(groups, world.layoutOf(node).groups)) {
      end?.(undefined);
      return;
    }
    world.counts.rounds++;
    world.trace?.(`node ${node.index} leads with ballot ${round}: ${groups.join(' and ')}`);
    node.lead = new Leadership(round, groups, { requestsMax: world.weather.requestsKept });
    end?.(node.lead);
  });
}

/** Returns the node's leader state if its ballot is still valid. */
function presentLead(world: World, node: Node): Leadership | undefined {
  const { lead: present, held } = node;
  if (present === undefined) return undefined;
  const { groups } = world.layoutOf(node);
  if (!areSame(present.groups, groups)) {
    if (world.bug !== 'round-outlives-its-owners') node.lead = undefined;
    else Object.assign(present, { groups });
  }
  if (held.promise.round > present.round && world.bug !== 'refusal-ignored') node.lead = undefined;
  return node.lead;
}

function execute<Result>(
  world: World,
  node: Node,
  present: Leadership,
  begin: (lead: Leadership, key: LedKey) => Asking<Result>,
  end: (result: Result) => void,
): void {
  const { process } = node;
  const key = present.use(keyName, () => node.held.record);
  const steps = begin(present, key);
  const goOn = (shown: Shown): void => {
    if (node.process !== process) return;
    const step = steps.next(shown);
    if (step.done === true) {
      present.release(keyName);
      end(step.value);
      return;
    }
    const call = step.value;
    const responded = (responses: Shown): void => {
      // A write that a majority accepted is committed, even if the ballot has since been superseded.
      const counts = call.kind === 'write' || presentLead(world, node) === present;
      goOn(counts ? responses : undefined);
      if (call.kind !== 'write') return;
      for (const wait of [...node.waits]) if (wait.key === key) endWait(node, wait, []);
    };
    if (presentLead(world, node) !== present) responded(undefined);
    else executeCall(world, node, { lead: present, key }, call, responded);
  };
  goOn(undefined);
}

/** Mirrors the real implementation, except for the planted bugs. */
function executeCall(
  world: World,
  node: Node,
  { lead: { round, groups }, key }: { readonly lead: Leadership; readonly key: LedKey },
  call: AcceptorsCall,
  end: (shown: Shown) => void,
): void {
  const { bug } = world;
  const ask = (query: Query): void => askOwners(world, node, groups, query, end);
  switch (call.kind) {
    case 'read': {
      if (bug !== 'owners-not-asked') {
        ask({ call: () => ({ kind: 'read', round }), needs: 'read' });
        return;
      }
      const { record, promise } = node.held;
      const own = { stamp: record?.stamp ?? 0, floor: promise.floor, record };
      end(allAcceptors(groups).map((acceptor) => ({ acceptor, ...own })));
      return;
    }
    case 'confirm':
      if (bug === 'round-not-confirmed') end([]);
      else ask({ call: () => ({ kind: 'read', round }), needs: 'confirm' });
      return;
    case 'compare':
      ask({
        call: () => ({ kind: 'read', round }),
        needs: bug === 'deletion-shown-by-some' ? 'read' : 'compare',
      });
      return;
    case 'recall':
      ask({ call: () => ({ kind: 'read', round }), needs: 'recall', recall: call });
      return;
    case 'write':
      write(world, key, call, ask, end);
      return;
    case 'remove': {
      const { stamp, revision } = call.record;
      ask({ call: () => ({ kind: 'remove', round, stamp, revision }), needs: 'remove' });
      return;
    }
    case 'raise-floor':
      if (bug === 'floor-not-handed-over') end([]);
      else ask({ call: () => ({ kind: 'raise-floor', round, floor: call.floor }), needs: 'raise-floor' });
      return;
    case 'wait':
      if (bug === 'shown-before-agreed') {
        key.committed = Number.POSITIVE_INFINITY;
        end([]);
        return;
      }
      node.waits.add({
        ...{ answered: new Set(), shown: [], isEnough: () => false, countsCorrupt: false },
        ...{ key, end },
      });
  }
}

function write(
  world: World,
  key: LedKey,
  { record, mends }: Extract<AcceptorsCall, { readonly kind: 'write' }>,
  ask: (query: Query) => void,
  end: (shown: Shown) => void,
): void {
  const { bug } = world;
  const { stamp, revision } = record;
  if (revision === stamp) world.noteRevision(revision, record.expiresAt ?? 0);
  const isAgain = revision !== stamp && mends === undefined;
  if (isAgain && bug === 'shown-before-agreed') {
    end([]);
    return;
  }
  let sent = record;
  if (isAgain && bug === 'settled-under-its-old-stamp') {
    const found = world.nodes
      .map(({ held }) => held.record)
      .filter((held) => held?.revision === revision)
      .reduce((a, b) => ((a?.stamp ?? 0) >= (b?.stamp ?? 0) ? a : b), undefined);
    if (found !== undefined) sent = found;
    key.latest = sent;
  }
  world.trace?.(`sends ${recordText(sent)}`);
  ask({
    call: (acceptor) => ({
      kind: 'write',
      stamp: sent.stamp,
      mends: mends?.acceptor === acceptor ? mends.corruptionId : 0,
    }),
    record: sent,
    needs: 'write',
    isForced: sent !== record,
  });
}

function areSame(one: AcceptorGroups, other: AcceptorGroups): boolean {
  return (
    one === other ||
    (one.length === other.length &&
      one.every((group, at) => {
        const rest = other[at] as readonly number[];
        return group.length === rest.length && group.every((acceptor, index) => acceptor === rest[index]);
      }))
  );
}

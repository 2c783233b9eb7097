/**
 * Decides the next map with one Paxos instance among the current map's voters. A node proposes with a unique ballot. Once a
 * majority has promised, the node proposes the accepted map with the highest ballot, or its own map if there is none. A map is
 * decided when a majority has accepted it.
 */

import { quorumOf } from '../../../src/core/consistency-level.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import { nextMap } from './change.ts';
import { type ClusterMap, describeMap } from './cluster-map.ts';
import {
  type AcceptedMap,
  type Message,
  type Node,
  noKey,
  type Proposal,
  type Votes,
  type World,
} from './world.ts';

/** Must exceed the node count, because a ballot encodes an attempt number and the proposer's index. */
const ballotsPerRound = 8;

/** Advances the node's proposal for the next map. Several voters may propose concurrently. */
export function driveChange(world: World, node: Node): void {
  const { map, proposal } = node;
  if (world.bug === 'no-register') {
    const next = nextMap(world, map);
    if (next !== undefined) decide(world, node, next);
    return;
  }
  if (!hasVote(world, node, map)) return;
  if (proposal?.base === map && world.random.percent(70)) continueProposal(world, node, proposal);
  else if (world.random.percent(50)) beginProposal(world, node);
}

function beginProposal(world: World, node: Node): void {
  const { map } = node;
  const votes = votesFor(node, map.number + 1);
  const round = Math.floor(votes.promised / ballotsPerRound) + 1;
  // Store the ballot as a promise, so that this node never reuses it after a restart.
  votes.promised = round * ballotsPerRound + world.nodes.indexOf(node);
  const proposal: Proposal = {
    base: map,
    ballot: votes.promised,
    promises: new Map(),
    map: undefined,
    acceptedBy: new Set(),
  };
  node.proposal = proposal;
  continueProposal(world, node, proposal);
}

/** Sends the proposal to the voters that haven't responded. */
function continueProposal(world: World, node: Node, proposal: Proposal): void {
  const { base, ballot, promises, acceptedBy } = proposal;
  if (isEnough(world, base, promises.size)) proposal.map ??= chooseMap(world, proposal);
  const { map } = proposal;
  for (const voter of base.deciders) {
    const to = world.node(voter.node);
    if (map !== undefined) {
      if (!acceptedBy.has(to.id)) world.send('accept', node, to, base, noKey, { accepted: { ballot, map } });
    } else if (!promises.has(to.id)) {
      world.send('prepare', node, to, base, noKey, { ballot });
    }
  }
}

/** Returns `undefined` if there is nothing to change. */
function chooseMap(world: World, { base, promises }: Proposal): ClusterMap | undefined {
  let newest: AcceptedMap | undefined;
  for (const accepted of promises.values()) {
    if (accepted !== undefined && accepted.ballot > (newest?.ballot ?? 0)) newest = accepted;
  }
  if (newest === undefined || world.bug === 'accepted-map-ignored') return nextMap(world, base);
  return newest.map;
}

/** Handles a proposal on a voter, which persists its promise or acceptance before it responds. */
export function vote(world: World, node: Node, { kind, from, map, ballot, accepted }: Message): void {
  if (node.map.number > map.number) {
    world.send('map', node, from, node.map, noKey);
    return;
  }
  const votes = votesFor(node, map.number + 1);
  if (!hasVote(world, node, map) || votes.number !== map.number + 1) return;
  if (kind === 'prepare') {
    if (ballot < votes.promised) return;
    votes.promised = ballot;
    world.send('promise', node, from, map, noKey, { ballot, accepted: votes.accepted });
  } else if (accepted !== undefined) {
    if (accepted.ballot < votes.promised && world.bug !== 'promise-broken') return;
    votes.promised = accepted.ballot;
    votes.accepted = accepted;
    world.send('accepted', node, from, map, noKey, { ballot: accepted.ballot });
  }
}

export function countVote(world: World, node: Node, { kind, from, map, ballot, accepted }: Message): void {
  const { proposal } = node;
  if (proposal === undefined || proposal.base !== map || proposal.ballot !== ballot || node.map !== map) {
    return;
  }
  if (kind === 'promise') {
    if (proposal.map !== undefined) return;
    proposal.promises.set(from.id, accepted);
    if (isEnough(world, map, proposal.promises.size)) continueProposal(world, node, proposal);
    return;
  }
  proposal.acceptedBy.add(from.id);
  if (proposal.map !== undefined && isEnough(world, map, proposal.acceptedBy.size)) {
    decide(world, node, proposal.map);
  }
}

function decide(world: World, node: Node, map: ClusterMap): void {
  world.check.mapDecided(map);
  if (map.number > world.newestMap.number) {
    if (map.step === 'settled' && map.owners !== world.newestMap.owners) world.changes++;
    world.newestMap = map;
  }
  world.trace?.(`${node.id} has decided ${describeMap(map)}`);
  world.learn(node, map);
  for (const to of world.nodes) if (to !== node) world.send('map', node, to, map, noKey);
}

function isEnough(world: World, { deciders: voters }: ClusterMap, votes: number): boolean {
  return votes >= (world.bug === 'one-vote-decides' ? 1 : quorumOf(voters.length));
}

/** Votes belong to stores, so a voter that lost its disk can't vote until a later map lists its new store. */
function hasVote(world: World, { id, store }: Node, { deciders: voters }: ClusterMap): boolean {
  const isNamed = (node: NodeId, named: number): boolean =>
    node === id && (named === store || world.bug === 'votes-follow-the-node');
  return voters.some((voter) => isNamed(voter.node, voter.store));
}

function votesFor(node: Node, number: number): Votes {
  if (node.votes.number < number) node.votes = { number, promised: 0, accepted: undefined };
  return node.votes;
}

/**
 * This node's votes on the next cluster map and on recoveries (reconfiguration/core/recovered-map.ts). A vote is fsynced before it is
 * sent, because a node that forgot a vote could help to choose two maps with the same version.
 */

import { type ClusterMap, decodeMap, encodeMap, membersOf } from '../../core/cluster-map/cluster-map.ts';
import { electorateOf, mayVote } from '../../core/cluster-map/voters.ts';
import type { NodeId } from '../../core/identity.ts';
import type { MapVote, VoteOnMap } from '../../gen/kindred/peer/v1/peer.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import {
  type AcceptorState,
  accept,
  decodeVotes,
  encodeVotes,
  prepare,
  type Vote,
  votesOn,
  withVote,
} from '../core/paxos/acceptor.ts';
import { ballotAbove } from '../core/paxos/ballot.ts';
import { recoveredNumber } from '../core/recovered-map.ts';

export interface MapVoterDependencies {
  readonly self: NodeId;
  readonly identity: Pick<IdentityStore, 'replicaId' | 'mapVotes' | 'saveMapVotes'>;
  /** Returns the newest map that this node has stored. */
  readonly map: () => ClusterMap;
  /** Returns the replica ID of a member's store, or `undefined` if the member is down. */
  readonly storeOf: (node: NodeId) => number | undefined;
}

export class MapVoter {
  readonly #deps: MapVoterDependencies;
  #votes: readonly AcceptorState[];
  /** Resolves when the current votes are durable. */
  #stored: Promise<void> = Promise.resolve();

  constructor(dependencies: MapVoterDependencies) {
    this.#deps = dependencies;
    const { mapVotes } = dependencies.identity;
    this.#votes = (mapVotes === undefined ? undefined : decodeVotes(mapVotes)) ?? [];
  }

  /** The next map, if this node has accepted one. It may already have been chosen. */
  get accepted(): ClusterMap | undefined {
    const { accepted } = votesOn(this.#deps.map().number + 1, this.#votes);
    return accepted && decodeMap(accepted.map);
  }

  /** Returns a reason to reject a proposed recovery that declares a running member lost. */
  objectionTo(proposed: ClusterMap): string | undefined {
    const { storeOf, map } = this.#deps;
    if (proposed.number !== recoveredNumber(map().number)) return undefined;
    const alive = membersOf(proposed).find(({ id }) => proposed.lost.includes(storeOf(id) ?? 0));
    return (
      alive && `${alive.id} is up, but the recovery declares it lost; stop it first, and list it with --lost`
    );
  }

  /** Rejects if the vote cannot be stored. */
  async vote({ number, ballot, map: proposed }: VoteOnMap): Promise<MapVote> {
    const { self, identity } = this.#deps;
    const map = this.#deps.map();
    const store = identity.replicaId;
    const rejection = { granted: false, store, promised: 0, acceptedBallot: 0, accepted: '', map: '' };
    if (map.number >= number) return { ...rejection, map: encodeMap(map) };
    // A node that is more than one map behind doesn't know who the voters are. The proposer will send it the current map and retry.
    const isNext = number === map.number + 1 && mayVote(electorateOf(map), self, store);
    if (!isNext && number !== recoveredNumber(map.number)) return rejection;
    const before = votesOn(number, this.#votes);
    const vote = proposed === '' ? prepare(before, ballot) : accept(before, ballot, proposed);
    await this.#store(vote);
    const { promised, accepted } = vote.state;
    return {
      granted: vote.granted,
      store,
      promised,
      acceptedBallot: accepted?.ballot ?? 0,
      accepted: accepted?.map ?? '',
      map: '',
    };
  }

  /**
   * Returns a new ballot for map version `number`. The ballot is higher than `heard`, and higher than any
   * ballot that this node has promised. The node promises the new ballot before using it, so a ballot is
   * never reused after a restart. Returns `undefined` if `present` is no longer the current map.
   */
  async newBallot(present: ClusterMap, number: number, heard: number): Promise<number | undefined> {
    const { self, identity, map } = this.#deps;
    if (map().number !== present.number) return undefined;
    const before = votesOn(number, this.#votes);
    const proposer = { node: self, store: identity.replicaId };
    const ballot = ballotAbove(Math.max(heard, before.promised), proposer, membersOf(present));
    await this.#store(prepare(before, ballot));
    return ballot;
  }

  async #store({ state }: Pick<Vote, 'state'>): Promise<void> {
    if (!this.#votes.includes(state)) {
      const { identity, map } = this.#deps;
      this.#votes = withVote(this.#votes, state, map().number);
      this.#stored = identity.saveMapVotes(encodeVotes(this.#votes));
    }
    await this.#stored;
  }
}

/** Has the next cluster map decided. It asks the deciders of the present map for their votes, with one ballot after another. */

import { type ClusterMap, decodeMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { BallotCount } from '../../core/cluster-map/paxos/ballot-count.ts';
import { type Electorate, electorateOf, type Voter } from '../../core/cluster-map/paxos/voters.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Env } from '../../env/env.ts';
import type { MapVote } from '../../gen/kindred/peer/v1/peer.ts';
import type { MemberCalls, Response } from '../member-calls.ts';
import type { MapVoter } from './map-voter.ts';

/** The map that was decided need not be the one that was proposed. */
export type ProposalOutcome =
  | { readonly kind: 'decided'; readonly map: ClusterMap }
  /**
   * `reason`: who is missing, and why. `mayFollow`: somebody has accepted the map, or may have, so a later proposal of any member
   * can still lead to it.
   */
  | { readonly kind: 'undecided'; readonly reason: string; readonly mayFollow: boolean };

export interface MapProposalDependencies {
  readonly env: Pick<Env, 'timers' | 'random'>;
  readonly calls: Pick<MemberCalls, 'tellMap' | 'voteOnMap'>;
  readonly voter: Pick<MapVoter, 'newBallot'>;
}

/** Two proposers may sometimes outbid each other. Each pause has a new random length. */
const ballotsMax = 8;
const pauseMsMax = 300;

/**
 * Proposes a map to follow `present`, by which this node serves. `electorate`: who decides. Rejects if this node's disk fails.
 */
export async function proposeMap(
  deps: MapProposalDependencies,
  present: ClusterMap,
  next: ClusterMap,
  electorate: Electorate = electorateOf(present, next.change?.without),
): Promise<ProposalOutcome> {
  const { timers, random } = deps.env;
  const text = encodeMap(next);
  let heard = 0;
  let mayFollow = false;
  for (let ballots = 0; ballots < ballotsMax; ballots++) {
    const ballot = await deps.voter.newBallot(present, next.number, heard);
    if (ballot === undefined) break;
    const count = new BallotCount(ballot, electorate, text);
    const round = new BallotRound(deps.calls, { present, number: next.number, electorate, count });
    const map = await round.run();
    if (map !== undefined) return { kind: 'decided', map };
    mayFollow ||= round.asksFor === text;
    // Nobody else is proposing, so another ballot would end in the same way.
    if (round.heard <= ballot) return { kind: 'undecided', reason: round.problems, mayFollow };
    heard = round.heard;
    await new Promise<void>((resolve) => timers.after(random.fraction() * pauseMsMax, resolve));
  }
  return { kind: 'undecided', reason: 'other members propose changes, too', mayFollow };
}

/** One ballot, from the first question to its end. */
class BallotRound {
  readonly #calls: MapProposalDependencies['calls'];
  readonly #present: ClusterMap;
  readonly #number: number;
  readonly #electorate: Electorate;
  readonly #count: BallotCount;
  /** The greatest ballot that any voter has promised. */
  heard = 0;
  /** For each voter, why its vote is missing. */
  readonly #problems = new Map<NodeId, string>();

  constructor(
    calls: MapProposalDependencies['calls'],
    about: {
      readonly present: ClusterMap;
      /** The number of the map that is voted on. */
      readonly number: number;
      readonly electorate: Electorate;
      readonly count: BallotCount;
    },
  ) {
    this.#calls = calls;
    this.#present = about.present;
    this.#number = about.number;
    this.#electorate = about.electorate;
    this.#count = about.count;
  }

  /** A text for people: why votes are missing. */
  get problems(): string {
    return [...this.#problems].map(([node, problem]) => `${node} ${problem}`).join(', ');
  }

  /** The map that voters were asked to accept. */
  get asksFor(): string | undefined {
    const { step } = this.#count;
    return step.kind === 'prepare' ? undefined : step.map;
  }

  /** The decided map, or `undefined` if this ballot has decided none. */
  async run(): Promise<ClusterMap | undefined> {
    for (const kind of ['prepare', 'accept'] as const) {
      if (this.#count.step.kind !== kind) return undefined;
      const map = await this.#askAll(kind);
      if (map !== undefined) return map;
    }
    const { step } = this.#count;
    return step.kind === 'decided' ? mapOf(step.map) : undefined;
  }

  /** Ends as soon as enough voters have agreed. Resolves with a newer map if a voter has one. */
  #askAll(kind: 'prepare' | 'accept'): Promise<ClusterMap | undefined> {
    return new Promise((resolve, reject) => {
      let open = this.#electorate.voters.length;
      for (const voter of this.#electorate.voters) {
        this.#ask(voter).then((map) => {
          open--;
          if (map !== undefined || open === 0 || this.#count.step.kind !== kind) resolve(map);
        }, reject);
      }
    });
  }

  /** Asks one voter the present question. Resolves with the voter's map if that is newer than the present one. */
  async #ask(voter: Voter): Promise<ClusterMap | undefined> {
    const { step, ballot } = this.#count;
    const call = { number: this.#number, ballot, map: step.kind === 'prepare' ? '' : step.map };
    let response = await this.#calls.voteOnMap(voter.node, call);
    if (response.kind === 'answer' && isBehind(response.value) && this.#present.number > 1) {
      // The voter may have missed the present map.
      await this.#calls.tellMap(voter.node, encodeMap(this.#present));
      response = await this.#calls.voteOnMap(voter.node, call);
    }
    if (response.kind === 'answer' && response.value.map !== '') return mapOf(response.value.map);
    this.#hear(voter, step.kind, response);
    return undefined;
  }

  #hear({ node, store }: Voter, asked: 'prepare' | 'accept' | 'decided', response: Response<MapVote>): void {
    if (response.kind === 'none') {
      this.#problems.set(node, response.problem);
      return;
    }
    const { granted, promised, acceptedBallot, accepted, store: voting } = response.value;
    this.heard = Math.max(this.heard, promised);
    this.#problems.delete(node);
    if (store !== undefined && voting !== store) {
      this.#problems.set(node, 'has another data store than when it became a decider');
    } else if (!granted) {
      this.#problems.set(node, promised === 0 ? 'has another map' : 'votes on another proposal');
    } else if (asked === 'prepare') {
      const before = acceptedBallot === 0 ? undefined : { ballot: acceptedBallot, map: accepted };
      this.#count.promised(node, voting, before);
    } else {
      this.#count.accepted(node, voting);
    }
  }
}

/** A node that may not vote, or has an older map, has promised nothing. */
function isBehind({ granted, promised, map }: MapVote): boolean {
  return !granted && promised === 0 && map === '';
}

function mapOf(text: string): ClusterMap {
  const map = decodeMap(text);
  if (map === undefined) throw new Error('a decider has voted for what is no cluster map');
  return map;
}

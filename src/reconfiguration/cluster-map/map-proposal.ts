/** Has the next cluster map decided. It asks the deciders of the present map for their votes, with one ballot after another. */

import { type ClusterMap, decodeMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { BallotCount } from '../../core/cluster-map/paxos/ballot-count.ts';
import { type Electorate, electorateOf, type Voter } from '../../core/cluster-map/paxos/voters.ts';
import type { NodeId } from '../../core/identity.ts';
import { sleep } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import type { MapVote } from '../../gen/kindred/peer/v1/peer.ts';
import type { RequestFailure, RequestOutcome } from '../../peer-link/peer-request.ts';
import { type AskMember, memberTimeoutMs } from '../member-calls.ts';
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
  readonly ask: AskMember;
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
    const round = new BallotRound({ ask: deps.ask, present, number: next.number, electorate, count });
    const map = await round.run();
    if (map !== undefined) return { kind: 'decided', map };
    mayFollow ||= round.asksFor === text;
    // Nobody else is proposing, so another ballot would end in the same way.
    if (round.heard <= ballot) return { kind: 'undecided', reason: round.problems, mayFollow };
    heard = round.heard;
    await sleep(timers, random.fraction() * pauseMsMax);
  }
  return { kind: 'undecided', reason: 'other members propose changes, too', mayFollow };
}

interface BallotDependencies {
  readonly ask: AskMember;
  readonly present: ClusterMap;
  /** The number of the map that is voted on. */
  readonly number: number;
  readonly electorate: Electorate;
  readonly count: BallotCount;
}

/** One ballot, from the first question to its end. */
class BallotRound {
  readonly #deps: BallotDependencies;
  /** The greatest ballot that any voter has promised. */
  heard = 0;
  /** For each voter, why its vote is missing. */
  readonly #problems = new Map<NodeId, string>();

  constructor(dependencies: BallotDependencies) {
    this.#deps = dependencies;
  }

  /** A text for people: why votes are missing. */
  get problems(): string {
    return [...this.#problems].map(([node, problem]) => `${node} ${problem}`).join(', ');
  }

  /** The map that voters were asked to accept. */
  get asksFor(): string | undefined {
    const { step } = this.#deps.count;
    return step.kind === 'prepare' ? undefined : step.map;
  }

  /** The decided map, or `undefined` if this ballot has decided none. */
  async run(): Promise<ClusterMap | undefined> {
    for (const kind of ['prepare', 'accept'] as const) {
      if (this.#deps.count.step.kind !== kind) return undefined;
      const map = await this.#askAll(kind);
      if (map !== undefined) return map;
    }
    const { step } = this.#deps.count;
    return step.kind === 'decided' ? mapOf(step.map) : undefined;
  }

  /** Ends as soon as enough voters have agreed. Resolves with a newer map if a voter has one. */
  #askAll(kind: 'prepare' | 'accept'): Promise<ClusterMap | undefined> {
    return new Promise((resolve, reject) => {
      let open = this.#deps.electorate.voters.length;
      for (const voter of this.#deps.electorate.voters) {
        this.#ask(voter).then((map) => {
          open--;
          if (map !== undefined || open === 0 || this.#deps.count.step.kind !== kind) resolve(map);
        }, reject);
      }
    });
  }

  /** Asks one voter the present question. Resolves with the voter's map if that is newer than the present one. */
  async #ask(voter: Voter): Promise<ClusterMap | undefined> {
    const { ask, present, number } = this.#deps;
    const { step, ballot } = this.#deps.count;
    const call = { number, ballot, map: step.kind === 'prepare' ? '' : step.map };
    let response = await ask(voter.node, 'voteOnMap', call);
    if (response.kind === 'reply' && isBehind(response.value) && present.number > 1) {
      // The voter may have missed the present map.
      await ask(voter.node, 'tellMap', { map: encodeMap(present) });
      response = await ask(voter.node, 'voteOnMap', call);
    }
    if (response.kind === 'reply' && response.value.map !== '') return mapOf(response.value.map);
    this.#hear(voter, step.kind, response);
    return undefined;
  }

  #hear(
    { node, store }: Voter,
    asked: 'prepare' | 'accept' | 'decided',
    response: RequestOutcome<'voteOnMap'>,
  ): void {
    if (response.kind !== 'reply') {
      this.#problems.set(node, problemOf(response));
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
      this.#deps.count.promised(node, voting, before);
    } else {
      this.#deps.count.accepted(node, voting);
    }
  }
}

/** Why a voter didn't vote, as the end of a sentence that begins with its name. */
function problemOf(failure: RequestFailure): string {
  if (failure.kind === 'error') return `refused: ${failure.error.message}`;
  return failure.kind === 'timed-out'
    ? `did not answer within ${memberTimeoutMs / 1_000} s`
    : 'cannot be reached';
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

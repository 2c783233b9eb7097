/** Runs Paxos among the current map's voters to choose the next cluster map. */

import { type ClusterMap, decodeMap, encodeMap } from '../../core/cluster-map/cluster-map.ts';
import { type Electorate, electorateOf, type Voter } from '../../core/cluster-map/voters.ts';
import type { NodeId } from '../../core/identity.ts';
import { sleep } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import type { MapVote } from '../../gen/kindred/peer/v1/peer.ts';
import type { RequestFailure, RequestOutcome } from '../../peer-link/peer-request.ts';
import { BallotCount } from '../core/paxos/ballot-count.ts';
import { type AskMember, memberTimeoutMs } from '../member-calls.ts';
import type { MapVoter } from './map-voter.ts';

/** The result of a proposal. The chosen map may differ from the proposed one. */
export type ProposalOutcome =
  /**
   * `mayIncludeOwn` is true if `map` has a later version than the proposed map, and the proposed map may have
   * been chosen in between.
   */
  | { readonly kind: 'decided'; readonly map: ClusterMap; readonly mayIncludeOwn: boolean }
  /**
   * `reason` lists the missing votes. `mayFollow` means that a voter may have accepted the map, so it may still be chosen later.
   */
  | { readonly kind: 'undecided'; readonly reason: string; readonly mayFollow: boolean };

export interface MapProposalDependencies {
  readonly env: Pick<Env, 'timers' | 'random'>;
  readonly ask: AskMember;
  readonly voter: Pick<MapVoter, 'newBallot'>;
}

/** The maximum number of ballots per proposal. Proposers can preempt each other, so each retry follows a random delay. */
const ballotsMax = 8;
const pauseMsMax = 300;

/** Proposes `next` as the successor of this node's current map, `present`. Rejects if this node's disk fails. */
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
    mayFollow ||= round.asksFor === text;
    if (map !== undefined)
      return { kind: 'decided', map, mayIncludeOwn: mayFollow && map.number > next.number };
    // No competing proposer preempted this ballot, so retrying with a higher one would fail in the same way.
    if (round.heard <= ballot) return { kind: 'undecided', reason: round.problems, mayFollow };
    heard = round.heard;
    await sleep(timers, random.fraction() * pauseMsMax);
  }
  return { kind: 'undecided', reason: 'other members are proposing changes at the same time', mayFollow };
}

interface BallotDependencies {
  readonly ask: AskMember;
  readonly present: ClusterMap;
  /** The map version being voted on. */
  readonly number: number;
  readonly electorate: Electorate;
  readonly count: BallotCount;
}

/** Runs both Paxos phases for one ballot. */
class BallotRound {
  readonly #deps: BallotDependencies;
  /** The highest ballot that any voter has promised. */
  heard = 0;
  readonly #problems = new Map<NodeId, string>();

  constructor(dependencies: BallotDependencies) {
    this.#deps = dependencies;
  }

  /** A human-readable explanation of the missing votes. */
  get problems(): string {
    return [...this.#problems].map(([node, problem]) => `${node} ${problem}`).join(', ');
  }

  /** The map that voters were asked to accept. */
  get asksFor(): string | undefined {
    const { step } = this.#deps.count;
    return step.kind === 'prepare' ? undefined : step.map;
  }

  /** Returns the chosen map, or `undefined` if this ballot failed. */
  async run(): Promise<ClusterMap | undefined> {
    for (const kind of ['prepare', 'accept'] as const) {
      if (this.#deps.count.step.kind !== kind) return undefined;
      const map = await this.#askAll(kind);
      if (map !== undefined) return map;
    }
    const { step } = this.#deps.count;
    return step.kind === 'decided' ? mapOf(step.map) : undefined;
  }

  /** Resolves as soon as enough voters agree or all have responded. Returns a newer map if a voter has one. */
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

  /** Sends the current phase's request to one voter. Returns the voter's map if it is newer than `present`. */
  async #ask(voter: Voter): Promise<ClusterMap | undefined> {
    const { ask, present, number } = this.#deps;
    const { step, ballot } = this.#deps.count;
    const call = { number, ballot, map: step.kind === 'prepare' ? '' : step.map };
    let response = await ask(voter.node, 'voteOnMap', call);
    if (response.kind === 'reply' && isBehind(response.value) && present.number > 1) {
      // The voter may have missed the current map.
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
      this.#problems.set(node, 'has a different store than when it became a voter');
    } else if (!granted) {
      this.#problems.set(node, promised === 0 ? 'has a different map' : 'is voting on another proposal');
    } else if (asked === 'prepare') {
      const before = acceptedBallot === 0 ? undefined : { ballot: acceptedBallot, map: accepted };
      this.#deps.count.promised(node, voting, before);
    } else {
      this.#deps.count.accepted(node, voting);
    }
  }
}

/** Describes why a voter didn't vote. The result is appended to the voter's name. */
function problemOf(failure: RequestFailure): string {
  if (failure.kind === 'error') return `rejected the request: ${failure.error.message}`;
  return failure.kind === 'timed-out'
    ? `did not respond within ${memberTimeoutMs / 1_000} s`
    : 'is unreachable';
}

/** Whether the vote is empty. A node sends an empty vote if it has an older map or isn't allowed to vote. */
function isBehind({ granted, promised, map }: MapVote): boolean {
  return !granted && promised === 0 && map === '';
}

function mapOf(text: string): ClusterMap {
  const map = decodeMap(text);
  if (map === undefined) throw new Error('a voter returned an invalid cluster map');
  return map;
}

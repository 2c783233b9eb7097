/** Produces the next cluster map: selects its voters, runs Paxos, adopts the result and distributes it. */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import {
  type ClusterMap,
  decodeMap,
  encodeMap,
  type MapMember,
  memberIdsOf,
  membersOf,
  type VoterEntry,
} from '../../core/cluster-map/cluster-map.ts';
import { chooseVoters, isBetterSpread, nextElectorate, survivorsOf } from '../../core/cluster-map/voters.ts';
import { roundsFromOf, votersOf } from '../../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../../core/identity.ts';
import { sleep } from '../../env/async.ts';
import type { Peers } from '../../membership/peers.ts';
import type { MapDraft } from '../core/change-steps.ts';
import { recoveredNumber } from '../core/recovered-map.ts';
import type { AskMember } from '../member-calls.ts';
import type { MapKeeper } from './map-keeper.ts';
import { type MapProposalDependencies, type ProposalOutcome, proposeMap } from './map-proposal.ts';

export interface NextMapDependencies {
  readonly env: MapProposalDependencies['env'];
  readonly layout: Pick<ClusterLayout, 'self' | 'map' | 'founders'>;
  readonly peers: Pick<Peers, 'liveness'>;
  readonly ask: AskMember;
  readonly keeper: Pick<MapKeeper, 'voter' | 'take'>;
  /** Returns the replica ID of a member's store, or `undefined` if the member is down. */
  readonly storeOf: (node: NodeId) => number | undefined;
}

export type NextMapOutcome =
  /** `isOwn` is true if the chosen map is the one that this node proposed. */
  | (Extract<ProposalOutcome, { readonly kind: 'decided' }> & { readonly isOwn: boolean })
  | Extract<ProposalOutcome, { readonly kind: 'undecided' }>;

const decidedMeanwhile: NextMapOutcome = {
  kind: 'undecided',
  reason: 'another change was decided first',
  mayFollow: false,
};

const resend = { times: 20, pauseMs: 50 };

export class NextMap {
  readonly #deps: NextMapDependencies;

  constructor(dependencies: NextMapDependencies) {
    this.#deps = dependencies;
  }

  /**
   * Resolves when this node and every reachable member have adopted the chosen map. If `lost` is given, the proposal is a recovery,
   * and all the other members vote on it. `level` lists the stores that are in sync, which may take over the votes of lost stores
   * (see voting-stores.ts).
   */
  async decide(
    draft: MapDraft,
    lost?: readonly NodeId[],
    level: readonly number[] = [],
  ): Promise<NextMapOutcome> {
    const { env, layout, ask, keeper, storeOf } = this.#deps;
    const present = layout.map;
    const { number } = present;
    if (draft.number !== (lost === undefined ? number + 1 : recoveredNumber(number))) {
      return decidedMeanwhile;
    }
    const electorate =
      lost === undefined
        ? nextElectorate(layout, storeOf, draft.change?.without)
        : survivorsOf(present, lost);
    const before = present.deciders.filter(({ node }) => lost?.includes(node) !== true);
    const voters = this.#votersOf(draft, level);
    const roundsFrom =
      voters && roundsFromOf({ ...present, roundsFrom: draft.roundsFrom ?? 0 }, { ...draft, voters });
    const next: ClusterMap = {
      ...draft,
      deciders: this.#voterIdsOf(draft, before),
      ...(voters && { voters }),
      ...(roundsFrom && { roundsFrom }),
    };
    let outcome = await proposeMap({ env, ask, voter: keeper.voter }, present, next, electorate);
    // If this node has adopted a competing proposal between two ballots, the vote is over, and its result is known.
    if (outcome.kind === 'undecided' && layout.map.number >= next.number) {
      const mayIncludeOwn = outcome.mayFollow && layout.map.number > next.number;
      outcome = { kind: 'decided', map: layout.map, mayIncludeOwn };
    }
    if (outcome.kind === 'undecided') return outcome;
    // If this node adopted a newer map during the recovery, the voters are alive after all, and the recovery would undo that map.
    // It's safe to abandon the recovery, because no other node can complete it without this node's vote.
    if (lost !== undefined && layout.map !== present) return decidedMeanwhile;
    const { map } = outcome;
    const [were, now] = [memberIdsOf(present), memberIdsOf(map)];
    // Notify removed nodes before this node closes its links to them. They exit when they receive the map.
    await this.notify(map, without(were, now));
    // Notify the existing members concurrently, because a request between two members blocks until both have the map. New members
    // are notified later, because this node can't reach them until it has adopted the map itself.
    await Promise.all([
      this.notify(
        map,
        now.filter((id) => were.includes(id)),
      ),
      keeper.take(map).then(() => this.notify(map, without(now, were))),
    ]);
    return { ...outcome, isOwn: encodeMap(map) === encodeMap(next) };
  }

  /**
   * Finishes the vote on a map that this node has accepted. The map may have been chosen by a proposer that crashed after notifying
   * only the departing members. Those members have exited, so the change would otherwise wait forever for their reports.
   */
  async decideAccepted(): Promise<void> {
    const { accepted } = this.#deps.keeper.voter;
    if (accepted !== undefined) await this.decide(accepted);
  }

  /**
   * True if the voters should change. Either a voter has lost its store, or the available members allow a
   * larger or better-distributed set of voters.
   */
  get needsNewMapVoters(): boolean {
    const { map } = this.#deps.layout;
    const isReplaced = ({ node, store }: VoterEntry): boolean =>
      (this.#deps.storeOf(node) ?? store) !== store;
    const { deciders: voters } = map;
    const chosen = this.#voterIdsOf(map, voters);
    return voters.some(isReplaced) || chosen.length > voters.length || isBetterSpread(chosen, map);
  }

  /** Returns true if the set of stores that vote on linearizable keys should change. `level` lists the stores that are in sync. */
  needsVoters(level: readonly number[] = []): boolean {
    const { map } = this.#deps.layout;
    return JSON.stringify(this.#votersOf(map, level)) !== JSON.stringify(map.voters);
  }

  #votersOf(map: Parameters<typeof votersOf>[0], level: readonly number[]): ReturnType<typeof votersOf> {
    return votersOf(map, { storeOf: this.#deps.storeOf, isLevel: (store) => level.includes(store) });
  }

  /** Sends a map to the given members and returns those that have adopted it or a newer one. */
  async notify(map: ClusterMap, nodes: Iterable<NodeId>): Promise<readonly NodeId[]> {
    const { env, layout, ask, keeper, peers } = this.#deps;
    const text = encodeMap(map);
    const taken: NodeId[] = [];
    const notifyOne = async (node: NodeId): Promise<void> => {
      if (node === layout.self.id) return;
      let response = await ask(node, 'tellMap', { map: text });
      // A member is up as soon as it responds to heartbeats, but the channel for this request may still be connecting.
      for (let tries = 0; tries < resend.times; tries++) {
        if (response.kind !== 'not-sent' || !peers.liveness.isUp(node)) break;
        await sleep(env.timers, resend.pauseMs);
        response = await ask(node, 'tellMap', { map: text });
      }
      const theirs = response.kind === 'reply' ? decodeMap(response.value.map) : undefined;
      if (theirs === undefined || theirs.number < map.number) return;
      taken.push(node);
      if (theirs.number > layout.map.number) await keeper.take(theirs);
    };
    await Promise.all([...nodes].map(notifyOne));
    return taken;
  }

  /** Selects the voters for a new map. `before` lists the previous voters, which may be chosen again. */
  #voterIdsOf(draft: MapDraft, before: readonly VoterEntry[]): readonly VoterEntry[] {
    const { present, change, lost } = draft;
    const { storeOf } = this.#deps;
    const chosenFrom = (all: readonly MapMember[]): readonly VoterEntry[] => {
      const members = all.filter(({ id }) => !change?.without?.includes(id));
      return chooseVoters({ members, before, storeOf, lost });
    };
    const chosen = chosenFrom(present.members);
    // If none of the current members is up, pick voters from the joining and leaving nodes too. Without voters, the change could
    // never advance.
    return chosen.length > 0 ? chosen : chosenFrom(membersOf(draft));
  }
}

function without(nodes: readonly NodeId[], others: readonly NodeId[]): readonly NodeId[] {
  return nodes.filter((node) => !others.includes(node));
}

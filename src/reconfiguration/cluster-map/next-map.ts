/** Produces the next cluster map: names its deciders, has it decided, takes it and sends it to the members. */

import type { MapDraft } from '../../core/cluster-map/change-steps.ts';
import {
  type ClusterMap,
  decodeMap,
  encodeMap,
  type MapMember,
  membersOf,
  type VoterEntry,
} from '../../core/cluster-map/cluster-map.ts';
import { chooseVoters, electorateOf, survivorsOf } from '../../core/cluster-map/paxos/voters.ts';
import { recoveredNumber } from '../../core/cluster-map/recovered-map.ts';
import { roundsFromOf, votersOf } from '../../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../../core/identity.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { AskMember } from '../member-calls.ts';
import type { MapKeeper } from './map-keeper.ts';
import { type MapProposalDependencies, proposeMap } from './map-proposal.ts';

export interface NextMapDependencies {
  readonly env: MapProposalDependencies['env'];
  readonly layout: Pick<ClusterLayout, 'self' | 'map'>;
  readonly ask: AskMember;
  readonly keeper: Pick<MapKeeper, 'voter' | 'take'>;
  /** The replica ID of a member's store, or `undefined` if the member is down. */
  readonly storeOf: (node: NodeId) => number | undefined;
}

export type NextMapOutcome =
  /** `isOwn`: this is the map that was asked for. */
  | { readonly kind: 'decided'; readonly map: ClusterMap; readonly isOwn: boolean }
  | { readonly kind: 'undecided'; readonly reason: string; readonly mayFollow: boolean };

const decidedMeanwhile: NextMapOutcome = {
  kind: 'undecided',
  reason: 'another change was decided meanwhile',
  mayFollow: false,
};

export class NextMap {
  readonly #deps: NextMapDependencies;

  constructor(dependencies: NextMapDependencies) {
    this.#deps = dependencies;
  }

  /**
   * Resolves when this node serves by the decided map, and so does every member that could be reached. `lost`: the map recovers
   * the cluster, and all members except these decide about it. `level`: stores that may take the place of lost ones
   * (voting-stores.ts).
   */
  async decide(
    draft: MapDraft,
    lost?: readonly NodeId[],
    level: readonly number[] = [],
  ): Promise<NextMapOutcome> {
    const { env, layout, ask, keeper } = this.#deps;
    const present = layout.map;
    const { number } = present;
    if (draft.number !== (lost === undefined ? number + 1 : recoveredNumber(number))) {
      return decidedMeanwhile;
    }
    const electorate =
      lost === undefined ? electorateOf(present, draft.change?.without) : survivorsOf(present, lost);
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
    const outcome = await proposeMap({ env, ask, voter: keeper.voter }, present, next, electorate);
    if (outcome.kind === 'undecided') return outcome;
    // The deciders are alive after all, and this node has followed one of their maps, which the recovered map would undo. Without
    // this node's vote nobody else can complete the recovery.
    if (lost !== undefined && layout.map !== present) return decidedMeanwhile;
    const { map } = outcome;
    const [were, now] = [idsOf(present), idsOf(map)];
    // Sent before this node closes its links to these nodes. They end when they learn of the map.
    await this.tell(map, without(were, now));
    // All at the same time, because calls between the members wait until the last one serves by the map. Links to new members
    // begin with the map.
    await Promise.all([
      this.tell(
        map,
        now.filter((id) => were.includes(id)),
      ),
      keeper.take(map).then(() => this.tell(map, without(now, were))),
    ]);
    return { kind: 'decided', map, isOwn: encodeMap(map) === encodeMap(next) };
  }

  /**
   * If this node has accepted a next map, this has it decided. Perhaps that happened before, but the proposer failed when only
   * leaving members had learned of it. Those have ended, and the others would wait for them for ever.
   */
  async decideAccepted(): Promise<void> {
    const { accepted } = this.#deps.keeper.voter;
    if (accepted !== undefined) await this.decide(accepted);
  }

  /**
   * Whether a map should name other deciders, because one has lost its data store, or because there were too few candidates
   * before.
   */
  get needsDeciders(): boolean {
    const { map } = this.#deps.layout;
    const isReplaced = ({ node, store }: VoterEntry): boolean =>
      (this.#deps.storeOf(node) ?? store) !== store;
    const { deciders: voters } = map;
    return voters.some(isReplaced) || this.#voterIdsOf(map, voters).length > voters.length;
  }

  /** Whether a map should name other voters for linearizable keys. `level`: as in `decide`. */
  needsVoters(level: readonly number[] = []): boolean {
    const { map } = this.#deps.layout;
    return JSON.stringify(this.#votersOf(map, level)) !== JSON.stringify(map.voters);
  }

  #votersOf(map: Parameters<typeof votersOf>[0], level: readonly number[]): ReturnType<typeof votersOf> {
    return votersOf(map, { storeOf: this.#deps.storeOf, isLevel: (store) => level.includes(store) });
  }

  /** Sends a map to some members. Resolves with those that now serve by it or by a newer one. */
  async tell(map: ClusterMap, nodes: Iterable<NodeId>): Promise<readonly NodeId[]> {
    const { layout, ask, keeper } = this.#deps;
    const text = encodeMap(map);
    const taken: NodeId[] = [];
    const tellOne = async (node: NodeId): Promise<void> => {
      if (node === layout.self.id) return;
      const response = await ask(node, 'tellMap', { map: text });
      const theirs = response.kind === 'reply' ? decodeMap(response.value.map) : undefined;
      if (theirs === undefined || theirs.number < map.number) return;
      taken.push(node);
      if (theirs.number > layout.map.number) await keeper.take(theirs);
    };
    await Promise.all([...nodes].map(tellOne));
    return taken;
  }

  /** `before`: the former deciders, which may be named again. */
  #voterIdsOf(draft: MapDraft, before: readonly VoterEntry[]): readonly VoterEntry[] {
    const { present, change, lost } = draft;
    const { storeOf } = this.#deps;
    const chosenFrom = (all: readonly MapMember[]): readonly VoterEntry[] => {
      const members = all.filter(({ id }) => !change?.without?.includes(id));
      return chooseVoters({ members, before, storeOf, lost });
    };
    const chosen = chosenFrom(present.members);
    // If no owner is up, a member that joins or leaves decides. Without deciders the change would never go on.
    return chosen.length > 0 ? chosen : chosenFrom(membersOf(draft));
  }
}

function idsOf(map: ClusterMap): readonly NodeId[] {
  return membersOf(map).map(({ id }) => id);
}

function without(nodes: readonly NodeId[], others: readonly NodeId[]): readonly NodeId[] {
  return nodes.filter((node) => !others.includes(node));
}

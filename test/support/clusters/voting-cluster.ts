/**
 * Members that vote on cluster maps using the real code in `src/reconfiguration`, with seeded faults. Messages are delayed,
 * duplicated or lost, crashes lose unflushed writes, and disks are lost. Operators may also run conflicting recoveries that declare
 * live members lost.
 */

import {
  type ClusterMap,
  decodeMap,
  encodeMap,
  type LayoutChange,
  type MapMember,
} from '../../../src/core/cluster-map/cluster-map.ts';
import {
  chooseVoters,
  type Electorate,
  electorateOf,
  survivorsOf,
} from '../../../src/core/cluster-map/voters.ts';
import { quorumOf } from '../../../src/core/consistency-level.ts';
import { type NodeId, nodeId, replicaId } from '../../../src/core/identity.ts';
import type { MapVote, VoteOnMap } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { MapKeeper } from '../../../src/reconfiguration/cluster-map/map-keeper.ts';
import { proposeMap } from '../../../src/reconfiguration/cluster-map/map-proposal.ts';
import { recoveredMap, recoveredNumber } from '../../../src/reconfiguration/core/recovered-map.ts';
import type { AskMember } from '../../../src/reconfiguration/member-calls.ts';
import { SeededRandom } from '../fakes/seeded-random.ts';

/** Planted bugs that the checker must find. */
export type VotingFlaw =
  /** A process reports a vote as stored before it is on disk. */
  | 'votes-not-stored'
  /** An empty disk votes under the ID of the previous disk. */
  | 'votes-follow-the-node'
  /** A recovery needs only a majority of the survivors. */
  | 'most-survivors-recover'
  /** A vote on an ordinary map overwrites the votes on recovered maps. */
  | 'one-vote-at-a-time'
  /** A survivor votes for a recovery that starts from a map other than its own. */
  | 'any-map-is-recovered';

export interface VotingOptions {
  readonly flaw?: VotingFlaw;
  readonly recovers?: boolean;
}

interface Disk {
  store: number;
  votes: string | undefined;
  map: string | undefined;
}

interface Process {
  readonly keeper: MapKeeper;
  readonly layout: { map: ClusterMap };
}

interface Member {
  readonly id: NodeId;
  disk: Disk;
  /** Unflushed writes, oldest first. */
  writes: (() => void)[];
  process: Process;
}

/** An event that may fire at any time and in any order. */
interface Event {
  /** The event is dropped if this process has exited. */
  readonly process: Process | undefined;
  readonly run: () => void;
}

const context = { node: 'n1', mapVersion: 0, deadlineMs: 0 };
const addressOf = { host: '127.0.0.1', clientPort: 1, httpPort: 1, weight: 1 };

function firstMapOf(ids: readonly NodeId[]): ClusterMap {
  const members = ids.map((id, at): MapMember => ({ ...addressOf, id, peerPort: at + 1, zone: id }));
  return {
    number: 1,
    clusterId: 'blue',
    partitions: 8,
    replication: 1,
    origin: '',
    present: { members, buckets: [] },
    change: undefined,
    deciders: [],
    lost: [],
  };
}

export class VotingCluster {
  /** Set if two maps were decided with the same version, or a survivor agreed to undo a map. */
  violation: string | undefined;
  readonly #random: SeededRandom;
  readonly #flaw: VotingFlaw | undefined;
  readonly #recovers: boolean;
  /** The members that each of two operators considers lost. Only the first member is a survivor for both. */
  readonly #lost: readonly (readonly NodeId[])[];
  /** The base map of each recovery, keyed by the version of the recovered map. */
  readonly #recovered = new Map<number, ClusterMap>();
  readonly #firstMap: ClusterMap;
  readonly #members: Member[];
  readonly #decided = new Map<number, string>();
  /** In-flight messages and delays. */
  readonly #events: Event[] = [];
  /** Pending timeouts. Most fire after the response has arrived. */
  readonly #waits: Event[] = [];
  #stores = 0;
  #proposals = 0;
  #isQuiet = false;

  constructor(seed: number, { flaw, recovers = false }: VotingOptions = {}) {
    this.#random = new SeededRandom(seed);
    this.#flaw = flaw;
    this.#recovers = recovers;
    const ids = ['n1', 'n2', 'n3', 'n4', 'n5'].slice(0, this.#random.between(2, 5)).map(nodeId);
    this.#firstMap = firstMapOf(ids);
    const lost = recovers ? ids.slice(1).filter(() => this.#random.percent(50)) : [];
    this.#lost = [lost, ids.slice(1).filter((id) => !lost.includes(id))];
    this.#members = ids.map((id) => this.#start({ id, disk: this.#newDisk() }));
  }

  get decided(): number {
    return this.#decided.size;
  }

  async run(steps: number): Promise<void> {
    for (let step = 0; step < steps && this.violation === undefined; step++) {
      this.#act(this.#random.pick(this.#members));
      // Let pending promise callbacks run.
      await new Promise(setImmediate);
    }
  }

  /** Finishes everything in flight and lets all members exchange maps. Resolves with their map versions. */
  async settle(): Promise<readonly number[]> {
    this.#isQuiet = true;
    for (let round = 0; round < 3; round++) {
      for (const from of this.#members) for (const to of this.#members) this.#notify(from, to);
      while (this.#events.length > 0 || this.#members.some(({ writes }) => writes.length > 0)) {
        for (const { writes } of this.#members) writes.shift()?.();
        this.#happen(this.#events);
        await new Promise(setImmediate);
      }
    }
    return this.#members.map(({ process }) => process.layout.map.number);
  }

  #act(member: Member): void {
    const random = this.#random;
    if (this.#recovers && random.percent(2)) this.#recover(member);
    const dice = random.below(1_000);
    if (dice < 15) this.#propose(member);
    else if (dice < 25) this.#notify(member, random.pick(this.#members));
    else if (dice < 30) this.#restart(member, member.disk);
    // One disk is never lost, because losing all of them would erase what was decided.
    else if (dice < 32 && member !== this.#members[0]) this.#restart(member, this.#newDisk(member));
    else if (dice < 350) member.writes.shift()?.();
    else if (dice < 370) this.#happen(this.#waits);
    else this.#happen(this.#events);
  }

  #happen(events: Event[]): void {
    const random = this.#random;
    if (events.length === 0) return;
    const at = random.below(events.length);
    const { process, run } = events[at] as Event;
    // Occasionally keep the event, so that it fires again.
    if (!random.percent(5)) events.splice(at, 1);
    if (process === undefined || this.#members.some((member) => member.process === process)) run();
  }

  // ---- Processes and disks

  #newDisk(before?: Member): Disk {
    const store =
      before !== undefined && this.#flaw === 'votes-follow-the-node' ? before.disk.store : ++this.#stores;
    return { store, votes: undefined, map: undefined };
  }

  #restart(member: Member, disk: Disk): void {
    Object.assign(member, this.#start({ id: member.id, disk }));
  }

  #start({ id, disk }: Pick<Member, 'id' | 'disk'>): Member {
    const map = (disk.map && decodeMap(disk.map)) || this.#firstMap;
    const writes: Member['writes'] = [];
    const write = (change: () => void): Promise<void> => {
      const { promise, resolve } = Promise.withResolvers<void>();
      writes.push(() => {
        change();
        resolve();
      });
      return this.#flaw === 'votes-not-stored' ? Promise.resolve() : promise;
    };
    const layout = {
      self: { ...addressOf, id, peerPort: 1, zone: id },
      map,
      holdCalls: () => {},
      adopt: (next: ClusterMap) => {
        layout.map = next;
        this.#check(next);
      },
    };
    const identity = {
      replicaId: replicaId(disk.store),
      format: 2,
      mapVotes: disk.votes,
      saveMapVotes: (text: string) =>
        write(() => {
          disk.votes =
            this.#flaw === 'one-vote-at-a-time'
              ? JSON.stringify({ ...JSON.parse(text), others: undefined })
              : text;
        }),
      saveClusterMap: (text: string) =>
        write(() => {
          disk.map = text;
        }),
    };
    const keeper = new MapKeeper({
      layout,
      identity,
      storeOf: (node) => (node === id ? disk.store : undefined),
      prepare: () => {},
      dropObsolete: async () => {},
    });
    return { id, disk, writes, process: { keeper, layout } };
  }

  // ---- Member actions

  #propose({ process }: Member): void {
    const { map } = process.layout;
    const storeOf = (node: NodeId): number | undefined =>
      this.#random.percent(80) ? this.#memberOf(node).disk.store : undefined;
    const chosen = chooseVoters({
      members: map.present.members,
      before: map.deciders,
      storeOf,
      lost: map.lost,
    });
    const next: ClusterMap = {
      ...map,
      number: map.number + 1,
      origin: `proposal ${++this.#proposals}`,
      change: this.#random.percent(20) ? this.#lastLost : undefined,
      deciders:
        chosen.length > 0
          ? chosen
          : [{ node: this.#firstId, store: this.#memberOf(this.#firstId).disk.store }],
    };
    this.#decide(process, next, electorateOf(map, next.change?.without));
  }

  /** Runs a recovery that declares members lost, whether or not they are. */
  #recover({ id, process }: Member): void {
    const { map } = process.layout;
    const lost = this.#random.pick(this.#lost);
    if (lost.includes(id)) return;
    const storeOf = (node: NodeId): number => this.#memberOf(node).disk.store;
    const draft = recoveredMap(map, { nodes: lost, stores: lost.map(storeOf) });
    const members = map.present.members.filter((member) => !lost.includes(member.id));
    const voters = chooseVoters({ members, before: [], storeOf, lost: draft.lost });
    const survivors = survivorsOf(map, lost);
    const most = quorumOf(survivors.voters.length);
    this.#recovered.set(draft.number, map);
    this.#decide(
      process,
      { ...draft, origin: `recovery ${++this.#proposals}`, deciders: voters },
      this.#flaw === 'most-survivors-recover' ? { ...survivors, needed: most } : survivors,
    );
  }

  #decide(process: Process, next: ClusterMap, electorate: Electorate): void {
    const { map } = process.layout;
    const deps = {
      env: {
        timers: {
          after: (_: number, run: () => void) => {
            this.#events.push({ process, run });
            return { cancel: () => {} };
          },
          every: () => ({ cancel: () => {} }),
          endOfTick: () => {},
        },
        random: { fraction: () => 0.5, id53: () => 1 },
      },
      voter: process.keeper.voter,
      ask: this.#callsOf(process),
    };
    proposeMap(deps, map, next, electorate)
      .then((outcome) => {
        if (outcome.kind === 'undecided') return undefined;
        this.#check(outcome.map);
        return process.keeper.take(outcome.map);
      })
      .catch((error: unknown) => {
        this.violation ??= String(error);
      });
  }

  #notify(from: Member, to: Member): void {
    if (from.process.layout.map.number === 1) return;
    void this.#callsOf(from.process)(to.id, 'tellMap', { map: encodeMap(from.process.layout.map) });
  }

  #check(map: ClusterMap): void {
    const text = encodeMap(map);
    const known = this.#decided.get(map.number) ?? text;
    this.#decided.set(map.number, known);
    if (known !== text) this.violation ??= `map ${map.number} is ${known}, and ${text}`;
  }

  // ---- The network

  #callsOf(process: Process): AskMember {
    const ask = (node: NodeId, name: string, call: VoteOnMap): Promise<unknown> =>
      this.#call(process, node, async (to) => {
        if (name === 'voteOnMap') return this.#vote(to, node, call);
        const reply = await to.keeper.calls().tellMap(call, context);
        return reply.$case === 'toldMap' ? reply.value : undefined;
      });
    return ask as AskMember;
  }

  async #vote({ keeper, layout }: Process, node: NodeId, call: VoteOnMap): Promise<MapVote | undefined> {
    const { map } = layout;
    const start = this.#recovered.get(call.number);
    if (this.#flaw === 'any-map-is-recovered' && start !== undefined && map.number < call.number)
      layout.map = start;
    const voting = keeper.calls().voteOnMap(call, context);
    // The voter has already read the substituted map.
    layout.map = map;
    const reply = await voting;
    if (reply.$case !== 'mapVote') return undefined;
    const isFor = reply.value.granted && call.map !== '';
    if (isFor && start !== undefined && recoveredNumber(map.number) !== call.number)
      this.violation ??= `${node} has map ${map.number} but voted for a recovery from map ${start.number}`;
    return reply.value;
  }

  /** Schedules the request, the response and the caller's timeout as separate events. */
  #call<Reply>(
    caller: Process,
    node: NodeId,
    ask: (to: Process) => Promise<Reply | undefined>,
  ): Promise<{ readonly kind: 'reply'; readonly value: Reply } | { readonly kind: 'timed-out' }> {
    return new Promise((resolve) => {
      const response = (value: Reply | undefined): void => {
        if (value === undefined) return;
        this.#events.push({ process: caller, run: () => resolve({ kind: 'reply', value }) });
      };
      const query = (): void => {
        ask(this.#memberOf(node).process).then(response, () => {
          this.violation ??= `${node} has seen two maps with the same version`;
        });
      };
      if (this.#isQuiet || !this.#random.percent(10)) this.#events.push({ process: undefined, run: query });
      this.#waits.push({
        process: caller,
        run: () => resolve({ kind: 'timed-out' }),
      });
    });
  }

  /** A change that declares the last member lost, whether or not it is. */
  get #lastLost(): LayoutChange {
    const { id } = this.#members.at(-1) as Member;
    return { step: 'copy', other: this.#firstMap.present, without: [id] };
  }

  get #firstId(): NodeId {
    return (this.#members[0] as Member).id;
  }

  #memberOf(node: NodeId): Member {
    return this.#members.find(({ id }) => id === node) as Member;
  }
}

/**
 * Advances a membership change through its phases. Every voter runs a driver. The first available voter polls frequently, and the
 * others poll less often as a fallback. Concurrent drivers are safe, because Paxos chooses only one map per version.
 */

import { type ClusterMap, memberIdsOf, membersOf } from '../../core/cluster-map/cluster-map.ts';
import { electorateOf, mayVote } from '../../core/cluster-map/voters.ts';
import { hasLinearizableBuckets } from '../../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../../core/identity.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { Peers } from '../../membership/peers.ts';
import { AddressRecorder, type AddressRecorderDependencies } from '../cluster-map/address-recorder.ts';
import type { NextMap } from '../cluster-map/next-map.ts';
import { followedBy, nextStepOf } from '../core/change-steps.ts';
import { hasNamesInUse, mapWithFreeNames } from '../core/deleted-buckets.ts';
import { type AskMember, MemberReports } from '../member-calls.ts';

export interface ChangeDriverDependencies extends AddressRecorderDependencies {
  readonly identity: { readonly replicaId: number };
  readonly peers: Peers;
  readonly next: NextMap;
  readonly ask: AskMember;
  /** Called if this node's disk fails or there is a bug. */
  readonly onError: (error: unknown) => void;
}

const pollMs = 500;
/** A voter's polling interval grows by this amount for each available voter with a lower ID. */
const fallbackMs = 5_000;
/** How long the first map waits for a founder that isn't needed for the vote. */
const foundersMs = 3_000;

export class ChangeDriver implements BackgroundService {
  readonly #deps: ChangeDriverDependencies;
  readonly #tasks: TaskGroup;
  readonly #reports: MemberReports;
  readonly #addresses: AddressRecorder;
  /** The members that are known to have adopted map `number`. */
  #taken: { readonly number: number; readonly nodes: Set<NodeId> } = { number: 0, nodes: new Set() };
  readonly #startedMs: number;
  #lookedMs: number;

  constructor(dependencies: ChangeDriverDependencies) {
    const { env, ask, onError } = dependencies;
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(env.timers, onError);
    this.#reports = new MemberReports(ask, env.clock);
    this.#addresses = new AddressRecorder(dependencies);
    this.#startedMs = env.clock.monotonicMs();
    this.#lookedMs = this.#startedMs;
  }

  start(): void {
    this.#tasks.after(pollMs * (1 + this.#deps.env.random.fraction() / 2), async (signal) => {
      try {
        await this.#pollIfDue();
        if (!signal.aborted) await this.#addresses.record();
      } finally {
        this.start();
      }
    });
  }

  /** Doesn't wait for a proposal in flight, because unreachable voters could delay the shutdown for seconds. */
  stop(): void {
    void this.#tasks.stop();
  }

  async #pollIfDue(): Promise<void> {
    const { layout, identity, peers, env } = this.#deps;
    const { map, self } = layout;
    // The initial map lists no voters and has no membership change. A new map is needed only if there are linearizable buckets,
    // because the map must record which stores vote on their keys.
    const isFirst = map.deciders.length === 0;
    if (isFirst && !hasLinearizableBuckets(map)) return;
    // The first map should name the stores of all founders, which are still connecting right after a start.
    const isStarting = env.clock.monotonicMs() < this.#startedMs + foundersMs;
    if (isFirst && isStarting && layout.founders.some(({ node }) => node !== self.id && !peers.isUp(node)))
      return;
    if (!mayVote(electorateOf(map), self.id, identity.replicaId)) return;
    const voters = isFirst ? membersOf(map).map(({ id: node }) => ({ node })) : map.deciders;
    const before = voters.filter(({ node }) => node < self.id && peers.isUp(node)).length;
    const nowMs = env.clock.monotonicMs();
    if (nowMs - this.#lookedMs < before * fallbackMs) return;
    this.#lookedMs = nowMs;
    await this.#poll(map);
  }

  async #poll(map: ClusterMap): Promise<void> {
    const { next, layout } = this.#deps;
    const reports = this.#reports;
    await this.#spread(map);
    if (layout.map !== map) return;
    const level =
      map.voters?.some((voter) => voter.next !== undefined) === true ? await this.#inSyncStores(map) : [];
    if (next.needsNewMapVoters || next.needsVoters(level)) {
      await next.decide(followedBy(map, {}), undefined, level);
      return;
    }
    if (map.change === undefined) {
      const freed = hasNamesInUse(map) ? mapWithFreeNames(map, await reports.ask(map)) : undefined;
      if (freed !== undefined) await next.decide(freed);
      return;
    }
    const step = nextStepOf(map, { reports: await reports.ask(map), awayMs: reports.awayMs });
    // If the proposal fails, the next poll retries it.
    if (step.kind === 'due') await next.decide(step.map);
    else await next.decideAccepted();
  }

  /** Returns the stores that are in sync with the other replicas of their linearizable keys. */
  async #inSyncStores(map: ClusterMap): Promise<readonly number[]> {
    const reports = await this.#reports.ask(map);
    return [...reports.values()]
      .filter(({ number, isLevel: isInSync }) => isInSync && number === map.number)
      .map(({ store }) => store);
  }

  /** Sends the map to members that may not have it yet. */
  async #spread(map: ClusterMap): Promise<void> {
    if (this.#taken.number !== map.number) this.#taken = { number: map.number, nodes: new Set() };
    const { nodes } = this.#taken;
    const { self } = this.#deps.layout;
    const missing = memberIdsOf(map).filter(
      (id) => id !== self.id && !nodes.has(id) && this.#deps.peers.isUp(id),
    );
    for (const node of await this.#deps.next.notify(map, missing)) nodes.add(node);
  }
}

/**
 * Gives a UID to a cluster that has none, because it was migrated without one or because it was separated from another cluster. Two
 * UIDs would split a running cluster, so every member must vote.
 */

import { decodeFoundingRecord, type FoundingRecord } from '../../core/cluster-uid.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { FoundingCall, FoundingVote } from '../../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../../membership/peers.ts';
import { logFailure } from '../../storage/log-failure.ts';
import { type ElectionDependencies, FoundingElection } from './founding-election.ts';

export interface UidUpgradeDependencies extends ElectionDependencies {
  readonly peers: Pick<Peers, 'processOf' | 'recheck'>;
}

const intervalMs = 1_000;

export class UidUpgrade implements BackgroundService {
  readonly #deps: UidUpgradeDependencies;
  readonly #election: FoundingElection;
  readonly #tasks: TaskGroup;

  constructor(dependencies: UidUpgradeDependencies) {
    this.#deps = dependencies;
    this.#election = new FoundingElection(dependencies, 'upgrade');
    this.#tasks = new TaskGroup(
      dependencies.env.timers,
      logFailure(dependencies.log, "choosing the cluster's UID"),
    );
  }

  get record(): FoundingRecord | undefined {
    return this.#deps.identity.foundingRecord;
  }

  start(): void {
    if (this.record !== undefined) return;
    const { identity, log, peers } = this.#deps;
    const timer = this.#tasks.every(intervalMs, async (signal) => {
      const record = await this.#find(signal);
      if (record === undefined) return;
      timer.cancel();
      await identity.saveFoundingRecord(record);
      log.info(`the cluster now has the UID ${record.clusterUid}`);
      peers.recheck();
    });
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Resolves with `undefined` if this node doesn't vote. Never rejects. */
  async vote(call: FoundingCall): Promise<FoundingVote | undefined> {
    let vote: FoundingVote | undefined;
    await this.#tasks.run(async () => {
      if (this.record === undefined) vote = await this.#election.vote(call);
    });
    return vote;
  }

  /** Asks only connected members, because their handshakes have shown that they belong to this cluster. */
  async #find(signal: AbortSignal): Promise<FoundingRecord | undefined> {
    const { env, layout, peers } = this.#deps;
    const { map, others, members, self } = layout;
    const connected = others.filter(({ id }) => peers.processOf(id) !== undefined);
    const isComplete = connected.length === others.length;
    const proposes = isComplete && members[0]?.id === self.id;
    // A handshake lacks a UID that its sender got later, so any member may have one.
    const source =
      connected.find(({ id }) => peers.processOf(id)?.clusterUid !== undefined) ??
      connected[isComplete ? 0 : Math.floor(env.random.fraction() * connected.length)];
    const asked = proposes ? others : connected.filter((member) => member === source);
    const responses = await Promise.all(asked.map((member) => this.#election.ask(member, signal)));
    const [known] = responses.flatMap(({ foundingRecord }) => decodeFoundingRecord(foundingRecord) ?? []);
    if (known !== undefined) return known.requiresUid ? undefined : known;
    const votes = responses.flatMap(({ vote }) => vote ?? []);
    if (!proposes || votes.length < others.length || layout.map !== map) return undefined;
    return await this.#election.propose(votes, signal);
  }
}

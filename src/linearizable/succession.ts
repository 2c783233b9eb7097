/**
 * Keeps the partitions of a replica set with one leader. A node that replaces a failed leader takes all of the set's partitions, and
 * later hands them back. None of this affects safety, because each partition still has its own election.
 */

import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import { type NodeId, partitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { slowDiskMs } from '../core/slowness.ts';
import { sleep } from '../env/async.ts';
import { type HandedPartition, LeadKey } from '../gen/kindred/peer/v1/peer.ts';
import { request } from '../peer-link/peer-request.ts';
import { HandBackSchedule } from './core/hand-back-schedule.ts';
import type { PartitionLead, PartitionLeadParts } from './partition-lead.ts';

/** Thousands of elections at once would stall the new leader, so they run in batches of this size. */
export const electionsPerBatch = 128;
/** A partition's requests wait for at most this long while its successor is being elected, and less if the successor stalls. */
const handBackMsMax = 1_000;
/** A leader that has committed nothing for this long may have been cut off. */
const awayMs = 5_000;

export class Succession {
  readonly #parts: PartitionLeadParts;
  readonly #leadOf: (place: KeyPartition) => PartitionLead;
  readonly #schedules = new Map<NodeId, HandBackSchedule>();
  /** The replica sets that this node is taking over. */
  readonly #taking = new Set<readonly NodeId[]>();
  #isHandingBack = false;
  #isStopped = false;

  constructor(parts: PartitionLeadParts, leadOf: (place: KeyPartition) => PartitionLead) {
    this.#parts = parts;
    this.#leadOf = leadOf;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Call this after winning a partition from the store `former`. It stops early if that store recovers, so a brief stall moves little. */
  async takeOver(place: KeyPartition, former: number): Promise<void> {
    const { self, owners, promises, clock, timers } = this.#parts;
    const node = owners.nodeOf(former);
    const replicas = owners.replicasOf(place);
    if (node === undefined || node === self || this.#responds(node) || this.#taking.has(replicas)) return;
    // Two successors would tie in every election.
    if (replicas.find((each) => each === self || this.#responds(each)) !== self) return;
    this.#taking.add(replicas);
    const isOrphan = (each: KeyPartition): boolean => promises.get(each).leader?.store === former;
    for (const batch of batchesOf(this.#setOf(place).filter(isOrphan))) {
      if (this.#isStopped || this.#responds(node)) break;
      const startMs = clock.monotonicMs();
      const elections = batch
        .filter(isOrphan)
        .map((each) => this.#leadOf(each).succeed(promises.get(each).round));
      if ((await Promise.all(elections)).includes(false)) break;
      // Leave half of the time to the requests that piled up during the failure. They elect their own partitions.
      await sleep(timers, clock.monotonicMs() - startMs);
    }
    this.#taking.delete(replicas);
  }

  /**
   * A leader that missed one partition's election has probably lost the whole set. Without this, it would find out by writing to each
   * partition, and those writes would have unknown outcomes. A leader that was only busy keeps its other partitions, because it
   * still receives every request for a vote.
   */
  missedElection(place: KeyPartition, rival: number | undefined): void {
    const { owners, lanes, peers, clock } = this.#parts;
    const node = rival === undefined ? undefined : owners.nodeOf(rival);
    const wasAway = clock.monotonicMs() - lanes.of(owners.groupsOf(place)).storedMs > awayMs;
    if (!wasAway && (node === undefined || peers.isUp(node))) return;
    for (const each of this.#setOf(place)) this.#leadOf(each).stepDownIfIdle();
  }

  /** Call this periodically. It offers each partition to the first healthy replica that is preferred to this node. */
  async handBack(leads: readonly PartitionLead[]): Promise<void> {
    const { self, owners, clock } = this.#parts;
    if (this.#isHandingBack) return;
    this.#isHandingBack = true;
    const borrowed = leads.filter((lead) => lead.present && owners.replicasOf(lead.place)[0] !== self);
    for (const [node, offered] of Map.groupBy(borrowed, ({ place }) => this.#successorOf(place))) {
      if (node === undefined) continue;
      for (const batch of batchesOf(offered)) if (this.#isStopped || !(await this.#offer(node, batch))) break;
      this.#scheduleOf(node).offered(clock.monotonicMs());
    }
    this.#isHandingBack = false;
  }

  /** Runs the elections that a leader has asked for. Resolves with true if this node wins all of them. */
  async accept(partitions: readonly HandedPartition[]): Promise<boolean> {
    const { self, peers } = this.#parts;
    if (peers.slow.penaltyMs(self) > 0) return false;
    const elections = partitions.map(({ ownerClass, partition, round }) =>
      this.#leadOf({ ownerClass: ownerClass as OwnerClass, partition: partitionId(partition) }).succeed(
        round,
      ),
    );
    return !(await Promise.all(elections)).includes(false);
  }

  /** Resolves with false if the node declines. This node then keeps leading. */
  async #offer(node: NodeId, leads: readonly PartitionLead[]): Promise<boolean> {
    const { peers, regions } = this.#parts;
    const pauses = (await Promise.all(leads.map((lead) => lead.pause()))).filter(
      (pause) => pause !== undefined,
    );
    const [first] = pauses;
    if (first === undefined) return true;
    let isTaken = this.#responds(node);
    if (isTaken) {
      const partitions = pauses.map(({ place, round }) => ({ ...place, round }));
      const timeoutMs = handBackMsMax + 2 * regions.allowanceMs(first.place);
      const call = LeadKey.create({ handBack: { partitions } });
      const stall = Promise.withResolvers<undefined>();
      const stopWatching = peers.slow.watch(node, () => stall.resolve(undefined));
      const outcome = await Promise.race([
        request(peers.link(node), 'leadKey', call, { timeoutMs }),
        stall.promise,
      ]);
      stopWatching();
      isTaken = outcome?.kind === 'reply' && outcome.value.led;
    }
    for (const { resume } of pauses) resume(isTaken ? 'handed-back' : undefined);
    return isTaken;
  }

  #successorOf(place: KeyPartition): NodeId | undefined {
    const { self, owners, regions, peers, clock } = this.#parts;
    const nowMs = clock.monotonicMs();
    for (const node of owners.replicasOf(place)) {
      if (node === self || !regions.isInLeaderRegion(node, place)) break;
      const schedule = this.#scheduleOf(node);
      if (!peers.isUp(node)) schedule.wasDown(nowMs);
      else if (!this.#responds(node) || peers.slow.penaltyMs(node) >= slowDiskMs) schedule.wasSlow(nowMs);
      else if (schedule.isDue(nowMs)) return node;
    }
    return undefined;
  }

  #scheduleOf(node: NodeId): HandBackSchedule {
    const schedule = this.#schedules.get(node) ?? new HandBackSchedule();
    this.#schedules.set(node, schedule);
    return schedule;
  }

  #responds(node: NodeId): boolean {
    const { client, peers } = this.#parts;
    return client.isResponding(node) && !peers.slow.isStalled(node);
  }

  /** Returns the partitions of the replica set that have ever had an election. */
  #setOf(place: KeyPartition): readonly KeyPartition[] {
    const { owners, promises } = this.#parts;
    const { ownerClass } = place;
    const replicas = owners.replicasOf(place);
    return promises
      .partitionsOf(ownerClass)
      .map((partition) => ({ ownerClass, partition }))
      .filter((each) => owners.replicasOf(each) === replicas);
  }
}

function* batchesOf<Item>(items: readonly Item[]): Generator<readonly Item[]> {
  for (let at = 0; at < items.length; at += electionsPerBatch) yield items.slice(at, at + electionsPerBatch);
}

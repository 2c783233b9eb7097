/**
 * Applies the rule in `core/stream-quorum.ts` to this node's long-lived streams. Its one timer runs only while a stream is open and a
 * peer is unreachable.
 */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { type Failure, OperationError } from '../core/failure.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import {
  countedSilenceMs,
  isStranded,
  type LostQuorum,
  lostAfterMs,
  lostQuorumOfKeys,
  lostQuorumOfMembers,
  type StreamSubject,
  spreadMs,
  toleratedMs,
} from '../core/stream-quorum.ts';
import type { Env, Timer } from '../env/env.ts';
import type { Peers } from './peers.ts';

export interface GuardedStream {
  stop(failure: Failure): void;
}

/** What a service needs to guard its streams. */
export type GuardedStreams = Pick<StreamGuard, 'add' | 'delete'>;

export interface StreamGuardDependencies {
  readonly env: Env;
  readonly layout: ClusterLayout;
  readonly peers: Pick<Peers, 'isUp' | 'liveness' | 'onViewChange'>;
}

type ReplicaSets = readonly (readonly NodeId[])[];

const tickMs = 100;
/** How long the result of `isStranded` is reused. Every watch asks once per second. */
const strandedMs = 1_000;

export class StreamGuard {
  readonly #deps: StreamGuardDependencies;
  readonly #streams = new Map<GuardedStream, StreamSubject>();
  /** The monotonic time at which each stream that lacks a quorum ends. */
  readonly #endingAtMs = new Map<GuardedStream, number>();
  #unreachableSinceMs: ReadonlyMap<NodeId, number> = new Map();
  #lost: ReadonlySet<NodeId> = new Set();
  /** The results for the current map and lost peers, which streams with the same replicas and level share. */
  readonly #results = new Map<string, LostQuorum | undefined>();
  readonly #replicaSets = new Map<OwnerClass, ReplicaSets>();
  readonly #stranded = new Map<NodeId, { readonly isStranded: boolean; readonly untilMs: number }>();
  #timer: Timer | undefined;

  constructor(dependencies: StreamGuardDependencies) {
    this.#deps = dependencies;
    dependencies.peers.onViewChange(() => this.#viewChanged());
    dependencies.layout.onChange(() => {
      this.#replicaSets.clear();
      this.#stranded.clear();
      this.#viewChanged();
      this.#review();
    });
  }

  /** Guards a stream until `delete` is called. Throws OperationError if this node can't serve the stream. */
  add(stream: GuardedStream, subject: StreamSubject): void {
    this.#updateLost();
    const lost = this.#lostQuorumOf(subject);
    if (lost?.isTolerated === false) throw new OperationError(lost.failure);
    this.#streams.set(stream, subject);
    if (lost !== undefined) {
      const { clock, random } = this.#deps.env;
      this.#endingAtMs.set(stream, clock.monotonicMs() + toleratedMs + random.fraction() * spreadMs);
    }
    this.#updateTimer();
  }

  delete(stream: GuardedStream): void {
    this.#streams.delete(stream);
    this.#endingAtMs.delete(stream);
    this.#updateTimer();
  }

  /** Returns true if a peer's gossip shows that it lacks a quorum that this node has. Its change log then misses writes. */
  isStranded(peer: NodeId): boolean {
    const { env, layout, peers } = this.#deps;
    if (peer === layout.self.id) return false;
    const nowMs = env.clock.monotonicMs();
    const known = this.#stranded.get(peer);
    if (known !== undefined && nowMs < known.untilMs) return known.isStranded;
    const witness = new Set([peer]);
    const failed = new Set(
      layout.others.map(({ id }) => id).filter((node) => peers.liveness.isUnavailableTo(witness, node)),
    );
    const isUp = (node: NodeId): boolean => peers.isUp(node);
    const result =
      [...failed].some(isUp) &&
      layout.classNumbers.some((ownerClass) =>
        isStranded(peer, this.#replicaSetsOf(ownerClass), isUp, (node) => !failed.has(node)),
      );
    this.#stranded.set(peer, { isStranded: result, untilMs: nowMs + strandedMs });
    return result;
  }

  #viewChanged(): void {
    const { env, layout, peers } = this.#deps;
    const nowMs = env.clock.monotonicMs();
    // A suspect peer counts, so that the grace period overlaps the rest of the failure detection.
    const responds = (node: NodeId): boolean => peers.isUp(node) && peers.liveness.state(node) === 'up';
    const { watched } = peers.liveness;
    // In a large cluster, only gossip reports on most peers, and an isolated node gets none.
    const isIsolated = watched.size > 0 && ![...watched].some((node) => responds(node as NodeId));
    const sinceMs = new Map<NodeId, number>();
    for (const { id } of layout.others) {
      if (!isIsolated && responds(id)) continue;
      const isSilent = peers.isUp(id) && !responds(id);
      sinceMs.set(id, this.#unreachableSinceMs.get(id) ?? nowMs - (isSilent ? countedSilenceMs : 0));
    }
    this.#unreachableSinceMs = sinceMs;
    this.#updateLost();
    this.#updateTimer();
  }

  #updateLost(): void {
    if (this.#unreachableSinceMs.size + this.#lost.size === 0) return;
    const nowMs = this.#deps.env.clock.monotonicMs();
    const lost = new Set<NodeId>();
    for (const [node, sinceMs] of this.#unreachableSinceMs)
      if (nowMs - sinceMs >= lostAfterMs) lost.add(node);
    if (lost.size === this.#lost.size && [...lost].every((node) => this.#lost.has(node))) return;
    this.#lost = lost;
    this.#review();
  }

  /** Schedules the end of each stream that lacks a quorum, and cancels it for the others. */
  #review(): void {
    const { clock, random } = this.#deps.env;
    this.#results.clear();
    if (this.#lost.size + this.#endingAtMs.size === 0) return;
    const nowMs = clock.monotonicMs();
    for (const [stream, subject] of this.#streams) {
      if (this.#lostQuorumOf(subject) === undefined) this.#endingAtMs.delete(stream);
      else if (!this.#endingAtMs.has(stream))
        this.#endingAtMs.set(stream, nowMs + random.fraction() * spreadMs);
    }
  }

  #updateTimer(): void {
    if (this.#streams.size > 0 && this.#unreachableSinceMs.size > 0) {
      this.#timer ??= this.#deps.env.timers.every(tickMs, () => this.#tick());
      return;
    }
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #tick(): void {
    this.#updateLost();
    const nowMs = this.#deps.env.clock.monotonicMs();
    for (const [stream, endingAtMs] of this.#endingAtMs) {
      if (nowMs < endingAtMs) continue;
      const lost = this.#lostQuorumOf(this.#streams.get(stream) as StreamSubject);
      this.delete(stream);
      if (lost !== undefined) stream.stop(lost.failure);
    }
  }

  #lostQuorumOf(subject: StreamSubject): LostQuorum | undefined {
    if (this.#lost.size === 0) return undefined;
    const { layout } = this.#deps;
    const isReached = (node: NodeId): boolean => !this.#lost.has(node);
    if (subject === 'topology') {
      const local = layout.members.filter(({ region }) => region === layout.region).map(({ id }) => id);
      return lostQuorumOfMembers(local, isReached);
    }
    const { bucket, partition, level } = subject;
    const ownerClass = layout.ownerClassOf(bucket);
    // The stream itself reports that its bucket was deleted.
    if (ownerClass === undefined) return undefined;
    const groups = partition === undefined ? undefined : layout.ownersOf(ownerClass, partition).groups;
    const name = `${groups?.join(' ') ?? `/${ownerClass}`} ${level}`;
    if (!this.#results.has(name)) {
      const owners = groups ?? this.#replicaSetsOf(ownerClass);
      const strength = { kind: 'level', level, region: layout.region } as const;
      this.#results.set(name, lostQuorumOfKeys(strength, owners, layout.regionOf, isReached));
    }
    return this.#results.get(name);
  }

  /** Returns the distinct replica sets of all partitions. */
  #replicaSetsOf(ownerClass: OwnerClass): ReplicaSets {
    const { layout } = this.#deps;
    const known = this.#replicaSets.get(ownerClass);
    if (known !== undefined) return known;
    const sets = new Set<readonly NodeId[]>();
    for (let partition = 0; partition < layout.partitions; partition++)
      for (const group of layout.ownersOf(ownerClass, partition as PartitionId).groups) sets.add(group);
    this.#replicaSets.set(ownerClass, [...sets]);
    return [...sets];
  }
}

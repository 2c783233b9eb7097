/**
 * The replicas of a key as the coordinator sees them: which nodes they are, the order in which they are asked (Dynamo, section
 * 4.8), and how to ask each of them. This node's own replica has the same type as those of its peers. Calls take a callback
 * instead of returning a promise, because every operation makes three of them.
 */

import type { Dot } from '../core/causality/clocks.ts';
import type { ClientIntent } from '../core/causality/coordinated-update.ts';
import { siblingsOf, type VersionedRecord } from '../core/causality/record.ts';
import { decodeRecord } from '../core/causality/record-codec.ts';
import { OperationError, type ReplicaFailureReason } from '../core/coordinator/failure.ts';
import { absentDigest, type Digest } from '../core/coordinator/read-core.ts';
import type { CoordinatedWrite, Queued } from '../core/coordinator/write-outcome.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { type OwnerClass, stableOwnerClass } from '../core/layout/owner-class.ts';
import type { Placement } from '../core/layout/placement.ts';
import { type Hash64, partitionOf, tokenOf } from '../core/layout/token.ts';
import type { HintOutcome } from '../core/repair/hint.ts';
import { sleep } from '../env/async.ts';
import { crc32 } from '../env/crc32.ts';
import type { Env } from '../env/env.ts';
import { digestName64 } from '../env/xxhash.ts';
import type { ClusterLayout } from '../layout/cluster-layout.ts';
import type { CounterSeries } from '../observe/instruments.ts';
import type { SiblingAlarm } from '../observe/sibling-alarm.ts';

export type MergeOrigin = 'write' | 'hint' | 'read-repair' | 'restore';

/** How a record is merged. */
export interface MergeOptions {
  readonly origin: MergeOrigin;
  readonly sync: boolean;
  /** For a hint: the newest mark of the replica's store that was known when the hint was kept. */
  readonly receiverMark?: number;
}

export interface FailedCall {
  readonly kind: 'failed';
  /** `not-sent`, `overloaded`, `refused`, `outdated` and `wrong-layout` prove that the replica did nothing. */
  readonly reason: ReplicaFailureReason;
}

export type ReplicaReadResponse =
  | {
      readonly kind: 'record';
      readonly bytes: Uint8Array | undefined;
      /** The decoded record and the digest of its bytes, if the replica has them at hand. */
      readonly record?: VersionedRecord;
      readonly digest?: Digest;
    }
  | { readonly kind: 'digest'; readonly digest: Digest }
  | FailedCall;

export type MergeResponse =
  | {
      readonly kind: 'merged';
      readonly changed: boolean;
      readonly synced: boolean;
      /**
       * For a read repair: what the replica holds instead, if it knew that a request in the record it was sent has been replaced.
       */
      readonly withoutReplaced?: Uint8Array;
    }
  | FailedCall;

export type FindResponse =
  | { readonly kind: 'found'; readonly dot: Dot }
  | { readonly kind: 'unseen' }
  | FailedCall;

/** What became of a hint on the other node. */
export type KeepResponse = HintOutcome | FailedCall;

export type ForwardResponse = { readonly kind: 'result'; readonly bytes: Uint8Array } | FailedCall;

/**
 * `placedBy`: the number of the cluster map by which the caller placed the key. A replica that serves by another map does
 * nothing.
 */
export interface ReplicaClient {
  readonly node: NodeId;
  read(
    recordKey: Uint8Array,
    digestOnly: boolean,
    timeoutMs: number,
    done: (response: ReplicaReadResponse) => void,
    placedBy: number,
  ): void;
  merge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: MergeOptions,
    timeoutMs: number,
    done: (response: MergeResponse) => void,
    placedBy: number,
  ): void;
  /** Asks the node to keep the record durably for `target`. The node does not have to be a home of the key. */
  keepHint(
    target: NodeId,
    recordKey: Uint8Array,
    record: Uint8Array,
    targetMark: number,
    timeoutMs: number,
    done: (response: KeepResponse) => void,
  ): void;
  find(
    recordKey: Uint8Array,
    requestId: Uint8Array,
    timeoutMs: number,
    done: (response: FindResponse) => void,
    placedBy: number,
  ): void;
  /** Passes the whole operation to this node, which coordinates it: `kindred.v1.Operation` in, `OperationResult` out. */
  forward(
    operation: Uint8Array,
    timeoutMs: number,
    done: (response: ForwardResponse) => void,
    placedBy: number,
  ): void;
}

/** This node's own replica in its role of making new versions. */
export interface CoordinatingReplica {
  /**
   * Changes whenever the stored record is found damaged. From then on, other replicas may have restored it from what they hold.
   */
  corruptionOf(recordKey: Uint8Array): number;
  /** Resolves when `coordinate` can be called, unless another call is quicker. `undefined`: now. */
  prepare(): Promise<void> | undefined;
  /** Makes a version and queues it for the disk. */
  coordinate(
    key: { readonly recordKey: Uint8Array; readonly partition: PartitionId; readonly bucket: Bucket },
    intent: ClientIntent,
    options: {
      readonly sync: boolean;
      /** Whether the other homes were asked for what they hold. */
      readonly hasAsked: boolean;
      /** Whether this replica has merged what a quorum of the homes holds. */
      readonly hasQuorum: boolean;
      /** An earlier attempt at the same request that one of the homes remembers. */
      readonly attempt?: Dot | undefined;
      readonly forgetCorrupt: boolean;
    },
  ): Queued<CoordinatedWrite>;
}

/** The record in a replica's answer. Throws MalformedError. */
export function recordOf({
  bytes,
  record,
}: Extract<ReplicaReadResponse, { readonly kind: 'record' }>): VersionedRecord | undefined {
  if (record !== undefined || bytes === undefined) return record;
  return decodeRecord(bytes, crc32);
}

/** Bytes of the digest of a record; the digest of nothing has none. */
export const digestLength = 8;

/** Records are compared by this digest: the xxh64 of their canonical bytes. */
export function digestOfBytes(record: Uint8Array | undefined): Digest {
  if (record === undefined) return absentDigest;
  return digestName64(record);
}

/** Eight digest bytes as a comparable string. */
export function digestName(digest: Uint8Array): Digest {
  return Buffer.from(digest.buffer, digest.byteOffset, digest.byteLength).toString('latin1');
}

/** What the coordinator has to know about the health of other nodes. */
export interface PeerHealth {
  isUp(node: NodeId): boolean;
  /** Smoothed round trip in milliseconds; 0 for this node. */
  latencyMs(node: NodeId): number;
  /** 95 % of the answers take less than this, in milliseconds. `undefined`: not known yet. */
  usualMs(node: NodeId): number | undefined;
}

/** The parts of the layout that are needed to place keys. `ClusterLayout` in production. */
export interface PlacingLayout
  extends Pick<
    ClusterLayout,
    'version' | 'serving' | 'partitions' | 'ownerClassOf' | 'ownersOf' | 'reached'
  > {
  readonly placementFor: (ownerClass: OwnerClass) => Pick<Placement, 'preferenceList'>;
}

/** What all parts of the coordinator share. */
export interface CoordinatorParts {
  readonly self: NodeId;
  readonly env: Env;
  readonly clientOf: (node: NodeId) => ReplicaClient;
  readonly lists: PreferenceLists;
  readonly metrics: Record<'readRepairs' | 'hedgedReads' | 'sharedReads', Pick<CounterSeries, 'add'>>;
  readonly siblingAlarm: Pick<SiblingAlarm, 'noticed'>;
}

/** Raises the alarm if the record has at least as many siblings as its bucket warns about. */
export function checkSiblings(
  { siblingAlarm }: CoordinatorParts,
  bucket: Bucket,
  recordKey: Uint8Array,
  record: VersionedRecord | undefined,
): void {
  const siblings = siblingsOf(record);
  if (siblings >= bucket.siblingsWarn)
    siblingAlarm.noticed(bucket.name, recordKey, siblings, bucket.siblingsMax);
}

export interface PreferenceListsDependencies {
  readonly self: NodeId;
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly hash64: Hash64;
  readonly layout: PlacingLayout;
  readonly health: PeerHealth;
}

/** Where a key lives. */
export interface Placed {
  readonly partition: PartitionId;
  /** For this and the next three, see `PartitionOwners`. */
  readonly homes: readonly NodeId[];
  /** The sets of nodes in which a level must be met. */
  readonly owners: readonly (readonly NodeId[])[];
  readonly coordinatingReplicas: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** The number of the map by which the key was placed. */
  readonly layoutVersion: number;
}

export class PreferenceLists {
  readonly #deps: PreferenceListsDependencies;

  constructor(dependencies: PreferenceListsDependencies) {
    this.#deps = dependencies;
  }

  /**
   * Looks the bucket up by name, because its number of copies may have changed since the operation arrived. Throws
   * OperationError.
   */
  place(bucket: string, recordKey: Uint8Array): Placed {
    const { hash64, layout } = this.#deps;
    const ownerClass = layout.ownerClassOf(bucket);
    if (ownerClass === undefined) throw new OperationError({ kind: 'bucket-unknown', bucket });
    const partition = partitionOf(tokenOf(hash64, recordKey), layout.partitions);
    const { homes, groups: owners, coordinatingReplicas, learners } = layout.ownersOf(ownerClass, partition);
    return { partition, homes, owners, coordinatingReplicas, learners, layoutVersion: layout.version };
  }

  /** Whether there is such a bucket now. */
  hasBucket(name: string): boolean {
    return this.#deps.layout.ownerClassOf(name) !== undefined;
  }

  /** Whether this node still serves by the map by which the key was placed. */
  isCurrent({ layoutVersion }: Placed): boolean {
    return layoutVersion === this.#deps.layout.serving;
  }

  /** Resolves with true when the key can be placed by a newer map, or with false when the time is up first. */
  async placeableAnew({ layoutVersion }: Placed, deadlineMs: number): Promise<boolean> {
    const { env, layout } = this.#deps;
    const arrival = new AbortController();
    void layout.reached(layoutVersion + 1).then(() => arrival.abort());
    await sleep(env.timers, Math.max(0, deadlineMs - env.clock.monotonicMs()), arrival.signal);
    return arrival.signal.aborted;
  }

  /** The homes that are up: this node first, then the fastest. */
  up(replicas: readonly NodeId[]): readonly NodeId[] {
    const { self, health } = this.#deps;
    const nodes: NodeId[] = [];
    const costs: number[] = [];
    // Sorted by insertion, because there are few, and every read at a quorum comes through here.
    for (const node of replicas) {
      if (!health.isUp(node)) continue;
      const cost = node === self ? -1 : health.latencyMs(node);
      let at = nodes.length;
      for (; at > 0 && (costs[at - 1] as number) > cost; at--) {
        nodes[at] = nodes[at - 1] as NodeId;
        costs[at] = costs[at - 1] as number;
      }
      nodes[at] = node;
      costs[at] = cost;
    }
    return nodes;
  }

  /**
   * The nodes that may stand in for unreachable homes: those that follow the homes in the placement and are up, without this one.
   * They are at most twice as many as the homes, because some may be unable to stand in.
   */
  fallbacks({ partition, homes: replicas }: Placed, replication: number): readonly NodeId[] {
    const { self, health, layout } = this.#deps;
    const nodes: NodeId[] = [];
    for (const node of layout.placementFor(stableOwnerClass(replication)).preferenceList(partition)) {
      if (nodes.length === 2 * replicas.length) break;
      if (node !== self && !replicas.includes(node) && health.isUp(node)) nodes.push(node);
    }
    return nodes;
  }

  /** The homes that are not up. */
  down(replicas: readonly NodeId[]): readonly NodeId[] {
    return replicas.filter((node) => !this.#deps.health.isUp(node));
  }

  /** The number of homes that are up. Writes go to all homes and do not need their order, which would cost more. */
  countUp(replicas: readonly NodeId[]): number {
    let up = 0;
    for (const node of replicas) if (this.#deps.health.isUp(node)) up++;
    return up;
  }

  /** How long the slowest of `nodes` usually takes, in milliseconds. `undefined`: no usual time is known yet. */
  usualMs(nodes: readonly NodeId[]): number | undefined {
    let slowest: number | undefined;
    for (const node of nodes) {
      const usual = this.#deps.health.usualMs(node);
      if (usual !== undefined && (slowest === undefined || usual > slowest)) slowest = usual;
    }
    return slowest;
  }
}

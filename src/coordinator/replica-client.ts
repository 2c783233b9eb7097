/**
 * The coordinator's view of a key's replicas: which nodes they are, the order in which to query them (Dynamo, section 4.8), and one
 * client interface for local and remote replicas. To avoid allocating a promise per replica in every operation, the calls take
 * callbacks.
 */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { NodeContext } from '../context/node-context.ts';
import { siblingsOf, type VersionedRecord } from '../core/causality/record.ts';
import { decodeRecord } from '../core/causality/record-codec.ts';
import type { FoundAttempt } from '../core/causality/request-memory.ts';
import type { ClientIntent } from '../core/causality/write-intent.ts';
import type { RegionOf } from '../core/consistency-level.ts';
import { isLocalLevel, localSetOf, type Strength } from '../core/consistency-level.ts';
import type { DiskLevels } from '../core/disk-reserve.ts';
import { OperationError, type ReplicaFailureReason, type ReplicaSets } from '../core/failure.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import type { Placement } from '../core/layout/placement.ts';
import { type Hash64, partitionOf, tokenOf } from '../core/layout/token.ts';
import type { PartitionStates, StatedResponse } from '../core/partition-state.ts';
import type { Slowness } from '../core/slowness.ts';
import { sleep } from '../env/async.ts';
import { crc32 } from '../env/crc32.ts';
import { digestName64 } from '../env/xxhash.ts';
import type { Peers } from '../membership/peers.ts';
import type { CounterSeries } from '../observe/instruments.ts';
import type { SiblingAlarm } from '../observe/sibling-alarm.ts';
import type { CoordinatedWrite, CoordinateOptions, Queued } from '../replica/core/write-outcome.ts';
import type { HintOutcome } from '../storage/stores/hint-store.ts';
import type { UnseenAttempt } from './core/attempt-lookup.ts';
import { absentDigest, type Digest } from './core/read-core.ts';

export type MergeOrigin = 'write' | 'hint' | 'read-repair' | 'restore';

export interface MergeOptions {
  readonly origin: MergeOrigin;
  readonly sync: boolean;
  /** For a hint, the latest watermark that the sender had seen from the target replica when the hint was created. */
  readonly receiverMark?: number;
  /** See `RecordChange.followsQuorum`. */
  readonly followsQuorum?: true | undefined;
}

export interface FailedCall {
  readonly kind: 'failed';
  /** `not-sent`, `overloaded`, `rejected`, `outdated` and `wrong-layout` prove that the replica did nothing. */
  readonly reason: ReplicaFailureReason;
}

/** Failures that a hint can fix. If a replica has a corrupt record or rejected the write, it needs a repair instead. */
export const hintable: ReadonlySet<ReplicaFailureReason> = new Set<ReplicaFailureReason>([
  'not-sent',
  'lost',
  'timed-out',
  'overloaded',
  'storage-failed',
  'disk-full',
]);

export type ReplicaReadResponse =
  | (StatedResponse & {
      readonly kind: 'record';
      readonly bytes: Uint8Array | undefined;
      /** The decoded record and its digest, if they are already available. */
      readonly record?: VersionedRecord;
      readonly digest?: Digest;
    })
  | (StatedResponse & { readonly kind: 'digest'; readonly digest: Digest })
  | FailedCall;

export type MergeResponse =
  | (StatedResponse & {
      readonly kind: 'merged';
      readonly changed: boolean;
      readonly synced: boolean;
      /** The replica's record after a read repair. Set only if the replica discarded one of the received versions as superseded. */
      readonly withoutReplaced?: Uint8Array;
      /** See `MergedRecord`. */
      readonly isOutranked?: boolean | undefined;
    })
  | FailedCall;

export type FindResponse =
  | (FoundAttempt & { readonly kind: 'found' })
  | (StatedResponse & UnseenAttempt)
  | FailedCall;

export type KeepResponse = HintOutcome | FailedCall;

export type ForwardResponse = { readonly kind: 'result'; readonly bytes: Uint8Array } | FailedCall;

/** `mapVersion` is the map version that the caller used to find the replicas. A replica rejects the call if its version differs. */
export interface ReplicaClient {
  readonly node: NodeId;
  /** A partition in the state `empty` rejects reads, unless `includeSyncing` is true. */
  read(
    recordKey: Uint8Array,
    digestOnly: boolean,
    timeoutMs: number,
    done: (response: ReplicaReadResponse) => void,
    mapVersion: number,
    includeSyncing?: boolean,
  ): void;
  merge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: MergeOptions,
    timeoutMs: number,
    done: (response: MergeResponse) => void,
    mapVersion: number,
  ): void;
  /** Asks the node to store a durable hint for `target`. The node need not be a replica of the key. */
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
    mapVersion: number,
  ): void;
  /**
   * Forwards a `kindred.v1.Operation` for the node to coordinate. The response is an encoded
   * `OperationResult`. `region` is the region of the node that the client called (see `Strength`).
   */
  forward(
    operation: Uint8Array,
    timeoutMs: number,
    done: (response: ForwardResponse) => void,
    mapVersion: number,
    region?: string,
  ): void;
}

/** The interface through which the local replica creates new versions. */
export interface CoordinatingReplica {
  /** Returns a number that changes whenever the record is found to be corrupt and may therefore be replaced by a peer's copy. */
  corruptionOf(recordKey: Uint8Array): number;
  /** See `Replica.mayBeRetry`. */
  mayBeRetry(
    key: { readonly recordKey: Uint8Array; readonly partition: PartitionId },
    requestId: Uint8Array,
    found: VersionedRecord | undefined,
  ): boolean;
  /** Returns `undefined` if `coordinate` can be called now. Otherwise, await the returned promise and call this again. */
  prepare(): Promise<void> | undefined;
  /** Creates a version and queues it for the disk. */
  coordinate(
    key: { readonly recordKey: Uint8Array; readonly partition: PartitionId; readonly bucket: Bucket },
    intent: ClientIntent,
    options: CoordinateOptions,
  ): Queued<CoordinatedWrite>;
}

/** Decodes the record in a replica's response. Throws MalformedError. */
export function recordOf({
  bytes,
  record,
}: Extract<ReplicaReadResponse, { readonly kind: 'record' }>): VersionedRecord | undefined {
  if (record !== undefined || bytes === undefined) return record;
  return decodeRecord(bytes, crc32);
}

/** The length of a record's digest in bytes. The digest of an absent record is empty. */
export const digestLength = 8;

/** Returns the digest that is used to compare records: the xxh64 of their canonical bytes. */
export function digestOfBytes(record: Uint8Array | undefined): Digest {
  if (record === undefined) return absentDigest;
  return digestName64(record);
}

/** The parts of `ClusterLayout` that are needed to place keys. */
export interface PlacingLayout
  extends Pick<
    ClusterLayout,
    | 'version'
    | 'serving'
    | 'partitions'
    | 'ownerClassOf'
    | 'ownersOf'
    | 'reached'
    | 'region'
    | 'regionOf'
    | 'machines'
  > {
  readonly placementFor: (ownerClass: OwnerClass) => Pick<Placement, 'preferenceList'>;
}

export interface CoordinatorParts extends Pick<NodeContext, 'self' | 'env' | 'clusterTime'> {
  readonly clientOf: (node: NodeId) => ReplicaClient;
  readonly lists: PreferenceLists;
  readonly storeState: Pick<PartitionStates, 'ofKey'>;
  readonly slow: Slowness;
  readonly metrics: Record<'readRepairs' | 'hedgedReads' | 'sharedReads', Pick<CounterSeries, 'add'>>;
  readonly siblingAlarm: Pick<SiblingAlarm, 'noticed'>;
}

/** Raises the sibling alarm if the record's sibling count has reached the bucket's warning threshold. */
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

export interface PreferenceListsDependencies extends Pick<NodeContext, 'self' | 'env'> {
  readonly hash64: Hash64;
  readonly layout: PlacingLayout;
  readonly health: Peers;
  readonly disks: DiskLevels;
  readonly slow: Slowness;
}

/** Ranks a replica with a full disk last, because it is missing recent writes. */
const fullDiskPenaltyMs = 1_000;

export interface Placed extends ReplicaSets {
  readonly partition: PartitionId;
  /** See `PartitionOwners` for this field and the next two. */
  readonly replicas: readonly NodeId[];
  readonly coordinatingReplicas: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** The version of the cluster map that this placement is based on. */
  readonly mapVersion: number;
}

/**
 * Returns the replicas that may coordinate a write. At a local level, only the replicas that are local to the
 * request's region qualify (see `localSetOf`).
 */
export function coordinatorsOf(
  { coordinatingReplicas, regionOf, region }: Placed,
  strength: Strength,
): readonly NodeId[] {
  if (regionOf === undefined || !isLocalLevel(strength)) return coordinatingReplicas;
  return localSetOf(coordinatingReplicas, strength.region ?? region, regionOf);
}

/** Counts the nodes that are in the same region as `node`. */
function inRegionOf(node: NodeId, nodes: readonly NodeId[], regionOf: RegionOf): number {
  return nodes.filter((each) => regionOf(each) === regionOf(node)).length;
}

export class PreferenceLists {
  readonly #deps: PreferenceListsDependencies;

  constructor(dependencies: PreferenceListsDependencies) {
    this.#deps = dependencies;
  }

  /** Finds a key's replicas. Looks up the bucket by name in case its replication factor has changed. Throws OperationError. */
  place(bucket: string, recordKey: Uint8Array): Placed {
    const { hash64, layout } = this.#deps;
    const ownerClass = layout.ownerClassOf(bucket);
    if (ownerClass === undefined) throw new OperationError({ kind: 'bucket-unknown', bucket });
    const partition = partitionOf(tokenOf(hash64, recordKey), layout.partitions);
    const {
      replicas,
      groups: owners,
      coordinatingReplicas,
      learners,
    } = layout.ownersOf(ownerClass, partition);
    const { region, version: mapVersion } = layout;
    const regionOf = region === undefined ? undefined : layout.regionOf;
    return { partition, replicas, owners, coordinatingReplicas, learners, mapVersion, region, regionOf };
  }

  hasBucket(name: string): boolean {
    return this.#deps.layout.ownerClassOf(name) !== undefined;
  }

  /** Returns whether the placement is based on the cluster map that this node is currently using. */
  isCurrent({ mapVersion }: Placed): boolean {
    return mapVersion === this.#deps.layout.serving;
  }

  /** Waits for a newer cluster map. Returns false if the deadline passes first. */
  async waitForNewerMap({ mapVersion }: Placed, deadlineMs: number): Promise<boolean> {
    const { env, layout } = this.#deps;
    const arrival = new AbortController();
    void layout.reached(mapVersion + 1).then(() => arrival.abort());
    await sleep(env.timers, Math.max(0, deadlineMs - env.clock.monotonicMs()), arrival.signal);
    return arrival.signal.aborted;
  }

  /** Returns the replicas that are up: this node first unless its disk is slow, then the rest by increasing latency. */
  up(replicas: readonly NodeId[]): readonly NodeId[] {
    const { self, health, slow, disks } = this.#deps;
    const nodes: NodeId[] = [];
    const costs: number[] = [];
    // Use insertion sort, because the list is short and every quorum read runs this code.
    for (const node of replicas) {
      if (!health.isUp(node)) continue;
      let cost = node === self ? slow.penaltyMs(self) - 1 : health.latencyMs(node);
      if (disks.isAnyLow && disks.of(node) === 'full') cost += fullDiskPenaltyMs;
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
   * Returns the available nodes that follow the replicas in the preference list, excluding this node. The
   * result has up to two nodes per replica, from that replica's region, because some nodes may be unable to
   * store a hint. A write must count each machine only once, so a fallback node never shares its machine with a replica, this node or
   * another fallback node.
   */
  fallbacks({ partition, replicas, regionOf }: Placed, ownerClass: OwnerClass): readonly NodeId[] {
    const { self, health, layout } = this.#deps;
    const nodes: NodeId[] = [];
    const { machines } = layout;
    const taken =
      machines.size === 0
        ? undefined
        : new Set([self, ...replicas].map((node) => machines.get(node) ?? node));
    for (const node of layout.placementFor(ownerClass).preferenceList(partition)) {
      if (nodes.length === 2 * replicas.length) break;
      if (node === self || replicas.includes(node) || !health.isUp(node)) continue;
      if (taken?.has(machines.get(node) ?? node) === true) continue;
      if (
        regionOf === undefined ||
        inRegionOf(node, nodes, regionOf) < 2 * inRegionOf(node, replicas, regionOf)
      ) {
        nodes.push(node);
        taken?.add(machines.get(node) ?? node);
      }
    }
    return nodes;
  }

  /** Returns the nodes that aren't shards of this node's machine. If this node isn't a shard, returns `nodes` itself. */
  onOtherMachines(nodes: readonly NodeId[]): readonly NodeId[] {
    const { self, layout } = this.#deps;
    const own = layout.machines.get(self);
    return own === undefined ? nodes : nodes.filter((node) => layout.machines.get(node) !== own);
  }

  down(replicas: readonly NodeId[]): readonly NodeId[] {
    return replicas.filter((node) => !this.#deps.health.isUp(node));
  }

  /** Counts the replicas that are up. Writes call this instead of `up`, because they don't need the replicas sorted. */
  countUp(replicas: readonly NodeId[]): number {
    let up = 0;
    for (const node of replicas) if (this.#deps.health.isUp(node)) up++;
    return up;
  }

  /** Returns the usual latency of the slowest node, or `undefined` if no latency is known yet. */
  usualMs(nodes: readonly NodeId[]): number | undefined {
    let slowest: number | undefined;
    for (const node of nodes) {
      const usual = this.#deps.health.usualMs(node);
      if (usual !== undefined && (slowest === undefined || usual > slowest)) slowest = usual;
    }
    return slowest;
  }
}

/**
 * The receiving side of a write from another region. The relay merges the record, forwards it to the key's
 * other replicas in its region, and keeps hints for those that miss it. Hints and repairs from other regions
 * are forwarded in the same way, so each record crosses the WAN only about once when a region catches up.
 *
 * The relay always forwards its merged record, never the bytes that it received. Another replica may have collected a tombstone
 * that this replica still holds, and an old version without that tombstone would resurrect the key there.
 */

import type { NodeContext } from '../context/node-context.ts';
import { MalformedError } from '../core/binary.ts';
import { copyBytes } from '../core/byte-slab.ts';
import { equalBytes } from '../core/bytes.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { isReliable, type PartitionStates } from '../core/partition-state.ts';
import type { Clock } from '../env/env.ts';
import { Origin, type RelayedCopy, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import { type Span, traceDiskWrite } from '../observe/tracing/span.ts';
import { type CallOf, type ReplyBody, replicaError } from '../peer-link/peer-calls.ts';
import type { CallContext, PeerCallHandlers, PeerResponse } from '../peer-link/served-calls.ts';
import { stateFields, stateIn } from '../peer-link/state-fields.ts';
import type { Queued } from '../replica/core/write-outcome.ts';
import type { PlacedRecords } from '../replica/placed-records.ts';
import { peerReplicaOn } from './peer-replica.ts';
import { hintable, type MergeResponse } from './replica-client.ts';
import type { LeftHints } from './write-plan.ts';

type RelayCalls = Required<Pick<PeerCallHandlers, 'merge' | 'relay'>>;
type QueuedMerge = Queued<{ readonly kind: 'merged' | 'corrupt'; readonly isOutranked?: true }>;

export interface RegionRelayDependencies extends Pick<NodeContext, 'layout'> {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly records: PlacedRecords;
  readonly peers: Peers;
  readonly storeState: Pick<PartitionStates, 'ofKey'>;
  readonly hints: Pick<LeftHints, 'missed'>;
  readonly repairLater: (bucket: Bucket, recordKey: Uint8Array) => void;
}

/**
 * A key, together with its other replicas and learners in this region. `mapVersion` is the version of the map
 * that lists them.
 */
interface Neighbors {
  readonly recordKey: Uint8Array;
  readonly bucket: Bucket;
  readonly replicas: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly mapVersion: number;
}

interface Delivery {
  readonly sync: boolean;
  readonly timeoutMs: number;
  /** Receives each replica's response. It is set only if a client is waiting. */
  readonly responded?: (replica: NodeId, response: MergeResponse) => void;
  readonly span?: Span | undefined;
  /** The coordinator's record, if it has `followsQuorum`. That says nothing about a merge with another record. */
  readonly ranked?: Uint8Array | undefined;
}

/** The minimum timeout for forwarding a record. It applies even if the coordinator's deadline is sooner. */
const deliveryMsMin = 1_000;
/**
 * Repairs are always fsynced, because a quorum read assumes that a record is durable on the replicas that
 * returned it.
 */
const repairDelivery: Delivery = { sync: true, timeoutMs: 4_000 };
const ignored = (): void => {};

export class RegionRelay {
  readonly #deps: RegionRelayDependencies;

  constructor(dependencies: RegionRelayDependencies) {
    this.#deps = dependencies;
  }

  /** Adds the relay's handler to the replica's handlers, and makes `merge` forward hints and repairs from other regions. */
  calls<Calls extends Pick<PeerCallHandlers, 'merge'>>(calls: Calls): Omit<Calls, 'merge'> & RelayCalls {
    const { merge } = calls;
    const own: RelayCalls = {
      relay: (call, context) => this.#relay(call, context),
      merge: (call, context) => {
        const response = merge(call, context);
        if (call.origin === Origin.ORIGIN_WRITE || !this.#isRemote(context.node)) return response;
        const merged = (result: PeerResponse): PeerResponse => {
          const reply = 'after' in result ? result.reply : result;
          if (reply.$case === 'merged' && reply.value.changed) this.passOn(call.key);
          return result;
        };
        return response instanceof Promise ? response.then(merged) : merged(response);
      },
    };
    return { ...calls, ...own };
  }

  /**
   * Sends this node's record to the key's other replicas in this region, in the background. Call it after a record from another
   * region has changed the local one. Does nothing for a linearizable key. Throws EngineError.
   */
  readonly passOn = (recordKey: Uint8Array): void => {
    const neighbors = this.#neighborsOf(recordKey, this.#deps.layout.serving);
    if (neighbors !== undefined) this.#deliver(neighbors, repairDelivery);
  };

  #isRemote(node: string): boolean {
    const { layout } = this.#deps;
    return layout.regionOf(node) !== layout.region;
  }

  /**
   * Returns the key's other replicas and learners in this region. Returns `undefined` in any of these cases:
   * - `mapVersion` is 0, which means that no map is being served.
   * - The key's bucket is linearizable or doesn't exist.
   * - This node is neither a replica nor a learner of the key.
   */
  #neighborsOf(recordKey: Uint8Array, mapVersion: number): Neighbors | undefined {
    const { layout } = this.#deps;
    const { id } = layout.self;
    const [bucket, owners] = [layout.bucketOf(recordKey), layout.ownersOfKey(recordKey)];
    if (mapVersion === 0 || owners === undefined) return undefined;
    if (bucket === undefined || bucket.conflictPolicy === 'linearizable') return undefined;
    if (!owners.replicas.includes(id) && !owners.learners.includes(id)) return undefined;
    const isNeighbor = (node: NodeId): boolean => node !== id && !this.#isRemote(node);
    const [replicas, learners] = [owners.replicas.filter(isNeighbor), owners.learners.filter(isNeighbor)];
    return { recordKey: copyBytes(recordKey), bucket, replicas, learners, mapVersion };
  }

  #relay(call: CallOf<'relay'>, context: CallContext): PeerResponse | Promise<PeerResponse> {
    // Forward the record under the coordinator's map version. With a newer version, a former replica could
    // accept the record after it has dropped the partition.
    const { mapVersion } = context;
    const neighbors = this.#neighborsOf(call.key, mapVersion);
    if (neighbors === undefined) throw new MalformedError('this node cannot relay writes to the key');
    const options = { sync: call.sync, restoreCorrupt: false, mapVersion, followsQuorum: call.followsQuorum };
    const queued = this.#deps.records.queueMerge(neighbors.recordKey, call.record, options);
    return queued instanceof Promise
      ? queued.then((later) => this.#merged(call, context, neighbors, later))
      : this.#merged(call, context, neighbors, queued);
  }

  #merged(
    { sync, wanted, record, followsQuorum }: CallOf<'relay'>,
    { deadlineMs, span }: CallContext,
    neighbors: Neighbors,
    { outcome, stored }: QueuedMerge,
  ): PeerResponse | Promise<PeerResponse> {
    if (outcome.kind === 'corrupt')
      return replicaError(ReplicaError_Kind.KIND_RECORD_DAMAGED, 'the stored record failed its checksum');
    const { layout, clock, storeState } = this.#deps;
    const timeoutMs = Math.max(deliveryMsMin, deadlineMs - clock.monotonicMs());
    const { state } = stateFields[storeState.ofKey(neighbors.recordKey)];
    const own = { node: layout.self.id, synced: sync, outranked: outcome.isOutranked, state };
    const ranked = followsQuorum === true ? record : undefined;
    if (wanted === 0) {
      this.#deliver(neighbors, { sync, timeoutMs, span, ranked });
      return stored === undefined ? relayed([own]) : { reply: relayed([own]), after: stored };
    }
    if (span !== undefined) traceDiskWrite(span, stored, sync);
    return new Promise((resolve, reject) => {
      const copies: RelayedCopy[] = [];
      let silent = 1;
      let reliable = 0;
      const counted = (copy: RelayedCopy | undefined): void => {
        if (copy !== undefined) copies.push(copy);
        if (copy !== undefined && isReliable(stateIn(copy))) reliable++;
        if (--silent === 0 || reliable >= wanted) resolve(relayed([...copies]));
      };
      // The neighbors get the merged record, so they also keep any later version that this replica has kept.
      const responded = (node: NodeId, response: MergeResponse): void =>
        counted(
          response.kind === 'merged'
            ? {
                node,
                synced: response.synced,
                outranked: own.outranked ?? response.isOutranked,
                ...stateFields[response.state ?? 'complete'],
              }
            : undefined,
        );
      silent += this.#deliver(neighbors, { sync, timeoutMs, span, ranked, responded });
      if (stored === undefined) counted(own);
      else stored.then(() => counted(own), reject);
    });
  }

  /** Sends the merged record to the neighbors, and returns the number of replicas that it called. */
  #deliver(neighbors: Neighbors, { sync, timeoutMs, span, ranked, responded }: Delivery): number {
    const { records, peers, hints, repairLater } = this.#deps;
    const { recordKey, bucket, replicas, learners, mapVersion } = neighbors;
    const merged = records.newest(recordKey);
    if (merged === undefined) return 0;
    const followsQuorum = ranked && equalBytes(ranked, merged) ? true : undefined;
    const send = (node: NodeId, synced: boolean, done: (response: MergeResponse) => void): void => {
      const replica = peerReplicaOn(peers, node, responded !== undefined, span);
      const options = { origin: 'write', sync: synced, followsQuorum } as const;
      replica.merge(recordKey, merged, options, timeoutMs, done, mapVersion);
    };
    for (const node of replicas) {
      send(node, sync, (response) => {
        responded?.(node, response);
        if (response.kind === 'merged') return;
        const { reason } = response;
        if (reason === 'record-corrupt') repairLater(bucket, recordKey);
        else if (hintable.has(reason) || reason === 'wrong-layout')
          hints.missed(node, neighbors, merged, sync);
      });
    }
    // If a learner misses the record, anti-entropy delivers it during the membership change.
    for (const node of learners) send(node, false, ignored);
    return replicas.length;
  }
}

function relayed(replicas: RelayedCopy[]): ReplyBody {
  return { $case: 'relayed', value: { replicas } };
}

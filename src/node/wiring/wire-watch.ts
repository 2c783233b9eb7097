/**
 * Watches: this node as a home whose changes are followed, and as the node that clients watch through. Part of the composition
 * root.
 */

import { watchService } from '../../api/watch/watch-service.ts';
import type { Config } from '../../config/config.ts';
import { MalformedError } from '../../core/binary.ts';
import type { ContextTokens } from '../../core/causality/record-codec.ts';
import type { NodeId } from '../../core/identity.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import { StreamTokens } from '../../core/scan/stream-tokens.ts';
import { watchTokenForm } from '../../core/watch/resume-point.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import { type FollowChanges, ReplicaError_Kind } from '../../gen/kindred/peer/v1/peer.ts';
import type { Service } from '../../grpc-server/service.ts';
import type { KeyOperations } from '../../linearizable/key-operation.ts';
import type { Peers } from '../../membership/peers.ts';
import type { CallOutcome } from '../../peer-link/peer-calls.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import type { AntiEntropy, EndedExchange } from '../../repair/anti-entropy/anti-entropy.ts';
import { noCounts } from '../../repair/anti-entropy/exchange-run.ts';
import { EngineError } from '../../storage/engine.ts';
import { ChangeFeed, type ShowRecord } from '../../watch/change-feed.ts';
import { type FollowCallsDependencies, serveFollower, waitMsMax } from '../../watch/follow-calls.ts';
import { FollowedShares, type WatchedLayout } from '../../watch/followed-share.ts';
import { HeldRecords } from '../../watch/held-records.ts';
import { SettledChanges } from '../../watch/settled-changes.ts';
import type { ReplicaResponse, WatchDependencies } from '../../watch/watcher.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

const nothing = new Uint8Array(0);
/** How much later than its time limit a home may answer. */
const responseMs = 5_000;

/** This node's changes, in the form in which followers see them. */
export interface FollowedRecords {
  readonly feed: ChangeFeed;
  readonly watched: WatchedLayout;
  readonly shown: ShowRecord;
  /** See `AntiEntropyWiring`. */
  readonly onEqual: (ended: EndedExchange, begunAgoMs: number) => void;
}

/** Keeps the log of changes once somebody follows them. */
export function wireChangeFeed(
  { env, layout, keyHash64 }: Foundation,
  { replica, records, clock, followers, store }: ReplicaParts,
  { watch }: Config,
): FollowedRecords {
  const watched: WatchedLayout = {
    get version() {
      return layout.version;
    },
    partitions: layout.partitions,
    partitionOf: (recordKey) => partitionOf(tokenOf(keyHash64, recordKey), layout.partitions),
    ownerClassOf: layout.ownerClassOf,
    deletedBy: (bucket) => layout.map.deleted?.find(({ name }) => name === bucket)?.by ?? 0,
    placementFor: layout.placementFor,
  };
  const shown: ShowRecord = (recordKey) => {
    const bucket = layout.bucketOf(recordKey);
    if (bucket === undefined || bucket.conflictPolicy === 'linearizable') return nothing;
    const read = records.read(recordKey);
    if (read.kind === 'damaged') return 'damaged';
    return read.kind === 'found' ? read.record : 'forgotten';
  };
  const feed: ChangeFeed = new ChangeFeed(
    {
      env,
      layout: watched,
      shown,
      storing: (recordKey) => replica.pending.storing(recordKey),
      written: () => store.written(),
      nextName: () => clock.tick(0),
      onKept: (isKept) => {
        followers.watched = isKept ? (place) => feed.changed(place) : undefined;
      },
    },
    watch,
  );
  layout.onChange(() => feed.layoutChanged());
  const onEqual = ({ peer: node, replication, place }: EndedExchange, begunAgoMs: number): void => {
    const begunAtMicros = Math.round(env.clock.wallMicros() - begunAgoMs * 1_000);
    feed.comparedWith(replication, { node, begunAtMicros, place });
  };
  return { feed, watched, shown, onEqual };
}

/** Answers those who follow this node's changes, and clients that watch through it. */
export function wireWatches(
  { env, layout, metrics, log }: Foundation,
  parts: {
    readonly replica: ReplicaParts;
    readonly peers: Peers;
    readonly antiEntropy: AntiEntropy;
    readonly keyOperations: KeyOperations;
    readonly tokens: ContextTokens;
    readonly changes: FollowedRecords;
  },
  config: Config,
): { readonly watches: Service; readonly calls: Required<Pick<PeerCallHandlers, 'followChanges'>> } {
  const { replica, peers, antiEntropy, keyOperations, tokens } = parts;
  const { feed, watched, shown } = parts.changes;
  const { store } = replica;
  const self = layout.self.id;
  const settled = new SettledChanges({
    env,
    feed,
    layout: watched,
    isUp: (node) => peers.isUp(node),
    flush: () => store.flush(),
    compare: async (peer, replication, keys) => {
      const wanted = { peer, replication, bucket: undefined, dryRun: false, throttle: undefined };
      const outcome =
        keys === undefined
          ? await antiEntropy.compare({ ...wanted, mayLeaveKeys: true, isStopped: () => false }, noCounts())
          : await antiEntropy.compareKeys(peer, replication, keys);
      return outcome.kind === 'equal' && outcome.mapNumber === layout.version ? outcome : undefined;
    },
    onLeftOut: (peer, partitions) =>
      log.warn(
        { peer, partitions: [...partitions] },
        'some keys of these partitions cannot be repaired: a watch that begins now may miss what was written there before',
      ),
  });
  const follow: FollowCallsDependencies = {
    env,
    feed,
    settled,
    shares: new FollowedShares(self, watched),
    held: new HeldRecords({ shown, keysIn: (partition, range) => store.records.keysIn(partition, range) }),
  };
  const watch: WatchDependencies = {
    env,
    self,
    layout: watched,
    crc32,
    isUp: (node) => peers.isUp(node),
    ask: (node, query) => (node === self ? askSelf(follow, query) : askPeer(peers, node, query)),
    onGap: () => metrics.watchGaps.add(),
  };
  const clusterId = new TextEncoder().encode(config.cluster.id);
  const watches = watchService(
    {
      env,
      watch,
      buckets: layout.buckets,
      tokens,
      watchTokens: new StreamTokens(watchTokenForm, clusterId, digest64, crc32),
      keyOperations,
    },
    { ...config.limits, ...config.timeouts },
  );
  return {
    watches,
    calls: {
      followChanges: async (call) => ({
        $case: 'followedChanges',
        value: await serveFollower(follow, call),
      }),
    },
  };
}

async function askSelf(follow: FollowCallsDependencies, query: FollowChanges): Promise<ReplicaResponse> {
  try {
    return { kind: 'answer', value: await serveFollower(follow, query) };
  } catch (error) {
    // Either the store has failed and the node stops, or the bucket has just been deleted.
    if (error instanceof EngineError || error instanceof MalformedError) return { kind: 'unanswered' };
    throw error;
  }
}

function askPeer(peers: Peers, node: NodeId, value: FollowChanges): Promise<ReplicaResponse> {
  return new Promise((resolve) => {
    const responded = (outcome: CallOutcome): void => resolve(responseOf(outcome));
    peers.link(node).call({ $case: 'followChanges', value }, waitMsMax + responseMs, responded);
  });
}

function responseOf(outcome: CallOutcome): ReplicaResponse {
  if (outcome.kind !== 'reply') return { kind: 'unanswered' };
  const { reply } = outcome;
  if (reply.$case === 'followedChanges') return { kind: 'answer', value: reply.value };
  const isUnknown = reply.$case === 'error' && reply.value.kind === ReplicaError_Kind.KIND_INVALID;
  return { kind: isUnknown ? 'unable' : 'unanswered' };
}

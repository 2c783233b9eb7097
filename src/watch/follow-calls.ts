/** Serves this replica's changes to local and remote watches. All steps of a watch use the same peer call, `followChanges`. */

import type { NodeContext } from '../context/node-context.ts';
import { MalformedError } from '../core/binary.ts';
import type { ConsistencyLevel, Strength } from '../core/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';
import type { RecordRange } from '../core/layout/key-range.ts';
import type { PartitionStates } from '../core/partition-state.ts';
import {
  type FollowChanges,
  FollowChanges_Quorum,
  FollowChanges_Step,
  type FollowedChanges,
  ReplicaError_Kind,
} from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import { request } from '../peer-link/peer-request.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import type { UnfinishedEntries } from '../replica/unfinished-entries.ts';
import { EngineError } from '../storage/engine.ts';
import type { ChangeFeed, ChangesQuery, ShowRecord } from './change-feed.ts';
import { rangeOf, type WatchedKeys } from './core/watched-keys.ts';
import type { FollowedShares } from './followed-share.ts';
import { type ListedPageDependencies, listedPage } from './listed-page.ts';
import type { SettledChanges } from './settled-changes.ts';
import type { ReplicaResponse } from './watcher.ts';

export interface FollowCallsDependencies extends Pick<NodeContext, 'self' | 'env'>, ListedPageDependencies {
  readonly feed: ChangeFeed;
  readonly shares: FollowedShares;
  readonly settled: SettledChanges;
  readonly unfinished: Pick<UnfinishedEntries, 'beforePage'>;
  readonly peers: Peers;
  /** Restores a corrupt record from the other replicas, in the background. */
  readonly repairLater: (recordKey: Uint8Array) => void;
  readonly storeState: Pick<PartitionStates, 'ofKey'>;
}

const waitMsMax = 10_000;
/** The time allowed for a response, in addition to the long-poll timeout. */
const responseMs = 5_000;

const nothing = new Uint8Array(0);
const response: FollowedChanges = {
  lost: false,
  log: 0,
  position: 0,
  entries: [],
  knownUntil: 0,
  done: false,
  partition: 0,
  after: nothing,
  others: [],
  end: 0,
};
const lost: FollowedChanges = { ...response, lost: true };

export type FollowCalls = Required<Pick<PeerCallHandlers, 'followChanges'>>;

export function followCalls(deps: FollowCallsDependencies): FollowCalls {
  return {
    followChanges: async (call) => ({ $case: 'followedChanges', value: await serveFollower(deps, call) }),
  };
}

/** Sends a watch's request to a replica, which may be this node. */
export async function askReplica(
  deps: FollowCallsDependencies,
  node: NodeId,
  call: FollowChanges,
): Promise<ReplicaResponse> {
  if (node !== deps.self) {
    const timeoutMs = waitMsMax + responseMs;
    const outcome = await request(deps.peers.link(node), 'followChanges', call, { timeoutMs });
    if (outcome.kind === 'reply') return { kind: 'answer', value: outcome.value };
    const error = outcome.kind === 'error' ? outcome.error.kind : undefined;
    if (error === ReplicaError_Kind.KIND_SYNCING) return { kind: 'syncing' };
    return { kind: error === ReplicaError_Kind.KIND_INVALID ? 'unable' : 'unanswered' };
  }
  if (deps.storeState.ofKey(call.from) === 'empty') return { kind: 'syncing' };
  try {
    return { kind: 'answer', value: await serveFollower(deps, call) };
  } catch (error) {
    // Either the store has failed and the node is stopping, or the bucket has just been deleted.
    if (error instanceof EngineError || error instanceof MalformedError) return { kind: 'unanswered' };
    throw error;
  }
}

/** Rejects with EngineError, and with MalformedError for an invalid request. */
async function serveFollower(deps: FollowCallsDependencies, call: FollowChanges): Promise<FollowedChanges> {
  const { env, feed, shares, settled } = deps;
  const { step, homes: replicas, log, position, waitMs } = call;
  const keys = keysOf(call);
  const share = shares.of(keys, replicas);
  if (share === undefined) throw new MalformedError('the record key belongs to an unknown bucket');
  if (step === FollowChanges_Step.STEP_BEGIN) {
    const begun = feed.mark();
    return begun === undefined ? lost : { ...response, ...begun, end: begun.position };
  }
  const query: ChangesQuery = { keys, share, log, position, omitsRecords: call.omitsRecords };
  const untilMs = env.clock.monotonicMs() + Math.min(waitMs, waitMsMax);
  switch (step) {
    case FollowChanges_Step.STEP_READ: {
      const found = await feed.read(query, untilMs);
      if (found === undefined) return lost;
      if (found.corrupt === true) return { ...lost, corrupt: true };
      const { entries, ...read } = found;
      const knownUntil = feed.knownUntil(share, found.position);
      const others = [...feed.others(share, found.position)];
      return { ...response, ...read, log, entries: [...entries], knownUntil, others };
    }
    case FollowChanges_Step.STEP_SETTLE: {
      const waiting = deps.unfinished.beforePage({ ...share, range: rangeOf(keys) });
      const done =
        (waiting === undefined || (await waiting)) &&
        (await settled.settle(query, untilMs, strengthOf(call)));
      const kept = feed.logNamed(log);
      return kept === undefined ? lost : { ...response, log, done, end: kept.end };
    }
    case FollowChanges_Step.STEP_LIST: {
      let corrupt: true | undefined;
      const shown: ShowRecord = (recordKey) => {
        const record = deps.shown(recordKey);
        if (record !== 'corrupt') return record;
        corrupt = true;
        deps.repairLater(new Uint8Array(recordKey));
        return record;
      };
      const page = await listedPage({ ...deps, shown }, query, {
        partition: call.partition,
        after: call.after.slice(),
      });
      const kept = feed.logOf(query);
      return kept === undefined ? lost : { ...response, ...page, log, end: kept.end, corrupt };
    }
    default:
      throw new MalformedError(`unknown watch step ${step}`);
  }
}

const quorumLevels: ReadonlyMap<FollowChanges_Quorum | undefined, ConsistencyLevel> = new Map([
  [FollowChanges_Quorum.QUORUM_LOCAL, 'local-quorum'],
  [FollowChanges_Quorum.QUORUM_EACH, 'each-quorum'],
]);

/** Encodes a watch's quorum level for STEP_SETTLE. Without regions, the result is empty. */
export function quorumMessage(strength: Strength | undefined): Pick<FollowChanges, 'region' | 'quorum'> {
  if (strength?.region === undefined || strength.kind !== 'level') return {};
  const [quorum] = [...quorumLevels].find(([, level]) => level === strength.level) ?? [];
  return { region: strength.region, quorum };
}

function strengthOf({ region, quorum }: FollowChanges): Strength {
  return { kind: 'level', level: quorumLevels.get(quorum) ?? 'quorum', region };
}

/** Copies the keys, because they alias a frame that is released before the call completes. */
function keysOf({ from, to }: FollowChanges): WatchedKeys {
  if (to.length === 0) return { kind: 'key', recordKey: from.slice() };
  const range: RecordRange = { from: from.slice(), to: to.slice() };
  return { kind: 'range', range };
}

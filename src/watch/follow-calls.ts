/** Serves this replica's changes to local and remote watches. All steps of a watch use the same peer call, `followChanges`. */

import type { NodeContext } from '../context/node-context.ts';
import { MalformedError } from '../core/binary.ts';
import type { ConsistencyLevel, Strength } from '../core/consistency-level.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import { isWithinKeyGroup, type RecordRange, rangeAfter } from '../core/layout/key-range.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { PartitionStates } from '../core/partition-state.ts';
import {
  type FollowChanges,
  FollowChanges_Quorum,
  FollowChanges_Step,
  type FollowedChanges,
  type RangeEntry,
  ReplicaError_Kind,
} from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import { request } from '../peer-link/peer-request.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import type { UnfinishedEntries } from '../replica/unfinished-entries.ts';
import { EngineError } from '../storage/engine.ts';
import type { RecordStore } from '../storage/stores/record-store.ts';
import {
  type ChangeFeed,
  type ChangesQuery,
  entryBytes,
  pieceBytes,
  type ShowRecord,
} from './change-feed.ts';
import { isTombstone } from './core/visible-change.ts';
import { rangeOf, type WatchedKeys } from './core/watched-keys.ts';
import type { FollowedShares } from './followed-share.ts';
import type { KeyDirectories } from './key-directories.ts';
import type { SettledChanges } from './settled-changes.ts';
import type { ReplicaResponse } from './watcher.ts';

export interface FollowCallsDependencies extends Pick<NodeContext, 'self' | 'env'> {
  readonly feed: ChangeFeed;
  readonly shares: FollowedShares;
  readonly settled: SettledChanges;
  readonly unfinished: Pick<UnfinishedEntries, 'beforePage'>;
  readonly peers: Peers;
  readonly records: Pick<RecordStore, 'blocksWithin'>;
  readonly directories: KeyDirectories;
  readonly shown: ShowRecord;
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
      const lister = { ...deps, shown };
      const page = (await listFromDirectory(lister, query, call)) ?? (await listRecords(lister, query, call));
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

interface ListPosition {
  /** The listing resumes at this partition, or at the next watched partition if this one isn't watched. */
  readonly partition: number;
  /** The last record key sent from this partition, or empty. */
  readonly after: Uint8Array;
}

interface RecordPage extends ListPosition {
  readonly entries: RangeEntry[];
  readonly done: boolean;
  /** The size of the tombstones that were read but not listed. */
  readonly skippedBytes?: number;
}

/**
 * The maximum number of partitions per page. Even if all partitions are empty, this limit ensures that the follower sends requests
 * often enough to keep the change log from being discarded.
 */
const partitionsPerPage = 4_096;
/** A page opens its partitions in groups that grow from this size, because a large range fills the page from the first few. */
const partitionsFirst = 16;
const entriesExpected = 64;
const skippedWeight = 4;

/** Lists a whole range without searching the partitions. Resolves with `undefined` if that isn't possible. Rejects with EngineError. */
async function listFromDirectory(
  { feed, directories, shown }: FollowCallsDependencies,
  query: ChangesQuery,
  { partition, after }: FollowChanges,
): Promise<RecordPage | undefined> {
  const { keys, share } = query;
  const log = feed.logOf(query);
  const isFirstPage = partition === 0 && after.length === 0;
  if (log === undefined || !isFirstPage) return undefined;
  if (keys.kind === 'key' || isWithinKeyGroup(keys.range)) return undefined;
  const recordKeys = await directories.keysIn(keys.range, share, log, pieceBytes / entryBytes);
  if (recordKeys === undefined) return undefined;
  const entries: RangeEntry[] = [];
  let bytes = 0;
  for (const key of recordKeys) {
    const record = shown(key);
    if (typeof record === 'string') continue;
    entries.push({ key, record });
    bytes += key.length + record.length;
    if (bytes > pieceBytes) return undefined;
  }
  return { entries, done: true, partition: 0, after: nothing };
}

/** Lists a page of the watched records on this node, when a watch begins and after a gap. Rejects with EngineError. */
async function listRecords(
  { records, shown }: FollowCallsDependencies,
  { keys, share }: ChangesQuery,
  { partition: from, after }: FollowChanges,
): Promise<RecordPage> {
  if (keys.kind === 'key') {
    const { recordKey } = keys;
    const record = shown(recordKey);
    const entries = typeof record === 'string' ? [] : [{ key: recordKey, record }];
    return { entries, done: true, partition: 0, after: nothing };
  }
  const entries: RangeEntry[] = [];
  let bytes = 0;
  let skippedBytes = 0;
  const partitions = share.partitions.filter((partition) => partition >= from);
  let next = 0;
  while (next < partitions.length && next < partitionsPerPage) {
    const isBegun = partitions[next] === from && after.length > 0;
    const count = isBegun ? 1 : Math.min(partitionsPerPage - next, Math.max(partitionsFirst, 7 * next));
    const group = partitions.slice(next, next + count);
    next += group.length;
    const range = isBegun ? rangeAfter(keys.range, after) : keys.range;
    for await (const blocks of records.blocksWithin(group, range, entriesExpected))
      for (const block of blocks)
        for (const [recordKey, read] of block.entries) {
          const isDeleted = read.kind === 'found' && isTombstone(read.record);
          if (isDeleted) skippedBytes += recordKey.length + read.record.length;
          // Read the record again, because it may have changed since the iteration started.
          const record = isDeleted || isStatusKey(recordKey) ? 'skipped' : shown(recordKey);
          // A skipped key counts a little, which bounds the time that a page takes.
          if (typeof record === 'string') bytes += skippedWeight;
          else {
            // The copy keeps the entry from holding on to a whole page of the engine.
            entries.push({ key: new Uint8Array(recordKey), record });
            bytes += entryBytes + recordKey.length + record.length;
          }
          if (bytes < pieceBytes) continue;
          const partition = group[block.at] as PartitionId;
          return { entries, skippedBytes, done: false, partition, after: new Uint8Array(recordKey) };
        }
  }
  return {
    entries,
    skippedBytes,
    done: next === partitions.length,
    partition: partitions[next] ?? 0,
    after: nothing,
  };
}

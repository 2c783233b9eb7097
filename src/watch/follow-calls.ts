/**
 * Answers followers of this home's changes: other nodes, and this node on behalf of its own clients. One call covers all steps of
 * a watch.
 */

import { MalformedError } from '../core/binary.ts';
import type { RecordRange } from '../core/scan/key-range.ts';
import type { WatchedKeys } from '../core/watch/watched-keys.ts';
import type { Env } from '../env/env.ts';
import { type FollowChanges, FollowChanges_Step, type FollowedChanges } from '../gen/kindred/peer/v1/peer.ts';
import type { ChangeFeed, ChangesQuery } from './change-feed.ts';
import type { FollowedShares } from './followed-share.ts';
import type { HeldRecords } from './held-records.ts';
import type { SettledChanges } from './settled-changes.ts';

export interface FollowCallsDependencies {
  readonly env: Pick<Env, 'clock'>;
  readonly feed: ChangeFeed;
  readonly shares: FollowedShares;
  readonly settled: SettledChanges;
  readonly held: HeldRecords;
}

/** The longest wait for a change. */
export const waitMsMax = 10_000;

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

/** Rejects with EngineError, and with MalformedError for an invalid question. */
export async function serveFollower(
  { env, feed, shares, settled, held }: FollowCallsDependencies,
  call: FollowChanges,
): Promise<FollowedChanges> {
  const { step, homes: replicas, log, position, waitMs } = call;
  const keys = keysOf(call);
  const share = shares.of(keys, replicas);
  if (share === undefined) throw new MalformedError('a record key of no bucket of this cluster');
  if (step === FollowChanges_Step.STEP_BEGIN) {
    const begun = feed.mark();
    return begun === undefined ? lost : { ...response, ...begun, end: begun.position };
  }
  const query: ChangesQuery = { keys, share, log, position };
  const untilMs = env.clock.monotonicMs() + Math.min(waitMs, waitMsMax);
  switch (step) {
    case FollowChanges_Step.STEP_READ: {
      const found = await feed.read(query, untilMs);
      if (found === undefined) return lost;
      const { entries, ...read } = found;
      const knownUntil = feed.knownUntil(share, found.position);
      const others = [...feed.others(share, found.position)];
      return { ...response, ...read, log, entries: [...entries], knownUntil, others };
    }
    case FollowChanges_Step.STEP_SETTLE: {
      const done = await settled.settle(query, untilMs);
      const kept = feed.logNamed(log);
      return kept === undefined ? lost : { ...response, log, done, end: kept.end };
    }
    case FollowChanges_Step.STEP_LIST: {
      const page = await held.list(query, call);
      const kept = feed.logOf(query);
      return kept === undefined ? lost : { ...response, ...page, log, end: kept.end };
    }
    default:
      throw new MalformedError(`no step ${step} of following changes`);
  }
}

/** Copied, because the bytes of a call are part of its frame, which is gone before the call has been answered. */
function keysOf({ from, to }: FollowChanges): WatchedKeys {
  if (to.length === 0) return { kind: 'key', recordKey: from.slice() };
  const range: RecordRange = { from: from.slice(), to: to.slice() };
  return { kind: 'range', range };
}

/** Serves a key's request history to a new or rebuilt acceptor. This is the server side of history-copy.ts. */

import { MalformedError } from '../core/binary.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import { partitionOf, tokenOf } from '../core/layout/token.ts';
import { requestsMax } from '../core/linearizable/applied-requests.ts';
import { absentSince } from '../core/linearizable/linearizable-record.ts';
import { unreadableHistory } from '../core/linearizable/request-history.ts';
import { Semaphore } from '../env/async.ts';
import { type HistoryPage, type ReadHistory, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import { replicaError } from '../peer-link/peer-calls.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import { type HistoryOffer, offerHistory } from './core/history-copy.ts';
import type { HistoryCopyDependencies } from './history-copy.ts';

type Dependencies = Pick<HistoryCopyDependencies, 'layout' | 'store' | 'acceptor'>;

/** The limit on concurrent reads, which keeps a copy from delaying clients. */
const readsMax = 8;
const noHistory: HistoryPage = { entries: [], gaps: [...unreadableHistory.gaps] };

export function historyCalls(deps: Dependencies): Required<Pick<PeerCallHandlers, 'readHistory'>> {
  const reads = new Semaphore(readsMax);
  return {
    readHistory: async (call) => {
      // Copy the bytes, because the request's buffer may be reused during the disk read.
      const copied = {
        ...call,
        key: new Uint8Array(call.key),
        requests: new Uint8Array(call.requests),
        after: new Uint8Array(call.after),
      };
      const mapVersion = deps.layout.version;
      const page = await reads.run(() => readPage(deps, copied));
      const { newest } = deps.layout;
      if (newest === mapVersion) return { $case: 'historyPage', value: page };
      // A newer map may have made this node drop part of the history during the read.
      return replicaError(
        ReplicaError_Kind.KIND_WRONG_LAYOUT,
        'the cluster map changed during the call',
        newest,
      );
    },
  };
}

async function readPage(
  { layout, store, acceptor }: Dependencies,
  { key: recordKey, stamp, requests, forgotten, after }: ReadHistory,
): Promise<HistoryPage> {
  const bucket = layout.bucketOf(recordKey);
  if (bucket?.conflictPolicy !== 'linearizable')
    throw new MalformedError('the key is not in a linearizable bucket');
  const partition = partitionOf(tokenOf(layout.hash64, recordKey), layout.partitions);
  const key = { recordKey, partition, ownerClass: stableClassOf(bucket) };
  const receiver = { ...absentSince(forgotten), stamp, requests };
  const offer = (): HistoryOffer | undefined => {
    const own = acceptor.own(key, true);
    return own && offerHistory(own, store.requests.gaps(key, own.stamp), receiver, requestsMax);
  };
  // The key may be written while the page is read, so check its state both before and after. The earlier
  // state determines which versions the entries cover. The later state determines which of their writes have
  // survived.
  const earlier = offer();
  const { entries, next } = await store.requests.page(key, after);
  const later = offer();
  if (earlier === undefined || later === undefined) return noHistory;
  return { entries: [...entries.map(later.convert), ...earlier.evicted], gaps: [...earlier.gaps], next };
}

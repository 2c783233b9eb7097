/** Reads and stores whole batches of imported records on this replica, for the local coordinator and for peers. */

import { compareBytes } from '../core/bytes.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { isReliable, type PartitionStates } from '../core/partition-state.ts';
import type { DiskLoad } from '../core/slowness.ts';
import { digest64 } from '../env/xxhash.ts';
import { ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import { type CallOf, type ReplyBody, replicaError } from '../peer-link/peer-calls.ts';
import type { CallContext } from '../peer-link/served-calls.ts';
import { notSynced } from '../peer-link/state-fields.ts';
import type { PlacedRecords } from './placed-records.ts';
import type { RecordPrefetcher } from './record-prefetcher.ts';
import type { PlacedKey, Replica } from './replica.ts';

export interface RecordBatchesDependencies {
  readonly replica: Pick<Replica, 'attempts' | 'pending' | 'queueNew' | 'queueMerge'>;
  readonly records: Pick<PlacedRecords, 'place' | 'read'>;
  readonly prefetcher: Pick<RecordPrefetcher, 'waitForAll'>;
  readonly layout: { readonly serving: number };
  readonly disk: Pick<DiskLoad, 'isBacklogged'>;
  readonly diskGuard: { readonly isFull: boolean };
  readonly storeState: Pick<PartitionStates, 'ofKey'>;
}

type Context = Pick<CallContext, 'deadlineMs' | 'mapVersion'>;

/** The handlers reject with EngineError, MalformedError or WrongLayoutError. After any failure, the caller retries each key alone. */
export interface RecordBatchCalls {
  readDigests(call: CallOf<'readDigests'>, context: Context): Promise<ReplyBody>;
  mergeRecords(call: CallOf<'mergeRecords'>, context: Context): Promise<ReplyBody>;
  noteImport(call: CallOf<'noteImport'>): Promise<ReplyBody>;
}

const noDigest = new Uint8Array(0);
const expired = replicaError(ReplicaError_Kind.KIND_EXPIRED, 'the disk did not return the records in time');
const backlogged = replicaError(
  ReplicaError_Kind.KIND_OVERLOADED,
  'the disk is too far behind to accept more writes',
);
const corrupt = replicaError(ReplicaError_Kind.KIND_RECORD_DAMAGED, 'a stored record failed its checksum');

export function recordBatchCalls(dependencies: RecordBatchesDependencies): RecordBatchCalls {
  const { records, prefetcher, layout, disk, storeState } = dependencies;
  /** Runs `work` when it can read the keys without blocking on a slow disk. */
  async function whenRead(
    keys: readonly Uint8Array[],
    { deadlineMs, mapVersion }: Context,
    work: () => ReplyBody | Promise<ReplyBody>,
  ): Promise<ReplyBody> {
    const wait = prefetcher.waitForAll(keys, deadlineMs, true);
    if (wait !== undefined && (await wait) === 'expired') return expired;
    if (mapVersion !== layout.serving)
      throw new WrongLayoutError('the batch was routed with another cluster map');
    return await work();
  }
  return {
    async noteImport({ key, changedAt }) {
      await dependencies.replica.attempts.noteImport(key, changedAt);
      return { $case: 'importNoted', value: {} };
    },
    readDigests: ({ keys }, context) =>
      whenRead(keys, context, () => {
        if (!keys.every((key) => isReliable(storeState.ofKey(key)))) return notSynced;
        const reads = keys.map((key) => records.read(key, true));
        if (reads.some(({ kind }) => kind === 'corrupt')) return corrupt;
        const digests = reads.map((read) => (read.kind === 'found' ? digest64(read.record) : noDigest));
        return { $case: 'recordDigests', value: { digests } };
      }),
    mergeRecords: (call, context) =>
      whenRead(
        call.entries.map(({ key }) => key),
        context,
        () => {
          // Only the response to a single merge says how far a quorum can rely on it.
          if (!call.entries.every(({ key }) => isReliable(storeState.ofKey(key)))) return notSynced;
          return disk.isBacklogged ? backlogged : merge(dependencies, call, context.mapVersion);
        },
      ),
  };
}

/** Stores new keys as a partition transfer does, and merges the rest. It checks and queues all records in one synchronous step. */
async function merge(
  { replica, records, diskGuard }: RecordBatchesDependencies,
  { entries, sync }: CallOf<'mergeRecords'>,
  mapVersion: number,
): Promise<ReplyBody> {
  const places = entries.map(({ key }) => records.place(key));
  if (places.some(({ bucket }) => bucket.conflictPolicy === 'linearizable'))
    return replicaError(ReplicaError_Kind.KIND_INVALID, 'linearizable records cannot be merged');
  // Look up all keys first. A lookup would add the records that were just queued to the cache, which is what the fast path avoids.
  const areNew = newKeys(replica, places);
  /** A set removes duplicates, because records in the same disk batch share one promise. */
  const stored = new Set<Promise<unknown> | undefined>();
  let isCorrupt = false;
  const storing = ({
    outcome,
    stored,
  }: Awaited<ReturnType<Replica['queueMerge']>>): Promise<void> | undefined => {
    isCorrupt ||= outcome.kind === 'corrupt';
    return stored;
  };
  try {
    for (const [at, { record }] of entries.entries()) {
      const [place, isNew] = [places[at] as PlacedKey, areNew[at] === true];
      // Only a merge checks the disk reserve.
      const copied = isNew && !diskGuard.isFull ? replica.queueNew(place, record, sync) : undefined;
      if (copied !== undefined) stored.add(copied);
      else {
        const queued = replica.queueMerge(place, record, {
          sync,
          restoreCorrupt: false,
          unread: true,
          isNew,
          mapVersion,
        });
        stored.add(queued instanceof Promise ? queued.then(storing) : storing(queued));
      }
    }
  } finally {
    // Wait even if a record was rejected, so that no failure of the queued writes goes unhandled.
    await Promise.all(stored);
  }
  return isCorrupt ? corrupt : { $case: 'recordsMerged', value: {} };
}

/** Returns whether each key has no stored or pending record. A key that is out of order isn't new, because it may be in the batch twice. */
function newKeys({ pending }: Pick<Replica, 'pending'>, places: readonly PlacedKey[]): readonly boolean[] {
  let last: PlacedKey | undefined;
  return places.map((place) => {
    const order = last && (place.partition - last.partition || compareBytes(place.recordKey, last.recordKey));
    if (order !== undefined && order <= 0) return false;
    last = place;
    const newest = pending.newest(place, true);
    return newest.kind === 'absent' && newest.stored === undefined;
  });
}

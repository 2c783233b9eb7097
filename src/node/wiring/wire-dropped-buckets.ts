/** How a node drops what it holds of deleted buckets. Part of the composition root. */

import type { Config } from '../../config/config.ts';
import type { PartitionId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { DroppedBuckets } from '../../reconfiguration/rebalance/dropped-buckets.ts';
import type { HintOrder } from '../../storage/stores/hint-format.ts';
import type { HintStore } from '../../storage/stores/hint-store.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

/** A write may still leave a hint this long after its deadline, because it waits for its answers and for the disk. */
export const hintLateMs = 5_000;
const keysPerSlice = 256;
const hintsPerPage = 256;

export function wireDroppedBuckets(
  { env, log, layout, background }: Foundation,
  { store, replica }: ReplicaParts,
  { timeouts }: Config,
): DroppedBuckets {
  const { partitions } = layout;
  const throttle = background.throttle('rebuild');
  /** Records are deleted one by one, because there may be a new bucket with the same name, whose trees count the records. */
  const dropRecords = async (names: readonly string[], isStopped: () => boolean): Promise<number> => {
    let dropped = 0;
    for (let partition = 0; partition < partitions; partition++) {
      for (const name of names) {
        for await (const recordKey of keysOf(partition as PartitionId, name)) {
          if (isStopped()) return dropped;
          const place = { recordKey: recordKey.slice(), partition: partition as PartitionId };
          if (replica.remove(place, () => true).kind === 'kept') replica.removeCorrupt(place);
          dropped++;
          if (dropped % keysPerSlice === 0) await throttle.take(keysPerSlice, 0);
        }
      }
    }
    return dropped;
  };
  /** Record keys begin with the name of their bucket, so the name alone comes right before the keys of the bucket. */
  async function* keysOf(partition: PartitionId, name: string): AsyncIterable<Uint8Array> {
    for await (const [recordKey] of store.records.entries(partition, new TextEncoder().encode(name))) {
      if (bucketNameOf(recordKey) !== name) return;
      yield recordKey;
    }
  }
  return new DroppedBuckets({
    env,
    layout,
    drop: async (names, isStopped) =>
      (await dropRecords(names, isStopped)) + (await dropHints(store.hints, names)),
    flush: () => store.flush(),
    writesEndMs: timeouts.requestMsMax + hintLateMs,
    onError: (error) => log.error({ error }, 'records of deleted buckets could not be dropped'),
  });
}

/** Resolves to how many there were. */
async function dropHints(hints: HintStore, names: readonly string[]): Promise<number> {
  let dropped = 0;
  for (const target of [...hints.targets().keys()]) {
    let after: HintOrder | undefined;
    for (;;) {
      const places = await hints.oldest(target, after, hintsPerPage);
      for (const place of places) {
        if (!names.includes(bucketNameOf(place.recordKey))) continue;
        const hint = await hints.at(target, place);
        if (hint === undefined) continue;
        await hints.remove(target, hint.recordKey, hint.record);
        dropped++;
      }
      if (places.length < hintsPerPage) break;
      after = places.at(-1);
    }
  }
  return dropped;
}

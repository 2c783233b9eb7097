/** Lists the watched records that this home holds, page by page. Used when a watch begins, and after a gap. */

import type { PartitionId } from '../core/identity.ts';
import { type RecordRange, rangeBehind } from '../core/scan/key-range.ts';
import type { RangeEntry } from '../gen/kindred/peer/v1/peer.ts';
import { type ChangesQuery, pieceBytes, type ShowRecord } from './change-feed.ts';

export interface HeldRecordsDependencies {
  /** The keys of a range that a partition holds on the disk, in ascending order. Rejects with EngineError. */
  readonly keysIn: (partition: PartitionId, range: RecordRange) => AsyncIterable<Uint8Array>;
  readonly shown: ShowRecord;
}

/** Where a listing goes on. */
export interface ListPosition {
  /** Continue with the first partition that has this number or a greater one. */
  readonly partition: number;
  /** The last record key of this partition that was sent. Empty: none. */
  readonly after: Uint8Array;
}

export interface RecordPage extends ListPosition {
  readonly entries: RangeEntry[];
  /** This is the last page. */
  readonly done: boolean;
}

const nothing = new Uint8Array(0);
/** A page ends after this many partitions, so that the log is kept even if all of them are empty. */
const partitionsPerPage = 256;

export class HeldRecords {
  readonly #deps: HeldRecordsDependencies;

  constructor(dependencies: HeldRecordsDependencies) {
    this.#deps = dependencies;
  }

  /** Rejects with EngineError. */
  async list({ keys, share }: ChangesQuery, { partition: from, after }: ListPosition): Promise<RecordPage> {
    if (keys.kind === 'key') {
      const { recordKey } = keys;
      const record = this.#deps.shown(recordKey);
      const entries = typeof record === 'string' ? [] : [{ key: recordKey, record }];
      return { entries, done: true, partition: 0, after: nothing };
    }
    const entries: RangeEntry[] = [];
    let bytes = 0;
    let left = partitionsPerPage;
    for (const partition of share.partitions) {
      if (partition < from) continue;
      if (left-- === 0) return { entries, done: false, partition, after: nothing };
      const isBegun = partition === from && after.length > 0;
      const range = isBegun ? rangeBehind(keys.range, after) : keys.range;
      for await (const recordKey of this.#deps.keysIn(partition, range)) {
        // Read again, because the record may have changed since the walk through the partition began.
        const record = this.#deps.shown(recordKey);
        if (typeof record === 'string') continue;
        entries.push({ key: recordKey, record });
        bytes += recordKey.length + record.length;
        if (bytes >= pieceBytes) return { entries, done: false, partition, after: recordKey };
      }
    }
    return { entries, done: true, partition: 0, after: nothing };
  }
}

/**
 * A scan's resume token. It identifies a partition and a record key, but no node. Partitions never change, so the token is valid on
 * every node and across membership changes. Its payload (see stream-tokens.ts):
 *
 *     varint      partition
 *     varint      rows returned so far
 *     varint      bytes of their keys and values
 *     varint length, record key                  the last key scanned in the partition, or empty
 */

import { MalformedError } from '../../core/binary.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import type { StreamTokens, TokenForm } from './stream-tokens.ts';

/** A position in scan order, which is by partition and then by record key. */
export interface ScanPosition {
  readonly partition: PartitionId;
  /** The last record key scanned in the partition, if any. */
  readonly after: Uint8Array | undefined;
}

/** A position, and the number of rows and bytes returned up to that position. */
export interface ScanState {
  readonly position: ScanPosition;
  readonly rows: number;
  readonly bytes: number;
}

export type ScanTokens = StreamTokens<ScanState>;

const noBytes = new Uint8Array(0);

export function scanTokenForm(partitions: number): TokenForm<ScanState> {
  return {
    format: 1,
    bytesMax: 2_048,
    write({ position, rows, bytes }, sink) {
      const after = position.after ?? noBytes;
      sink.varint(position.partition);
      sink.varint(rows);
      sink.varint(bytes);
      sink.varint(after.length);
      sink.raw(after);
    },
    read(reader) {
      const partition = reader.varint();
      const rows = reader.varint();
      const bytes = reader.varint();
      const after = reader.view(reader.varint());
      if (partition >= partitions) throw new MalformedError('partition is out of range');
      const position = {
        partition: partitionId(partition),
        after: after.length === 0 ? undefined : after.slice(),
      };
      return { position, rows, bytes };
    },
  };
}

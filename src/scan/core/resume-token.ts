/**
 * A scan's resume token. It identifies a record key, and for a scan by partition also the partition, but no node. It is therefore valid
 * on every node and across membership changes. Its payload (see stream-tokens.ts):
 *
 *     varint      partition, or 65,536 in a scan in byte order
 *     varint      rows returned so far
 *     varint      bytes of their keys and values
 *     varint length, record key                  the last key or folder that was scanned, or empty
 */

import { MalformedError } from '../../core/binary.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import type { StreamTokens, TokenForm } from './stream-tokens.ts';

/** A position in a scan. */
export interface ScanPosition {
  /** Set once a scan has begun to read partition by partition. It then continues in that order. */
  readonly partition: PartitionId | undefined;
  /** The last record key or folder that was scanned, if any. With a partition, it is the last one in that partition. */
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
const inByteOrder = 65_536;

export function scanTokenForm(partitions: number): TokenForm<ScanState> {
  return {
    format: 1,
    bytesMax: 2_048,
    write({ position, rows, bytes }, sink) {
      const after = position.after ?? noBytes;
      sink.varint(position.partition ?? inByteOrder);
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
      if (partition >= partitions && partition !== inByteOrder)
        throw new MalformedError('partition is out of range');
      const position = {
        partition: partition === inByteOrder ? undefined : partitionId(partition),
        after: after.length === 0 ? undefined : after.slice(),
      };
      return { position, rows, bytes };
    },
  };
}

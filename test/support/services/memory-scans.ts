/** Scans over a `MemoryCoordination`. All keys are in the second of four partitions and are read one at a time. */

import { crc32 } from 'node:zlib';
import { compareBytes } from '../../../src/core/bytes.ts';
import type { Strength } from '../../../src/core/consistency-level.ts';
import { partitionId } from '../../../src/core/identity.ts';
import { isInRange } from '../../../src/core/layout/key-range.ts';
import { digest64 } from '../../../src/env/xxhash.ts';
import type { ScanDependencies } from '../../../src/scan/api/scan-stream.ts';
import { scanTokenForm } from '../../../src/scan/core/resume-token.ts';
import { StreamTokens } from '../../../src/scan/core/stream-tokens.ts';
import type { FoundKey } from '../../../src/scan/partition-scan.ts';
import type { RangeScanOptions, ScanBucket } from '../../../src/scan/range-scan.ts';
import type { MemoryCoordination } from './memory-coordination.ts';

const partitions = 4;
const full = partitionId(1);

export function memoryScans({ records }: Pick<MemoryCoordination, 'records'>): ScanDependencies {
  const scanBucket: ScanBucket = async function* <Read>(
    _bucket: string,
    _strength: Strength,
    { range, from, read }: Omit<RangeScanOptions<Read>, 'ownersOf'>,
  ) {
    for (let at = from.partition ?? 0; at < partitions; at++) {
      const partition = partitionId(at);
      const { after } = partition === from.partition ? from : { after: undefined };
      const keys = [...records.keys()]
        .map((name) => Buffer.from(name, 'latin1'))
        .filter((key) => partition === full && isInRange(range, key))
        .filter((key) => after === undefined || compareBytes(after, key) < 0)
        .sort(compareBytes);
      const found: FoundKey<Read>[] = [];
      for (const recordKey of keys) {
        const value = await read(recordKey);
        if (value !== undefined) found.push({ kind: 'read', recordKey, read: value });
      }
      const isLast = at === partitions - 1;
      yield {
        partition,
        found,
        fraction: (at + 1) / partitions,
        next: isLast ? undefined : { partition: partitionId(at + 1), after: undefined },
      };
    }
  };
  const resumeTokens = new StreamTokens(
    scanTokenForm(partitions),
    new TextEncoder().encode('test'),
    digest64,
    crc32,
  );
  return { scanBucket, resumeTokens, partitions };
}

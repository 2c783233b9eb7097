/** Combines the members' samples into the size of a bucket. */

import type { BucketSample } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { countText, sizeText } from '../../text/format.ts';

export interface BucketSize {
  readonly keys: string;
  readonly bytes: string;
}

/** An estimate starts with `~`, and a lower bound ends with `+`. */
export function bucketSizeOf(all: readonly BucketSample[], name: string): BucketSize {
  const samples = all.filter(({ bucket }) => bucket === name);
  const total = (field: 'keys' | 'bytes' | 'fraction'): number =>
    samples.reduce((sum, sample) => sum + Number(sample[field]), 0);
  const [keys, bytes, fraction] = [total('keys'), total('bytes'), total('fraction')];
  if (samples.some(({ isTruncated }) => isTruncated))
    return { keys: `${countText(keys)}+`, bytes: `${sizeText(bytes)}+` };
  if (fraction === 0) return { keys: '–', bytes: '–' };
  // The number of partitions is a power of two, so the sum has no rounding error.
  if (fraction === 1) return { keys: countText(keys), bytes: sizeText(bytes) };
  const rounded = Number((keys / fraction).toPrecision(2));
  return { keys: `~${countText(rounded)}`, bytes: `~${sizeText(bytes / fraction)}` };
}

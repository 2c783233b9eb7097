import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { BucketSampleSchema } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { bucketSizeOf } from './bucket-sizes.ts';

const half = create(BucketSampleSchema, { bucket: 'carts', fraction: 0.5, keys: 617n, bytes: 1024n });

test.for([
  [[half, half], '1,234', '2 KiB'],
  [[half], '~1,200', '~2 KiB'],
  [[{ ...half, isTruncated: true }], '617+', '1 KiB+'],
  [[{ ...half, bucket: 'other' }], '–', '–'],
] as const)('shows a size as $1', ([samples, keys, bytes]) => {
  expect(bucketSizeOf(samples, 'carts')).toEqual({ keys, bytes });
});

import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { type RegionStatus, RegionStatusSchema } from '../gen/kindred/v1/topology_pb.ts';
import { lagsOf, lagText } from './regions.ts';

function statusOf(seconds: Record<string, bigint | undefined>): RegionStatus {
  const lags = Object.entries(seconds).map(([fromRegion, lag]) => ({
    fromRegion,
    ...(lag && { lag: { seconds: lag } }),
  }));
  return create(RegionStatusSchema, { region: 'eu', lags });
}

test("a region's lag is that of its slowest node, and an unproven lag beats all others", () => {
  const statuses = [statusOf({ eu: 99n, us: 4n, ap: 2n }), undefined, statusOf({ us: 9n, ap: undefined })];
  expect(lagsOf(statuses).map(([from, ms]) => `${from} ${lagText(ms)}`)).toEqual(['ap unknown', 'us ≤ 9 s']);
});

/** GetHotSpots: what this node is busy with, for people. */

import { grouped, invalid } from '../../core/coordinator/failure.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import type { HotName, HotSpots } from '../../core/traffic/hot-spots.ts';
import type { GetHotSpotsRequest, GetHotSpotsResponse, HotKey } from '../../gen/kindred/v1/diagnostic.ts';
import { durationOfMs } from '../../grpc-server/protobuf-time.ts';

const limitDefault = 10;
const limitMax = 100;

/** Throws OperationError. */
export function hotSpotsResponse(
  hotSpots: HotSpots,
  { limit }: GetHotSpotsRequest,
  nowMs: number,
): GetHotSpotsResponse {
  if (limit > limitMax) throw invalid('limit', `is ${grouped(limit)}; the limit is ${limitMax}`);
  const { seconds, perSecond, reads, writes, callers } = hotSpots.report(
    limit === 0 ? limitDefault : limit,
    nowMs,
  );
  return {
    period: seconds === 0 ? undefined : durationOfMs(seconds * 1000),
    operationsPerSecond: perSecond,
    read: reads.map(hotKey),
    written: writes.map(hotKey),
    callers: callers.map(({ name, perSecond: operationsPerSecond }) => ({ name, operationsPerSecond })),
  };
}

/** The name is that of `nameOf`: a character for each byte. */
function hotKey({ name, perSecond: operationsPerSecond }: HotName): HotKey {
  return { key: splitRecordKey(Buffer.from(name, 'latin1')), operationsPerSecond };
}

/** A key's name is data, so a report shows it only to a caller who may read the key. */

import { keyTarget } from '../core/permission.ts';
import type { GetHotSpotsResponse, HotKey } from '../gen/kindred/v1/diagnostic.ts';
import type { Call } from '../grpc-server/service.ts';

export function readableHotSpots(
  spots: GetHotSpotsResponse,
  { rights }: Pick<Call, 'rights'>,
): GetHotSpotsResponse {
  const isReadable = ({ key }: HotKey): boolean => rights?.allows('read', keyTarget(key)) !== false;
  return {
    ...spots,
    read: spots.read.filter(isReadable),
    written: spots.written.filter(isReadable),
    // A scan without a group names only its bucket.
    deadScans: spots.deadScans.filter((scan) => scan.key?.group === undefined || isReadable(scan)),
  };
}

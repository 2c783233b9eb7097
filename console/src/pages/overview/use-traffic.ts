/** Records every health response, whichever page requested it, so that the charts keep their history across pages. */

import { useSyncExternalStore } from 'react';
import { queryClient } from '../../api/query-client.ts';
import type { GetClusterHealthResponse } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { noTraffic, type Point, withSample } from './traffic.ts';

const cache = queryClient.getQueryCache();
let traffic = noTraffic;

cache.subscribe((event) => {
  if (event.type !== 'updated' || event.query.queryKey[0] !== 'health') return;
  if (event.action.type !== 'success') return;
  traffic = withSample(traffic, (event.query.state.data as GetClusterHealthResponse).members, Date.now());
});

export function useTraffic(): readonly Point[] {
  return useSyncExternalStore(cache.subscribe, () => traffic.points);
}

/**
 * Records every health response, whichever page requested it. The charts therefore also keep the history of a member that has
 * since died.
 */

import { useQuery } from '@tanstack/react-query';
import { useMemo, useSyncExternalStore } from 'react';
import { diagnostics } from '../../api/clients.ts';
import { timeoutMs } from '../../api/queries.ts';
import { queryClient } from '../../api/query-client.ts';
import type { GetClusterHealthResponse, MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';
import type { MachineNode } from '../../text/machines.ts';
import { noTraffic, type Point, pointsOf, withReports } from './traffic.ts';

const cache = queryClient.getQueryCache();
let traffic = noTraffic;

cache.subscribe((event) => {
  if (event.type !== 'updated' || event.query.queryKey[0] !== 'health') return;
  if (event.action.type !== 'success') return;
  traffic = withReports(traffic, (event.query.state.data as GetClusterHealthResponse).members, Date.now());
});

/** Fetches the members' history when the page opens or becomes visible, and again if a reporting member was left out. */
export function useTrafficHistory(members: readonly MemberHealth[]): void {
  const reporting = (reports: readonly MemberHealth[]): string[] =>
    reports.filter(({ error }) => error === undefined).map(({ nodeId }) => nodeId);
  useQuery({
    queryKey: ['health', 'history'],
    queryFn: ({ signal }) => diagnostics.getClusterHealth({ includeHistory: true }, { signal, timeoutMs }),
    refetchInterval: ({ state }) => {
      const loaded = state.status === 'error' ? [] : reporting(state.data?.members ?? []);
      return reporting(members).some((id) => !loaded.includes(id)) && 5000;
    },
  });
}

/** Returns the traffic of one node or machine, or of the whole cluster. */
export function useTraffic(machine?: MachineNode): readonly Point[] {
  const current = useSyncExternalStore(cache.subscribe, () => traffic);
  return useMemo(
    () => pointsOf(current, ...(machine?.members ?? []).map(({ id }) => id)),
    [current, machine],
  );
}

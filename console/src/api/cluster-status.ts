import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import { ChangeStep, type ClusterStatus } from '../gen/kindred/v1/cluster_pb.ts';
import { cluster } from './clients.ts';
import { timeoutMs } from './queries.ts';

export function isChanging(status: ClusterStatus | undefined): boolean {
  return status?.change !== undefined && status.change.step !== ChangeStep.UNSPECIFIED;
}

/** Requires the `inspect` permission on the cluster. */
export function useClusterStatus(): UseQueryResult<ClusterStatus> {
  return useQuery({
    queryKey: ['cluster-status'],
    queryFn: async ({ signal }) =>
      (await cluster.getClusterStatus({}, { signal, timeoutMs })).status as ClusterStatus,
    refetchInterval: ({ state }) => (isChanging(state.data) ? 1000 : 2000),
  });
}

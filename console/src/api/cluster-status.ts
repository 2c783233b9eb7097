import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import { ChangeStep, type ClusterStatus } from '../gen/kindred/v1/cluster_pb.ts';
import { compareNames } from '../text/format.ts';
import { cluster } from './clients.ts';
import { timeoutMs } from './queries.ts';

export function isChanging(status: ClusterStatus | undefined): boolean {
  return status?.change !== undefined && status.change.step !== ChangeStep.UNSPECIFIED;
}

/** Requires the `inspect` permission on the cluster. */
export function useClusterStatus(): UseQueryResult<ClusterStatus> {
  return useQuery({
    queryKey: ['cluster-status'],
    async queryFn({ signal }) {
      const status = (await cluster.getClusterStatus({}, { signal, timeoutMs })).status as ClusterStatus;
      status.members.sort((a, b) => compareNames(a.id, b.id));
      return status;
    },
    refetchInterval: ({ state }) => (isChanging(state.data) ? 1000 : 2000),
  });
}

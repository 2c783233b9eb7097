import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import { useMemo } from 'react';
import { ChangeStep, type ClusterStatus, MemberState } from '../gen/kindred/v1/cluster_pb.ts';
import { compareNames } from '../text/format.ts';
import { type MachineNode, machineNodes } from '../text/machines.ts';
import { cluster } from './clients.ts';
import { timeoutMs, useTopology } from './queries.ts';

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

/** Returns one entry for each machine, or `undefined` while loading. If the cluster status is unavailable, shards appear as nodes. */
export function useMachines(): readonly MachineNode[] | undefined {
  const nodes = useTopology().data?.nodes;
  const { data, isFetched } = useClusterStatus();
  return useMemo(() => {
    // Only a cluster that may have shards has to wait for the status.
    if (nodes === undefined || (!isFetched && nodes.some(({ id }) => id.endsWith('-0')))) return undefined;
    const shards = data?.members.filter(({ state }) => state !== MemberState.WAITING) ?? [];
    return machineNodes(nodes, new Map(shards.map(({ id, machine }) => [id, machine ?? id])));
  }, [nodes, data, isFetched]);
}

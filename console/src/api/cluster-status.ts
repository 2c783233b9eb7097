import { durationMs } from '@bufbuild/protobuf/wkt';
import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import { useMemo } from 'react';
import { ChangeStep, type ClusterStatus, MemberState } from '../gen/kindred/v1/cluster_pb.ts';
import type { GetClusterHealthResponse } from '../gen/kindred/v1/diagnostic_pb.ts';
import { NodeState } from '../gen/kindred/v1/topology_pb.ts';
import { compareNames } from '../text/format.ts';
import { type MachineNode, machineNodes } from '../text/machines.ts';
import { cluster, diagnostics } from './clients.ts';
import { timeoutMs, useTopology } from './queries.ts';

const statusKey = ['cluster-status'];
/** A new member needs a few seconds to start serving its peers, which report it as failed until then. */
const startupMsMax = 30_000;

/** Returns the nodes whose silence is no failure yet. It includes waiting nodes, because the status may be a moment old. */
export function startingNodes(status: ClusterStatus | undefined): string[] {
  const duration = status?.change?.duration;
  const isEarly = duration !== undefined && durationMs(duration) < startupMsMax;
  return (status?.members ?? [])
    .filter(({ state }) => state === MemberState.WAITING || (state === MemberState.JOINING && isEarly))
    .map(({ id }) => id);
}

export function isChanging(status: ClusterStatus | undefined): boolean {
  return status?.change !== undefined && status.change.step !== ChangeStep.UNSPECIFIED;
}

/** Requires the `inspect` permission on the cluster. */
export function useClusterStatus(): UseQueryResult<ClusterStatus> {
  return useQuery({
    queryKey: statusKey,
    async queryFn({ signal }) {
      const status = (await cluster.getClusterStatus({}, { signal, timeoutMs })).status as ClusterStatus;
      status.members.sort((a, b) => compareNames(a.id, b.id));
      return status;
    },
    refetchInterval: ({ state }) => (isChanging(state.data) ? 1000 : 2000),
  });
}

/** Requires the `inspect` permission on the cluster. It leaves out the alarms about nodes that are still starting. */
export function useHealth(): UseQueryResult<GetClusterHealthResponse> {
  return useQuery({
    queryKey: ['health'],
    async queryFn({ signal, client }) {
      const health = await diagnostics.getClusterHealth({}, { signal, timeoutMs });
      const starting = startingNodes(client.getQueryData(statusKey));
      for (const member of health.members)
        member.alarms = member.alarms.filter(({ peerId }) => !starting.includes(peerId));
      health.members.sort((a, b) => compareNames(a.nodeId, b.nodeId));
      return health;
    },
    refetchInterval: 1000,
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
    const starting = startingNodes(data);
    return machineNodes(nodes, new Map(shards.map(({ id, machine }) => [id, machine ?? id]))).map(
      (machine) =>
        machine.state !== NodeState.UP && machine.members.every(({ id }) => starting.includes(id))
          ? { ...machine, state: 'joining' }
          : machine,
    );
  }, [nodes, data, isFetched]);
}

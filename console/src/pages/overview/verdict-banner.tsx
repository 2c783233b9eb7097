import { useQueries } from '@tanstack/react-query';
import { ArrowRightLeft, CircleCheck, CircleHelp, OctagonAlert, TriangleAlert } from 'lucide-react';
import type { ReactElement } from 'react';
import { topology as topologyClient } from '../../api/clients.ts';
import { startingNodes, useClusterStatus } from '../../api/cluster-status.ts';
import { timeoutMs, useBuckets } from '../../api/queries.ts';
import type { Bucket } from '../../gen/kindred/v1/bucket_pb.ts';
import { ChangeStep } from '../../gen/kindred/v1/cluster_pb.ts';
import { NodeState, type Topology } from '../../gen/kindred/v1/topology_pb.ts';
import type { MachineNode } from '../../text/machines.ts';
import { copiesText } from '../../text/regions.ts';
import { type Observations, verdictOf } from './verdict.ts';

const icons = {
  success: CircleCheck,
  accent: ArrowRightLeft,
  warning: TriangleAlert,
  danger: OctagonAlert,
  neutral: CircleHelp,
};

interface VerdictProps {
  readonly topology: Topology;
  readonly machines: readonly MachineNode[];
  /** The ID of the node that serves the console. */
  readonly observer: string;
  readonly alarms: number;
  readonly unreported: readonly string[];
  readonly isStale: boolean;
}

export function VerdictBanner({
  topology,
  machines,
  observer,
  alarms,
  unreported,
  isStale,
}: VerdictProps): ReactElement {
  const buckets = usePlacedBuckets(topology.epoch);
  const status = useClusterStatus().data;
  const step = status?.change?.step ?? ChangeStep.UNSPECIFIED;
  const starting = startingNodes(status);
  const observations = {
    nodes: topology.nodes.filter(({ id, state }) => state === NodeState.UP || !starting.includes(id)),
    machines: machines.filter(({ state }) => state !== 'joining'),
    unreported: unreported.filter((id) => !starting.includes(id)),
  };
  const { tone, sentence } = isStale
    ? { tone: 'neutral' as const, sentence: 'The current state of the cluster is unknown.' }
    : verdictOf({ ...observations, buckets, alarms, step });
  const Icon = icons[tone];
  return (
    <div className="overview-verdict" data-tone={tone}>
      <Icon aria-hidden size={26} />
      <div>
        <p role="status" aria-label="Verdict">
          {sentence}
        </p>
        <span className="muted">
          Cluster {topology.clusterId}, map version {String(topology.epoch)}, as seen by {observer}
        </span>
      </div>
    </div>
  );
}

/** Loads one placement table for each replication factor or set of copies in use. Returns undefined until it has all of them. */
function usePlacedBuckets(epoch: bigint): Observations['buckets'] {
  const buckets = useBuckets().data;
  const shapeOf = ({ replication, copies }: Bucket): string => `${replication} ${copiesText(copies)}`;
  const names = new Map(buckets?.map((bucket) => [shapeOf(bucket), bucket.name]));
  const tables = useQueries({
    queries: [...names.values()].map((bucket) => ({
      queryKey: ['placement', bucket, String(epoch)],
      queryFn: () => topologyClient.getPlacement({ bucket, allRegions: true }, { timeoutMs }),
    })),
  }).flatMap(({ data }) => data ?? []);
  if (buckets === undefined || tables.length < names.size) return undefined;
  const shapes = [...names.keys()];
  return buckets.flatMap((bucket) => {
    const table = tables[shapes.indexOf(shapeOf(bucket))];
    return table === undefined
      ? []
      : { name: bucket.name, levels: [bucket.defaultRead, bucket.defaultWrite], table };
  });
}

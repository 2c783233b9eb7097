import { type ReactElement, useMemo } from 'react';
import { usePlacement } from '../../api/queries.ts';
import { NodeState, type Topology } from '../../gen/kindred/v1/topology_pb.ts';
import { countText, listText, percentText } from '../../text/format.ts';
import { byRegion } from '../../text/regions.ts';
import { NodeStateBadge } from '../../ui/node.tsx';
import { NodeLink } from '../../ui/node-link.tsx';
import { Card } from '../../ui/page.tsx';
import { RegionName } from '../../ui/region-rows.tsx';
import { Ring } from '../../ui/ring.tsx';
import { type PlacementTable, regionsByRank, slicesMax } from '../../ui/ring-slices.ts';
import { Loaded } from '../../ui/states.tsx';

export function RingCard({ topology: { nodes } }: { readonly topology: Topology }): ReactElement {
  const placement = usePlacement('default');
  const shares = useMemo(() => placement.data && firstReplicaShares(placement.data), [placement.data]);
  const failed = nodes.filter(({ state }) => state === NodeState.FAILED).map(({ id }) => id);
  return (
    <Card title="Hash ring">
      <Loaded query={placement}>
        {(table) => (
          <>
            <Ring
              placement={table}
              dimmed={failed}
              label="The partitions of the default bucket, colored by node"
            >
              <strong className="overview-partitions">{countText(2 ** table.partitionBits)}</strong>
              <span className="muted">partitions</span>
            </Ring>
            {byRegion(nodes, ({ datacenter }) => datacenter).map(([region, members]) => (
              <ul key={region} className="overview-legend">
                {region !== '' && (
                  <li>
                    <RegionName name={region} />
                  </li>
                )}
                {members.map(({ id, state }) => (
                  <li key={id}>
                    <NodeLink id={id} />
                    {state === NodeState.UP ? (
                      <span className="muted">{percentText(shares?.get(id) ?? 0)}</span>
                    ) : (
                      <NodeStateBadge state={state} />
                    )}
                  </li>
                ))}
              </ul>
            ))}
            <p className="muted overview-caption">
              Each slice shows {2 ** table.partitionBits > slicesMax ? 'a sample' : 'one'} partition, with{' '}
              {layoutText(table)}.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  );
}

function layoutText(table: PlacementTable): string {
  const regions = [...new Set(regionsByRank(table).flatMap((region) => region ?? []))];
  return regions.length < 2
    ? "its first replica on the outside. The percentages are each node's share of the first replicas"
    : `a band each for ${listText(regions)}, from the outside in. The percentages are each node's share of the first replicas in its region`;
}

function firstReplicaShares(table: PlacementTable): Map<string, number> {
  const { nodes, homes, replication } = table;
  const isFirst = regionsByRank(table).map((region, rank, all) => all.indexOf(region) === rank);
  const shares = new Map<string, number>();
  for (const [place, index] of homes.entries()) {
    if (!isFirst[place % replication]) continue;
    const id = nodes[index]?.id ?? '';
    shares.set(id, (shares.get(id) ?? 0) + replication / homes.length);
  }
  return shares;
}

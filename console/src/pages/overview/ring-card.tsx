import { type ReactElement, useMemo } from 'react';
import { usePlacement } from '../../api/queries.ts';
import { NodeState, type Topology } from '../../gen/kindred/v1/topology_pb.ts';
import { countText, percentText } from '../../text/format.ts';
import { NodeStateBadge } from '../../ui/node.tsx';
import { NodeLink } from '../../ui/node-link.tsx';
import { Card } from '../../ui/page.tsx';
import { Ring } from '../../ui/ring.tsx';
import { type PlacementTable, slicesMax } from '../../ui/ring-slices.ts';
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
            <ul className="overview-legend">
              {nodes.map(({ id, state }) => (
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
            <p className="muted overview-caption">
              Each slice shows {2 ** table.partitionBits > slicesMax ? 'a sample' : 'one'} partition, with its
              first replica on the outside. The percentages are each node's share of the first replicas.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  );
}

function firstReplicaShares({ nodes, homes, replication }: PlacementTable): Map<string, number> {
  const shares = new Map<string, number>();
  for (let first = 0; first < homes.length; first += replication) {
    const id = nodes[homes[first] ?? -1]?.id ?? '';
    shares.set(id, (shares.get(id) ?? 0) + replication / homes.length);
  }
  return shares;
}

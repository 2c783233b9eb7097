import type { ReactElement } from 'react';
import { usePlacement } from '../../api/queries.ts';
import { NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import { countText, listText, percentText } from '../../text/format.ts';
import type { MachineNode } from '../../text/machines.ts';
import { byRegion } from '../../text/regions.ts';
import { NodeStateBadge } from '../../ui/node.tsx';
import { NodeLink } from '../../ui/node-link.tsx';
import { Card } from '../../ui/page.tsx';
import { RegionName } from '../../ui/region-rows.tsx';
import { Ring } from '../../ui/ring.tsx';
import { type PlacementTable, regionsByRank, slicesMax } from '../../ui/ring-slices.ts';
import { Loaded } from '../../ui/states.tsx';

export function RingCard({ machines }: { readonly machines: readonly MachineNode[] }): ReactElement {
  const placement = usePlacement('default');
  const machineOf = new Map(machines.flatMap(({ id, members }) => members.map((member) => [member.id, id])));
  const failed = machines
    .flatMap(({ members }) => members)
    .filter(({ state }) => state === NodeState.FAILED)
    .map(({ id }) => id);
  return (
    <Card title="Hash ring">
      <Loaded query={placement}>
        {(table) => (
          <>
            <Ring
              placement={table}
              dimmed={failed}
              colorIdOf={(id) => machineOf.get(id) ?? id}
              label="The partitions of the default bucket, colored by node"
            >
              <strong className="overview-partitions">{countText(2 ** table.partitionBits)}</strong>
              <span className="muted">partitions</span>
            </Ring>
            {byRegion(machines, ({ datacenter }) => datacenter).map(([region, members]) => (
              <ul key={region} className="overview-legend">
                {region !== '' && (
                  <li>
                    <RegionName name={region} />
                  </li>
                )}
                {members.map(({ id, state, ownedFraction }) => (
                  <li key={id}>
                    <NodeLink id={id} />
                    {state === NodeState.UP ? (
                      <span className="muted">{percentText(ownedFraction)}</span>
                    ) : (
                      <NodeStateBadge state={state} />
                    )}
                  </li>
                ))}
              </ul>
            ))}
            <p className="muted overview-caption">
              Each slice shows {2 ** table.partitionBits > slicesMax ? 'a sample' : 'one'} partition, with{' '}
              {layoutText(table)}. The percentages show ownership: the share of all keys for which a node is a
              replica.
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
    ? 'its first replica on the outside'
    : `a band each for ${listText(regions)}, from the outside in`;
}

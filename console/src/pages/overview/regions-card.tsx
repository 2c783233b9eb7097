import type { ReactElement } from 'react';
import type { MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import type { MachineNode } from '../../text/machines.ts';
import { byRegion, lagsOf, lagText, lagWarningMs } from '../../text/regions.ts';
import { Badge } from '../../ui/badge.tsx';
import { NodeLink } from '../../ui/node-link.tsx';
import { Card } from '../../ui/page.tsx';
import { RegionName } from '../../ui/region-rows.tsx';

interface RegionsProps {
  readonly nodes: readonly MachineNode[];
  readonly members: readonly MemberHealth[];
}

/** Shows nothing unless the cluster has several regions. */
export function RegionsCard({ nodes, members }: RegionsProps): ReactElement | null {
  const regions = byRegion(nodes, ({ datacenter }) => datacenter);
  if (regions.length < 2) return null;
  return (
    <Card
      title="Regions"
      description="The lag is a proven upper bound: a region has every quorum write that is older. Most writes arrive much sooner."
    >
      <div className="overview-regions">
        {regions.map(([name, inRegion]) => (
          <Region key={name} name={name} nodes={inRegion} members={members} />
        ))}
      </div>
    </Card>
  );
}

function Region({ name, nodes, members }: RegionsProps & { readonly name: string }): ReactElement {
  const up = nodes.filter(({ state }) => state === NodeState.UP).length;
  const isUnreachable = nodes.every(({ state }) => state === NodeState.FAILED);
  const statuses = members.flatMap(({ regionStatus }) => (regionStatus?.region === name ? regionStatus : []));
  const lags = lagsOf(statuses);
  return (
    <section aria-label={`Region ${name}`}>
      <div className="row">
        <RegionName name={name} />
        <Badge tone={up === nodes.length ? 'success' : isUnreachable ? 'danger' : 'warning'}>
          {isUnreachable ? 'Unreachable' : `${up} of ${nodes.length} up`}
        </Badge>
      </div>
      {lags.length === 0 ? (
        <p className="muted">
          {statuses.length === 0
            ? 'No node has reported its lag.'
            : 'It shares no buckets with other regions.'}
        </p>
      ) : (
        <dl>
          {lags.map(([from, ms]) => (
            <div key={from}>
              <dt className="muted">
                Lag behind {from}
                {statuses.length < nodes.flatMap((node) => node.members).length && ' on reporting nodes'}
              </dt>
              <dd {...(ms >= lagWarningMs && { 'data-tone': 'warning' })}>{lagText(ms)}</dd>
            </div>
          ))}
        </dl>
      )}
      <div className="row">
        {nodes.map(({ id }) => (
          <NodeLink key={id} id={id} />
        ))}
      </div>
    </section>
  );
}

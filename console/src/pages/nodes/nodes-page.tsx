/** Answers the question "Which node has a problem?". */

import type { ReactElement } from 'react';
import { useSearchParams } from 'wouter';
import { useHealth, useTopology } from '../../api/queries.ts';
import type { GetClusterHealthResponse, MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { type Node, NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import { countText, durationText, percentText, plural, sizeText } from '../../text/format.ts';
import { byRegion, lagsOf, lagText } from '../../text/regions.ts';
import { Badge } from '../../ui/badge.tsx';
import { Meter } from '../../ui/meter.tsx';
import { NodeStateBadge, nodeColor } from '../../ui/node.tsx';
import { NodeLink } from '../../ui/node-link.tsx';
import { Card, Page, ScrollArea } from '../../ui/page.tsx';
import { RegionRows } from '../../ui/region-rows.tsx';
import { Loaded, Notice } from '../../ui/states.tsx';
import { Matrix } from './matrix.tsx';
import { NodeDetails } from './node-details.tsx';
import './nodes.css';
import { totalsOf } from './peer-views.ts';

export function NodesPage(): ReactElement {
  const topology = useTopology();
  const health = useHealth();
  return (
    <Page title="Nodes" description="The state of each member, and how the members see each other.">
      <Loaded query={health}>
        {(report) =>
          topology.data === undefined ? (
            <Loaded query={topology}>{() => null}</Loaded>
          ) : (
            <Nodes nodes={topology.data.nodes} health={report} />
          )
        }
      </Loaded>
    </Page>
  );
}

interface NodesProps {
  readonly nodes: readonly Node[];
  readonly health: GetClusterHealthResponse;
}

function Nodes({ nodes, health }: NodesProps): ReactElement {
  const [parameters] = useSearchParams();
  const selectedId = parameters.get('node') ?? health.nodeId;
  const selected = nodes.find(({ id }) => id === selectedId);
  const regionOf = ({ nodeId }: MemberHealth): string | undefined =>
    nodes.find(({ id }) => id === nodeId)?.datacenter;
  return (
    <>
      <Card
        title="Members"
        description={`These are the states that ${health.nodeId} sees. Select a node for details.`}
      >
        <NodeTable nodes={nodes} health={health} selectedId={selectedId} />
      </Card>
      <div className={health.members.length > 7 ? 'stack' : 'columns nodes-columns'}>
        {selected === undefined ? (
          <Card title="Node not found">
            <Notice tone="neutral">{selectedId} is not a member of this cluster.</Notice>
          </Card>
        ) : (
          <NodeDetails node={selected} health={health.members.find(({ nodeId }) => nodeId === selectedId)} />
        )}
        <Matrix regions={byRegion(health.members, regionOf)} />
      </div>
    </>
  );
}

function NodeTable({
  nodes,
  health,
  selectedId,
}: NodesProps & { readonly selectedId: string }): ReactElement {
  const totals = totalsOf(health.members);
  const lagNote = (members: readonly Node[]): string =>
    lagsOf(members.map(({ id }) => health.members.find(({ nodeId }) => nodeId === id)?.regionStatus))
      .map(([from, ms]) => `Lag behind ${from}: ${lagText(ms)}`)
      .join(' · ');
  return (
    <ScrollArea label="Table of members">
      <table className="nodes-table">
        <thead>
          <tr>
            <th>Node</th>
            <th>State</th>
            <th>Zone</th>
            <th>Version</th>
            <th title="The share of all keys for which the node is a replica">Ownership</th>
            <th>Data</th>
            <th>Disk</th>
            <th className="number" title="Writes that other nodes hold for this node">
              Hints waiting
            </th>
            <th className="number" title="The node's latest anti-entropy exchange with any peer">
              Last sync
            </th>
          </tr>
        </thead>
        <RegionRows items={nodes} regionOf={({ datacenter }) => datacenter} columns={9} noteOf={lagNote}>
          {({ id, state, zone, version, ownedFraction }) => {
            const report = health.members.find(({ nodeId, error }) => nodeId === id && error === undefined);
            const { hintsWaiting, lastSyncMs } = totals.get(id) ?? {};
            const ownAlarms = report?.alarms.filter(({ peerId }) => peerId === '').length ?? 0;
            return (
              <tr key={id} aria-current={id === selectedId}>
                <th scope="row">
                  <NodeLink id={id} />
                </th>
                <td>
                  <NodeStateBadge state={state} />{' '}
                  {ownAlarms > 0 && <Badge tone="warning">{plural(ownAlarms, 'alarm')}</Badge>}
                  {report === undefined && state === NodeState.UP && <Badge>No report</Badge>}
                </td>
                <td title={zone}>{zone}</td>
                <td>{version || '–'}</td>
                <td>
                  <Meter fraction={ownedFraction} color={nodeColor(id)}>
                    {percentText(ownedFraction)}
                  </Meter>
                </td>
                <td>{report === undefined ? '–' : sizeText(report.dataBytes)}</td>
                <td>{report === undefined ? '–' : <Disk report={report} />}</td>
                <td className="number">{hintsWaiting === undefined ? '–' : countText(hintsWaiting)}</td>
                <td className="number">
                  {lastSyncMs === undefined ? '–' : `${durationText(Math.max(1000, lastSyncMs))} ago`}
                </td>
              </tr>
            );
          }}
        </RegionRows>
      </table>
    </ScrollArea>
  );
}

function Disk({
  report: { diskTotalBytes, diskFreeBytes },
}: {
  readonly report: MemberHealth;
}): ReactElement {
  if (diskTotalBytes === 0n) return <span className="muted">In memory</span>;
  const used = 1 - Number(diskFreeBytes) / Number(diskTotalBytes);
  return (
    <Meter fraction={used} color={used > 0.9 ? 'var(--danger)' : 'var(--text-muted)'}>
      {sizeText(diskFreeBytes)} free of {sizeText(diskTotalBytes)}
    </Meter>
  );
}

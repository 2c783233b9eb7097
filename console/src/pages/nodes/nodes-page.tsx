/** Answers the question "Which node has a problem?". */

import { Fragment, type ReactElement, useMemo } from 'react';
import { useSearchParams } from 'wouter';
import { useHealth, useMachines } from '../../api/cluster-status.ts';
import { useTopology } from '../../api/queries.ts';
import type { GetClusterHealthResponse, MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import { countText, durationText, percentText, plural, sizeText } from '../../text/format.ts';
import { hasShards, type MachineNode, machineHealth, machineIdOf, reportsOf } from '../../text/machines.ts';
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
import { type NodeTotals, totalsOf } from './peer-views.ts';

export function NodesPage(): ReactElement {
  const topology = useTopology();
  const machines = useMachines();
  const health = useHealth();
  return (
    <Page title="Nodes" description="The state of each member, and how the members see each other.">
      <Loaded query={health}>
        {(report) =>
          machines === undefined ? (
            <Loaded query={topology}>{() => null}</Loaded>
          ) : (
            <Nodes machines={machines} health={report} />
          )
        }
      </Loaded>
    </Page>
  );
}

interface NodesProps {
  readonly machines: readonly MachineNode[];
  readonly health: GetClusterHealthResponse;
}

/** Returns a machine's shards, each as if it were a node without shards. */
function shardsOf(machine: MachineNode): MachineNode[] {
  return hasShards(machine) ? machine.members.map((shard) => ({ ...shard, members: [shard] })) : [];
}

function Nodes({ machines, health }: NodesProps): ReactElement {
  const [parameters] = useSearchParams();
  const observer = machineIdOf(health.nodeId, machines);
  const selectedId = parameters.get('node') ?? observer;
  const selected = useMemo(
    () => [...machines, ...machines.flatMap(shardsOf)].find(({ id }) => id === selectedId),
    [machines, selectedId],
  );
  const unit = machines.some(hasShards) ? 'machine' : 'node';
  return (
    <>
      <Card
        title="Members"
        description={`These are the states that ${observer} sees. Select a ${unit} for details.`}
      >
        <NodeTable machines={machines} health={health} selectedId={selectedId} />
      </Card>
      <div className={machines.length > 7 ? 'stack' : 'columns nodes-columns'}>
        {selected === undefined ? (
          <Card title="Node not found">
            <Notice tone="neutral">{selectedId} is not a member of this cluster.</Notice>
          </Card>
        ) : (
          <NodeDetails node={selected} reports={health.members} />
        )}
        <Matrix regions={byRegion(machines, ({ datacenter }) => datacenter)} reports={health.members} />
      </div>
    </>
  );
}

function NodeTable({
  machines,
  health: { members: reports },
  selectedId,
}: NodesProps & { readonly selectedId: string }): ReactElement {
  const totals = totalsOf(reports);
  const lagNote = (inRegion: readonly MachineNode[]): string =>
    lagsOf(inRegion.flatMap((machine) => reportsOf(machine, reports)).map(({ regionStatus }) => regionStatus))
      .map(([from, ms]) => `Lag behind ${from}: ${lagText(ms)}`)
      .join(' · ');
  const row = (node: MachineNode, isShard: boolean): ReactElement => (
    <Row
      key={node.id}
      node={node}
      reports={reports}
      totals={totals}
      isShard={isShard}
      isSelected={node.id === selectedId}
    />
  );
  return (
    <ScrollArea label="Table of members">
      <table className="nodes-table">
        <thead>
          <tr>
            <th>{machines.some(hasShards) ? 'Machine' : 'Node'}</th>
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
        <RegionRows items={machines} regionOf={({ datacenter }) => datacenter} columns={9} noteOf={lagNote}>
          {(machine) => (
            <Fragment key={machine.id}>
              {row(machine, false)}
              {unhealthyShards(machine, reports).map((shard) => row(shard, true))}
            </Fragment>
          )}
        </RegionRows>
      </table>
    </ScrollArea>
  );
}

/** Returns the shards that have a problem of their own. The machine's row already shows one that all shards have. */
function unhealthyShards(machine: MachineNode, reports: readonly MemberHealth[]): MachineNode[] {
  const shards = shardsOf(machine).map((shard) => {
    const [report] = reportsOf(shard, reports);
    const problems = [
      ...(shard.state === NodeState.UP ? [] : [`state ${shard.state}`]),
      ...(report === undefined || report.error !== undefined ? ['no report'] : ownAlarms(report)),
    ];
    return { shard, problems };
  });
  const isCommon = (problem: string): boolean => shards.every(({ problems }) => problems.includes(problem));
  return shards.filter(({ problems }) => !problems.every(isCommon)).map(({ shard }) => shard);
}

function ownAlarms({ alarms }: MemberHealth): string[] {
  return alarms.filter(({ peerId }) => peerId === '').map(({ problem }) => problem);
}

interface RowProps {
  readonly node: MachineNode;
  readonly reports: readonly MemberHealth[];
  readonly totals: ReadonlyMap<string, NodeTotals>;
  readonly isShard: boolean;
  readonly isSelected: boolean;
}

function Row({ node, reports, totals, isShard, isSelected }: RowProps): ReactElement {
  const { id, state, zone, version, ownedFraction, members } = node;
  const health = machineHealth(node, reports);
  const report = health?.error === undefined ? health : undefined;
  const alarms = report === undefined ? 0 : ownAlarms(report).length;
  const own = members.flatMap((member) => totals.get(member.id) ?? []);
  const hintsWaiting = own.reduce((sum, each) => sum + each.hintsWaiting, 0);
  const syncsMs = own.flatMap(({ lastSyncMs }) => lastSyncMs ?? []);
  const up = members.filter((member) => member.state === NodeState.UP).length;
  return (
    <tr aria-current={isSelected} className={isShard ? 'nodes-shard' : undefined}>
      <th scope="row">
        <NodeLink id={id} />
      </th>
      <td>
        <NodeStateBadge state={state} />{' '}
        {hasShards(node) && (
          <span className="muted" title="The number of shards that are up">
            {up}/{members.length}{' '}
          </span>
        )}
        {alarms > 0 && <Badge tone="warning">{plural(alarms, 'alarm')}</Badge>}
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
      <td className="number">{own.length === 0 ? '–' : countText(hintsWaiting)}</td>
      <td className="number">
        {syncsMs.length === 0 ? '–' : `${durationText(Math.max(1000, ...syncsMs))} ago`}
      </td>
    </tr>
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

import { type ReactElement, useState } from 'react';
import { isChanging, startingNodes, useClusterStatus } from '../../api/cluster-status.ts';
import { useTopology } from '../../api/queries.ts';
import { program } from '../../api/root.ts';
import { usePermissions } from '../../api/session.ts';
import {
  ChangeStep,
  type ClusterMember,
  type ClusterStatus,
  MemberState,
} from '../../gen/kindred/v1/cluster_pb.ts';
import { NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import { countText, percentText, sizeText } from '../../text/format.ts';
import { Badge } from '../../ui/badge.tsx';
import { Button } from '../../ui/button.tsx';
import { Meter } from '../../ui/meter.tsx';
import { NodeName, NodeStateBadge, nodeColor } from '../../ui/node.tsx';
import { NodeLink } from '../../ui/node-link.tsx';
import { Card, ScrollArea } from '../../ui/page.tsx';
import { RegionRows } from '../../ui/region-rows.tsx';
import { Loaded } from '../../ui/states.tsx';
import { ChangeProgress } from './change-progress.tsx';
import type { Draft } from './draft.ts';
import { type Machine, machinesOf } from './machines.ts';
import { PlanDialog } from './plan-dialog.tsx';

export function MembersCard(): ReactElement {
  const status = useClusterStatus();
  const nodes = useTopology().data?.nodes ?? [];
  const [draft, setDraft] = useState<Draft>();
  const mayAdminister = usePermissions().may('administer');
  const step = status.data?.change?.step;
  // A plan may replace a change only during its copy phase.
  const mayPlan = mayAdminister && status.isSuccess && step !== ChangeStep.BOTH && step !== ChangeStep.TIDY;
  const starting = startingNodes(status.data);
  const failed = nodes
    .filter(({ id, state }) => state === NodeState.FAILED && !starting.includes(id))
    .map(({ id }) => id);
  const members = machinesOf(status.data?.members ?? []);
  const down = members.filter(({ nodes }) => nodes.every((id) => failed.includes(id))).map(({ id }) => id);
  return (
    <Card
      title="Membership"
      description={
        <>
          To add a node, start it with <code>{program} server --join</code>. It waits here until a change adds
          it.
        </>
      }
      actions={mayPlan ? <Button onClick={() => setDraft(new Map())}>Plan a change</Button> : undefined}
    >
      <Loaded query={status}>
        {(data) => (
          <>
            <ChangeProgress status={{ ...data, members }} down={down} mayAbort={mayAdminister} />
            <MemberTable
              status={data}
              members={members}
              failed={failed}
              onAdd={mayPlan ? (id) => setDraft(new Map([[id, { action: 'add' }]])) : undefined}
            />
            {draft !== undefined && (
              <PlanDialog
                status={{ ...data, members }}
                down={down}
                initial={draft}
                onClose={() => setDraft(undefined)}
              />
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

interface TableProps {
  readonly status: ClusterStatus;
  readonly members: readonly Machine[];
  /** The IDs of the nodes and shards that have failed. */
  readonly failed: readonly string[];
  readonly onAdd: ((id: string) => void) | undefined;
}

function MemberTable({ status, members, failed, onAdd }: TableProps): ReactElement {
  const showsProgress = isChanging(status);
  return (
    <ScrollArea label="Table of members and waiting nodes">
      <table className="cluster-table">
        <thead>
          <tr>
            <th>Node</th>
            <th>Role</th>
            <th>Address</th>
            <th>Zone</th>
            <th className="number">Weight</th>
            <th>Ownership</th>
            {showsProgress && <th>Progress</th>}
          </tr>
        </thead>
        <RegionRows items={members} regionOf={({ region }) => region} columns={showsProgress ? 7 : 6}>
          {(member) => {
            const { id, state, address, zone, weight, ownedFraction } = member;
            const isWaiting = state === MemberState.WAITING;
            const failedNodes = member.nodes.filter((node) => failed.includes(node));
            const isDown = failedNodes.length === member.nodes.length;
            return (
              <tr key={id}>
                <th scope="row">{isWaiting ? <NodeName id={id} /> : <NodeLink id={id} />}</th>
                <td>
                  <Role member={member} /> {isDown && <NodeStateBadge state={NodeState.FAILED} />}
                  {member.machine !== undefined && <Badge>{member.nodes.length} shards</Badge>}
                  {!isDown && failedNodes.length > 0 && (
                    <Badge tone="warning">{failedNodes.join(', ')} failed</Badge>
                  )}
                  {isWaiting && onAdd !== undefined && (
                    <Button small variant="primary" aria-label={`Add ${id}`} onClick={() => onAdd(id)}>
                      Add
                    </Button>
                  )}
                </td>
                <td title={address}>{address}</td>
                <td title={zone}>{zone}</td>
                <td className="number">{weight}</td>
                <td>
                  <Meter fraction={ownedFraction} color={nodeColor(id)}>
                    {percentText(ownedFraction)}
                  </Meter>
                </td>
                {showsProgress && (
                  <td className="cluster-wide">{!isWaiting && <Progress member={member} />}</td>
                )}
              </tr>
            );
          }}
        </RegionRows>
      </table>
    </ScrollArea>
  );
}

function Role({ member: { state, decides } }: { readonly member: ClusterMember }): ReactElement {
  if (state === MemberState.WAITING) return <Badge tone="accent">Waiting to join</Badge>;
  if (state === MemberState.JOINING) return <Badge tone="accent">Joining</Badge>;
  if (state === MemberState.LEAVING) return <Badge tone="warning">Leaving</Badge>;
  return <Badge>{decides ? 'Member and voter' : 'Member'}</Badge>;
}

function Progress({ member: { progress } }: { readonly member: ClusterMember }): ReactElement {
  if (progress === undefined) return <span className="muted">No report yet</span>;
  const { done, partitions, partitionsDone, bytes } = progress;
  if (partitions === 0) return <span className="muted">{done ? 'Ready' : 'Working'}</span>;
  return (
    <Meter fraction={partitionsDone / partitions}>
      {countText(partitionsDone)} of {countText(partitions)} partitions, {sizeText(bytes)}
    </Meter>
  );
}

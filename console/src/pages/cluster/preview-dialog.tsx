/** The second step of a membership change: what the plan would move, and the button that applies it. */

import type { ReactElement } from 'react';
import { cluster } from '../../api/clients.ts';
import { isChanging, useClusterStatus, useHealth } from '../../api/cluster-status.ts';
import { sentence } from '../../api/failure.ts';
import type { ChangePlan } from '../../gen/kindred/v1/cluster_pb.ts';
import { countText, listText, percentText, sizeText } from '../../text/format.ts';
import { Button } from '../../ui/button.tsx';
import { ActionDialog } from '../../ui/dialog.tsx';
import { Meter } from '../../ui/meter.tsx';
import { NodeName, nodeColor } from '../../ui/node.tsx';
import { ScrollArea } from '../../ui/page.tsx';
import { Notice } from '../../ui/states.tsx';
import { change } from './change.ts';
import type { PlanRequest } from './draft.ts';
import { RegionLosses } from './region-losses.tsx';

interface PreviewProps {
  readonly plan: ChangePlan;
  readonly request: PlanRequest;
  onBack(): void;
  onClose(): void;
}

export function PreviewDialog({ plan, request, onBack, onClose }: PreviewProps): ReactElement {
  const status = useClusterStatus().data;
  const { nodeId = '', members = [] } = useHealth().data ?? {};
  const machineOf = (node: string): string => status?.members.find(({ id }) => id === node)?.machine ?? node;
  const departing = [...request.remove, ...request.replace.map(({ oldId }) => oldId)];
  // The estimate assumes that the partitions are equally large, and uses only the members that reported their size.
  const reports = members.filter(({ error }) => error === undefined);
  const bytes = reports.reduce((sum, { dataBytes }) => sum + Number(dataBytes), 0);
  const copies = plan.members
    .filter(({ id }) => reports.some((report) => machineOf(report.nodeId) === id))
    .reduce((sum, { copiesBefore }) => sum + copiesBefore, 0);
  const bytesMoved = copies === 0 ? 0 : Math.round((bytes * plan.copiesMoved) / copies);
  return (
    <ActionDialog
      title="Review the plan"
      wide
      action="Apply the plan"
      destructive={departing.length + request.lost.length > 0}
      run={() => change((options) => cluster.applyChange({ planId: plan.id }, options))}
      onClose={onClose}
    >
      <p>
        This plan moves <strong>{countText(plan.copiesMoved)}</strong> of {countText(plan.copies)} partition
        replicas ({percentText(plan.copiesMoved / plan.copies)})
        {bytesMoved > 0 && `, or roughly ${sizeText(bytesMoved)}`}. Reads and writes continue, but they may be
        slower while the data moves.
      </p>
      <Moves plan={plan} />
      {plan.regionLosses.length > 1 && <RegionLosses losses={plan.regionLosses} />}
      {plan.notes.map((note) => (
        <Notice key={note} tone="warning">
          {sentence(note.replace(/add --lost (\S+)/, 'edit the plan and mark $1 as permanently lost'))}
        </Notice>
      ))}
      {request.lost.length > 0 && (
        <Notice tone="danger">
          The cluster will never accept the data of {listText(request.lost)} again. You can't undo this.
        </Notice>
      )}
      {departing.includes(machineOf(nodeId)) && (
        <Notice tone="warning">
          {machineOf(nodeId)} serves this console and will exit. Open the console on another node to see the
          change finish.
        </Notice>
      )}
      {isChanging(status) && status?.mapNumber === plan.mapNumber && (
        <Notice tone="neutral">
          This plan replaces the change in progress and keeps the data that was already copied.
        </Notice>
      )}
      <div>
        <Button small onClick={onBack}>
          Edit the plan
        </Button>
      </div>
    </ActionDialog>
  );
}

function Moves({ plan: { members } }: { readonly plan: ChangePlan }): ReactElement {
  const most = Math.max(...members.flatMap(({ copiesBefore, copiesAfter }) => [copiesBefore, copiesAfter]));
  return (
    <ScrollArea label="Partition replicas by node">
      <table className="cluster-table cluster-moves">
        <thead>
          <tr>
            <th>Node</th>
            <th>Replicas before</th>
            <th>Replicas after</th>
            <th className="number">To receive</th>
          </tr>
        </thead>
        <tbody>
          {members.map(({ id, copiesBefore, copiesAfter, copiesReceived }) => (
            <tr key={id}>
              <th scope="row">
                <NodeName id={id} />
              </th>
              <td>
                <Meter fraction={copiesBefore / most} color="var(--text-muted)">
                  {countText(copiesBefore)}
                </Meter>
              </td>
              <td>
                <Meter fraction={copiesAfter / most} color={nodeColor(id)}>
                  {countText(copiesAfter)}
                </Meter>
              </td>
              <td className="number">{countText(copiesReceived)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </ScrollArea>
  );
}

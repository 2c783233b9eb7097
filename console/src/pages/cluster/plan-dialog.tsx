/** The first step of a membership change: a form with one row for each node. */

import { useMutation } from '@tanstack/react-query';
import { type ReactElement, useState } from 'react';
import { cluster } from '../../api/clients.ts';
import { failureOf } from '../../api/failure.ts';
import { type ClusterMember, type ClusterStatus, MemberState } from '../../gen/kindred/v1/cluster_pb.ts';
import { confirmDiscard, useDraftGuard } from '../../shell/drafts.ts';
import { Button } from '../../ui/button.tsx';
import { Dialog } from '../../ui/dialog.tsx';
import { NodeName } from '../../ui/node.tsx';
import { ScrollArea } from '../../ui/page.tsx';
import { RegionRows } from '../../ui/region-rows.tsx';
import { Notice } from '../../ui/states.tsx';
import {
  type Draft,
  isAdjustable,
  isDeparting,
  isEmpty,
  type NodeEdit,
  type PlanRequest,
  replacedBy,
  replacePrefix,
  requestOf,
} from './draft.ts';
import { PreviewDialog } from './preview-dialog.tsx';

interface PlanProps {
  readonly status: ClusterStatus;
  readonly down: readonly string[];
  readonly initial: Draft;
  onClose(): void;
}

export function PlanDialog({ status, down, initial, onClose }: PlanProps): ReactElement {
  const [draft, setDraft] = useState(initial);
  useDraftGuard(draft !== initial);
  const planning = useMutation({
    mutationFn: (request: PlanRequest) => cluster.planChange(request, { timeoutMs: 60_000 }),
  });
  const plan = planning.data?.plan;
  if (planning.isSuccess && plan !== undefined) {
    return (
      <PreviewDialog plan={plan} request={planning.variables} onBack={planning.reset} onClose={onClose} />
    );
  }
  const request = requestOf(draft, status.members, down);
  const waiting = status.members.filter(({ state }) => state === MemberState.WAITING);
  return (
    <Dialog title="Plan a membership change" wide onClose={() => confirmDiscard() && onClose()}>
      <form
        className="stack"
        onSubmit={(event) => {
          event.preventDefault();
          planning.mutate(request);
        }}
      >
        <p className="muted">
          Put all your changes in one plan, so that each key moves only once. Nothing changes until you apply
          the plan.
        </p>
        <ScrollArea label="Changes by node">
          <table className="cluster-editor">
            <thead>
              <tr>
                <th>Node</th>
                <th>Action</th>
                <th>Weight</th>
                <th>Zone</th>
              </tr>
            </thead>
            <RegionRows items={status.members} regionOf={({ region }) => region} columns={4}>
              {(member) => (
                <EditorRow
                  key={member.id}
                  member={member}
                  draft={draft}
                  waiting={waiting.filter(({ region }) => region === member.region).map(({ id }) => id)}
                  isDown={down.includes(member.id)}
                  onEdit={(edit) =>
                    setDraft(new Map(draft).set(member.id, { ...draft.get(member.id), ...edit }))
                  }
                />
              )}
            </RegionRows>
          </table>
        </ScrollArea>
        {planning.isError && <Notice tone="danger">{failureOf(planning.error).message}</Notice>}
        <div className="row dialog-actions">
          <Button onClick={onClose}>Cancel</Button>
          <Button type="submit" variant="primary" disabled={isEmpty(request) || planning.isPending}>
            Preview
          </Button>
        </div>
      </form>
    </Dialog>
  );
}

interface RowProps {
  readonly member: ClusterMember;
  readonly draft: Draft;
  /** The waiting nodes that can replace the member, because they are in its region. */
  readonly waiting: readonly string[];
  readonly isDown: boolean;
  onEdit(edit: NodeEdit): void;
}

function EditorRow({ member, draft, waiting, isDown, onEdit }: RowProps): ReactElement {
  const { id } = member;
  const edit = draft.get(id) ?? {};
  const replaced = replacedBy(draft, id);
  const isFixed = replaced !== undefined || !isAdjustable(member, edit);
  return (
    <tr>
      <th scope="row">
        <NodeName id={id} />
      </th>
      <td>
        <select
          aria-label={`Action for ${id}`}
          value={replaced === undefined ? (edit.action ?? '') : ''}
          disabled={replaced !== undefined || member.state === MemberState.LEAVING}
          onChange={({ target }) => onEdit({ action: target.value })}
        >
          {actionsOf(member, draft, waiting).map(([action, label]) => (
            <option key={action} value={action}>
              {label}
            </option>
          ))}
        </select>
        {isDown && isDeparting(member, edit) && (
          <label className="cluster-check">
            <input
              type="checkbox"
              checked={edit.isLost === true}
              onChange={({ target }) => onEdit({ isLost: target.checked })}
            />
            {id} is permanently lost
          </label>
        )}
      </td>
      <td>
        <input
          type="number"
          aria-label={`Weight of ${id}`}
          required
          min={0.1}
          max={10}
          step="any"
          disabled={isFixed}
          value={edit.weight ?? member.weight}
          onChange={({ target }) => onEdit({ weight: target.value })}
        />
      </td>
      <td>
        <input
          aria-label={`Zone of ${id}`}
          required
          disabled={isFixed}
          value={edit.zone ?? member.zone}
          onChange={({ target }) => onEdit({ zone: target.value })}
        />
      </td>
    </tr>
  );
}

function actionsOf({ id, state }: ClusterMember, draft: Draft, waiting: readonly string[]): string[][] {
  const replaced = replacedBy(draft, id);
  if (replaced !== undefined) return [['', `Replaces ${replaced}`]];
  if (state === MemberState.LEAVING) return [['', 'Leaving']];
  if (state === MemberState.WAITING)
    return [
      ['', 'Keep waiting'],
      ['add', 'Add'],
    ];
  const available = waiting.filter((other) => (replacedBy(draft, other) ?? id) === id);
  return [
    ['', 'Keep'],
    ['remove', 'Remove'],
    ...available.map((other) => [replacePrefix + other, `Replace with ${other}`]),
  ];
}

/** Follows the change in progress through its phases, and reports how the latest change ended. */

import { type ReactElement, type ReactNode, useState } from 'react';
import { cluster } from '../../api/clients.ts';
import { isChanging } from '../../api/cluster-status.ts';
import { sentence } from '../../api/failure.ts';
import { program } from '../../api/root.ts';
import {
  ChangeStep,
  ClusterChange_State,
  type ClusterStatus,
  MemberState,
} from '../../gen/kindred/v1/cluster_pb.ts';
import { durationText } from '../../text/format.ts';
import { copiesText } from '../../text/regions.ts';
import { Button } from '../../ui/button.tsx';
import { ActionDialog } from '../../ui/dialog.tsx';
import { Notice } from '../../ui/states.tsx';
import { change } from './change.ts';

const phases = [
  [ChangeStep.COPY, 'Copy', 'The new replicas copy their partitions.'],
  [ChangeStep.BOTH, 'Joint', 'Requests use both the old and the new replicas.'],
  [ChangeStep.TIDY, 'Cleanup', 'Former replicas transfer and delete their data.'],
] as const;

interface ChangeProps {
  readonly status: ClusterStatus;
  readonly down: readonly string[];
}

export function ChangeProgress({
  status,
  down,
  mayAbort,
}: ChangeProps & { readonly mayAbort: boolean }): ReactNode {
  const [isAborting, setIsAborting] = useState(false);
  // The status doesn't distinguish a rollback from a normal cleanup phase until the change has ended.
  const [rollbackMap, setRollbackMap] = useState<bigint>();
  if (status.change === undefined) return null;
  const { state, step, duration, buckets } = status.change;
  if (!isChanging(status)) {
    if (state === ClusterChange_State.ABORTED)
      return <Notice tone="neutral">The last change was rolled back.</Notice>;
    return (
      <Notice tone="success">The last change completed{duration && ` in ${durationText(duration)}`}.</Notice>
    );
  }
  return (
    <div className="stack cluster-change">
      <div className="card-header">
        <h3>
          {status.mapNumber === rollbackMap ? 'The change is being rolled back' : 'A change is in progress'}
          {duration !== undefined && <span className="muted"> · {durationText(duration)}</span>}
        </h3>
        {mayAbort && step !== ChangeStep.TIDY && (
          <Button small variant="danger" onClick={() => setIsAborting(true)}>
            Abort
          </Button>
        )}
      </div>
      <ol className="cluster-phases">
        {phases.map(([phase, name, explanation]) => (
          <li key={name} aria-current={phase === step && 'step'}>
            <strong>{name}</strong>
            <span className="muted">{explanation}</span>
          </li>
        ))}
      </ol>
      {buckets.map(({ name, copiesBefore, copiesAfter, regionsBefore, regionsAfter }) => (
        <p key={name}>
          {regionsBefore === undefined || regionsAfter === undefined
            ? `The replication factor of ${name} is changing from ${copiesBefore} to ${copiesAfter}.`
            : copiesText(regionsBefore.regions) === copiesText(regionsAfter.regions)
              ? `The leader region of ${name} is changing.`
              : `The copies of ${name} are changing from ${copiesText(regionsBefore.regions)} to ${copiesText(regionsAfter.regions)}.`}
        </p>
      ))}
      {status.waitsFor.length > 0 && <p className="muted">{status.waitsFor.map(sentence).join(' ')}</p>}
      {step === ChangeStep.TIDY &&
        status.members
          .filter(({ id, state }) => state === MemberState.LEAVING && down.includes(id))
          .map(({ id }) => (
            <p key={id}>
              If {id} is permanently gone, run{' '}
              <code>
                {program} cluster abort --lost {id}
              </code>{' '}
              to finish without it.
            </p>
          ))}
      {isAborting && (
        <AbortDialog
          status={status}
          down={down}
          onAborted={setRollbackMap}
          onClose={() => setIsAborting(false)}
        />
      )}
    </div>
  );
}

interface AbortProps extends ChangeProps {
  onAborted(mapNumber: bigint): void;
  onClose(): void;
}

function AbortDialog({ status, down, onAborted, onClose }: AbortProps): ReactElement {
  const [checked, setChecked] = useState<readonly string[]>([]);
  const missing = status.members
    .filter(({ id, state }) => state === MemberState.JOINING && down.includes(id))
    .map(({ id }) => id);
  const lost = missing.filter((id) => checked.includes(id));
  return (
    <ActionDialog
      title="Abort the change?"
      action="Abort the change"
      destructive
      run={() =>
        change(async (options) => onAborted((await cluster.abortChange({ lost }, options)).mapNumber))
      }
      onClose={onClose}
    >
      <p>The cluster returns to its previous members and replicas. Reads and writes continue.</p>
      {missing.map((id) => (
        <label key={id} className="cluster-check">
          <input
            type="checkbox"
            checked={lost.includes(id)}
            onChange={({ target }) =>
              setChecked(target.checked ? [...lost, id] : lost.filter((one) => one !== id))
            }
          />
          {id} is permanently lost, so don't wait for it
        </label>
      ))}
    </ActionDialog>
  );
}

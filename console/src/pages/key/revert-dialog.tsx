import type { ReactElement } from 'react';
import { notApplied, type Write } from '../../api/attempts.ts';
import { histories } from '../../api/clients.ts';
import { failureOf } from '../../api/failure.ts';
import { keyLabel, keyMessage } from '../../api/keys.ts';
import { writeTimeoutMs as timeoutMs } from '../../api/queries.ts';
import { type HistoryEntry, RevertOutcome } from '../../gen/kindred/v1/history_pb.ts';
import { ErrorReason, WriteOutcome } from '../../gen/kindred/v1/types_pb.ts';
import type { LinkedKey } from '../../shell/links.ts';
import { timeText } from '../../text/versions.ts';
import { ValueView } from '../../ui/value-view.tsx';
import { type DialogEvents, WriteDialog } from '../data/write-dialog.tsx';

export interface Revert {
  readonly entry: HistoryEntry;
  /** The context of the history that the user saw. If the key has changed since, the revert fails. */
  readonly context: Uint8Array;
}

const outcomes: Readonly<Record<number, string>> = {
  [RevertOutcome.RESTORED]: 'The earlier value was restored.',
  [RevertOutcome.DELETED]: 'The key was deleted, as it was at that point.',
  [RevertOutcome.UNCHANGED]: 'The key already had this state, so nothing was written.',
};

interface RevertProps extends DialogEvents {
  readonly target: LinkedKey;
  readonly revert: Revert;
}

export function RevertDialog({ target, revert: { entry, context }, ...events }: RevertProps): ReactElement {
  const write: Write = async (options) => {
    const to = { point: { case: 'version', value: entry.version } } as const;
    try {
      const { outcome } = await histories.revert(
        { key: keyMessage(target), to, context, options },
        { timeoutMs },
      );
      return outcomes[outcome] as string;
    } catch (error) {
      const { detail } = failureOf(error);
      if (detail?.reason !== ErrorReason.CONFLICT || detail.writeOutcome === WriteOutcome.UNKNOWN)
        throw error;
      throw notApplied('the key has changed since you opened this dialog. Cancel, and review the new entry');
    }
  };
  return (
    <WriteDialog title="Revert this key?" action="Revert" wide inputs={[]} prepare={() => write} {...events}>
      <p>
        This returns <code>{keyLabel(target)}</code> to its state of {timeText(entry.writtenAt)}. The revert
        is a new write, so you can undo it too.
      </p>
      <ValueView version={entry} />
    </WriteDialog>
  );
}

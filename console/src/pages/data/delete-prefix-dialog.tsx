/** Counts the keys that have a prefix, asks for a confirmation, and follows the node's range deletion. */

import { Code, ConnectError } from '@connectrpc/connect';
import { useMutation, useQuery } from '@tanstack/react-query';
import { type ReactElement, useState } from 'react';
import { keyValue, operations } from '../../api/clients.ts';
import { failureOf, sentence } from '../../api/failure.ts';
import { timeoutMs, useBuckets, writeTimeoutMs } from '../../api/queries.ts';
import { program } from '../../api/root.ts';
import { ScanRequest_Content } from '../../gen/kindred/v1/kv_pb.ts';
import { type LongRunning, LongRunning_State } from '../../gen/kindred/v1/operation_pb.ts';
import { keyOfText, keyText } from '../../text/bytes.ts';
import { percentText, plural } from '../../text/format.ts';
import { Button } from '../../ui/button.tsx';
import { ActionDialog, Dialog } from '../../ui/dialog.tsx';
import { Field } from '../../ui/field.tsx';
import { Meter } from '../../ui/meter.tsx';
import { ErrorState, Notice, WriteFailure } from '../../ui/states.tsx';
import { rangeOf, type Scope } from './scope.ts';

interface ConfirmationProps {
  readonly scope: Scope;
  onStarted(operation: LongRunning | undefined): void;
  onClose(): void;
}

export function DeletePrefixDialog({ scope, onStarted, onClose }: ConfirmationProps): ReactElement {
  const [typed, setTyped] = useState('');
  const [fraction, setFraction] = useState(0);
  const range = rangeOf(scope);
  const hasHistory = useBuckets().data?.find(({ name }) => name === scope.bucket)?.history !== undefined;
  const [prefix, group] = [keyText(range.prefix), keyText(scope.group ?? new Uint8Array())];
  const count = useQuery({
    queryKey: ['data-count', scope.bucket, group, prefix],
    // Unlike a dry run, a scan stops when the dialog closes.
    async queryFn({ signal }) {
      const request = { range, content: ScanRequest_Content.COUNT };
      for await (const { progress, done } of keyValue.scan(request, { signal })) {
        if (done) return Number(progress?.rows ?? 0);
        setFraction(progress?.fraction ?? 0);
      }
      throw new ConnectError('the count was interrupted', Code.Unavailable);
    },
    staleTime: 'static',
    gcTime: 0,
  });
  return (
    <ActionDialog
      title="Delete by prefix?"
      action={count.data ? `Delete ${plural(count.data, 'key')}` : 'Delete'}
      destructive
      disabled={!count.data || keyText(keyOfText(typed)) !== prefix}
      run={async () =>
        onStarted((await operations.startDelete({ range }, { timeoutMs: writeTimeoutMs })).operation)
      }
      onClose={onClose}
    >
      <p>
        This deletes every key that starts with <code>{prefix}</code> from{' '}
        {group !== '' && `the group ${group} in `}the bucket {scope.bucket}.
        {group === '' && ' Keys in groups are not affected.'}{' '}
        {hasHistory ? (
          <>
            To undo it, run <code>{program} revert --prefix</code>, which restores everything but CRDTs.
          </>
        ) : (
          "You can't undo a deletion."
        )}
      </p>
      {count.isPending && <Meter fraction={fraction}>Counting the keys</Meter>}
      {count.isError && <ErrorState error={count.error} retry={count.refetch} />}
      {count.data === 0 && <Notice tone="neutral">No key has this prefix.</Notice>}
      {count.isSuccess && count.data > 0 && (
        <Notice tone="warning">
          <strong>{plural(count.data, 'key has', 'keys have')} this prefix.</strong> Keys that clients add
          before the deletion ends may be deleted too.
        </Notice>
      )}
      <Field label="To confirm, type the prefix">
        <input
          className="mono"
          autoComplete="off"
          spellCheck={false}
          value={typed}
          onChange={({ target }) => setTyped(target.value)}
        />
      </Field>
    </ActionDialog>
  );
}

const titles: Readonly<Record<number, string>> = {
  [LongRunning_State.DONE]: 'The deletion has finished',
  [LongRunning_State.FAILED]: 'The deletion failed',
  [LongRunning_State.CANCELLED]: 'The deletion was stopped',
};

export function DeletionProgress({
  started,
  onClose,
}: {
  readonly started: LongRunning;
  onClose(): void;
}): ReactElement {
  const { id, nodeId } = started;
  const query = useQuery({
    queryKey: ['operations', nodeId, id],
    async queryFn({ signal }) {
      const { operation } = await operations.getOperation({ id }, { signal, timeoutMs });
      return operation as LongRunning;
    },
    initialData: started,
    refetchInterval: ({ state }) => state.data?.state === LongRunning_State.RUNNING && 500,
    gcTime: 0,
  });
  const stop = useMutation({ mutationFn: () => operations.cancelOperation({ id }, { timeoutMs }) });
  const { state, progress, counters, error } = query.data;
  const isRunning = state === LongRunning_State.RUNNING;
  const deleted = counters['keys_deleted'] ?? 0n;
  // The counter lags behind until the deletion has finished.
  const partial =
    deleted === 0n
      ? 'Kindred may have deleted some keys already.'
      : `Kindred has deleted at least ${plural(deleted, 'key')}.`;
  const left = (counters['keys_left'] ?? 0n) + (counters['keys_skipped'] ?? 0n);
  return (
    <Dialog title={titles[state] ?? 'Deleting the keys'} onClose={onClose}>
      {isRunning && <Meter fraction={progress}>{percentText(progress)}</Meter>}
      <p role="status">
        {state === LongRunning_State.DONE ? `Kindred has deleted ${plural(deleted, 'key')}.` : partial}
        {isRunning && ` If you close this dialog, the deletion continues on ${nodeId}.`}
      </p>
      {left > 0n && (
        <Notice tone="warning">
          {plural(left, 'key')} may remain because of concurrent writes or unavailable replicas. Delete the
          prefix again to finish.
        </Notice>
      )}
      {error !== undefined && <Notice tone="danger">{sentence(error.message)}</Notice>}
      {isRunning && query.isError && (
        <Notice tone="warning">The progress is unknown. {failureOf(query.error).message}</Notice>
      )}
      {stop.isError && <WriteFailure error={stop.error} />}
      <div className="row dialog-actions">
        <Button onClick={onClose}>Close</Button>
        {isRunning && (
          <Button variant="danger" disabled={stop.isPending || query.isError} onClick={() => stop.mutate()}>
            Stop deleting
          </Button>
        )}
      </div>
    </Dialog>
  );
}

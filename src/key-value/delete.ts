import type { WriteOperation } from '../coordinator/operation.ts';
import type { Dot } from '../core/causality/clocks.ts';
import { emptyContext, isLive, type VersionedRecord } from '../core/causality/record.ts';
import { stateAt } from '../core/crdt/typed-state.ts';
import { OperationError } from '../core/failure.ts';
import { historyIn } from '../core/history/merge-history.ts';
import type { DeleteRequest, DeleteResponse } from '../gen/kindred/v1/kv.ts';
import { requirePurgeSupport } from './linearizable/key-changes.ts';
import { requireNoCondition } from './linearizable/linearizable-options.ts';
import { deleteLinearizable } from './linearizable/linearizable-writes.ts';
import type { NamedKey } from './named-key.ts';
import type { ClientOperation, OperationDependencies, OperationRun } from './operation.ts';
import { readStateOf } from './read-response.ts';
import { causalityOf, keepsLaterOf, requestIdOf } from './request-options.ts';
import { existedIn, writeResponse } from './write-response.ts';

export const deletion: ClientOperation<'delete'> = {
  name: 'delete',
  kind: 'write',
  verb: 'delete',
  isRelease: ({ key, causality }, { buckets }) =>
    causality?.$case === 'context' &&
    causality.value.length > 0 &&
    buckets.get(key?.bucket || 'default')?.conflictPolicy === 'linearizable',
  async execute(request, run) {
    if (request.returnPrevious === true) run.requireRead();
    const key = run.key(request.key);
    if (request.purge === true && run.how.caller.kind === 'client') requirePurgeSupport(key.bucket, run.node);
    const isLinearizable = key.bucket.conflictPolicy === 'linearizable';
    const response = await (isLinearizable ? deleteLinearizable : deleteReplicated)(request, key, run);
    // The node that has executed a forwarded deletion doesn't know the caller's permissions.
    return response.existed === undefined || run.mayRead ? response : { ...response, existed: undefined };
  },
};

async function deleteReplicated(
  request: DeleteRequest,
  key: NamedKey,
  run: OperationRun<'delete'>,
): Promise<DeleteResponse> {
  const { node } = run;
  const { options, returnPrevious } = request;
  requireNoCondition(request);
  const keepsLater = keepsLaterOf(request);
  const causality = causalityOf(request.causality, key.bucket, key.recordKey, node.tokens);
  const addsSibling = causality.kind === 'blind' && causality.mode === 'add-sibling';
  const intent = {
    kind: 'write',
    value: undefined,
    // As a sibling, a purge would leave the value in place.
    causality:
      addsSibling && request.purge === true ? ({ kind: 'blind', mode: 'overwrite' } as const) : causality,
    expiry: { kind: 'never' },
    requestId: requestIdOf(options?.requestId, 'options.request_id'),
    isRetry: run.retryMark,
    startByMicros: options?.startByMicros,
    author: key.bucket.history === undefined ? undefined : run.author,
    purges: request.purge,
    returnsPrevious: returnPrevious,
    ...(keepsLater && { keepsLater }),
  } as const;
  const asked = run.write(key, intent, options);
  // A power failure must not bring a purged value back on any replica.
  const write: WriteOperation = request.purge === true ? { ...asked, durability: 'sync-quorum' } : asked;
  const result = await node.coordination.write(write);
  if (result.kind === 'forwarded') return run.forwarded(result);
  if (request.purge === true) await confirmPurge(node, write, result.dot, causality.kind === 'blind');
  const response = writeResponse(result, key.recordKey, node, returnPrevious);
  if (response.previous !== undefined) return { ...response, existed: existedIn(response.previous) };
  if (result.hasRead !== true || result.report.replayed) return response;
  return { ...response, existed: readStateOf(result.before, node.clusterTime.nowMicros()).kind !== 'absent' };
}

/**
 * Resolves once every replica has the purge, because a read at ONE can go to any of them. The purge itself needs only the caller's level,
 * so that one replica's outage doesn't keep a secret on the others. Rejects with OperationError.
 */
async function confirmPurge(
  { coordination, clusterTime }: OperationDependencies,
  { bucket: settings, recordKey, strength: { region }, deadlineMs, span }: WriteOperation,
  dot: Dot,
  isOfWholeKey: boolean,
): Promise<void> {
  const bucket = { ...settings, durability: 'sync-quorum' } as const;
  const strength = { kind: 'level', level: 'all', region } as const;
  const minContext = { ...emptyContext, dots: [dot] };
  const unconfirmed = new OperationError({ kind: 'purge-unconfirmed' });
  // This read repairs the replicas that are behind, and waits for them.
  const { record } = await coordination
    .read({ bucket, recordKey, strength, fallback: [], minContext, deadlineMs, span })
    .catch((error: unknown) => Promise.reject(error instanceof OperationError ? unconfirmed : error));
  if (isOfWholeKey && record !== undefined && hasEarlierValue(record, clusterTime.nowMicros()))
    throw unconfirmed;
}

/** A value survives a purge as its sibling if only a replica that the purge couldn't read had that value. */
function hasEarlierValue(record: VersionedRecord, nowMicros: number): boolean {
  const { purgedAt } = historyIn(record);
  const changedAt = stateAt(record.state, nowMicros)?.changedAt;
  return (
    (changedAt !== undefined && changedAt <= purgedAt) ||
    record.versions.some((version) => isLive(version, nowMicros) && version.writtenAt < purgedAt)
  );
}

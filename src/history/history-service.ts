import { contextOf } from '../core/causality/record.ts';
import { onKey, rangeTarget } from '../core/permission.ts';
import { HistoryServiceDefinition, type RevertRequest } from '../gen/kindred/v1/history.ts';
import { type ItemStatus, type Key, WriteOutcome } from '../gen/kindred/v1/types.ts';
import { afterUnknownAttempt, followsUnknownAttempt, scopeOf } from '../grpc-server/retry-outcome.ts';
import { type Call, type Service, service } from '../grpc-server/service.ts';
import { type Attempt, itemStatusOfError, reasonText, StatusError } from '../grpc-server/status.ts';
import { codeText } from '../grpc-server/status-code.ts';
import { confirmedError, namedKey } from '../key-value/named-key.ts';
import { hasRequestId, type OperationDependencies } from '../key-value/operation.ts';
import type { ScanningNode } from '../scan/api/scan-stream.ts';
import { getHistory } from './get-history.ts';
import { revert } from './revert.ts';
import { revertRange } from './revert-range.ts';

export function historyService(node: ScanningNode): Service {
  return service(
    HistoryServiceDefinition,
    {
      getHistory: (request, call) => served(getHistory(request, call, node), request.key, call, node),
      revert: (request, call) => served(revert(request, call, node), request.key, call, node, request),
      revertRange: (request, call) => revertRange(request, call, node),
    },
    // Each write of a revert checks its own permission, which depends on the state that it restores.
    {
      getHistory: onKey('read'),
      revert: onKey('read'),
      revertRange: { verb: 'read', on: ({ range }) => rangeTarget(range) },
    },
    { watches: ['RevertRange'], writes: ['Revert'] },
  );
}

/** Records a call in the metrics, which also count its reads and writes. `write` is set for a revert. Rejects only with StatusError. */
async function served<Response>(
  pending: Promise<Response>,
  key: Key | undefined,
  call: Call,
  node: OperationDependencies,
  write?: RevertRequest,
): Promise<Response> {
  const { env, buckets, limits, tokens, metrics } = node;
  const name = key?.bucket || 'default';
  const ended = (code: string, reason: string): void => {
    const seconds = (env.clock.monotonicMs() - call.arrivedMs) / 1000;
    metrics.requestEnded(call.method, buckets.has(name) ? name : '', '', code, reason, seconds);
  };
  try {
    const response = await pending;
    ended('OK', '');
    return response;
  } catch (error) {
    const attempt: Attempt = {
      kind: write === undefined ? 'read' : 'write',
      hasRequestId: write !== undefined && hasRequestId(write),
      isRetry: call.isRetry,
      followsUnknown: followsUnknownAttempt(write?.options),
      mapVersion: node.mapVersion(),
      encodeContext: (record) => tokens.encode(contextOf(record), namedKey(key, buckets, limits).recordKey),
    };
    const own = itemStatusOfError(
      await confirmedError(error, node, call.deadlineMs),
      attempt,
      node.reportIncident,
    );
    const item = write === undefined ? own : withOutcome(own, attempt);
    ended(codeText(item.code), reasonText(item.detail?.reason ?? 0));
    throw new StatusError(item);
  }
}

/** A failed read has no outcome, but the client has sent a write and needs one. */
function withOutcome(item: ItemStatus, { isRetry, followsUnknown, hasRequestId }: Attempt): ItemStatus {
  const { detail } = item;
  if (detail?.writeOutcome !== WriteOutcome.WRITE_OUTCOME_UNSPECIFIED) return item;
  const own = { ...item, detail: { ...detail, writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED } };
  const mayFollow = isRetry || (followsUnknown === true && scopeOf(own) === 'attempt');
  return mayFollow ? afterUnknownAttempt(own, hasRequestId) : own;
}

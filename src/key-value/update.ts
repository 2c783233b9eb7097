import type { UpdateIntent } from '../core/causality/write-intent.ts';
import { crc32 } from '../env/crc32.ts';
import { type Change, UpdateRequest } from '../gen/kindred/v1/kv.ts';
import { encodeMessage } from '../grpc-server/encode-message.ts';
import { requestSumOf } from './expiry-sum.ts';
import { updateLinearizable } from './linearizable/linearizable-update.ts';
import { responseValue } from './merged-value.ts';
import type { ClientOperation } from './operation.ts';
import { requestIdOf } from './request-options.ts';
import { expiryFromNow } from './request-time.ts';
import { changesOf, linearizableChangesOf } from './update-changes.ts';
import { writeReportMessage } from './write-response.ts';

/**
 * Passed as the current time when building an update's response, so that a value that expired during replication is still returned.
 */
const beforeAnyExpiry = 0;

export const update: ClientOperation<'update'> = {
  name: 'update',
  kind: 'write',
  verb: 'write',
  async execute(request, run) {
    const { node } = run;
    const { options } = request;
    const key = run.key(request.key);
    const { bucket, recordKey } = key;
    const ttl = request.ttl && ({ $case: 'ttl', value: request.ttl } as const);
    const expiry = expiryFromNow(ttl, bucket, node);
    const isRetry = options?.retry === true || run.how.isRetry;
    const requestId = requestIdOf(options?.requestId, 'options.request_id');
    if (bucket.conflictPolicy === 'linearizable') {
      const changes = linearizableChangesOf(request.changes, bucket, node.limits);
      const asked = { changes, ttl, fingerprint: fingerprintOf(request) };
      const response = await updateLinearizable(request, asked, key, run);
      return run.mayRead ? response : { ...response, value: undefined };
    }
    const changes = changesOf(request.changes, bucket, node.limits);
    const sum = requestId && requestSumOf(fingerprintOf(request), ttl);
    const intent: UpdateIntent = {
      kind: 'update',
      changes,
      context: node.tokens.decode(request.context, recordKey, 'context'),
      expiresAt: expiry.kind === 'at' ? expiry.micros : undefined,
      setsExpiry: false,
      requestId,
      fingerprint: sum?.body ?? 0,
      otherFingerprint: sum?.otherBody,
      isRetry: isRetry && requestId !== undefined,
      mayBeRetry: run.mayBeRetry,
      aloneUntilMicros:
        isRetry || options?.startAfterMicros !== undefined ? undefined : options?.startByMicros,
    };
    const result = await node.coordination.write({
      ...run.write(key, intent, options),
      encodeForwarded: () => run.encodeWithRetryFlag(),
    });
    if (result.kind === 'forwarded') {
      const response = run.forwarded(result);
      return run.mayRead ? response : { ...response, value: undefined };
    }
    if (result.report.replayed) node.metrics.replayedWrites.add();
    return {
      value: run.mayRead ? responseValue(result.state, beforeAnyExpiry) : undefined,
      context: node.tokens.encode(result.context, recordKey),
      report: writeReportMessage(result.report),
      dot: result.dot,
    };
  },
};

/** Returns a checksum of the changes, used to verify that a retry matches the original request. */
export function fingerprintOf({ changes }: UpdateRequest): number {
  const body = {
    key: undefined,
    changes: changes.map(withSortedMetadata),
    context: noBytes,
    ttl: undefined,
    options: undefined,
  };
  return crc32(encodeMessage(UpdateRequest, body));
}

/** Sorts the metadata of a change, because some clients send it in a different order on each attempt. */
function withSortedMetadata({ path, change }: Change): Change {
  if (change?.$case !== 'assign') return { path, change };
  const entries = Object.entries(change.value.metadata).sort(([a], [b]) => (a < b ? -1 : 1));
  const value = { ...change.value, metadata: Object.fromEntries(entries) };
  return { path, change: { $case: 'assign', value } };
}

const noBytes = new Uint8Array(0);

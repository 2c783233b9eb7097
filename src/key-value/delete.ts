import { requireNoCondition } from './linearizable/linearizable-options.ts';
import { deleteLinearizable } from './linearizable/linearizable-writes.ts';
import type { ClientOperation } from './operation.ts';
import { causalityOf, keepsLaterOf, requestIdOf } from './request-options.ts';
import { writeResponse } from './write-response.ts';

export const deletion: ClientOperation<'delete'> = {
  name: 'delete',
  kind: 'write',
  verb: 'delete',
  isRelease: ({ key, causality }, { buckets }) =>
    causality?.$case === 'context' &&
    causality.value.length > 0 &&
    buckets.get(key?.bucket || 'default')?.conflictPolicy === 'linearizable',
  async execute(request, run) {
    const { node } = run;
    const { options } = request;
    const key = run.key(request.key);
    if (key.bucket.conflictPolicy === 'linearizable') return await deleteLinearizable(request, key, run);
    requireNoCondition(request);
    const keepsLater = keepsLaterOf(request);
    const intent = {
      kind: 'write',
      value: undefined,
      causality: causalityOf(request.causality, key.bucket, key.recordKey, node.tokens),
      expiry: { kind: 'never' },
      requestId: requestIdOf(options?.requestId, 'options.request_id'),
      isRetry: run.retryMark,
      startByMicros: options?.startByMicros,
      ...(keepsLater && { keepsLater }),
    } as const;
    const result = await node.coordination.write(run.write(key, intent, options));
    if (result.kind === 'forwarded') return run.forwarded(result);
    return writeResponse(result, key.recordKey, node);
  },
};

import { invalid } from '../core/failure.ts';
import { expirySumOf } from './expiry-sum.ts';
import { requireNoCondition } from './linearizable/linearizable-options.ts';
import { putLinearizable } from './linearizable/linearizable-writes.ts';
import type { ClientOperation } from './operation.ts';
import { effectiveExpiry } from './put-expiry.ts';
import { causalityOf, keepsLaterOf, requestIdOf } from './request-options.ts';
import { expiryFromNow } from './request-time.ts';
import { checkValue, encodeValue } from './stored-value.ts';
import { writeResponse } from './write-response.ts';

export const put: ClientOperation<'put'> = {
  name: 'put',
  kind: 'write',
  verb: 'write',
  async execute(request, run) {
    const { node } = run;
    const { value, options } = request;
    if (request.returnPrevious === true) run.requireRead();
    const key = run.key(request.key);
    const { bucket, recordKey } = key;
    if (value === undefined) throw invalid('value', 'is required; to store zero bytes, send an empty Value');
    checkValue(value, bucket.valueBytesMax, node.limits);
    if (bucket.conflictPolicy === 'linearizable') return await putLinearizable(request, value, key, run);
    requireNoCondition(request);
    const causality = causalityOf(request.causality, bucket, recordKey, node.tokens);
    const asked = effectiveExpiry(request, bucket);
    const expiry = expiryFromNow(asked.expiry, bucket, node);
    const mayBeKept = causality.kind === 'context' && asked.expiry?.$case === 'expireTime';
    const requestId = requestIdOf(options?.requestId, 'options.request_id');
    const intent = {
      kind: 'write',
      value: encodeValue(value),
      causality,
      expiry: mayBeKept ? { ...expiry, mayBeKept } : expiry,
      inheritsExpiry: asked.inheritsExpiry,
      requestId,
      expirySum: requestId && expirySumOf(request.expiry),
      isRetry: run.retryMark,
      startByMicros: options?.startByMicros,
      keepsLater: keepsLaterOf(request),
      author: bucket.history === undefined ? undefined : run.author,
      returnsPrevious: request.returnPrevious,
    } as const;
    const result = await node.coordination.write(run.write(key, intent, options));
    if (result.kind === 'forwarded') return run.forwarded(result);
    node.metrics.valueBytes.observe(value.data.length);
    return writeResponse(result, recordKey, node, request.returnPrevious);
  },
};

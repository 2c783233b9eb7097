import { invalid } from '../../core/failure.ts';
import type { WaitForLockRequest, WaitForLockResponse } from '../../gen/kindred/v1/kv.ts';
import type { StreamingCall } from '../../grpc-server/service.ts';
import { confirmedError, namedKey } from '../named-key.ts';
import type { OperationDependencies } from '../operation.ts';
import { checkWaiterId, keepaliveMs } from './lock-leader.ts';
import type { WaitingStreams } from './waiting-streams.ts';

export async function waitForLock(
  { key, waiterId, leave }: WaitForLockRequest,
  call: StreamingCall<WaitForLockResponse>,
  node: OperationDependencies,
  streams: Pick<WaitingStreams, 'wait' | 'leave'> | undefined,
): Promise<void> {
  try {
    const named = namedKey(key, node.buckets, node.limits);
    if (named.bucket.conflictPolicy !== 'linearizable')
      throw invalid('key.bucket', 'must be a bucket with conflict_policy linearizable');
    if (waiterId === '') throw invalid('waiter_id', 'is required; use the ID that you sent with the put');
    checkWaiterId(waiterId);
    await (leave ? streams?.leave(named, waiterId) : streams?.wait(named, waiterId, call));
  } catch (error) {
    throw await confirmedError(error, node, node.env.clock.monotonicMs() + keepaliveMs);
  }
  if (!call.cancelled) void call.send({ ready: true });
}

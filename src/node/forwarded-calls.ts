import type { Clock } from '../env/env.ts';
import { ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import { type ReplyBody, replicaError } from '../peer-link/peer-calls.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import type { KeyValueService } from './key-value-service.ts';

/** Returns the handler for operations that another node forwards. */
export function forwardedCalls(
  clock: Clock,
  keyValue: Pick<KeyValueService, 'executeOperation'>,
): Pick<PeerCallHandlers, 'forwarded'> {
  return {
    forwarded: ({ operation, region }, { deadlineMs, mapVersion, span }) =>
      keyValue
        .executeOperation(operation, deadlineMs - clock.monotonicMs(), mapVersion, undefined, span, region)
        .then(
          (value): ReplyBody => ({ $case: 'operationResult', value }),
          // The promise rejects only if the operation can't be decoded, so nothing was applied. Other failures are in the result.
          (error: unknown) => replicaError(ReplicaError_Kind.KIND_INVALID, String(error)),
        ),
  };
}

/** Forwards a write from a node that is not a replica of the key or has a slow disk. At most one replica processes it and creates the version. */

import { isUpdate } from '../core/causality/write-intent.ts';
import type { Demand } from '../core/consistency-level.ts';
import {
  invalid,
  notEnoughReplicas,
  OperationError,
  type ReplicaFailure,
  shortfallOf,
  unmetLevel,
} from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { WriteOperation, WriteResult } from './operation.ts';
import type { CoordinatorParts, ForwardResponse, Placed } from './replica-client.ts';

/** Failure reasons that prove that the node did not process the write. */
const didNothing: ReadonlySet<string> = new Set<ReplicaFailure['reason']>([
  'not-sent',
  'overloaded',
  'rejected',
  'wrong-layout',
]);
/** The retry delay that is suggested to the client if the replicas are overloaded. */
const overloadedMs = 100;

/** Tries the nodes in `alive` in order, moving on only if a node definitely did not process the write. */
export async function forwardWrite(
  { encodeForwarded, forwardedUnder, deadlineMs, strength, gate, intent }: WriteOperation,
  alive: readonly NodeId[],
  { demand, placed: { mapVersion } }: { readonly demand: Demand; readonly placed: Placed },
  { clientOf, env, slow }: Pick<CoordinatorParts, 'clientOf' | 'env' | 'slow'>,
): Promise<
  | Extract<WriteResult, { readonly kind: 'forwarded' }>
  /** No node processed the write. */
  | { readonly kind: 'not-forwarded'; readonly failures: readonly ReplicaFailure[] }
> {
  if (forwardedUnder === mapVersion)
    throw invalid(
      'key',
      'the write was forwarded to a node that is not a replica of the key; the nodes disagree about the cluster map',
    );
  const bytes = encodeForwarded();
  const failures: ReplicaFailure[] = [];
  for (const node of alive) {
    const leftMs = deadlineMs - env.clock.monotonicMs();
    if (leftMs <= 0) throw new OperationError({ kind: 'expired', outcome: 'not-applied' });
    const obstacle = gate?.obstacle();
    if (obstacle !== undefined) throw new OperationError(obstacle);
    // Use slightly less than the remaining time, so that the response arrives before this node's deadline.
    const timeoutMs = Math.max(1, leftMs * 0.95);
    const { promise, resolve } = Promise.withResolvers<ForwardResponse>();
    clientOf(node).forward(bytes, timeoutMs, resolve, mapVersion, strength.region);
    const stopWatching = slow.watch(node, () => {
      // Let the client resend the write. An update must wait, because the stalled node may hold the claim on its request ID.
      if (!isUpdate(intent) && gate?.abandon() === true) resolve({ kind: 'failed', reason: 'lost' });
    });
    const response = await promise;
    stopWatching();
    if (response.kind === 'result') return { kind: 'forwarded', result: response.bytes };
    failures.push({ node, reason: response.reason });
    if (!didNothing.has(response.reason)) {
      throw unmetLevel({ outcome: 'unknown', ...shortfallOf(demand, 0), alive: alive.length, failures });
    }
  }
  return { kind: 'not-forwarded', failures };
}

/** Returns the error for a write that no replica processed, because each one either rejected it or never received it. */
export function notForwarded(failures: readonly ReplicaFailure[], demand: Demand): OperationError {
  if (failures.some((failure) => failure.reason === 'overloaded')) {
    const problem = 'the replicas of the key are overloaded';
    return new OperationError({ kind: 'overloaded', retryAfterMs: overloadedMs, problem });
  }
  return notEnoughReplicas(demand, 0);
}

/** A node that is no home of a key passes writes of the key on, once, to a home. That home makes the version. */

import { invalid, OperationError, type ReplicaFailure, unmetLevel } from '../core/coordinator/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { WriteOperation, WriteResult } from './operation.ts';
import type { CoordinatorParts, ForwardResponse, Placed } from './replica-client.ts';

/** These reasons prove that a node did nothing with the write. */
const didNothing: ReadonlySet<string> = new Set<ReplicaFailure['reason']>([
  'not-sent',
  'overloaded',
  'refused',
  'wrong-layout',
]);
/** How long the client is told to wait if homes are overloaded and no other home took its write. */
const overloadedMs = 100;

/**
 * Passes the write to the first node in `alive` that takes it. The next node is tried only if the one before certainly did
 * nothing.
 */
export async function forwardWrite(
  { encodeForwarded, passedOnUnder, deadlineMs }: WriteOperation,
  alive: readonly NodeId[],
  { required, placed: { layoutVersion } }: { readonly required: number; readonly placed: Placed },
  { clientOf, env }: Pick<CoordinatorParts, 'clientOf' | 'env'>,
): Promise<
  | Extract<WriteResult, { readonly kind: 'forwarded' }>
  /** No node did anything with the write. */
  | { readonly kind: 'not-forwarded'; readonly failures: readonly ReplicaFailure[] }
> {
  if (passedOnUnder === layoutVersion)
    throw invalid(
      'key',
      'passed on to a node that is no replica of the key: the nodes disagree about the layout',
    );
  const bytes = encodeForwarded();
  const failures: ReplicaFailure[] = [];
  for (const node of alive) {
    const leftMs = deadlineMs - env.clock.monotonicMs();
    if (leftMs <= 0) throw new OperationError({ kind: 'expired', outcome: 'not-applied' });
    // A little less than the time that is left, so that the other node's answer arrives before this node gives up.
    const timeoutMs = Math.max(1, leftMs * 0.95);
    const response = await new Promise<ForwardResponse>((resolve) =>
      clientOf(node).forward(bytes, timeoutMs, resolve, layoutVersion),
    );
    if (response.kind === 'result') return { kind: 'forwarded', result: response.bytes };
    failures.push({ node, reason: response.reason });
    if (!didNothing.has(response.reason)) {
      throw unmetLevel({ outcome: 'unknown', required, alive: alive.length, answered: 0, failures });
    }
  }
  return { kind: 'not-forwarded', failures };
}

/** The error for a write that all homes refused, or that reached none. */
export function notForwarded(failures: readonly ReplicaFailure[], required: number): OperationError {
  if (failures.some((failure) => failure.reason === 'overloaded')) {
    const problem = 'the replicas of the key have too much to do';
    return new OperationError({ kind: 'overloaded', retryAfterMs: overloadedMs, problem });
  }
  return new OperationError({ kind: 'not-enough-replicas', required, alive: 0 });
}

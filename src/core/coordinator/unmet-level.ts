/** Errors of operations that do not get the answers which their level asks for. */

import type { NodeId } from '../identity.ts';
import { countIn, lackingGroup, type ResponseGroup } from './consistency-level.ts';
import { type Failure, OperationError } from './failure.ts';

/** Why nothing need be sent. `undefined`: enough nodes are up. */
export function tooFewUp(
  groups: readonly ResponseGroup[],
  isUp: (node: NodeId) => boolean,
): OperationError | undefined {
  const lacking = lackingGroup(groups, isUp);
  if (lacking === undefined) return undefined;
  const alive = countIn(lacking, isUp);
  return new OperationError({ kind: 'not-enough-replicas', required: lacking.responses, alive });
}

type UnmetLevel = Omit<Extract<Failure, { readonly kind: 'quorum-timeout' | 'replica-failure' }>, 'kind'>;

/** It was sent, and too few nodes have answered well. */
export function unmetLevel(responses: UnmetLevel): OperationError {
  const timedOut = responses.failures.some(({ reason }) => reason === 'timed-out');
  return new OperationError({ kind: timedOut ? 'quorum-timeout' : 'replica-failure', ...responses });
}

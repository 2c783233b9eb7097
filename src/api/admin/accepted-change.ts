/** What clients are told when a change of the cluster map was refused, or when its outcome is unknown. */

import { OperationError } from '../../core/coordinator/failure.ts';
import type { Refusal } from '../../reconfiguration/admin/administration.ts';
import { EngineError } from '../../storage/engine.ts';

/** The answer, unless it is a refusal. If this node's disk fails, the requested change may still happen. */
export async function accepted<Answer extends { readonly kind: string }>(
  answering: Promise<Answer | Refusal>,
): Promise<Answer> {
  let answer: Answer | Refusal;
  try {
    answer = await answering;
  } catch (error) {
    if (!(error instanceof EngineError)) throw error;
    throw new OperationError({ kind: 'storage-failed', outcome: 'unknown', problem: error.message });
  }
  if (answer.kind !== 'refused') return answer as Answer;
  const { cause, reason } = answer as Refusal;
  throw new OperationError({ kind: 'change-refused', cause, problem: reason });
}

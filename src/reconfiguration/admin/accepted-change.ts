import { OperationError } from '../../core/failure.ts';
import { EngineError } from '../../storage/engine.ts';
import type { Rejection } from '../core/rejection.ts';

/** Awaits a cluster map change and throws if it was rejected. If the local disk fails, the change's outcome is unknown. */
export async function accepted<Response extends { readonly kind: string }>(
  responding: Promise<Response | Rejection>,
): Promise<Response> {
  let response: Response | Rejection;
  try {
    response = await responding;
  } catch (error) {
    if (!(error instanceof EngineError)) throw error;
    throw new OperationError({ kind: 'storage-failed', outcome: 'unknown', problem: error.message });
  }
  if (response.kind !== 'rejected') return response as Response;
  const { cause, reason, mayFollow } = response as Rejection;
  throw new OperationError({
    kind: 'change-rejected',
    cause,
    problem: reason,
    ...(mayFollow && { mayFollow }),
  });
}

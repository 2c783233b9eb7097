/** Prepares a batch of updates: reads the key's replicas, and claims the request IDs in the same round trip. */

import { readNeedOf } from '../../core/causality/read-first.ts';
import type { RewindIntent, UpdateIntent } from '../../core/causality/write-intent.ts';
import { OperationError } from '../../core/failure.ts';
import type { PeerRecords } from '../../replica/core/write-outcome.ts';
import type { WriteOperation } from '../operation.ts';
import { type ReadBeforeWriteDependencies, readBeforeWrite } from '../read-before-write.ts';
import { needsMajority, type WritePlan } from '../write-plan.ts';
import type { ClaimRound } from './claim-round.ts';

export type ClaimedRead =
  /** The updates may be applied. `read` is undefined at a level below a majority. */
  | { readonly kind: 'ready'; readonly read: PeerRecords | undefined }
  /** Another attempt has been stored, or may still take effect. */
  | { readonly kind: 'found' | 'held' | 'misplaced' }
  | { readonly kind: 'lost'; readonly error: OperationError; readonly isInDoubt?: boolean };

/** Rejects with OperationError if the read fails, and with EngineError. `round` is undefined if no update has a request ID. */
export async function claimAndRead(
  deps: ReadBeforeWriteDependencies,
  operation: WriteOperation,
  plan: WritePlan,
  round: ClaimRound | undefined,
): Promise<ClaimedRead> {
  if (!deps.lists.isCurrent(plan.placed)) return { kind: 'misplaced' };
  let reading: Promise<PeerRecords | undefined> | undefined;
  const read = (): Promise<PeerRecords | undefined> => {
    reading ??= needsMajority(plan)
      ? readBeforeWrite(deps, operation, plan, readNeedOf(operation.intent))
      : Promise.resolve(undefined);
    return reading;
  };
  let verdict = round === undefined ? 'won' : await round.askQuorum(read);
  if (verdict === 'open' && round !== undefined) verdict = await round.askEveryone();
  if (verdict === 'found' || verdict === 'held') return { kind: verdict };
  if (verdict === 'forgotten')
    return { kind: 'lost', error: new OperationError({ kind: 'request-forgotten' }) };
  const records = await read();
  if (verdict === 'won' || round === undefined) return { kind: 'ready', read: records };
  return round.isMisplaced
    ? { kind: 'misplaced' }
    : { kind: 'lost', error: round.failure(), isInDoubt: round.isInDoubt };
}

/**
 * Reads the record of an earlier attempt, so that the update can be replayed. Returns `undefined` if that attempt can't be read yet.
 */
export async function readEarlierAttempt(
  deps: ReadBeforeWriteDependencies,
  operation: WriteOperation & { readonly intent: UpdateIntent | RewindIntent },
  plan: WritePlan,
): Promise<PeerRecords | undefined> {
  const { context, requestId } = operation.intent;
  const retry = requestId && { requestId, mustFind: true };
  const read = await readBeforeWrite(deps, operation, plan, { context, retry });
  return read.attempt && read;
}

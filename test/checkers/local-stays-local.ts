/**
 * Guarantee 5 (docs/concepts/regions.md): a request at a local level doesn't wait for another region. While only the links between
 * regions fail, it must finish in less than one round trip between them, and it must not fail for lack of replicas.
 *
 * Exempt are requests through a region that has no copies, requests with a context that the region's replicas didn't hold when the
 * request started, retried updates, and retries that the key's state rejects. Runs that this checker applies to have no corrupt records
 * or empty stores.
 */

import { attemptText, violationOf } from './attempt-text.ts';
import { isExempt } from './exemptions.ts';
import { type Attempt, type KeyHistory, type ReplicaState, seenCovers, type Violation } from './history.ts';
import { isLocal, placementsDuring, type Request } from './regional-quorums.ts';
import type { UpdateAttempt } from './updates-count.ts';

export interface LocalRun {
  readonly deadlineMs: number;
  /** The IDs of the attempts whose context was missing in their region. */
  readonly lackingContext: ReadonlySet<number>;
  readonly updates: readonly UpdateAttempt[];
}

const name = 'local-stays-local';
/** NOT_ENOUGH_REPLICAS, REPLICA_FAILURE, CONTEXT_NOT_REACHED and NODE_OVERLOADED. A timeout shows in the duration. */
const unavailableReasons: ReadonlySet<number | undefined> = new Set([1, 3, 4, 13]);
const replicaFailure = 3;
/** The gRPC code with which the state of a key rejects a write. */
const failedPrecondition = 9;

export function localStaysLocal(
  key: KeyHistory,
  { deadlineMs, lackingContext, updates }: LocalRun,
): readonly Violation[] {
  const isServedLocally = ({ level, region = '' }: Request, fromMs: number, untilMs: number): boolean =>
    isLocal(level) && placementsDuring(key, fromMs, untilMs).every((replicas) => region in replicas);
  const ofAttempts = key.attempts.flatMap((attempt) => {
    if (!isServedLocally(attempt, attempt.invokedMs, attempt.returnedMs)) return [];
    const failure = failureOf(attempt);
    const isSlow = attempt.returnedMs - attempt.invokedMs > deadlineMs;
    if (failure === undefined && !isSlow) return [];
    if (isExempt('local-level', lackingContext.has(attempt.id) || isRejectedRetry(attempt))) return [];
    const problem = failure ?? `took longer than ${deadlineMs} ms`;
    return [violationOf(name, key, [attempt], attempt.returnedMs, `${attemptText(attempt)} ${problem}`)];
  });
  const ofUpdates = updates.flatMap(({ bucket, key: updated, first, hasContext, invokedMs }) => {
    if (bucket !== key.bucket || updated !== key.key || first === undefined) return [];
    if (!isServedLocally(first, invokedMs, first.returnedMs) || first.returnedMs - invokedMs <= deadlineMs)
      return [];
    if (isExempt('local-level', hasContext)) return [];
    const message = `an update through ${first.region} at ${invokedMs} ms took longer than ${deadlineMs} ms`;
    return [violationOf(name, key, [], first.returnedMs, message)];
  });
  return [...ofAttempts, ...ofUpdates];
}

/** Returns true if the attempt's context covers something that none of the replicas holds. */
export function lacksContext(attempt: Attempt, replicas: readonly ReplicaState[]): boolean {
  const { clock = [], dots = [] } = (attempt.kind === 'read' ? attempt.minContext : attempt.context) ?? {};
  const held = {
    clock: replicas.flatMap((replica) => replica.clock),
    dots: replicas.flatMap(({ versions }) => versions.map(({ dot }) => dot)),
  };
  return [...clock.map((entry) => entry.join('/')), ...dots].some((dot) => !seenCovers(held, dot));
}

/** Such a retry looks for its first attempt in every region. A touch that finds no value reports no acknowledgments. */
function isRejectedRetry(attempt: Attempt): boolean {
  if (attempt.kind !== 'write' || attempt.isRetry !== true) return false;
  const { outcome, action } = attempt;
  if (outcome.kind === 'done') return action === 'touch' && outcome.acked === 0;
  return outcome.code === failedPrecondition || (action === 'touch' && outcome.reason === replicaFailure);
}

function failureOf({ outcome }: Attempt): string | undefined {
  if (outcome.kind === 'done' || !unavailableReasons.has(outcome.reason)) return undefined;
  return `failed although its region is healthy: ${outcome.message}`;
}

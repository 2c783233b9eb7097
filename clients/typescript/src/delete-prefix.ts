/** Deletes the keys under a prefix or in a range with the server's range deletion, and waits for it to finish. */

import { backoffMs } from './backoff.ts';
import { checkOptions, shapes } from './check-options.ts';
import type { Endpoint } from './endpoints.ts';
import { InvalidArgument, KindredError } from './error.ts';
import { errorOf, failureOfItem, prepared, throwIfClosed } from './failure.ts';
import { confirmedRange, isBounded, type KeyRange, type WholeBucketOptions, wireRange } from './found-key.ts';
import {
  type LongRunning,
  StartDeleteRequest,
  LongRunning_State as State,
} from './gen/kindred/v1/operation.ts';
import { ItemStatus } from './gen/kindred/v1/types.ts';
import type { Key } from './options.ts';
import { MalformedResponse } from './results.ts';
import { resumedStream, type StreamCalls } from './resumed-stream.ts';
import { RetryBudget } from './retry-budget.ts';
import { pause } from './waiting.ts';

/** Options for deleting the keys under a prefix. */
export interface DeletePrefixOptions extends WholeBucketOptions {
  /** Works at LOCAL_QUORUM instead of EACH_QUORUM, so writes that haven't arrived from other regions survive. Default: false. */
  readonly local?: boolean | undefined;
  /** Stops waiting. The node continues the deletion. */
  readonly signal?: AbortSignal | undefined;
  /** How many milliseconds to wait for the deletion. Default: 24 hours. */
  readonly timeoutMs?: number | undefined;
}

/** Options for deleting the keys in a range. Set at least one bound. */
export interface DeleteRangeOptions
  extends Pick<KeyRange, 'start' | 'end'>,
    Omit<DeletePrefixOptions, keyof WholeBucketOptions> {}

/** The result of deleting the keys under a prefix or in a range. */
export interface DeletePrefixResult {
  readonly deleted: number;
  /** The number of keys that were preserved because a client wrote them during the deletion. */
  readonly skipped: number;
}

const TIMEOUT_MS_DEFAULT = 24 * 60 * 60 * 1000;
const CLEAR_ATTEMPTS_MAX = 3;

/** Some keys couldn't be deleted, for example because too few of their replicas responded. */
class KeysRemainError extends KindredError {}

/** Deletes a prefix for an adapter, whose callers don't expect to call `clear` again after a transient failure. */
export async function clearPrefix(
  bucket: { deletePrefix(prefix: Key): Promise<number> },
  prefix: Key,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await bucket.deletePrefix(prefix);
      return;
    } catch (error) {
      if (!(error instanceof KeysRemainError) || attempt === CLEAR_ATTEMPTS_MAX) throw error;
    }
  }
}

/** Throws KindredError. */
export async function deletePrefix(
  calls: StreamCalls,
  bucket: string,
  prefix: Key,
  options: DeletePrefixOptions,
): Promise<DeletePrefixResult> {
  checkOptions(options, shapes.deletePrefix, true);
  const range = prepared(true, () => confirmedRange(bucket, prefix, options, 'delete'));
  return await deleteKeys(calls, range, options);
}

/** Throws KindredError. */
export async function deleteRange(
  calls: StreamCalls,
  bucket: string,
  options: DeleteRangeOptions,
): Promise<DeletePrefixResult> {
  checkOptions(options, shapes.deleteRange, true);
  const range = prepared(true, () => wireRange(bucket, options));
  if (!isBounded(range)) {
    const advice =
      'must have a start or an end; to delete every key, call deletePrefix with an empty prefix and { all: true }';
    throw new InvalidArgument('range', advice).toError(true);
  }
  return await deleteKeys(calls, { range, wholeBucket: false }, options);
}

async function deleteKeys(
  calls: StreamCalls,
  keys: Pick<StartDeleteRequest, 'range' | 'wholeBucket'>,
  options: DeletePrefixOptions,
): Promise<DeletePrefixResult> {
  const request = StartDeleteRequest.create({ ...keys, local: options.local });
  throwIfClosed(calls.endpoints, undefined);
  const defaults = { ...calls.attempts.defaults, timeoutMs: TIMEOUT_MS_DEFAULT };
  using budget = prepared(true, () => new RetryBudget(options, defaults));
  const deletion = new Deletion(calls, budget, options.signal);
  return await deletion.run(request);
}

interface Started {
  readonly endpoint: Endpoint;
  readonly operation: LongRunning;
}

class Deletion {
  readonly #calls: StreamCalls;
  readonly #budget: RetryBudget;
  readonly #signal: AbortSignal | undefined;
  #hasStarted = false;

  constructor(calls: StreamCalls, budget: RetryBudget, signal: AbortSignal | undefined) {
    this.#calls = calls;
    this.#budget = budget;
    this.#signal = signal;
  }

  async run(request: StartDeleteRequest): Promise<DeletePrefixResult> {
    const started = await this.#start(request);
    this.#hasStarted = true;
    const { state, counters, error } = await this.#finished(started).catch((failure: unknown) => {
      throw failure instanceof KindredError ? incomplete(failure, KindredError) : failure;
    });
    const { keys_deleted: deleted = 0, keys_skipped: skipped = 0, keys_left: left = 0 } = counters;
    const isDone = state === State.STATE_DONE;
    if (isDone && left === 0) return { deleted, skipped };
    const message = isDone ? `${left} keys could not be deleted` : 'it was canceled on the node';
    const status = error ?? ItemStatus.create({ code: ABORTED, message });
    const history = { isWrite: true, requestId: undefined, attempts: 1, isUncertain: true };
    const failure = errorOf(failureOfItem(status, started.endpoint.address), history);
    throw incomplete(failure, isDone ? KeysRemainError : KindredError);
  }

  /** Retries only if the deletion definitely didn't start. An unnoticed deletion could remove keys after this one has returned. */
  async #start(request: StartDeleteRequest): Promise<Started> {
    for (let round = 1, failures = 0; ; round++) {
      try {
        return await this.#calls.attempts.run(
          {
            isWrite: true,
            send: async (endpoint, call) => ({
              endpoint,
              operation: operationOf(await endpoint.operation.startDelete(request, call)),
            }),
          },
          { signal: this.#signal, attempts: 1 },
        );
      } catch (error) {
        if (!(error instanceof KindredError) || !isNotStarted(error)) throw error;
        // A node limits its range deletions, so wait for an earlier one.
        const isBusy = error.reason === 'OPERATION_RUNNING';
        const isTransient = error.code === 'UNAVAILABLE' || error.reason === 'NODE_OVERLOADED';
        if (!isBusy && !(isTransient && ++failures < this.#budget.attempts)) throw error.with('NOT_APPLIED');
      }
      await this.#pause(backoffMs(round, Math.random()));
    }
  }

  /** Any node can follow the operation, but the one that runs it knows first when it ends. */
  async #finished({ endpoint, operation: first }: Started): Promise<LongRunning> {
    if (first.state !== State.STATE_RUNNING) return first;
    let operation = first;
    const messages = resumedStream(
      this.#calls,
      { signal: this.#budget.signal },
      (stubs, call) => stubs.operation.watchOperation({ id: first.id }, call),
      { preferred: endpoint },
    );
    try {
      for await (const message of messages) {
        operation = operationOf(message);
        if (operation.state !== State.STATE_RUNNING) break;
      }
      return operation;
    } catch (error) {
      throw this.#budget.isExpired ? this.#expired() : error;
    }
  }

  async #pause(milliseconds: number): Promise<void> {
    await pause(milliseconds, this.#budget.signal);
    if (this.#budget.isExpired) throw this.#expired();
  }

  #expired(): KindredError {
    const failure = this.#budget.failure({ isSent: this.#hasStarted, endpoint: undefined });
    return errorOf(failure, { isWrite: true, requestId: undefined, attempts: 1, isUncertain: false });
  }
}

const ABORTED = 10;

function incomplete(error: KindredError, ErrorType: typeof KindredError): KindredError {
  const cause = error.message.replace(/\.?\s*Resolution note:.*$/s, '');
  const message = `the deletion started, but some keys may remain, so repeat the call: ${cause}`;
  return new ErrorType(message, { ...error, outcome: 'UNKNOWN' }, { cause: error.cause });
}

/** A node doesn't report a write outcome for StartDelete, but it validates the request before it starts anything. */
function isNotStarted({ outcome, detail, code }: KindredError): boolean {
  return (
    outcome === 'NOT_APPLIED' || (detail !== undefined && code !== 'INTERNAL' && code !== 'DEADLINE_EXCEEDED')
  );
}

function operationOf({ operation }: { readonly operation?: LongRunning | undefined }): LongRunning {
  if (operation === undefined) throw new MalformedResponse('the response has no operation');
  return operation;
}

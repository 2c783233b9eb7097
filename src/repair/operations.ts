/** Runs and tracks long-running operations that an operator starts. A limited history is kept in memory. */

import type { Action } from '../core/permission.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Env } from '../env/env.ts';
import { RateLimiter } from '../env/rate-limiter.ts';

export type OperationState = 'running' | 'done' | 'failed' | 'cancelled';

/** A snapshot of an operation. */
export interface OperationView {
  readonly id: string;
  readonly kind: string;
  readonly state: OperationState;
  /** The fraction of the operation that is complete, from 0 to 1. */
  readonly progress: number;
  /** Microseconds since the Unix epoch. */
  readonly startedAtMicros: number;
  readonly finishedAtMicros: number | undefined;
  readonly counters: Readonly<Record<string, number>>;
  readonly error: string | undefined;
  readonly unreachable?: UnreachableMembers | undefined;
  /** A human-readable description of the current step. */
  readonly detail: string;
  readonly scope: OperationScope;
}

export interface OperationScope {
  /** Default: the kind and a sequence number. */
  readonly id?: string;
  readonly dryRun: boolean;
  /** `undefined` means all buckets. */
  readonly bucket: string | undefined;
  /** The permission that the operation needs. Callers that have it may follow the operation, even if they can't inspect the cluster. */
  readonly visibleTo?: Action;
  /** The caller's identity, which may cancel the operation for as long as it has that permission. */
  readonly startedBy?: string | undefined;
}

const everything: OperationScope = { dryRun: false, bucket: undefined };

/** The context passed to an operation's work function. */
export interface OperationRun {
  /** Aborted when the operation is canceled or the node stops. */
  readonly signal: AbortSignal;
  readonly report: (progress: number, detail: string, counters: Readonly<Record<string, number>>) => void;
}

/** The members that made an operation fail. */
export interface UnreachableMembers {
  readonly ids: readonly string[];
  /** True if the operator can rerun the operation without these members. */
  readonly canSkip: boolean;
}

/**
 * An expected failure of an operation. The message is meant for the operator, and the error isn't logged as a
 * bug.
 */
export class OperationFailedError extends Error {
  override readonly name = 'OperationFailedError';
  readonly unreachable: UnreachableMembers | undefined;

  constructor(message: string, unreachable?: UnreachableMembers) {
    super(message);
    this.unreachable = unreachable;
  }
}

export type Started =
  | { readonly kind: 'started'; readonly operation: OperationView }
  /** The limit on concurrent operations of this kind has been reached. `running` is the oldest of them. */
  | { readonly kind: 'busy'; readonly running: OperationView };

interface Operation {
  view: OperationView;
  readonly controller: AbortController;
  ended: Promise<void>;
}

/** The maximum number of operations kept, including running ones. */
const rememberedMax = 100;

export class Operations implements Pick<BackgroundService, 'stop'> {
  /** Receives the final state of each operation. */
  onEnded: (operation: OperationView) => void = () => {};
  readonly #nowMicros: () => number;
  readonly #onError: (error: unknown) => void;
  /** The operations by ID, in the order in which they started. */
  readonly #operations = new Map<string, Operation>();
  #count = 0;
  #stopped = false;

  /**
   * `nowMicros` must return the cluster's time, because a resumed range deletion compares its start time with the timestamps of values.
   * `onError` receives the error of each failed operation.
   */
  constructor(nowMicros: () => number, onError: (error: unknown) => void) {
    this.#nowMicros = nowMicros;
    this.#onError = onError;
  }

  /** True if the node is stopping. New operations are then canceled immediately, and callers should stop watching for progress. */
  get isStopped(): boolean {
    return this.#stopped;
  }

  /** Starts `work`, unless `runningMax` operations of its kind are running. The operation fails if `work` rejects. */
  start(
    kind: string,
    work: (run: OperationRun) => Promise<void>,
    scope: OperationScope = everything,
    runningMax = 1,
  ): Started {
    const [running, ...others] = [...this.#operations.values()].filter(
      ({ view }) => view.kind === kind && view.state === 'running',
    );
    if (running !== undefined && others.length + 1 >= runningMax)
      return { kind: 'busy', running: running.view };
    const id = scope.id ?? `${kind}-${++this.#count}`;
    const operation: Operation = {
      view: {
        id,
        kind,
        state: 'running',
        progress: 0,
        startedAtMicros: this.#nowMicros(),
        finishedAtMicros: undefined,
        counters: {},
        error: undefined,
        detail: '',
        scope,
      },
      controller: new AbortController(),
      ended: Promise.resolve(),
    };
    if (this.#stopped) operation.controller.abort();
    this.#operations.set(id, operation);
    this.#forget();
    operation.ended = this.#execute(operation, work);
    return { kind: 'started', operation: operation.view };
  }

  get(id: string): OperationView | undefined {
    return this.#operations.get(id)?.view;
  }

  /** Resolves when the operation has ended, or at once if it is unknown. */
  async ended(id: string): Promise<void> {
    await this.#operations.get(id)?.ended;
  }

  /** Returns the operations, newest first. */
  list(): readonly OperationView[] {
    return [...this.#operations.values()].map(({ view }) => view).reverse();
  }

  /**
   * Signals an operation to stop. Once it has stopped, its state becomes `cancelled`, or `failed` if there is a `failure`. Returns
   * `undefined` for an unknown ID.
   */
  cancel(id: string, failure?: OperationFailedError): OperationView | undefined {
    const operation = this.#operations.get(id);
    operation?.controller.abort(failure);
    return operation?.view;
  }

  /** Cancels all operations and waits for them to end. */
  async stop(): Promise<void> {
    this.#stopped = true;
    for (const operation of this.#operations.values()) operation.controller.abort();
    await Promise.all([...this.#operations.values()].map(({ ended }) => ended));
  }

  async #execute(operation: Operation, work: (run: OperationRun) => Promise<void>): Promise<void> {
    const { signal } = operation.controller;
    let state: OperationState = 'done';
    let error: string | undefined;
    let unreachable: UnreachableMembers | undefined;
    try {
      await work({
        signal,
        report: (progress, detail, counters) => {
          operation.view = { ...operation.view, progress, detail, counters: { ...counters } };
        },
      });
      if (signal.reason instanceof OperationFailedError) throw signal.reason;
      if (signal.aborted) state = 'cancelled';
    } catch (cause) {
      state = 'failed';
      error = cause instanceof Error ? cause.message : String(cause);
      if (cause instanceof OperationFailedError) unreachable = cause.unreachable;
      else this.#onError(cause);
    }
    operation.view = {
      ...operation.view,
      state,
      error,
      unreachable,
      progress: state === 'done' ? 1 : operation.view.progress,
      finishedAtMicros: this.#nowMicros(),
    };
    this.onEnded(operation.view);
  }

  /** Forgets the operation that ended first, so that the caller of a long one has time to read its result. */
  #forget(): void {
    if (this.#operations.size <= rememberedMax) return;
    const [oldest] = [...this.#operations.values()]
      .flatMap(({ view: { id, finishedAtMicros } }) =>
        finishedAtMicros === undefined ? [] : { id, finishedAtMicros },
      )
      .sort((a, b) => a.finishedAtMicros - b.finishedAtMicros);
    if (oldest !== undefined) this.#operations.delete(oldest.id);
  }
}

/** Combines the node's throttle with the operator's rate limit, if any. Aborting `signal` cancels any wait for that limit. */
export function slowerThrottle(
  { env, throttle }: { readonly env: Env; readonly throttle: Throttle },
  unit: 'keys' | 'bytes',
  ratePerSecond: number | undefined,
  signal: AbortSignal,
): Throttle {
  if (ratePerSecond === undefined) return throttle;
  const limiter = new RateLimiter(env, ratePerSecond);
  return {
    async take(keys, bytes) {
      await throttle.take(keys, bytes);
      await limiter.take(unit === 'keys' ? keys : bytes, signal);
    },
  };
}

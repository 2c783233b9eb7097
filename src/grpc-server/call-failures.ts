import type { StatusObject } from '@grpc/grpc-js';
import { type Failure, grouped } from '../core/failure.ts';
import type { Env } from '../env/env.ts';
import type { ErrorReason, ItemStatus, WriteOptions } from '../gen/kindred/v1/types.ts';
import type { Admission } from './admission.ts';
import { decodedSize, shapeOf } from './decoded-size.ts';
import type { CallHeaders, IncomingCall, UnreadRequest } from './incoming-call.ts';
import { type Method, smallRequestBytes } from './method.ts';
import { followsUnknownAttempt } from './retry-outcome.ts';
import {
  type Attempt,
  grpcStatusOf,
  itemStatusOf,
  itemStatusOfError,
  itemStatusOfUnread,
  type ReportIncident,
} from './status.ts';

export interface CallFailuresDependencies {
  readonly env: Env;
  readonly admission: Admission;
  readonly reportIncident: ReportIncident;
  /** Counts a call that was rejected before it reached its handler. */
  readonly rejected: (method: string, code: number, reason: ErrorReason) => void;
}

/** The mean retry delay. The actual delay is jittered by up to a third, so that rejected clients don't all retry at once. */
const retryAfterMs = 75;
/** The number of distinct retry delays for calls that time out in the queue. */
const lateSteps = 16;

interface LateRejection {
  readonly item: ItemStatus;
  readonly status: StatusObject;
}

export class CallFailures {
  readonly #dependencies: CallFailuresDependencies;
  readonly #queueMsMax: number;
  /** Cached rejections for calls that time out in the queue, indexed by retry delay. */
  readonly #late: ReadonlyMap<Attempt, LateRejection[]> = new Map<Attempt, LateRejection[]>([
    [readAttempt, []],
    [writeAttempt, []],
    [writeWithIdAttempt, []],
    [markedRetryAttempt, []],
  ]);

  constructor(dependencies: CallFailuresDependencies, { queueMsMax }: { readonly queueMsMax: number }) {
    this.#dependencies = dependencies;
    this.#queueMsMax = queueMsMax;
  }

  /**
   * Returns the status of a rejected call. `request` is set if the call has a single request message. `endsOthers` means that other
   * operations on the stream keep running, but their results won't be delivered.
   */
  reject(
    method: Method,
    failure: Failure,
    call: CallHeaders,
    request?: Buffer,
    endsOthers = false,
  ): StatusObject {
    const attempt = attemptOf(method, call, request);
    const item = itemStatusOf(failure, { ...attempt, endsOthers });
    this.#count(method, item);
    return grpcStatusOf(item, request === undefined || isRepeatable(attempt));
  }

  /** Returns the status of a call whose request can't be read. `method` is undefined for an unknown path. */
  rejectUnread(
    method: Method | undefined,
    { isRetry, followsOthers, code, details, isOverloaded }: UnreadRequest,
  ): StatusObject {
    const kind = method?.writes === false ? readAttempt : writeAttempt;
    const attempt = { ...kind, isRetry, endsOthers: followsOthers };
    const item =
      isOverloaded === true
        ? itemStatusOf(this.overloaded(details), attempt)
        : itemStatusOfUnread(code, details, attempt);
    if (method !== undefined) this.#count(method, item);
    return grpcStatusOf(item);
  }

  /** Returns the status of a call that is rejected because of its connection. `method` is undefined for an unknown path. */
  rejectCaller(method: Method | undefined, failure: Failure, isRetry: boolean): StatusObject {
    const attempt = method?.writes === false ? readAttempt : writeAttempt;
    const item = itemStatusOf(failure, { ...attempt, isRetry });
    if (method !== undefined) this.#count(method, item);
    return grpcStatusOf(item);
  }

  failed(method: Method, error: unknown, call: IncomingCall, request?: Buffer): StatusObject {
    const attempt = attemptOf(method, call, request);
    const item = itemStatusOfError(error, attempt, this.#dependencies.reportIncident);
    return grpcStatusOf(item, request === undefined || isRepeatable(attempt));
  }

  /**
   * Returns the status of a call that timed out in the queue. An overloaded node sends far more rejections than responses, so
   * rejections must be cheap. Those with the same retry delay therefore share one status object, which is encoded only once
   * (`UnaryCall.fail`).
   */
  rejectLate(method: Method, call: IncomingCall, request: Buffer): StatusObject {
    const attempt = attemptOf(method, call, request);
    const shared = this.#late.get(attempt);
    const step = Math.floor(this.#dependencies.env.random.fraction() * lateSteps);
    let late = shared?.[step];
    if (late === undefined) {
      const item = itemStatusOf(
        {
          kind: 'overloaded',
          retryAfterMs: retryAfterOf((step + 0.5) / lateSteps),
          problem: `the node is overloaded: the request was queued for more than ${grouped(this.#queueMsMax)} ms and was not executed`,
        },
        attempt,
      );
      late = { item, status: grpcStatusOf(item, isRepeatable(attempt)) };
      if (shared !== undefined) shared[step] = late;
    }
    this.#count(method, late.item);
    return late.status;
  }

  /** Notifies admission control that the node is at capacity, and returns an overload failure. */
  full(): Failure {
    const { admission } = this.#dependencies;
    admission.reportFull();
    return this.overloaded(
      `the node is overloaded, with ${grouped(admission.requests)} requests and ${grouped(admission.bytes)} bytes in flight; the request was rejected`,
    );
  }

  overloaded(problem: string): Failure {
    return {
      kind: 'overloaded',
      retryAfterMs: retryAfterOf(this.#dependencies.env.random.fraction()),
      problem,
    };
  }

  #count(method: Method, { code, detail }: ItemStatus): void {
    this.#dependencies.rejected(method.name, code, (detail as NonNullable<typeof detail>).reason);
  }
}

/** Returns a jittered retry delay in milliseconds. `chance` is a random number between 0 and 1. */
function retryAfterOf(chance: number): number {
  return Math.ceil(retryAfterMs * (2 / 3 + (chance * 2) / 3));
}

function attemptOf(method: Method, call: CallHeaders, request: Buffer | undefined): Attempt {
  if (!method.writes) return readAttempt;
  const options = optionsOf(method, request);
  const first = (options?.requestId?.length ?? 0) > 0 ? writeWithIdAttempt : writeAttempt;
  const attempt = followsUnknownAttempt(options) ? markedRetryAttempt : withItems(first, method, request);
  return call.isRetry() ? { ...attempt, isRetry: true } : attempt;
}

/** An error that ends a batch also describes its items, which can have their own options. */
function withItems(own: Attempt, { name, fullName }: Method, request: Buffer | undefined): Attempt {
  const shape = name === 'BatchWrite' ? shapeOf(fullName) : undefined;
  if (shape === undefined || request === undefined) return own;
  const { hasRetry, hasItemWithoutId } = decodedSize(shape, request, Number.POSITIVE_INFINITY);
  if (!hasRetry) return own;
  return own.hasRequestId || !hasItemWithoutId ? markedRetryAttempt : { ...own, followsUnknown: true };
}

/** Returns whether a gRPC library may retry the call. The server rejects automatic retries of writes without a request ID. */
function isRepeatable({ kind, hasRequestId }: Attempt): boolean {
  return kind === 'read' || hasRequestId;
}

/** Returns the options that apply to every write in the message, if they are known. */
function optionsOf(method: Method, request: Buffer | undefined): Partial<WriteOptions> | undefined {
  if (request === undefined) return undefined;
  // A large request may be the one that is rejected for its size, so decode only its options.
  const shape = request.length > smallRequestBytes ? shapeOf(method.fullName) : undefined;
  const bytes = shape === undefined ? request : decodedSize(shape, request, Number.POSITIVE_INFINITY).options;
  if (bytes === undefined || (shape !== undefined && bytes.length > smallRequestBytes)) return undefined;
  try {
    return (method.requestType.decode(bytes) as { readonly options?: Partial<WriteOptions> }).options;
  } catch {
    return undefined; // The message is malformed, which is reported separately.
  }
}

const readAttempt: Attempt = {
  kind: 'read',
  hasRequestId: false,
  isRetry: false,
  mapVersion: 0,
  encodeContext: undefined,
};
const writeAttempt: Attempt = { ...readAttempt, kind: 'write' };
const writeWithIdAttempt: Attempt = { ...writeAttempt, hasRequestId: true };
const markedRetryAttempt: Attempt = { ...writeWithIdAttempt, followsUnknown: true };

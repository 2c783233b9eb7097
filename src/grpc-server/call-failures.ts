/** Turns the error that ended a call into the gRPC status for its client, and counts refusals. */

import type { StatusObject } from '@grpc/grpc-js';
import { type Failure, grouped } from '../core/coordinator/failure.ts';
import type { Env } from '../env/env.ts';
import type { ErrorReason, ItemStatus, WriteOptions } from '../gen/kindred/v1/types.ts';
import type { Admission } from './admission.ts';
import type { IncomingCall, UnreadRequest } from './incoming-call.ts';
import type { Method } from './method.ts';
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
  /** Logs a defect and returns the id that the client is told. */
  readonly reportIncident: ReportIncident;
  /** Counts a call that was refused before its handler saw it. */
  readonly refused: (method: string, code: number, reason: ErrorReason) => void;
}

/**
 * How long a refused client should wait. The actual time varies from two thirds to four thirds of this, so that clients do not
 * all come back at once.
 */
const retryAfterMs = 75;
/** Calls that have waited too long get one of this many retry times. */
const lateSteps = 16;

interface LateRejection {
  readonly item: ItemStatus;
  readonly status: StatusObject;
}

export class CallFailures {
  readonly #dependencies: CallFailuresDependencies;
  readonly #queueMsMax: number;
  /** Refusals for calls that have waited too long, by retry time. */
  readonly #late: ReadonlyMap<Attempt, LateRejection[]> = new Map<Attempt, LateRejection[]>([
    [readAttempt, []],
    [writeAttempt, []],
    [writeWithIdAttempt, []],
  ]);

  constructor(dependencies: CallFailuresDependencies, { queueMsMax }: { readonly queueMsMax: number }) {
    this.#dependencies = dependencies;
    this.#queueMsMax = queueMsMax;
  }

  /**
   * The status of a call that is refused. `request` is the message of a call that sends only one. `endsOthers`: operations on the
   * same stream go on, but nobody will get their results.
   */
  refuse(
    method: Method,
    failure: Failure,
    call: IncomingCall,
    request?: Buffer,
    endsOthers = false,
  ): StatusObject {
    const attempt = attemptOf(method, call, request);
    const item = itemStatusOf(failure, { ...attempt, endsOthers });
    this.#count(method, item);
    return grpcStatusOf(item, request === undefined || isRepeatable(attempt));
  }

  /** The status of a call whose request is not read. `method`: `undefined` if the server has no method at this path. */
  rejectUnread(
    method: Method | undefined,
    { isRetry, followsOthers, code, details }: UnreadRequest,
  ): StatusObject {
    const attempt = method?.writes === false ? readAttempt : writeAttempt;
    const item = itemStatusOfUnread(code, details, { ...attempt, isRetry, endsOthers: followsOthers });
    if (method !== undefined) this.#count(method, item);
    return grpcStatusOf(item);
  }

  /**
   * The status of a call on a connection that may not call anything. `method`: `undefined` if the server has no method at this
   * path.
   */
  rejectCaller(method: Method | undefined, problem: string, isRetry: boolean): StatusObject {
    const attempt = method?.writes === false ? readAttempt : writeAttempt;
    const item = itemStatusOf({ kind: 'unauthenticated', problem }, { ...attempt, isRetry });
    if (method !== undefined) this.#count(method, item);
    return grpcStatusOf(item);
  }

  /** The status of a call whose handler has thrown this. */
  failed(method: Method, error: unknown, call: IncomingCall, request?: Buffer): StatusObject {
    const attempt = attemptOf(method, call, request);
    const item = itemStatusOfError(error, attempt, this.#dependencies.reportIncident);
    return grpcStatusOf(item, request === undefined || isRepeatable(attempt));
  }

  /**
   * The status of a call that has waited too long. An overloaded node sends many more of these than answers, and their cost
   * reduces the answers. So refusals with the same retry time share one object, which is encoded once (`UnaryCall.fail`).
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
          problem: `more requests come than this node does: this one has waited for more than ${grouped(this.#queueMsMax)} ms; nothing was done`,
        },
        attempt,
      );
      late = { item, status: grpcStatusOf(item, isRepeatable(attempt)) };
      if (shared !== undefined) shared[step] = late;
    }
    this.#count(method, late.item);
    return late.status;
  }

  /** The node has as much work as it takes. */
  full(): Failure {
    const { admission } = this.#dependencies;
    admission.reportFull();
    return this.overloaded(
      `the node works on ${grouped(admission.requests)} requests, holds ${grouped(admission.bytes)} bytes of requests and answers, and takes no more; nothing was done`,
    );
  }

  /** A refusal with a retry time. */
  overloaded(problem: string): Failure {
    return {
      kind: 'overloaded',
      retryAfterMs: retryAfterOf(this.#dependencies.env.random.fraction()),
      problem,
    };
  }

  #count(method: Method, { code, detail }: ItemStatus): void {
    this.#dependencies.refused(method.name, code, (detail as NonNullable<typeof detail>).reason);
  }
}

/** The retry time in milliseconds. `chance` from 0 to 1 spreads calls that were refused together. */
function retryAfterOf(chance: number): number {
  return Math.ceil(retryAfterMs * (2 / 3 + (chance * 2) / 3));
}

function attemptOf(method: Method, call: IncomingCall, request: Buffer | undefined): Attempt {
  if (!method.writes) return readAttempt;
  const attempt = hasRequestId(method, request) ? writeWithIdAttempt : writeAttempt;
  return call.isRetry() ? { ...attempt, isRetry: true } : attempt;
}

/** A write without a request id is not begun again if a gRPC library repeats it. */
function isRepeatable({ kind, hasRequestId }: Attempt): boolean {
  return kind === 'read' || hasRequestId;
}

/** Whether every write of the message has a request id. False if that is not known. */
function hasRequestId(method: Method, request: Buffer | undefined): boolean {
  if (request === undefined) return false;
  try {
    const { options } = method.requestType.decode(request) as { readonly options?: Partial<WriteOptions> };
    return (options?.requestId?.length ?? 0) > 0;
  } catch {
    return false; // no message at all, which the client is told
  }
}

const readAttempt: Attempt = {
  kind: 'read',
  hasRequestId: false,
  isRetry: false,
  layoutVersion: 0,
  encodeContext: undefined,
};
const writeAttempt: Attempt = {
  kind: 'write',
  hasRequestId: false,
  isRetry: false,
  layoutVersion: 0,
  encodeContext: undefined,
};
const writeWithIdAttempt: Attempt = { ...writeAttempt, hasRequestId: true };

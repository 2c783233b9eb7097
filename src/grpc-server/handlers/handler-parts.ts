import type { Clock } from '../../env/env.ts';
import type { Tracer } from '../../observe/tracing/span.ts';
import type { Admission } from '../admission.ts';
import { CallFailures, type CallFailuresDependencies } from '../call-failures.ts';
import { CallQueue, type CallQueueOptions } from '../call-queue.ts';
import { CallRules, type CallRulesOptions } from '../call-rules.ts';
import type { CallerAccess } from '../caller-access.ts';
import { RequestMemory } from '../request-memory.ts';
import { UnreadResponses } from './unread-responses.ts';

export interface HandlerParts {
  readonly clock: Clock;
  readonly queue: CallQueue;
  readonly rules: CallRules;
  readonly admission: Admission;
  readonly memory: RequestMemory;
  readonly failures: CallFailures;
  readonly untaken: UnreadResponses;
  readonly access: CallerAccess | undefined;
  readonly tracer: Tracer | undefined;
}

export interface HandlerDependencies extends CallFailuresDependencies {
  /** Shared with the pipelines, which count their own operations. */
  readonly admission: Admission;
  /** Resolves the rights of callers. If unset, every call is allowed. */
  readonly access?: CallerAccess | undefined;
  /** If unset, tracing is off. */
  readonly tracer?: Tracer | undefined;
}

export function handlerParts(
  dependencies: HandlerDependencies,
  options: CallQueueOptions & CallRulesOptions,
): HandlerParts {
  const { env, admission, access, tracer } = dependencies;
  return {
    clock: env.clock,
    queue: new CallQueue(dependencies, options),
    rules: new CallRules(env, options),
    admission,
    memory: new RequestMemory(env, admission.unadmittedBytesMax, admission),
    failures: new CallFailures(dependencies, options),
    untaken: new UnreadResponses(dependencies, options),
    access,
    tracer,
  };
}

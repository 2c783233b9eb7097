/**
 * Finds long-running operations wherever they run. An ID has the form `NAME@SUBJECT`, where the subject is the node or the machine that
 * runs the operation. All shards give their part of a machine's repair the same name, so no shard has to remember the others' parts.
 */

import { status } from '@grpc/grpc-js';
import type { NodeContext } from '../context/node-context.ts';
import type { NodeId } from '../core/identity.ts';
import type { Action, Target, Verb } from '../core/permission.ts';
import { within } from '../env/async.ts';
import { AskOperations, type OperationReport, OperationReports } from '../gen/kindred/peer/v1/peer.ts';
import { LongRunning, LongRunning_State, StartRepairRequest } from '../gen/kindred/v1/operation.ts';
import { ErrorDetail, ErrorReason, type ItemStatus } from '../gen/kindred/v1/types.ts';
import { timestampOf } from '../grpc-server/protobuf-time.ts';
import type { OperationState, Operations, OperationView, UnreachableMembers } from '../repair/operations.ts';
import { compareTimes, machineOperation } from './machine-results.ts';
import { type AskMember, decoded, type MemberRequests, type Subject } from './member-requests.ts';

export interface DirectoryDependencies extends Pick<NodeContext, 'self' | 'env'> {
  readonly operations: Operations;
  readonly members: MemberRequests;
}

export interface FoundOperation {
  readonly operation: LongRunning;
  /** See `OperationScope`. */
  readonly visibleTo: Action | undefined;
  readonly startedBy: string | undefined;
}

type Parts = [LongRunning, ...LongRunning[]];

const method = { name: 'AskOperations', requestType: AskOperations, responseType: OperationReports };
/** The time allowed for canceling the parts of a repair that didn't start on every shard. */
const undoMs = 1_000;
/** No operation has a longer name, so such a name isn't sent to other members. */
const nameLengthMax = 64;

export class OperationDirectory {
  readonly #deps: DirectoryDependencies;
  readonly #ask: AskMember<AskOperations, OperationReports>;

  /** `startRepair` starts a repair on this node, or throws OperationError. */
  constructor(
    dependencies: DirectoryDependencies,
    startRepair: (request: StartRepairRequest, name: string, startedBy: string | undefined) => void,
  ) {
    const { self, operations, members } = dependencies;
    this.#deps = dependencies;
    this.#ask = members.define(
      method,
      async ({ name, cancel, runningOnly, startRepair: repair, startedBy }) => {
        if (name !== undefined && repair !== undefined)
          startRepair(decoded(StartRepairRequest, repair), name, startedBy);
        if (name !== undefined && cancel) operations.cancel(name);
        const views = name === undefined ? operations.list() : [operations.get(name) ?? []].flat();
        const wanted = views.filter(({ state }) => !runningOnly || state === 'running');
        return { reports: wanted.map((view) => reportOf(view, self)) };
      },
    );
  }

  /** The name is random, so that the ID of an operation that was lost in a restart never refers to a later one. */
  newName(kind: string): string {
    return `${kind}-${(this.#deps.env.random.id53() % 36 ** 8).toString(36).padStart(8, '0')}`;
  }

  /** Starts a repair on all of the subject's members, or on none. Rejects with OperationError or StatusError. */
  async startRepair(
    subject: Subject,
    request: StartRepairRequest,
    startedBy: string,
    deadlineMs: number,
  ): Promise<LongRunning> {
    const name = this.newName('repair');
    const start = AskOperations.create({
      name,
      startedBy,
      startRepair: StartRepairRequest.encode(request).finish(),
    });
    const starts = subject.members.map((node) => this.#ask(node, start, deadlineMs));
    if ((await Promise.allSettled(starts)).some((result) => result.status === 'rejected')) {
      const cancel = AskOperations.create({ name, cancel: true });
      const untilMs = this.#deps.env.clock.monotonicMs() + undoMs;
      // The caller gets the reason why the start failed. A part that can't be canceled is harmless, and is listed.
      await Promise.allSettled(subject.members.map((node) => this.#ask(node, cancel, untilMs)));
    }
    const reports = (await Promise.all(starts)).flatMap((one) => one.reports);
    return combined(name, subject, reports.map(operationOf) as Parts);
  }

  /** Returns undefined if there is no such operation. Rejects with StatusError if its node doesn't respond. */
  async find(id: string, action: 'get' | 'cancel', deadlineMs: number): Promise<FoundOperation | undefined> {
    const { name, subject } = this.#parse(id);
    if (subject === undefined) return undefined;
    const reports = await this.#reports(subject, { name, cancel: action === 'cancel' }, deadlineMs);
    const [first] = reports;
    return (
      first && {
        operation: combined(name, subject, reports.map(operationOf) as Parts),
        visibleTo: audienceOf(first),
        startedBy: first.startedBy,
      }
    );
  }

  /** Waits up to `waitMs` for the end of an operation, but only if it runs on this node. */
  async waitForEnd(id: string, waitMs: number): Promise<void> {
    const { env, operations } = this.#deps;
    await within(env.timers, waitMs, operations.ended(this.#parse(id).name));
  }

  /** Returns the node or the machine that should know the operation. */
  keeperOf(id: string): string {
    return this.#parse(id).subject?.id ?? this.#deps.self;
  }

  /** Returns the operations, newest first, and only those of the identity `startedBy` if it is set. Rejects with StatusError. */
  async list(
    subject: Subject,
    runningOnly: boolean,
    deadlineMs: number,
    startedBy?: string,
  ): Promise<LongRunning[]> {
    // A machine's running repair includes the parts that have ended.
    const asked = { runningOnly: runningOnly && subject.members.length === 1 };
    const all = (await this.#reports(subject, asked, deadlineMs))
      .filter((report) => startedBy === undefined || report.startedBy === startedBy)
      .map(operationOf);
    return [...Map.groupBy(all, ({ id }) => nameIn(id))]
      .flatMap(([name, parts]) => {
        const isWhole =
          parts.length === subject.members.length || (parts.length > 1 && parts.some(isRunning));
        return isWhole ? combined(name, subject, parts as Parts) : parts;
      })
      .filter((operation) => !runningOnly || isRunning(operation))
      .sort((a, b) => compareTimes(b.startedAt, a.startedAt));
  }

  /** Returns an identity's running operations on each member that responds in time. */
  async runningOnResponsive(
    { members }: Subject,
    startedBy: string,
    deadlineMs: number,
  ): Promise<LongRunning[]> {
    const asked = AskOperations.create({ runningOnly: true });
    const results = await Promise.allSettled(members.map((node) => this.#ask(node, asked, deadlineMs)));
    return results
      .flatMap((one) => (one.status === 'fulfilled' ? one.value.reports : []))
      .filter((report) => report.startedBy === startedBy)
      .map(operationOf);
  }

  #parse(id: string): { readonly name: string; readonly subject: Subject | undefined } {
    const name = nameIn(id);
    const subject =
      name.length > nameLengthMax ? undefined : this.#deps.members.find(id.slice(name.length + 1));
    return { name, subject };
  }

  /** Skips the shards that don't respond, unless none does. */
  async #reports(
    subject: Subject,
    asked: Partial<AskOperations>,
    deadlineMs: number,
  ): Promise<OperationReport[]> {
    const { responses } = await this.#deps.members.askAll(subject, deadlineMs, (node, untilMs) =>
      this.#ask(node, AskOperations.create(asked), untilMs),
    );
    return responses.flatMap(({ reports }) => reports);
  }
}

export function isRunning({ state }: LongRunning): boolean {
  return state === LongRunning_State.STATE_RUNNING;
}

function nameIn(id: string): string {
  return id.split('@', 1)[0] as string;
}

function combined(name: string, { id, members }: Subject, parts: Parts): LongRunning {
  if (members[0] === id) return parts[0];
  const missing = members.filter((node) => !parts.some(({ nodeId }) => nodeId === node));
  return machineOperation({ id: `${name}@${id}`, machine: id }, parts, missing);
}

function reportOf(view: OperationView, self: NodeId): OperationReport {
  const { verb, target } = view.scope.visibleTo ?? {};
  return {
    operation: LongRunning.encode(operationMessage(view, self)).finish(),
    startedBy: view.scope.startedBy,
    verb,
    bucket: target?.kind === 'cluster' ? undefined : target?.bucket,
    prefix: target?.kind === 'key' ? target.key : undefined,
  };
}

function operationOf({ operation }: OperationReport): LongRunning {
  return LongRunning.decode(operation);
}

function audienceOf({ verb, bucket, prefix: key }: OperationReport): Action | undefined {
  if (verb === undefined) return undefined;
  let target: Target = { kind: 'cluster' };
  if (bucket !== undefined)
    target = key === undefined ? { kind: 'bucket', bucket } : { kind: 'key', bucket, key };
  return { verb: verb as Verb, target };
}

const states: Readonly<Record<OperationState, LongRunning_State>> = {
  running: LongRunning_State.STATE_RUNNING,
  done: LongRunning_State.STATE_DONE,
  failed: LongRunning_State.STATE_FAILED,
  cancelled: LongRunning_State.STATE_CANCELLED,
};

export function operationMessage(view: OperationView, self: NodeId): LongRunning {
  return {
    id: `${view.id}@${self}`,
    kind: view.kind,
    state: states[view.state],
    progress: view.progress,
    startedAt: timestampOf(view.startedAtMicros),
    finishedAt: view.finishedAtMicros === undefined ? undefined : timestampOf(view.finishedAtMicros),
    counters: { ...view.counters },
    error: view.error === undefined ? undefined : errorStatus(view.error, view.unreachable),
    nodeId: self,
    detail: view.detail,
    dryRun: view.scope.dryRun,
    bucket: view.scope.bucket ?? '',
  };
}

function errorStatus(message: string, unreachable: UnreachableMembers | undefined): ItemStatus {
  const failed = ErrorReason.ERROR_REASON_REPLICA_FAILURE;
  const isBlocked = unreachable?.canSkip === false;
  const reason = isBlocked ? ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS : failed;
  return {
    code: isBlocked ? status.UNAVAILABLE : status.ABORTED,
    message,
    detail: ErrorDetail.create({
      reason: unreachable === undefined ? ErrorReason.ERROR_REASON_UNSPECIFIED : reason,
      safeToRetry: true,
      failures: unreachable?.ids.map((nodeId) => ({ nodeId, reason: failed })) ?? [],
    }),
  };
}

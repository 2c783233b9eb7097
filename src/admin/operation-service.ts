/** OperationService: starts, monitors and cancels long-running repairs, range deletions and barriers. */

import { status } from '@grpc/grpc-js';
import type { NodeContext } from '../context/node-context.ts';
import { invalid, OperationError } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import { onBucketOrAll, onCluster, type Permission, rangeTarget } from '../core/permission.ts';
import { sleep } from '../env/async.ts';
import {
  type LongRunning,
  LongRunning_State,
  OperationServiceDefinition,
  type StartBarrierRequest,
  type StartDeleteRequest,
  type StartRepairRequest,
} from '../gen/kindred/v1/operation.ts';
import { ErrorDetail, ErrorReason, type ItemStatus } from '../gen/kindred/v1/types.ts';
import { timestampOf } from '../grpc-server/protobuf-time.ts';
import { type Service, type StreamingCall, service } from '../grpc-server/service.ts';
import { namedBucket } from '../key-value/named-key.ts';
import type {
  OperationScope,
  OperationState,
  Operations,
  OperationView,
  Started,
  UnreachableMembers,
} from '../repair/operations.ts';
import { Barrier, type BarrierDependencies, barrierProblem } from '../repair/regions/barrier.ts';
import { type RepairDependencies, runRepair } from '../repair/repair-operation.ts';
import { type DeleteRangeDependencies, deleteRange, deleteRangeOf } from '../scan/api/delete-range.ts';

export interface OperationServiceDependencies extends Pick<NodeContext, 'self' | 'env' | 'layout'> {
  readonly operations: Operations;
  readonly repair: RepairDependencies;
  readonly barrier: BarrierDependencies;
  readonly deletions: DeleteRangeDependencies;
}

/** A range deletion requires the same permission as deleting the keys under its prefix one by one. */
const deletePermission: Permission<StartDeleteRequest> = {
  verb: 'delete',
  on: ({ range }) => rangeTarget(range),
};

/** The interval at which a watch polls for progress. */
const watchMs = 200;

/**
 * The maximum number of concurrent barriers. Callers can't share a running barrier, because it covers only
 * the writes that were acknowledged before it started.
 */
const barriersMax = 8;
const barrierMsDefault = 600_000;
const barrierMsMax = 86_400_000;

const states: Readonly<Record<OperationState, LongRunning_State>> = {
  running: LongRunning_State.STATE_RUNNING,
  done: LongRunning_State.STATE_DONE,
  failed: LongRunning_State.STATE_FAILED,
  cancelled: LongRunning_State.STATE_CANCELLED,
};

export function operationService(dependencies: OperationServiceDependencies): Service {
  const { self, operations } = dependencies;
  const found = (id: string): OperationView => {
    const view = operations.get(id);
    if (view === undefined) throw new OperationError({ kind: 'operation-unknown', node: self });
    return view;
  };
  const followPermission: Permission<{ readonly id: string }> = {
    verb: 'inspect',
    on: () => ({ kind: 'cluster' }),
    or: ({ id }) => operations.get(id)?.scope.visibleTo,
  };
  return service(
    OperationServiceDefinition,
    {
      async startRepair(request) {
        return { operation: operationMessage(startRepair(dependencies, request), self) };
      },
      async startDelete(request) {
        return { operation: operationMessage(startDelete(dependencies, request), self) };
      },
      async startBarrier(request) {
        return { operation: operationMessage(startBarrier(dependencies, request), self) };
      },
      async getOperation({ id }) {
        return { operation: operationMessage(found(id), self) };
      },
      async listOperations({ runningOnly }) {
        const all = operations.list().filter((view) => !runningOnly || view.state === 'running');
        return { operations: all.map((view) => operationMessage(view, self)) };
      },
      async cancelOperation({ id }) {
        operations.cancel(id);
        return { operation: operationMessage(found(id), self) };
      },
      async watchOperation({ id }, call) {
        await watch(dependencies, found(id), call);
      },
    },
    {
      startRepair: onBucketOrAll('operate'),
      startDelete: deletePermission,
      startBarrier: onCluster('operate'),
      getOperation: followPermission,
      listOperations: onCluster('inspect'),
      cancelOperation: onCluster('operate'),
      watchOperation: followPermission,
    },
    { watches: ['WatchOperation'] },
  );
}

function startRepair(
  { env, operations, repair, layout }: OperationServiceDependencies,
  { bucket: name, dryRun, bytesPerSecondMax }: StartRepairRequest,
): OperationView {
  const bucket = name === '' ? undefined : namedBucket(name, layout.buckets, 'bucket');
  if (operations.isStopped) throw new OperationError({ kind: 'draining' });
  const request = {
    bucket: bucket?.name,
    ownerClass: bucket && layout.ownerClassOf(bucket.name),
    dryRun,
    bytesPerSecondMax: bytesPerSecondMax === 0 ? undefined : bytesPerSecondMax,
  };
  const started = operations.start('repair', (run) => runRepair({ ...repair, env }, request, run), {
    dryRun,
    bucket: bucket?.name,
  });
  return begun(started, repairText);
}

function startDelete(
  { operations, deletions }: OperationServiceDependencies,
  request: StartDeleteRequest,
): OperationView {
  const range = deleteRangeOf(request, deletions);
  if (operations.isStopped) throw new OperationError({ kind: 'draining' });
  const visibleTo = { verb: 'delete', target: rangeTarget(request.range) } as const;
  const scope = { dryRun: range.dryRun, bucket: range.bucket.name, visibleTo };
  const started = operations.start('delete', (run) => deleteRange(deletions, range, run), scope);
  return begun(started, ({ bucket }) => `a range deletion in bucket "${bucket}"`);
}

function startBarrier(
  { operations, barrier }: OperationServiceDependencies,
  { region, withoutNodeIds, timeout }: StartBarrierRequest,
): OperationView {
  const timeoutMs = timeout === undefined ? barrierMsDefault : timeout.seconds * 1_000 + timeout.nanos / 1e6;
  if (!(timeoutMs > 0 && timeoutMs <= barrierMsMax))
    throw invalid('timeout', 'must be greater than zero and at most 24 hours');
  const request = { region, without: [...new Set(withoutNodeIds)], timeoutMs };
  const wrong = barrierProblem(barrier.layout, request);
  if (wrong !== undefined) throw invalid(wrong.field, wrong.problem);
  if (operations.isStopped) throw new OperationError({ kind: 'draining' });
  const scope = {
    dryRun: false,
    bucket: undefined,
    visibleTo: { verb: 'operate', target: { kind: 'cluster' } },
  } as const;
  const started = operations.start(
    'barrier',
    (run) => new Barrier(barrier, request, run).run(),
    scope,
    barriersMax,
  );
  return begun(started, () => `the maximum of ${barriersMax} barriers`);
}

/**
 * Returns the operation that was started. Throws OperationError if too many operations of the same kind are
 * running.
 */
function begun(started: Started, textOf: (scope: OperationScope) => string): OperationView {
  if (started.kind === 'started') return started.operation;
  const { id, scope } = started.running;
  throw new OperationError({
    kind: 'operation-running',
    problem: `${textOf(scope)} is already running: ${id}`,
  });
}

/** Returns text such as `a dry run of the repair of bucket "carts"`. */
function repairText({ dryRun, bucket }: OperationScope): string {
  const what = bucket === undefined ? 'of all buckets' : `of bucket "${bucket}"`;
  return `a ${dryRun ? 'dry run of the repair' : 'repair'} ${what}`;
}

/** Sends the operation's state immediately, whenever it makes progress, and when it ends. */
async function watch(
  { env, self, operations }: OperationServiceDependencies,
  first: OperationView,
  call: StreamingCall<{ operation: LongRunning }>,
): Promise<void> {
  let seen: OperationView | undefined = first;
  await call.send({ operation: operationMessage(first, self) });
  const { id } = first;
  while (seen?.state === 'running' && !call.cancelled) {
    // Shutdown ends watches instead of waiting for them. Clients can watch again later.
    if (operations.isStopped) throw new OperationError({ kind: 'draining' });
    await sleep(env.timers, watchMs);
    const now: OperationView | undefined = operations.get(id);
    // An `OperationView` is immutable, so a different object means that the operation has made progress.
    if (now !== undefined && now !== seen) await call.send({ operation: operationMessage(now, self) });
    seen = now;
  }
}

function operationMessage(view: OperationView, self: NodeId): LongRunning {
  return {
    id: view.id,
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

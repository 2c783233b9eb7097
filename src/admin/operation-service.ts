/** OperationService: starts, monitors and cancels long-running repairs, range deletions and barriers. */

import { isDeepStrictEqual } from 'node:util';
import type { NodeContext } from '../context/node-context.ts';
import { shardsNamed } from '../core/cluster-map/shards.ts';
import { invalid, OperationError } from '../core/failure.ts';
import { nodeId } from '../core/identity.ts';
import { onBucketOrAll, onCluster, type Permission, rangeTarget } from '../core/permission.ts';
import { sleep } from '../env/async.ts';
import {
  type LongRunning,
  OperationServiceDefinition,
  type StartBarrierRequest,
  type StartDeleteRequest,
  type StartRepairRequest,
} from '../gen/kindred/v1/operation.ts';
import { rejectionOf } from '../grpc-server/caller-access.ts';
import { type Call, type Service, type StreamingCall, service } from '../grpc-server/service.ts';
import { namedBucket } from '../key-value/named-key.ts';
import type { Started } from '../repair/operations.ts';
import { Barrier, type BarrierDependencies, barrierProblem } from '../repair/regions/barrier.ts';
import { type RepairDependencies, runRepair } from '../repair/repair-operation.ts';
import { type DeleteRangeDependencies, deleteRange, deleteRangeOf } from '../scan/api/delete-range.ts';
import {
  type DirectoryDependencies,
  type FoundOperation,
  isRunning,
  OperationDirectory,
  operationMessage,
} from './operation-directory.ts';

export interface OperationServiceDependencies extends DirectoryDependencies, Pick<NodeContext, 'layout'> {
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
/** The time that a watch waits for each response of the operation's node. */
const watchCallMs = 5_000;
/** The longest time that a range deletion waits for the other shards to say whether they are running one. */
const idleCheckMs = 1_000;

/**
 * The maximum number of concurrent barriers. Callers can't share a running barrier, because it covers only
 * the writes that were acknowledged before it started.
 */
const barriersMax = 8;
const barrierMsDefault = 600_000;
const barrierMsMax = 86_400_000;

export function operationService(dependencies: OperationServiceDependencies): Service {
  const { env, members, layout } = dependencies;
  const directory = new OperationDirectory(dependencies, (request, name) =>
    startRepair(dependencies, request, name),
  );
  /** A node enforces its own limit. A machine must do so too, whichever shard gets the call. */
  const checkIdle = async (kind: keyof typeof textOf, call: Call): Promise<void> => {
    const subject = members.subjectOf(call);
    if (subject.members.length === 1) return;
    const nowMs = env.clock.monotonicMs();
    // A repair runs on every shard. A deletion runs on one, and must not fail because another has crashed or hangs.
    const operations = await (kind === 'repair'
      ? directory.list(subject, true, call.deadlineMs)
      : directory.runningOnResponsive(subject, nowMs + Math.min(idleCheckMs, (call.deadlineMs - nowMs) / 2)));
    const running = operations.find((one) => one.kind === kind);
    if (running !== undefined) throw alreadyRunning(textOf[kind], running);
  };
  return service(
    OperationServiceDefinition,
    {
      async startRepair(request, call) {
        if (request.bucket !== '') namedBucket(request.bucket, layout.buckets, 'bucket');
        await checkIdle('repair', call);
        return { operation: await directory.startRepair(members.subjectOf(call), request, call.deadlineMs) };
      },
      async startDelete(request, call) {
        await checkIdle('delete', call);
        return { operation: startDelete(dependencies, request, directory.newName('delete')) };
      },
      async startBarrier(request) {
        return { operation: startBarrier(dependencies, request, directory.newName('barrier')) };
      },
      async getOperation({ id }, call) {
        return { operation: followed(directory, id, await directory.find(id, 'get', call.deadlineMs), call) };
      },
      async listOperations({ runningOnly }, call) {
        return { operations: await directory.list(members.subjectOf(call), runningOnly, call.deadlineMs) };
      },
      async cancelOperation({ id }, call) {
        const found = await directory.find(id, 'cancel', call.deadlineMs);
        if (found === undefined) throw unknownOperation(directory, id);
        return { operation: found.operation };
      },
      async watchOperation({ id }, call) {
        await watch(dependencies, directory, id, call);
      },
    },
    {
      startRepair: onBucketOrAll('operate'),
      startDelete: deletePermission,
      startBarrier: onCluster('operate'),
      // Only the operation's node knows who may follow it, so `followed` checks the permission.
      getOperation: 'each-operation',
      listOperations: onCluster('inspect'),
      cancelOperation: onCluster('operate'),
      watchOperation: 'each-operation',
    },
    { watches: ['WatchOperation'] },
  );
}

/** Throws OperationError if the caller may not follow the operation, or else if it doesn't exist. */
function followed(
  directory: OperationDirectory,
  id: string,
  found: FoundOperation | undefined,
  { rights }: Call,
  reported?: Set<string>,
): LongRunning {
  const permission: Permission<string> = {
    verb: 'inspect',
    on: () => ({ kind: 'cluster' }),
    or: () => found?.visibleTo,
  };
  const rejection = rejectionOf(permission, id, rights, reported);
  if (rejection !== undefined) throw new OperationError(rejection);
  if (found === undefined) throw unknownOperation(directory, id);
  return found.operation;
}

function unknownOperation(directory: OperationDirectory, id: string): OperationError {
  return new OperationError({ kind: 'operation-unknown', node: nodeId(directory.keeperOf(id)) });
}

function startRepair(
  { self, env, operations, repair, layout }: OperationServiceDependencies,
  { bucket: name, dryRun, bytesPerSecondMax }: StartRepairRequest,
  id: string,
): void {
  const bucket = name === '' ? undefined : namedBucket(name, layout.buckets, 'bucket');
  if (operations.isStopped) throw new OperationError({ kind: 'draining' });
  const request = {
    bucket: bucket?.name,
    ownerClass: bucket && layout.ownerClassOf(bucket.name),
    dryRun,
    bytesPerSecondMax: bytesPerSecondMax === 0 ? undefined : bytesPerSecondMax,
  };
  const scope = { id, dryRun, bucket: bucket?.name };
  const started = operations.start('repair', (run) => runRepair({ ...repair, env }, request, run), scope);
  begun(started, self, textOf.repair);
}

function startDelete(
  { self, operations, deletions }: OperationServiceDependencies,
  request: StartDeleteRequest,
  id: string,
): LongRunning {
  const range = deleteRangeOf(request, deletions);
  if (operations.isStopped) throw new OperationError({ kind: 'draining' });
  const visibleTo = { verb: 'delete', target: rangeTarget(request.range) } as const;
  const scope = { id, dryRun: range.dryRun, bucket: range.bucket.name, visibleTo };
  const started = operations.start('delete', (run) => deleteRange(deletions, range, run), scope);
  return begun(started, self, textOf.delete);
}

function startBarrier(
  { self, operations, barrier }: OperationServiceDependencies,
  { region, withoutNodeIds, timeout }: StartBarrierRequest,
  id: string,
): LongRunning {
  const timeoutMs = timeout === undefined ? barrierMsDefault : timeout.seconds * 1_000 + timeout.nanos / 1e6;
  if (!(timeoutMs > 0 && timeoutMs <= barrierMsMax))
    throw invalid('timeout', 'must be greater than zero and at most 24 hours');
  const without = shardsNamed(barrier.layout.members, [...new Set(withoutNodeIds)].map(nodeId));
  const request = { region, without: [...new Set(without)], timeoutMs };
  const wrong = barrierProblem(barrier.layout, request);
  if (wrong !== undefined) throw invalid(wrong.field, wrong.problem);
  if (operations.isStopped) throw new OperationError({ kind: 'draining' });
  const scope = {
    id,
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
  return begun(started, self, () => `the maximum of ${barriersMax} barriers`);
}

type Describe = (operation: LongRunning) => string;

/** Returns text such as `a dry run of the repair of bucket "carts"`. */
const textOf: Readonly<Record<'repair' | 'delete', Describe>> = {
  repair: ({ dryRun, bucket }) =>
    `a ${dryRun ? 'dry run of the repair' : 'repair'} of ${bucket === '' ? 'all buckets' : `bucket "${bucket}"`}`,
  delete: ({ bucket }) => `a range deletion in bucket "${bucket}"`,
};

/** Returns the operation that was started. Throws OperationError if too many operations of the same kind are running. */
function begun(started: Started, self: NodeContext['self'], describe: Describe): LongRunning {
  if (started.kind === 'started') return operationMessage(started.operation, self);
  throw alreadyRunning(describe, operationMessage(started.running, self));
}

function alreadyRunning(describe: Describe, running: LongRunning): OperationError {
  return new OperationError({
    kind: 'operation-running',
    problem: `${describe(running)} is already running: ${running.id}`,
  });
}

/** Sends the operation's state immediately, whenever it makes progress, and when it ends. */
async function watch(
  { env, operations }: OperationServiceDependencies,
  directory: OperationDirectory,
  id: string,
  call: StreamingCall<{ operation: LongRunning }>,
): Promise<void> {
  const reported = new Set<string>();
  for (let sent: LongRunning | undefined; !call.cancelled; await sleep(env.timers, watchMs)) {
    const found = await directory.find(id, 'get', env.clock.monotonicMs() + watchCallMs);
    const operation = followed(directory, id, found, call, reported);
    if (!isDeepStrictEqual(operation, sent)) await call.send({ operation });
    sent = operation;
    if (!isRunning(operation)) return;
    // Shutdown ends watches instead of waiting for them. Clients can watch again later.
    if (operations.isStopped) throw new OperationError({ kind: 'draining' });
  }
}

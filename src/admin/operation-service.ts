/** OperationService: starts, monitors and cancels long-running repairs, range deletions and barriers. */

import { isDeepStrictEqual } from 'node:util';
import type { NodeContext } from '../context/node-context.ts';
import { shardsNamed } from '../core/cluster-map/shards.ts';
import { invalid, OperationError } from '../core/failure.ts';
import { nodeId } from '../core/identity.ts';
import {
  type Action,
  onBucketOrAll,
  onCluster,
  type Permission,
  rangeTarget,
  type Target,
  type Verb,
} from '../core/permission.ts';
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
import { stopRevokedOperations } from './revoked-operations.ts';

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

const anything: Target = { kind: 'anything', bucket: undefined };
/** Admits the callers that can start some operation. */
const starterPermission: Permission<unknown> = {
  verb: 'operate',
  on: () => anything,
  or: () => ({ verb: 'delete', target: anything }),
};

/** The maximum number of concurrent range deletions on a node. */
const deletionsMax = 32;
/** An identity may run this many of them, each in a different bucket. */
const ownDeletionsMax = 4;

/** A poll waits this long for the end of a range deletion, so that its caller needn't poll again to learn of a quick one. */
const endWaitMs = 300;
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
  const { self, env, members, layout, operations, deletions } = dependencies;
  stopRevokedOperations(layout, operations);
  operations.onEnded = ({ id, scope, state, counters, error }) =>
    deletions.node.audit?.record({
      event: 'operation',
      operation: `${id}@${self}`,
      identity: scope.startedBy ?? '',
      outcome: state,
      counters,
      error,
    });
  const directory = new OperationDirectory(dependencies, (request, name, startedBy) =>
    startRepair(dependencies, request, name, startedBy),
  );
  /** A node enforces its own limit. A machine must do so too, whichever shard gets the call. */
  const checkIdle = async (kind: keyof typeof textOf, call: Call, bucket?: string): Promise<void> => {
    const subject = members.subjectOf(call);
    if (subject.members.length === 1) return;
    const nowMs = env.clock.monotonicMs();
    // A repair runs on every shard. A deletion runs on one, and must not fail because another has crashed or hangs.
    const listed = await (kind === 'repair'
      ? directory.list(subject, true, call.deadlineMs)
      : directory.runningOnResponsive(
          subject,
          identityOf(call),
          nowMs + Math.min(idleCheckMs, (call.deadlineMs - nowMs) / 2),
        ));
    const running = listed.find(
      (one) => one.kind === kind && (bucket === undefined || one.bucket === bucket),
    );
    if (running !== undefined) throw alreadyRunning(textOf[kind], running);
  };
  return service(
    OperationServiceDefinition,
    {
      async startRepair(request, call) {
        if (request.bucket !== '') namedBucket(request.bucket, layout.buckets, 'bucket');
        await checkIdle('repair', call);
        requireStill(repairTarget(request.bucket), 'operate', call);
        return {
          operation: await directory.startRepair(
            members.subjectOf(call),
            request,
            identityOf(call),
            call.deadlineMs,
          ),
        };
      },
      async startDelete(request, call) {
        await checkIdle('delete', call, request.range?.bucket || 'default');
        requireStill(rangeTarget(request.range), 'delete', call);
        return { operation: startDelete(dependencies, request, directory.newName('delete'), call) };
      },
      async startBarrier(request, call) {
        return { operation: startBarrier(dependencies, request, directory.newName('barrier'), call) };
      },
      async getOperation({ id }, call) {
        const current = async (): Promise<LongRunning> =>
          followed(directory, id, await directory.find(id, 'get', call.deadlineMs), call);
        const operation = await current();
        const waitMs = Math.min(endWaitMs, (call.deadlineMs - env.clock.monotonicMs()) / 2);
        if (operation.kind !== 'delete' || !isRunning(operation)) return { operation };
        await directory.waitForEnd(id, waitMs);
        return { operation: await current() };
      },
      async listOperations({ runningOnly, ownOnly }, call) {
        requirePermission(ownOnly === true ? starterPermission : onCluster('inspect'), call);
        const startedBy = ownOnly === true ? identityOf(call) : undefined;
        return {
          operations: await directory.list(members.subjectOf(call), runningOnly, call.deadlineMs, startedBy),
        };
      },
      async cancelOperation({ id }, call) {
        if (call.rights?.holds('operate', { kind: 'cluster' }) === false) {
          const { startedBy, visibleTo } = (await directory.find(id, 'get', call.deadlineMs)) ?? {};
          requirePermission(
            onClusterOr('operate', startedBy === identityOf(call) ? visibleTo : undefined),
            call,
          );
        }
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
      listOperations: 'each-operation',
      cancelOperation: starterPermission,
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
  call: Call,
  reported?: Set<string>,
): LongRunning {
  requirePermission(onClusterOr('inspect', found?.visibleTo), call, reported);
  if (found === undefined) throw unknownOperation(directory, id);
  return found.operation;
}

function onClusterOr(verb: Verb, other: Action | undefined): Permission<unknown> {
  return { verb, on: () => ({ kind: 'cluster' }), or: () => other };
}

function requirePermission(permission: Permission<unknown>, { rights }: Call, reported?: Set<string>): void {
  const rejection = rejectionOf(permission, undefined, rights, reported);
  if (rejection !== undefined) throw new OperationError(rejection);
}

/** Repeats the check of a call that has waited, because the policy may have changed before there was an operation to stop. */
function requireStill(target: Target, verb: Verb, call: Call): void {
  if (call.rights?.allows(verb, target) === false) requirePermission({ verb, on: () => target }, call);
}

function repairTarget(bucket: string): Target {
  return bucket === '' ? { kind: 'cluster' } : { kind: 'bucket', bucket };
}

function identityOf({ rights }: Call): string {
  return rights?.describe().identity ?? '';
}

function unknownOperation(directory: OperationDirectory, id: string): OperationError {
  return new OperationError({ kind: 'operation-unknown', node: nodeId(directory.keeperOf(id)) });
}

function startRepair(
  { self, env, operations, repair, layout }: OperationServiceDependencies,
  { bucket: name, dryRun, bytesPerSecondMax }: StartRepairRequest,
  id: string,
  startedBy: string | undefined,
): void {
  const bucket = name === '' ? undefined : namedBucket(name, layout.buckets, 'bucket');
  if (operations.isStopped) throw new OperationError({ kind: 'draining' });
  const request = {
    bucket: bucket?.name,
    ownerClass: bucket && layout.ownerClassOf(bucket.name),
    dryRun,
    bytesPerSecondMax: bytesPerSecondMax === 0 ? undefined : bytesPerSecondMax,
  };
  const scope = {
    id,
    dryRun,
    bucket: bucket?.name,
    startedBy,
    visibleTo: { verb: 'operate', target: repairTarget(name) },
  } as const;
  const started = operations.start('repair', (run) => runRepair({ ...repair, env }, request, run), scope);
  begun(started, self, textOf.repair);
}

function startDelete(
  { self, operations, deletions }: OperationServiceDependencies,
  request: StartDeleteRequest,
  id: string,
  call: Call,
): LongRunning {
  const range = deleteRangeOf(request, deletions, call);
  if (operations.isStopped) throw new OperationError({ kind: 'draining' });
  const visibleTo = { verb: 'delete', target: rangeTarget(request.range) } as const;
  const scope = {
    id,
    dryRun: range.dryRun,
    bucket: range.bucket.name,
    visibleTo,
    startedBy: identityOf(call),
  };
  const own = operations
    .list()
    .filter(({ kind, state }) => kind === 'delete' && state === 'running')
    .filter((one) => one.scope.startedBy === scope.startedBy)
    .map((one) => operationMessage(one, self));
  const inBucket = own.find(({ bucket }) => bucket === scope.bucket);
  if (inBucket !== undefined) throw alreadyRunning(textOf.delete, inBucket);
  const atLimit = own[ownDeletionsMax - 1];
  if (atLimit !== undefined)
    throw alreadyRunning(() => `this identity's maximum of ${ownDeletionsMax} range deletions`, atLimit);
  const started = operations.start(
    'delete',
    (run) => deleteRange(deletions, range, run),
    scope,
    deletionsMax,
  );
  return begun(started, self, () => `the maximum of ${deletionsMax} range deletions`);
}

function startBarrier(
  { self, operations, barrier }: OperationServiceDependencies,
  { region, withoutNodeIds, timeout }: StartBarrierRequest,
  id: string,
  call: Call,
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
    startedBy: identityOf(call),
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
  { self, env, operations }: OperationServiceDependencies,
  directory: OperationDirectory,
  id: string,
  call: StreamingCall<{ operation: LongRunning }>,
): Promise<void> {
  const reported = new Set<string>();
  for (let sent: LongRunning | undefined; !call.cancelled; ) {
    const found = await directory.find(id, 'get', env.clock.monotonicMs() + watchCallMs);
    const operation = followed(directory, id, found, call, reported);
    if (!isDeepStrictEqual(operation, sent)) await call.send({ operation });
    sent = operation;
    if (!isRunning(operation)) return;
    // Shutdown ends watches instead of waiting for them. Clients can watch again later.
    if (operations.isStopped) throw new OperationError({ kind: 'draining' });
    const endsHere = operation.kind === 'delete' && directory.keeperOf(id) === self;
    await (endsHere ? directory.waitForEnd(id, watchMs) : sleep(env.timers, watchMs));
  }
}

/**
 * Any node can coordinate any request: it looks up the key's N replicas and sends the operation to them. See Dynamo (DeCandia et
 * al., 2007), section 4.5. As in Riak, only a replica of the key creates versions.
 *
 * The coordinator checks that enough replicas are up before it sends anything. A write that fails later has an unknown outcome.
 */

import { demandOf } from '../core/consistency-level.ts';
import { notEnoughReplicas, OperationError, requireLevel } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import { SharedWait } from '../core/shared-wait.ts';
import { hungMs } from '../core/slowness.ts';
import { Deadlines } from '../env/deadlines.ts';
import { type BatchedImport, importBatch } from './batch-import.ts';
import type { ClaimRoundDependencies } from './claims/claim-round.ts';
import { CombinedUpdates, isUpdateOperation } from './combined-updates.ts';
import { groupBeyond, replaceable } from './core/regional-handoff.ts';
import { DiskBypass, type DiskBypassDependencies } from './disk-bypass.ts';
import { forwardWrite, notForwarded } from './forwarded-write.ts';
import { type HintedWrites, HintsOnlyWrite } from './hinted-write.ts';
import { inspectKey } from './inspection.ts';
import { coordinatorsBySpace } from './low-disk-routing.ts';
import type {
  Coordination,
  ReadOperation,
  ReadResult,
  ReplicaView,
  WriteOperation,
  WriteOutcomeResult,
  WriteResult,
} from './operation.ts';
import { ReadCoordinator, type ReadCoordinatorOptions } from './read-coordinator.ts';
import { ReadRepair, type ReadRepairDependencies, type ReadRepairOptions } from './read-repair.ts';
import { type ImportOperation, type ImportResult, importRecord } from './record-import.ts';
import type { RelaySender } from './relay-sender.ts';
import type { ReplicaBatches } from './replica-batches.ts';
import {
  type CoordinatingReplica,
  coordinatorsOf,
  PreferenceLists,
  type PreferenceListsDependencies,
} from './replica-client.ts';
import { ReplicatedWrite, type ReplicatedWriteDependencies } from './replicated-write.ts';
import { restamp } from './restamp.ts';
import { SharedReads } from './shared-reads.ts';
import { tracedClients } from './traced-clients.ts';
import { tracedHints, tracedMetrics, tracedReplica } from './traced-parts.ts';
import type { WriteEnd, WritePlan } from './write-plan.ts';

export interface CoordinatorDependencies
  extends Omit<ReadRepairDependencies, 'lists'>,
    Pick<ClaimRoundDependencies, 'claims'>,
    Pick<DiskBypassDependencies, 'disk' | 'onBypass'>,
    Omit<PreferenceListsDependencies, 'env'> {
  readonly replica: CoordinatingReplica;
  readonly hints: HintedWrites;
  /** Without it, every record is imported alone. */
  readonly batches?: ReplicaBatches | undefined;
  readonly relays?: RelaySender | undefined;
}

type Parts = CoordinatorDependencies & ReplicatedWriteDependencies;

const none: readonly NodeId[] = [];
/** The retry delay that is suggested to the client while the disk's queue is full. */
const backlogRetryMs = 100;

export class Coordinator implements Coordination {
  readonly #reads: ReadCoordinator;
  readonly #sharedReads: SharedReads;
  readonly #updates: CombinedUpdates;
  readonly #options: ReadCoordinatorOptions;
  readonly #deps: Parts & { readonly repairs: ReadRepair };

  constructor(dependencies: CoordinatorDependencies, options: ReadCoordinatorOptions & ReadRepairOptions) {
    const lists = new PreferenceLists(dependencies);
    const repairs = new ReadRepair({ ...dependencies, lists }, options);
    const replan = (operation: WriteOperation): WritePlan => this.#plan(operation, 'begun');
    const storing = new SharedWait<ReplicatedWrite>((write, error) => write.diskResponded(error));
    const deadlines = new Deadlines<ReplicatedWrite>(dependencies.env, (write) => write.onDeadline());
    const diskChecks = new Deadlines<ReplicatedWrite>(dependencies.env, (write) => write.checkDisk());
    const bypass = new DiskBypass({ ...dependencies, lists });
    const readsFor: Parts['readsFor'] = (operation) => this.#readsFor(operation);
    this.#deps = {
      ...dependencies,
      lists,
      repairs,
      replan,
      readsFor,
      storing,
      deadlines,
      diskChecks,
      bypass,
    };
    this.#options = options;
    this.#reads = new ReadCoordinator(this.#deps, options);
    this.#sharedReads = new SharedReads({
      env: dependencies.env,
      hash64: dependencies.hash64,
      read: (operation) => this.#readsFor(operation).read(operation),
      shared: (count) => dependencies.metrics.sharedReads.add(count),
    });
    this.#updates = new CombinedUpdates(this.#deps, (operation) => this.#partsFor(operation));
  }

  /**
   * Returns the dependencies for one operation. For a sampled operation, they are wrapped so that they record
   * spans.
   */
  #partsFor({ span }: ReadOperation | WriteOperation): Parts {
    const deps = this.#deps;
    if (span === undefined) return deps;
    return {
      ...deps,
      clientOf: tracedClients(deps.clientOf, span),
      replica: tracedReplica(deps.replica, span),
      hints: tracedHints(deps.hints, span),
      metrics: tracedMetrics(deps.metrics, span),
      repairs: deps.repairs.traced(span),
    };
  }

  #readsFor(operation: ReadOperation | WriteOperation): ReadCoordinator {
    return operation.span === undefined
      ? this.#reads
      : new ReadCoordinator(this.#partsFor(operation), this.#options);
  }

  read(operation: ReadOperation): Promise<ReadResult> {
    return this.#sharedReads.read(operation);
  }

  /**
   * Creates the version locally or forwards the write to a replica. If no replica is up, the write is stored
   * as hints, provided that its level or handoff mode allows this.
   */
  async write(operation: WriteOperation): Promise<WriteResult> {
    const result = await this.#write(operation);
    // A stalled write may move even if it was forwarded here, because it would otherwise wait for the disk until its deadline.
    if (result.kind === 'stalled') return await this.write({ ...operation, forwardedUnder: undefined });
    if (result.kind === 'outranked')
      return await restamp(operation, result, (next) => this.#writeAgain(next));
    if (result.kind !== 'misplaced') return result;
    if (await this.#deps.lists.waitForNewerMap(result.placed, operation.deadlineMs))
      return await this.write(operation);
    throw new OperationError({ kind: 'expired', outcome: 'not-applied' });
  }

  /** Throws OperationError. This method isn't async because it is on the hot path of every put. */
  #write(operation: WriteOperation): Promise<WriteEnd> {
    const plan = this.#plan(operation, 'new');
    if (!coordinatorsOf(plan.placed, operation.strength).includes(this.#deps.self))
      return this.#passOn(operation, plan);
    // A forwarded write is tried here first, so that two slow nodes can't pass it back and forth.
    const faster = operation.forwardedUnder === undefined ? this.#betterReplicas(operation, plan) : none;
    return faster.length > 0 ? this.#handOff(operation, plan, faster) : this.#writeHere(operation, plan);
  }

  /** Runs the second step of an outranked write. It can't be forwarded, because another node would take it for a retry. */
  async #writeAgain(operation: WriteOperation): Promise<WriteEnd> {
    const plan = this.#plan(operation, 'begun');
    if (!plan.placed.coordinatingReplicas.includes(this.#deps.self))
      return { kind: 'misplaced', placed: plan.placed };
    const result = await this.#writeHere(operation, plan);
    const mayContinue =
      result.kind === 'misplaced' &&
      (await this.#deps.lists.waitForNewerMap(result.placed, operation.deadlineMs));
    return mayContinue ? await this.#writeAgain(operation) : result;
  }

  #betterReplicas({ strength }: WriteOperation, plan: WritePlan): readonly NodeId[] {
    const { self, bypass } = this.#deps;
    const faster = bypass.fasterReplicas(plan.placed, strength);
    const suitable = coordinatorsBySpace(this.#deps, plan, strength);
    if (suitable === undefined) return faster;
    return suitable.includes(self) ? faster.filter((node) => suitable.includes(node)) : suitable;
  }

  /** Lets another replica coordinate the write. If none accepts it, this node coordinates it after all. */
  async #handOff(operation: WriteOperation, plan: WritePlan, faster: readonly NodeId[]): Promise<WriteEnd> {
    const target = { demand: demandOf(plan.groups), placed: plan.placed };
    const result = await forwardWrite(operation, faster, target, this.#partsFor(operation));
    if (result.kind !== 'forwarded') return await this.#writeHere(operation, plan);
    this.#deps.bypass.used();
    return result;
  }

  #writeHere(operation: WriteOperation, plan: WritePlan): Promise<WriteEnd> {
    if (this.#deps.disk.isBacklogged) throw diskTooFarBehind();
    return isUpdateOperation(operation)
      ? this.#updates.write(operation, plan)
      : new ReplicatedWrite(this.#partsFor(operation), operation, plan).run();
  }

  /** Forwards the write to a coordinating replica. If none accepts it, falls back to hints if the write allows that. */
  async #passOn(operation: WriteOperation, plan: WritePlan): Promise<WriteEnd> {
    const { placed, groups } = plan;
    const parts = this.#partsFor(operation);
    const demand = demandOf(groups);
    const replicasUp =
      coordinatorsBySpace(parts, plan, operation.strength) ??
      this.#deps.lists.up(coordinatorsOf(placed, operation.strength));
    const forwarded =
      replicasUp.length > 0
        ? await forwardWrite(operation, replicasUp, { demand, placed }, parts)
        : undefined;
    if (forwarded?.kind === 'forwarded') return forwarded;
    const failures = forwarded?.failures ?? [];
    if (failures.some(({ reason }) => reason === 'wrong-layout')) return { kind: 'misplaced', placed };
    // Hints on this node and its fallback nodes count only for the replicas in this region.
    const isNear = (node: NodeId): boolean => placed.regionOf?.(node) === placed.region;
    const [targets, fallbacks] = [placed.replicas.filter(isNear), plan.fallbacks.filter(isNear)];
    // If no replica is up and the cluster has no regions, `#plan` has already checked that enough nodes can
    // store hints.
    const isCounted = forwarded === undefined && placed.regionOf === undefined;
    if (!isCounted && (!plan.mayActAsFallback || 1 + fallbacks.length < demand.responses))
      throw notForwarded(failures, demand);
    // These writes run one at a time, so they would pile up behind a hung disk without ever filling its queue.
    const leftMs = operation.deadlineMs - parts.env.clock.monotonicMs();
    if (parts.disk.pendingMs > Math.max(hungMs, leftMs)) throw diskTooFarBehind();
    return new HintsOnlyWrite(parts, operation, { placed, targets, fallbacks, demand }).run();
  }

  /** Plans a write. For a new write, throws OperationError if too few nodes are up. A write in progress skips that check. */
  #plan({ bucket, recordKey, strength, handoff }: WriteOperation, state: 'new' | 'begun'): WritePlan {
    const { self, lists } = this.#deps;
    const placed = lists.place(bucket.name, recordKey);
    const { replicas, region, regionOf } = placed;
    const { groups, hintCounts } = requireLevel(strength, placed, 'write');
    const isCoordinatingReplica = placed.coordinatingReplicas.includes(self);
    const fallbacks = handoff === 'sloppy' ? lists.fallbacks(placed, stableClassOf(bucket)) : none;
    const mayActAsFallback =
      (hintCounts || handoff === 'sloppy') &&
      !isCoordinatingReplica &&
      (regionOf === undefined || groupBeyond(groups, region, regionOf) === undefined);
    const others = fallbacks.length + (mayActAsFallback ? 1 : 0);
    const replicasUp = lists.countUp(replicas);
    for (const group of groups) {
      const { nodes, responses } = group;
      let alive = nodes === replicas ? replicasUp : lists.countUp(nodes);
      if (regionOf === undefined || others === 0) alive += others;
      else
        alive += replaceable(
          lists.down(nodes),
          mayActAsFallback ? [self, ...fallbacks] : fallbacks,
          regionOf,
        );
      if (alive < responses && state === 'new') throw notEnoughReplicas(group, alive);
    }
    return { placed, groups, fallbacks, alive: replicasUp + others, mayActAsFallback };
  }

  /** Merges an exported record. Rejects with OperationError. */
  import(operation: ImportOperation): Promise<ImportResult> {
    return importRecord({ ...this.#deps, read: (reading) => this.read(reading) }, operation);
  }

  /** Merges those of the exported records that need no reconciliation. See `importBatch`. */
  async importBatch(operations: readonly ImportOperation[]): Promise<readonly BatchedImport[]> {
    const { batches } = this.#deps;
    if (batches === undefined) return [];
    return await importBatch({ ...this.#deps, batches, read: (reading) => this.read(reading) }, operations);
  }

  findWrite(operation: ReadOperation, requestId: Uint8Array): Promise<WriteOutcomeResult> {
    return this.#readsFor(operation).findWrite(operation, requestId);
  }

  async inspect(recordKey: Uint8Array, bucket: Bucket, deadlineMs: number): Promise<readonly ReplicaView[]> {
    const { env, lists, clientOf } = this.#deps;
    const placed = lists.place(bucket.name, recordKey);
    const leftMs = (): number => Math.max(1, deadlineMs - env.clock.monotonicMs());
    const key = { recordKey, mapVersion: placed.mapVersion };
    const views = await inspectKey(placed.replicas.map(clientOf), key, leftMs());
    const reasons = views.map(({ response }) => (response.kind === 'unreachable' ? response.why : undefined));
    // If a replica timed out, the deadline has passed and there is no time to retry.
    if (!reasons.includes('wrong-layout') || reasons.includes('timed-out')) return views;
    // Wait for only half of the remaining time, so that the caller still gets these views if the newer map doesn't arrive.
    const hasNewerMap = await lists.waitForNewerMap(placed, deadlineMs - leftMs() / 2);
    return hasNewerMap ? await this.inspect(recordKey, bucket, deadlineMs) : views;
  }

  /** Schedules a background repair of the key. */
  repairLater(bucket: Bucket, recordKey: Uint8Array): void {
    this.#deps.repairs.later(bucket, recordKey);
  }

  /** The number of queued or running background repairs. */
  get repairsPending(): number {
    return this.#deps.repairs.pending;
  }
}

function diskTooFarBehind(): OperationError {
  const problem = "this node's disk is too far behind to accept more writes";
  return new OperationError({ kind: 'overloaded', retryAfterMs: backlogRetryMs, problem });
}

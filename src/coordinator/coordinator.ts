/**
 * The coordinator: any node takes any request, places the key, and carries the operation to its N home replicas. See Dynamo
 * (DeCandia et al., 2007), section 4.5, with Riak's rule that only a replica of the key makes new versions.
 *
 * Availability is checked before anything is sent. Whatever fails after that has an unknown outcome.
 */

import { mostResponses, requirementOf } from '../core/coordinator/consistency-level.ts';
import { invalid, OperationError } from '../core/coordinator/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { Hash64 } from '../core/layout/token.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { SharedWait } from '../core/shared-wait.ts';
import { Deadlines } from '../env/deadlines.ts';
import type { Env } from '../env/env.ts';
import { CombinedUpdates, isUpdate } from './combined-updates.ts';
import type { CoordinatingReplica } from './coordinating-replica.ts';
import { forwardWrite, notForwarded } from './forwarded-write.ts';
import { type HintedWrites, HintsOnlyWrite } from './hinted-write.ts';
import { inspectKey } from './inspection.ts';
import type {
  Coordination,
  ReadOperation,
  ReadResult,
  ReplicaView,
  WriteOperation,
  WriteOutcomeResult,
  WriteResult,
} from './operation.ts';
import {
  type CoordinatorObserver,
  ReadCoordinator,
  type ReadCoordinatorDependencies,
  type ReadCoordinatorOptions,
} from './read-coordinator.ts';
import { ReadRepair, type ReadRepairOptions } from './read-repair.ts';
import { type ImportOperation, type ImportResult, importRecord } from './record-import.ts';
import {
  type PeerHealth,
  type PlacingLayout,
  PreferenceLists,
  type ReplicaClient,
} from './replica-client.ts';
import { ReplicatedWrite, type ReplicatedWriteDependencies } from './replicated-write.ts';
import { SharedReads } from './shared-reads.ts';
import type { MisplacedWrite, WritePlan } from './write-plan.ts';

export interface CoordinatorDependencies {
  readonly self: NodeId;
  readonly env: Env;
  readonly hash64: Hash64;
  readonly layout: PlacingLayout;
  readonly clientOf: (node: NodeId) => ReplicaClient;
  readonly replica: CoordinatingReplica;
  readonly hints: HintedWrites;
  readonly health: PeerHealth;
  readonly observe: CoordinatorObserver;
  /** Limits repairs that no client waits for. */
  readonly repairThrottle: Throttle;
  /** See `ReadRepairDependencies`. */
  readonly giveUpCorrupt: (recordKey: Uint8Array) => void;
}

const none: readonly NodeId[] = [];

export class Coordinator implements Coordination {
  readonly #deps: CoordinatorDependencies;
  readonly #lists: PreferenceLists;
  readonly #repairs: ReadRepair;
  readonly #reads: ReadCoordinator;
  readonly #sharedReads: SharedReads;
  readonly #updates: CombinedUpdates;
  readonly #parts: ReplicatedWriteDependencies & ReadCoordinatorDependencies;

  constructor(dependencies: CoordinatorDependencies, options: ReadCoordinatorOptions & ReadRepairOptions) {
    this.#deps = dependencies;
    const lists = new PreferenceLists(dependencies);
    const repairs = new ReadRepair({ ...dependencies, lists }, options);
    this.#lists = lists;
    this.#repairs = repairs;
    const planAnew = (operation: WriteOperation): WritePlan => this.#plan(operation, 'begun');
    const storing = new SharedWait<ReplicatedWrite>((write, error) => write.diskResponded(error));
    const deadlines = new Deadlines<ReplicatedWrite>(dependencies.env, (write) => write.timeIsUp());
    this.#parts = { ...dependencies, lists, repairs, planAnew, storing, deadlines };
    this.#reads = new ReadCoordinator(this.#parts, options);
    this.#sharedReads = new SharedReads({
      env: dependencies.env,
      read: (operation) => this.#reads.read(operation),
      shared: (count) => dependencies.observe.sharedReads(count),
    });
    this.#updates = new CombinedUpdates(this.#parts);
  }

  read(operation: ReadOperation): Promise<ReadResult> {
    return this.#sharedReads.read(operation);
  }

  /**
   * A home of the key makes the version: this node, or a home to which this node passes the write. If no home is up, this node
   * keeps hints where the write allows that.
   */
  async write(operation: WriteOperation): Promise<WriteResult> {
    const result = await this.#write(operation);
    if (result.kind !== 'misplaced') return result;
    if (await this.#lists.placeableAnew(result.placed, operation.deadlineMs))
      return await this.write(operation);
    throw new OperationError({ kind: 'expired', outcome: 'not-applied' });
  }

  /** Throws OperationError. Not async, because every put comes through here. */
  #write(operation: WriteOperation): Promise<WriteResult | MisplacedWrite> {
    const plan = this.#plan(operation, 'new');
    if (!plan.placed.coordinatingReplicas.includes(this.#deps.self)) return this.#passOn(operation, plan);
    return isUpdate(operation)
      ? this.#updates.write(operation, plan)
      : new ReplicatedWrite(this.#parts, operation, plan).run();
  }

  /** Finds a node that may make the version. If none does, other nodes keep hints for the write where that is enough. */
  async #passOn(
    operation: WriteOperation,
    { placed, groups, fallbacks, standsIn }: WritePlan,
  ): Promise<WriteResult | MisplacedWrite> {
    const { clientOf, env } = this.#deps;
    const required = mostResponses(groups);
    const coordinatingReplicasUp = this.#lists.up(placed.coordinatingReplicas);
    if (coordinatingReplicasUp.length > 0) {
      const forwarded = await forwardWrite(
        operation,
        coordinatingReplicasUp,
        { required, placed },
        { clientOf, env },
      );
      if (forwarded.kind === 'forwarded') return forwarded;
      if (forwarded.failures.some(({ reason }) => reason === 'wrong-layout'))
        return { kind: 'misplaced', placed };
      if (!standsIn || 1 + fallbacks.length < required) throw notForwarded(forwarded.failures, required);
    }
    return new HintsOnlyWrite(this.#deps, operation, { placed, fallbacks, required }).run();
  }

  /** Throws OperationError if too few nodes are up, unless the write has begun. */
  #plan({ bucket, recordKey, strength, handoff }: WriteOperation, state: 'new' | 'begun'): WritePlan {
    const { self } = this.#deps;
    const lists = this.#lists;
    const placed = lists.place(bucket.name, recordKey);
    const { homes: replicas } = placed;
    const requirement = requirementOf(strength, placed.owners, 'write');
    if (requirement.kind === 'invalid') throw invalid('options.consistency', requirement.problem);
    const { groups, hintCounts } = requirement;

    const isCoordinatingReplica = placed.coordinatingReplicas.includes(self);
    const fallbacks = handoff === 'sloppy' ? lists.fallbacks(placed, bucket.replication) : none;
    const standsIn = (hintCounts || handoff === 'sloppy') && !isCoordinatingReplica;
    const others = fallbacks.length + (standsIn ? 1 : 0);
    const replicasUp = lists.countUp(replicas);
    for (const { nodes, responses } of groups) {
      const alive = (nodes === replicas ? replicasUp : lists.countUp(nodes)) + others;
      if (alive < responses && state === 'new')
        throw new OperationError({ kind: 'not-enough-replicas', required: responses, alive });
    }
    return { placed, groups, fallbacks, alive: replicasUp + others, standsIn };
  }

  /** Merges a record that was exported. Rejects with OperationError. */
  import(operation: ImportOperation): Promise<ImportResult> {
    return importRecord({ ...this.#parts, read: (reading) => this.read(reading) }, operation);
  }

  findWrite(operation: ReadOperation, requestId: Uint8Array): Promise<WriteOutcomeResult> {
    return this.#reads.findWrite(operation, requestId);
  }

  inspect(recordKey: Uint8Array, { name }: Bucket, deadlineMs: number): Promise<readonly ReplicaView[]> {
    const { homes: replicas, layoutVersion: placedBy } = this.#lists.place(name, recordKey);
    const timeoutMs = Math.max(1, deadlineMs - this.#deps.env.clock.monotonicMs());
    return inspectKey(replicas.map(this.#deps.clientOf), { recordKey, placedBy }, timeoutMs);
  }

  /** Compares and repairs the key's replicas when there is time. */
  repairLater(bucket: Bucket, recordKey: Uint8Array): void {
    this.#repairs.later(bucket, recordKey);
  }

  /** Background repairs that wait or run now. */
  get repairsPending(): number {
    return this.#repairs.pending;
  }
}

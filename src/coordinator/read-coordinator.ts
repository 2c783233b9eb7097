/** The coordinator's read path: reads at a consistency level and repairs stale replicas. */

import type { Config } from '../config/config.ts';
import { MalformedError } from '../core/binary.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import {
  inRegion,
  isLocalLevel,
  lackingGroup,
  mostResponses,
  nearestReplicas,
  nodesWithin,
  quorumOf,
  type ResponseGroup,
  type Strength,
} from '../core/consistency-level.ts';
import { OperationError, requireLevel, tooFewUp, unmetLevel } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import { isReliable } from '../core/partition-state.ts';
import { Deadlines } from '../env/deadlines.ts';
import type { ReadCore } from './core/read-core.ts';
import type { DiskBypass } from './disk-bypass.ts';
import { findWrite } from './inspection.ts';
import type { ReadOperation, ReadResult, WriteOutcomeResult } from './operation.ts';
import type { ReadRepair } from './read-repair.ts';
import { type ReadAttempt, ReadRun, type ReadRunDependencies, type ReadRunResult } from './read-run.ts';
import {
  type CoordinatorParts,
  checkSiblings,
  type Placed,
  type ReplicaClient,
  type ReplicaReadResponse,
  recordOf,
} from './replica-client.ts';

export interface ReadCoordinatorDependencies extends CoordinatorParts {
  readonly repairs: Pick<ReadRepair, 'later'>;
  readonly bypass: Pick<DiskBypass, 'isBehind'>;
}

export type ReadCoordinatorOptions = Config['reads'];

/** The timeout for the local replica, which responds synchronously. */
const localMs = 1;
/** The hedging delay while the replicas' usual latency is unknown. Other regions need longer. */
const firstHedgeMs = { local: 100, regions: 500 };

export class ReadCoordinator {
  readonly #deps: ReadCoordinatorDependencies;
  readonly #options: ReadCoordinatorOptions;
  readonly #runDeps: ReadRunDependencies;

  constructor(dependencies: ReadCoordinatorDependencies, options: ReadCoordinatorOptions) {
    this.#deps = dependencies;
    this.#options = options;
    const { env, clientOf, metrics } = dependencies;
    const hedges = new Deadlines<ReadRun>(env, (run) => run.hedgeRead());
    this.#runDeps = { env, clientOf, hedges, onHedge: () => metrics.hedgedReads.add() };
  }

  async read(operation: ReadOperation): Promise<ReadResult> {
    const { bucket, recordKey, strength } = operation;
    const { lists, env, metrics, self, repairs } = this.#deps;
    const placed = lists.place(bucket.name, recordKey);
    const { replicas, mapVersion } = placed;
    const wanted = attemptOf(strength, placed);
    const needsOne = mostResponses(wanted.groups) === 1;
    const isBehind = needsOne && this.#deps.bypass.isBehind && replicas.includes(self);
    if (needsOne && !isBehind) {
      const here = this.#readHere(operation, placed, wanted);
      if (here !== undefined) return here;
    }
    const nearest = lists.up(replicas);
    // This fault injection is safe because the order only affects latency, and any replica may respond.
    const candidates = env.rarePath('read-farthest-first') ? nearest.toReversed() : nearest;
    const levels: Strength[] = [strength];
    const attempts = [wanted];
    if (isBehind) {
      // This node has acknowledged writes that aren't on its disk. Prefer a quorum, so that its clients still read their own writes.
      const level = placed.regionOf === undefined ? 'quorum' : 'local-quorum';
      levels.unshift(strength);
      attempts.unshift({
        ...attemptOf(inRegion({ kind: 'level', level }, strength.region), placed),
        blockingRepair: false,
      });
    }
    for (const level of operation.fallback) {
      const weaker = inRegion({ kind: 'level', level }, strength.region);
      levels.push(weaker);
      attempts.push(attemptOf(weaker, placed));
    }
    // Skip levels that the available replicas can't meet.
    const isUp = (node: NodeId): boolean => candidates.includes(node);
    const first = attempts.findIndex(({ groups }) => lackingGroup(groups, isUp) === undefined);
    if (first < 0) throw tooFewUp((attempts.at(-1) as ReadAttempt).groups, isUp);
    const result = await this.#run(operation, placed, candidates, attempts.slice(first));
    if (result.kind === 'wrong-layout' && (await lists.waitForNewerMap(placed, operation.deadlineMs)))
      return await this.read(operation);
    if (result.kind !== 'answer') {
      // A failed read also triggers repair. Otherwise a corrupt record that is only read at ALL would never be repaired.
      if (result.core.behind().length > 0)
        repairs.later(bucket, recordKey, repairScope(strength, result.core));
      throw readFailure(result.kind, result.core, candidates.length, 'not-a-write');
    }

    const { core, record, repairStarted } = result;
    const blocking = (attempts[first + result.attempt] as ReadAttempt).blockingRepair;
    const achieved = levels[first + result.attempt] as Strength;
    const behind = core.behind();
    if (repairStarted) metrics.readRepairs.add();
    checkSiblings(this.#deps, bucket, recordKey, record);
    const checkAll =
      (!blocking && env.random.fraction() < this.#options.repairChance) ||
      // This fault injection is safe because a repair only merges data that the replicas already have.
      env.rarePath('repair-needlessly');
    if (behind.length > 0 || checkAll) repairs.later(bucket, recordKey, repairScope(achieved, core));
    return {
      record,
      report: {
        achieved,
        asked: core.asked,
        answered: core.answered,
        agreed: core.agreed,
        repairStarted: repairStarted || behind.length > 0,
        coordinator: self,
        mapVersion,
      },
    };
  }

  /**
   * The fast path for reads that need one response: reads the local replica without a `ReadRun` or a promise. Returns `undefined`
   * if the local replica alone can't satisfy the read, or if its record can't be read.
   */
  #readHere(
    operation: ReadOperation,
    { replicas, mapVersion }: Placed,
    { groups }: ReadAttempt,
  ): ReadResult | undefined {
    const { bucket, recordKey, strength, minContext } = operation;
    const { env, self, clientOf, repairs } = this.#deps;
    // The fault injection below is safe because the regular path can read from any replica.
    if (minContext !== undefined || !groups.every(({ nodes }) => nodes.includes(self))) return undefined;
    if (env.rarePath('read-farthest-first')) return undefined;
    const copy = readOnce(clientOf(self), recordKey, mapVersion);
    if (copy === undefined) return undefined;
    const { record } = copy;
    checkSiblings(this.#deps, bucket, recordKey, record);
    const mayDiffer = replicas.length > 1 && env.random.fraction() < this.#options.repairChance;
    if (mayDiffer || env.rarePath('repair-needlessly')) repairs.later(bucket, recordKey, strength);
    return {
      record,
      report: {
        achieved: strength,
        asked: 1,
        answered: 1,
        agreed: 1,
        repairStarted: false,
        coordinator: self,
        mapVersion,
      },
    };
  }

  /** Reads for a write, at the first of `levels` that can be met. It repairs nothing, because the write will replicate the record. */
  peek(
    operation: Pick<ReadOperation, 'bucket' | 'recordKey' | 'deadlineMs' | 'minContext'>,
    placed: Placed,
    levels: readonly (readonly ResponseGroup[])[],
  ): Promise<ReadRunResult> {
    const attempts = levels.map((groups) => ({ groups, blockingRepair: false }));
    const { lists, self } = this.#deps;
    // The first candidate sends its record, and the others only their digests.
    const candidates = [self, ...lists.up(placed.replicas).filter((node) => node !== self)];
    return this.#run(operation, placed, candidates, attempts, true);
  }

  async findWrite(operation: ReadOperation, requestId: Uint8Array): Promise<WriteOutcomeResult> {
    const { bucket, recordKey, strength, deadlineMs } = operation;
    const { lists, clientOf, env } = this.#deps;
    const placed = lists.place(bucket.name, recordKey);
    const { replicas, mapVersion } = placed;
    const { groups } = attemptOf(strength, placed);
    // The lookup waits for every replica that it queries, so at a local level it must skip the other regions.
    const candidates = lists.up(
      placed.regionOf && isLocalLevel(strength) ? nodesWithin(groups, replicas) : replicas,
    );
    const lacking = tooFewUp(groups, (node) => candidates.includes(node));
    if (lacking !== undefined) throw lacking;
    const timeoutMs = Math.max(1, deadlineMs - env.clock.monotonicMs());
    const key = { recordKey, mapVersion };
    const found = await findWrite(
      candidates.map(clientOf),
      key,
      requestId,
      groups,
      timeoutMs,
      this.#deps.slow,
    );
    if (found.kind === 'unmet') {
      const { shortfall, failures } = found;
      const isMisplaced = failures.some((failure) => failure.reason === 'wrong-layout');
      if (isMisplaced && (await lists.waitForNewerMap(placed, deadlineMs)))
        return await this.findWrite(operation, requestId);
      throw unmetLevel({ outcome: 'not-a-write', ...shortfall, alive: candidates.length, failures });
    }
    return found;
  }

  #run(
    operation: Pick<ReadOperation, 'bucket' | 'recordKey' | 'deadlineMs' | 'minContext'>,
    { mapVersion, regionOf }: Placed,
    candidates: readonly NodeId[],
    attempts: readonly ReadAttempt[],
    forWrite = false,
  ): Promise<ReadRunResult> {
    const hedgeAfterMs = this.#hedgeAfterMs(candidates, attempts[0] as ReadAttempt, regionOf !== undefined);
    return new Promise((resolve) => {
      const options = {
        recordKey: operation.recordKey,
        bucket: operation.bucket,
        mapVersion,
        candidates,
        // This read only detects corruption. A later repair restores the record from a fresh read of the other replicas.
        restoreFrom: undefined,
        attempts,
        minContext: operation.minContext,
        deadlineMs: operation.deadlineMs,
        // A write succeeds with any replicas that meet its level, so its read must not depend on particular ones.
        hedgeAfterMs: forWrite ? (hedgeAfterMs ?? this.#options.hedgeMsMin) : hedgeAfterMs,
        hedgesAll: forWrite,
      };
      new ReadRun(this.#runDeps, options, resolve).start();
    });
  }

  #hedgeAfterMs(up: readonly NodeId[], { groups }: ReadAttempt, hasRegions: boolean): number | undefined {
    const { hedgeFactor, hedgeMsMin } = this.#options;
    // With regions, the nearest replicas overall aren't necessarily the ones that the level needs.
    const candidates = hasRegions ? nodesWithin(groups, up) : up;
    const asked = hasRegions ? nearestReplicas(groups, candidates) : undefined;
    const required = asked?.length ?? mostResponses(groups);
    // Don't hedge if hedging is disabled or there is no spare replica.
    if (hedgeFactor === 0 || candidates.length <= required) return undefined;
    // This fault injection is safe because extra responses can only add information.
    if (this.#deps.env.rarePath('hedge-at-once')) return 0;
    const usual = this.#deps.lists.usualMs(asked ?? candidates.slice(0, required));
    return Math.max(
      hedgeMsMin,
      usual === undefined ? firstHedgeMs[hasRegions ? 'regions' : 'local'] : usual * hedgeFactor,
    );
  }
}

/** Reads from a replica that responds synchronously. Returns `undefined` if the record can't be read or decoded. */
function readOnce(
  replica: ReplicaClient,
  recordKey: Uint8Array,
  mapVersion: number,
): { readonly record: VersionedRecord | undefined } | undefined {
  let response: ReplicaReadResponse | undefined;
  const note = (given: ReplicaReadResponse): void => {
    response = given;
  };
  replica.read(recordKey, false, localMs, note, mapVersion);
  // The compiler doesn't track assignments in callbacks.
  const given = response as ReplicaReadResponse | undefined;
  if (given?.kind !== 'record') return undefined;
  // A new store may lack the key only because it hasn't synced yet.
  if (given.bytes === undefined && !isReliable(given.state)) return undefined;
  try {
    return { record: recordOf(given) };
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    return undefined;
  }
}

function attemptOf(strength: Strength, placed: Placed): ReadAttempt {
  const { groups } = requireLevel(strength, placed, 'read');
  return {
    groups,
    blockingRepair: groups.some(({ nodes, responses }) => responses >= quorumOf(nodes.length)),
  };
}

/**
 * Returns the consistency level that determines which replicas a background repair covers. Returns
 * `undefined` if a record is corrupt, because restoring it requires the replicas in all regions.
 */
function repairScope(strength: Strength, { failures }: ReadCore): Strength | undefined {
  return failures.some(({ reason }) => reason === 'record-corrupt') ? undefined : strength;
}

export function readFailure(
  kind: Exclude<ReadRunResult['kind'], 'answer'>,
  core: ReadCore,
  alive: number,
  outcome: 'not-a-write' | 'not-applied',
): OperationError {
  const { shortfall } = core;
  const failures = [
    ...core.failures,
    ...core.distrusted.map((node) => ({ node, reason: 'syncing' }) as const),
  ];
  if (kind === 'context-not-reached') {
    const { required, answered } = shortfall;
    return new OperationError({ kind, required, alive, answered, failures });
  }
  return unmetLevel({ outcome, ...shortfall, alive, failures });
}

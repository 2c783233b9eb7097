/**
 * Read repair compares a key's replicas and sends the merged record to the stale ones (Dynamo, section 5). At
 * a local level, a repair normally involves only the local replicas. It contacts other regions to fetch a
 * version that is missing locally, or to restore a corrupt record.
 */

import { covers, type Dot, emptyClock, type VectorClock } from '../core/causality/clocks.ts';
import type { ClientIntent } from '../core/causality/coordinated-update.ts';
import { withKnownEpochs } from '../core/causality/coordinated-write.ts';
import { type CausalContext, clockReaches, emptyContext } from '../core/causality/record.ts';
import { encodeRecord } from '../core/causality/record-codec.ts';
import {
  lackingGroup,
  nodesWithin,
  quorumLevelOf,
  type ResponseGroup,
  restoreGroupsOf,
  type Strength,
  staysLocal,
} from '../core/consistency-level.ts';
import { requireLevel } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { crc32 } from '../env/crc32.ts';
import { endAfter, type Span } from '../observe/tracing/span.ts';
import { fullRestoreGroupsOf } from './core/full-restore.ts';
import { findWrite } from './inspection.ts';
import type { WriteOperation } from './operation.ts';
import { type ReadAttempt, ReadRun, type ReadRunOptions, type ReadRunResult } from './read-run.ts';
import { RepairBacklog } from './repair-backlog.ts';
import type { CoordinatorParts, MergeResponse } from './replica-client.ts';
import { tracedClients } from './traced-clients.ts';

export interface ReadRepairDependencies extends CoordinatorParts {
  /** Rate-limits background repairs. */
  readonly repairThrottle: Throttle;
  /** Called if the local record is corrupt and no other replica has a record to restore it from. */
  readonly discardCorrupt: (recordKey: Uint8Array) => void;
}

export interface ReadRepairOptions {
  /** The limit on pending background repairs. Further repairs are dropped. */
  readonly repairsMax: number;
}

export interface RepairOutcome {
  /**
   * True if enough intact replicas responded to guarantee that their records include every acknowledged
   * version. A corrupt local record is then restored from those records if the deadline allows.
   */
  readonly restorable: boolean;
  /**
   * True if `restorable` is true and none of the intact replicas returned a record. A write can then discard
   * the corrupt local record.
   */
  readonly isLost: boolean;
  /**
   * True if the local record includes every version that a quorum returned. `quorumLevelOf` determines the
   * kind of quorum.
   */
  readonly hasQuorum: boolean;
  /** The dot of an earlier attempt of the same request, if any replica remembers one. */
  readonly attempt?: Dot | undefined;
}

type RepairedKey = Pick<WriteOperation, 'bucket' | 'recordKey' | 'deadlineMs' | 'strength'>;

interface PlacedRepair extends Omit<ReadRunOptions, 'attempts' | 'restoreFrom'> {
  readonly replicas: readonly NodeId[];
  /** The responses that form a quorum for this operation. See `quorumLevelOf`. */
  readonly quorum: readonly ResponseGroup[];
}

const repairMs = 5_000;
/** The fraction of the remaining time that is allowed for the request ID lookup. */
const findShare = 0.25;
/** The fraction of the remaining time that is allowed for fetching a writer's context from other regions. */
const fetchShare = 0.75;
const globalQuorum: Strength = { kind: 'level', level: 'quorum' };
const nothingLearned: RepairOutcome = { restorable: false, isLost: false, hasQuorum: false };

export type Repairs = Pick<ReadRepair, 'now' | 'catchUp' | 'later'>;

export class ReadRepair {
  readonly #deps: ReadRepairDependencies;
  readonly #backlog: RepairBacklog;

  constructor(dependencies: ReadRepairDependencies, { repairsMax }: ReadRepairOptions) {
    this.#deps = dependencies;
    this.#backlog = new RepairBacklog(repairsMax, async ({ bucket, recordKey, local, span: parent }) => {
      // Throttle by key count, not by bytes. A repair's size is unknown until it finishes, and few repairs run concurrently.
      await dependencies.repairThrottle.take(1, 0);
      const span = parent?.child('read repair');
      const repairs = span === undefined ? this : this.traced(span);
      await endAfter(span, repairs.now(bucket, recordKey, Number.POSITIVE_INFINITY, local));
    });
  }

  /** Returns a wrapper that records its repairs as child spans of `span`. */
  traced(span: Span): Repairs {
    const clientOf = tracedClients(this.#deps.clientOf, span);
    const traced = new ReadRepair({ ...this.#deps, clientOf }, { repairsMax: 0 });
    return {
      now: (...call) => traced.now(...call),
      catchUp: (...call) => traced.catchUp(...call),
      later: (bucket, recordKey, strength) => this.later(bucket, recordKey, strength, span),
    };
  }

  /** The number of queued or running background repairs. */
  get pending(): number {
    return this.#backlog.pending;
  }

  /**
   * Schedules a background repair of the key. If `strength` is a local level, the repair covers only the
   * local replicas.
   */
  later(bucket: Bucket, recordKey: Uint8Array, strength?: Strength, span?: Span): void {
    // This fault injection is safe because a full backlog also drops repairs. The next read detects any divergence.
    if (this.#deps.env.rarePath('repair-backlog-full')) return;
    const local = strength !== undefined && staysLocal(strength) ? strength : undefined;
    this.#backlog.add({ bucket, recordKey, local, span });
  }

  /** Repairs the replicas that are reachable before the deadline. Never rejects, because the next read tries again. */
  now(
    bucket: Bucket,
    recordKey: Uint8Array,
    deadlineMs: number,
    strength: Strength = globalQuorum,
  ): Promise<RepairOutcome> {
    return this.#repair({ bucket, recordKey, deadlineMs, strength }, staysLocal(strength));
  }

  async #repair(key: RepairedKey, isLocal: boolean): Promise<RepairOutcome> {
    const { bucket, recordKey } = key;
    const { lists, metrics, self, discardCorrupt } = this.#deps;
    // The bucket was deleted while the repair was queued.
    if (!lists.hasBucket(bucket.name)) return nothingLearned;
    const { replicas, owners, regionOf } = lists.place(bucket.name, recordKey);
    const repair = this.#placed(key);
    const { quorum } = repair;
    const candidates = isLocal ? nodesWithin(quorum, repair.candidates) : repair.candidates;
    if (candidates.length < 2) {
      const isAlone = replicas.length === 1;
      const hasQuorum = isAlone || lackingGroup(quorum, (node) => node === self) === undefined;
      return { restorable: isAlone, isLost: isAlone, hasQuorum };
    }
    const attempts: ReadAttempt[] = [];
    for (let responses = candidates.length; responses >= 1; responses--)
      attempts.push({ groups: [{ nodes: replicas, responses }], blockingRepair: true });
    const options = { ...repair, candidates, attempts };
    let restoreFrom = restoreGroupsOf(owners, regionOf);

    let result = await this.#read({ ...options, restoreFrom: undefined });
    // If a record is corrupt, read the replicas again before restoring it. Since the first read, the replicas (including the
    // corrupt one) may have acknowledged a new write. Restoring the record from the first read would lose that write.
    const isCorrupt = result.core.failures.some(({ reason }) => reason === 'record-corrupt');
    if (isCorrupt && isLocal) return await this.#repair(key, false);
    if (isCorrupt) result = await this.#read({ ...options, restoreFrom });
    // Syncing stores never count toward a quorum, so check the quorum before a read that includes them.
    const hasQuorum = result.core.hasResponses(quorum) && result.core.holdsMerge(self);
    const fullGroups = isCorrupt ? fullRestoreGroupsOf(result.core, replicas, restoreFrom) : undefined;
    if (fullGroups !== undefined) {
      restoreFrom = fullGroups;
      result = await this.#read({ ...options, restoreFrom, includeSyncing: true });
    }

    const restorable = result.core.canRestore(self, restoreFrom);
    if (result.kind !== 'answer') return { restorable, isLost: false, hasQuorum: false };
    if (result.repairStarted) metrics.readRepairs.add();
    // The bucket may have been deleted during the read.
    if (isLostHere(result, self, replicas.length) && lists.hasBucket(bucket.name)) discardCorrupt(recordKey);
    return { restorable, isLost: restorable && result.record === undefined, hasQuorum };
  }

  /**
   * Brings the local record up to date before a write. Never rejects.
   *
   * `isBehind` means that the record is stale rather than corrupt. In that case, this method queries all
   * replicas that count toward the write's level. It normally returns once a quorum has responded. If that
   * quorum lacks a version that the writer has seen, it also waits for slow replicas or other regions.
   */
  async catchUp(operation: WriteOperation, isBehind: boolean): Promise<RepairOutcome> {
    if (!isBehind) return await this.#repair(operation, false);
    const { bucket, strength, intent } = operation;
    const context = contextOfIntent(intent);
    // A record lists only its most recent request IDs, so finding the earlier attempt of a retried update takes a separate lookup.
    const retried = 'changes' in intent && intent.isRetry ? intent.requestId : undefined;
    const { lists, self } = this.#deps;
    if (!lists.hasBucket(bucket.name)) return nothingLearned;
    const repair = this.#placed(operation);
    const groups = [...repair.quorum, { nodes: [self], responses: 1 }];
    const isUp = (node: NodeId): boolean => repair.candidates.includes(node);
    let attempt: Dot | undefined;
    let clock = emptyClock;
    if (lackingGroup(groups, isUp) === undefined) {
      // Look up the earlier attempt first, so that the records read afterward include that attempt.
      attempt = retried && (await this.#attemptAt(retried, repair));
      const attempts = [{ groups, blockingRepair: true }];
      const result = await this.#read(
        { ...repair, attempts, restoreFrom: undefined },
        repair.candidates.length,
      );
      if (result.core.failures.some(({ node, reason }) => node === self && reason === 'syncing'))
        return { ...(await this.#fill(wantedContext(context, attempt, clock), repair)), attempt };
      if (result.kind === 'answer') {
        clock = result.record?.clock ?? emptyClock;
        // The merged record may lack the earlier attempt, because the read can finish before the replica with
        // that attempt responds.
        const hasAttempt = attempt === undefined || covers(clock, attempt);
        if (hasAttempt && (context === undefined || clockReaches(clock, withKnownEpochs(context, clock))))
          return { ...nothingLearned, hasQuorum: true, attempt };
      }
    }
    if (context === undefined && attempt === undefined) return { ...nothingLearned, attempt };
    const isLocal = staysLocal(strength);
    if (isLocal) {
      const fetched = await this.#fetch(wantedContext(context, attempt, clock), repair);
      if (fetched !== undefined) return { ...fetched, attempt };
    }
    return { ...(await this.#repair(operation, isLocal)), attempt };
  }

  /**
   * Fetches a record that covers the context, trying the local replicas first and then the other regions. The
   * record is stored on this node, and also on a local majority if possible. Returns `undefined` if no such
   * record arrives in time.
   */
  async #fetch(minContext: CausalContext, repair: PlacedRepair): Promise<RepairOutcome | undefined> {
    const here = { nodes: [this.#deps.self], responses: 1 };
    const result = await this.#search(minContext, repair, [[...repair.quorum, here], [here]]);
    return result.kind === 'answer' ? { ...nothingLearned, hasQuorum: result.attempt === 0 } : undefined;
  }

  /**
   * Brings the key up to date on a store that started empty. Such a store serves no reads, so it can't count
   * toward the quorum. Read repair would also skip its stale record, so this method merges the result into
   * the store directly.
   */
  async #fill(minContext: CausalContext, repair: PlacedRepair): Promise<RepairOutcome> {
    const { env, self, clientOf } = this.#deps;
    const { recordKey, quorum, deadlineMs, mapVersion } = repair;
    const { kind, core } = await this.#search(minContext, repair, [quorum]);
    if (kind !== 'answer' && kind !== 'context-not-reached') return nothingLearned;
    if (core.merged === undefined) return { ...nothingLearned, hasQuorum: true };
    const bytes = encodeRecord(core.merged, crc32);
    const timeoutMs = Math.max(1, deadlineMs - env.clock.monotonicMs());
    const response = await new Promise<MergeResponse>((done) =>
      clientOf(self).merge(
        recordKey,
        bytes,
        { origin: 'read-repair', sync: false },
        timeoutMs,
        done,
        mapVersion,
      ),
    );
    return { ...nothingLearned, hasQuorum: response.kind === 'merged' };
  }

  /**
   * Reads until the result covers the context. `choices` lists alternative response requirements, from
   * strongest to weakest.
   */
  #search(
    minContext: CausalContext,
    repair: PlacedRepair,
    choices: readonly (readonly ResponseGroup[])[],
  ): Promise<ReadRunResult> {
    const attempts = choices.map((groups) => ({ groups, blockingRepair: true }));
    // Leave time for the write, which may be able to proceed without the context.
    const nowMs = this.#deps.env.clock.monotonicMs();
    const deadlineMs = nowMs + (repair.deadlineMs - nowMs) * fetchShare;
    return this.#read({ ...repair, minContext, attempts, deadlineMs, restoreFrom: undefined });
  }

  #placed({ bucket, recordKey, deadlineMs, strength }: RepairedKey): PlacedRepair {
    const { lists, env } = this.#deps;
    const placed = lists.place(bucket.name, recordKey);
    const { replicas, mapVersion } = placed;
    return {
      recordKey,
      bucket,
      mapVersion,
      replicas,
      quorum: requireLevel(quorumLevelOf(strength), placed, 'read').groups,
      candidates: lists.up(replicas),
      minContext: undefined,
      deadlineMs: Math.min(deadlineMs, env.clock.monotonicMs() + repairMs),
      hedgeAfterMs: undefined,
    };
  }

  /** Returns the dot of an earlier attempt, if any replica remembers one. The attempt may have gone through any region. */
  async #attemptAt(requestId: Uint8Array, repair: PlacedRepair): Promise<Dot | undefined> {
    const { env, clientOf } = this.#deps;
    const timeoutMs = Math.max(1, (repair.deadlineMs - env.clock.monotonicMs()) * findShare);
    const found = await findWrite(repair.candidates.map(clientOf), repair, requestId, [], timeoutMs);
    return found.kind === 'applied' ? found.dot : undefined;
  }

  /** Runs a read. `moreAsked` is the number of extra replicas to query beyond those that the consistency level requires. */
  #read(options: ReadRunOptions, moreAsked = 0): Promise<ReadRunResult> {
    const { env, clientOf } = this.#deps;
    return new Promise((resolve) => {
      let isEnded = false;
      const ended = (result: ReadRunResult): void => {
        isEnded = true;
        resolve(result);
      };
      const run = new ReadRun({ env, clientOf, onHedge: () => undefined }, options, ended);
      run.start();
      for (let more = 0; more < moreAsked && !isEnded; more++) run.hedgeRead();
    });
  }
}

/** Returns the context that covers both the writer's context and the earlier attempt. `known` is the clock that was read so far. */
function wantedContext(
  context: CausalContext | undefined,
  attempt: Dot | undefined,
  known: VectorClock,
): CausalContext {
  const seen = withKnownEpochs(context ?? emptyContext, known);
  return attempt === undefined ? seen : { ...seen, dots: [...seen.dots, attempt] };
}

/** Returns whether the local record is corrupt and all other replicas have reported that they have no record. */
function isLostHere(
  { record, core }: Extract<ReadRunResult, { readonly kind: 'answer' }>,
  self: NodeId,
  replicas: number,
): boolean {
  if (record !== undefined || core.answered !== replicas - 1) return false;
  return core.failures.some(({ node, reason }) => node === self && reason === 'record-corrupt');
}

/** Returns the writer's causal context. If there is none, the local replica only needs to catch up with a quorum. */
function contextOfIntent(intent: ClientIntent): CausalContext | undefined {
  if ('changes' in intent) return intent.context;
  return intent.causality.kind === 'context' ? intent.causality.context : undefined;
}

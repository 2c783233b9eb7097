/**
 * Read repair: compares the replicas of one key, and sends the merged record to replicas that lack a part of it (Dynamo, section
 * 5).
 */

import { covers, type Dot, emptyClock } from '../core/causality/clocks.ts';
import type { ClientIntent } from '../core/causality/coordinated-update.ts';
import { withKnownEpochs } from '../core/causality/coordinated-write.ts';
import { type CausalContext, clockReaches } from '../core/causality/record.ts';
import {
  lackingGroup,
  quorumGroupsOf,
  type ResponseGroup,
  restoreGroupsOf,
} from '../core/coordinator/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { findWrite } from './inspection.ts';
import type { WriteOperation } from './operation.ts';
import { type ReadAttempt, ReadRun, type ReadRunOptions, type ReadRunResult } from './read-run.ts';
import { RepairBacklog } from './repair-backlog.ts';
import type { CoordinatorParts } from './replica-client.ts';

export interface ReadRepairDependencies extends CoordinatorParts {
  /** Limits repairs that no client waits for. */
  readonly repairThrottle: Throttle;
  /** Called for a key whose record is damaged on this node while no other home holds anything. A repair cannot restore it. */
  readonly giveUpCorrupt: (recordKey: Uint8Array) => void;
}

export interface ReadRepairOptions {
  /** The most background repairs that may wait or run. More are dropped. */
  readonly repairsMax: number;
}

/** What a repair found out. */
export interface RepairOutcome {
  /**
   * Enough intact replicas answered to be sure that nothing else exists. A damaged record of this node is restored from their
   * answers if there is time.
   */
  readonly restorable: boolean;
  /** The same, and they hold nothing. So no write has to wait for the damaged record. */
  readonly isLost: boolean;
  /** This node holds everything that a quorum of replicas held. */
  readonly hasQuorum: boolean;
  /** An earlier attempt at the retried request, if a replica remembers one. */
  readonly attempt?: Dot | undefined;
}

/** A key with its replicas, while it is repaired. */
interface PlacedRepair extends Omit<ReadRunOptions, 'attempts' | 'restoreFrom'> {
  readonly homes: readonly NodeId[];
  /** A majority of the owners. */
  readonly quorum: readonly ResponseGroup[];
}

const repairMs = 5_000;
/** Part of the time left in which a replica has to say whether it remembers a request. */
const findShare = 0.25;
const nothingLearned: RepairOutcome = { restorable: false, isLost: false, hasQuorum: false };

export class ReadRepair {
  readonly #deps: ReadRepairDependencies;
  readonly #backlog: RepairBacklog;

  constructor(dependencies: ReadRepairDependencies, { repairsMax }: ReadRepairOptions) {
    this.#deps = dependencies;
    this.#backlog = new RepairBacklog(repairsMax, async ({ bucket, recordKey }) => {
      // The throttle counts keys only. Their bytes are known only after the repair, and few repairs run at once.
      await dependencies.repairThrottle.take(1, 0);
      await this.now(bucket, recordKey, Number.POSITIVE_INFINITY);
    });
  }

  /** Repairs that wait or run in the background. */
  get pending(): number {
    return this.#backlog.pending;
  }

  /** Repairs the key when there is time. */
  later(bucket: Bucket, recordKey: Uint8Array): void {
    // Rare path, safe: a full backlog also drops repairs. The next read of the key finds any difference that is left.
    if (this.#deps.env.rarePath('repair-backlog-full')) return;
    this.#backlog.add({ bucket, recordKey });
  }

  /**
   * Repairs the key at once, on as many replicas as can be reached before the deadline. Never rejects, because the next read
   * tries again.
   */
  async now(bucket: Bucket, recordKey: Uint8Array, deadlineMs: number): Promise<RepairOutcome> {
    const { lists, metrics, self, giveUpCorrupt } = this.#deps;
    // The bucket was deleted meanwhile.
    if (!lists.hasBucket(bucket.name)) return nothingLearned;
    const { homes: replicas, owners } = lists.place(bucket.name, recordKey);
    const repair = this.#placed(bucket, recordKey, deadlineMs);
    const { candidates, quorum } = repair;
    if (candidates.length < 2) {
      const isAlone = replicas.length === 1;
      return { restorable: isAlone, isLost: isAlone, hasQuorum: isAlone };
    }
    const attempts: ReadAttempt[] = [];
    for (let responses = candidates.length; responses >= 1; responses--)
      attempts.push({ groups: [{ nodes: replicas, responses }], blockingRepair: true });
    const options = { ...repair, attempts };
    const restoreFrom = restoreGroupsOf(owners);

    let result = await this.#read({ ...options, restoreFrom: undefined });
    // After a replica was read here it may have acknowledged another write, which the damaged replica had acknowledged too. A
    // record restored from the old answers would lack that write. So the others are read again once the damage is known.
    const isCorrupt = result.core.failures.some(({ reason }) => reason === 'record-damaged');
    if (isCorrupt) result = await this.#read({ ...options, restoreFrom });

    const restorable = result.core.canRestore(self, restoreFrom);
    if (result.kind !== 'answer') return { restorable, isLost: false, hasQuorum: false };
    if (result.repairStarted) metrics.readRepairs.add();
    // The bucket may have been deleted while the others answered.
    if (isLostHere(result, self, replicas.length) && lists.hasBucket(bucket.name)) giveUpCorrupt(recordKey);
    const hasQuorum = result.core.hasResponses(quorum) && result.core.holdsMerge(self);
    return { restorable, isLost: restorable && result.record === undefined, hasQuorum };
  }

  /**
   * Gives this node's record what the write needs. `isBehind`: the record lacks what a quorum holds, and is not damaged. Then all
   * replicas are asked, but slow ones are not waited for unless only they can have what the writer has seen. Never rejects.
   */
  async catchUp(
    { bucket, recordKey, deadlineMs, intent }: WriteOperation,
    isBehind: boolean,
  ): Promise<RepairOutcome> {
    if (!isBehind) return await this.now(bucket, recordKey, deadlineMs);
    const context = contextOfIntent(intent);
    // Records name only the latest requests.
    const retried = 'changes' in intent && intent.isRetry ? intent.requestId : undefined;
    const { lists, self } = this.#deps;
    if (!lists.hasBucket(bucket.name)) return nothingLearned;
    const repair = this.#placed(bucket, recordKey, deadlineMs);
    const groups = [...repair.quorum, { nodes: [self], responses: 1 }];
    const isUp = (node: NodeId): boolean => repair.candidates.includes(node);
    let attempt: Dot | undefined;
    if (lackingGroup(groups, isUp) === undefined) {
      // This comes first, so that the records that are read next contain what it finds.
      attempt = retried && (await this.#attemptAt(retried, repair));
      const attempts = [{ groups, blockingRepair: true }];
      const result = await this.#read(
        { ...repair, attempts, restoreFrom: undefined },
        repair.candidates.length,
      );
      if (result.kind === 'answer') {
        const clock = result.record?.clock ?? emptyClock;
        // The only replica with the first attempt may have answered too late.
        const hasAttempt = attempt === undefined || covers(clock, attempt);
        if (hasAttempt && (context === undefined || clockReaches(clock, withKnownEpochs(context, clock))))
          return { ...nothingLearned, hasQuorum: true, attempt };
      }
    }
    return context === undefined && attempt === undefined
      ? { ...nothingLearned, attempt }
      : { ...(await this.now(bucket, recordKey, deadlineMs)), attempt };
  }

  #placed(bucket: Bucket, recordKey: Uint8Array, deadlineMs: number): PlacedRepair {
    const { lists, env } = this.#deps;
    const { homes: replicas, owners, layoutVersion: placedBy } = lists.place(bucket.name, recordKey);
    return {
      recordKey,
      bucket,
      placedBy,
      homes: replicas,
      quorum: quorumGroupsOf(owners),
      candidates: lists.up(replicas),
      minContext: undefined,
      deadlineMs: Math.min(deadlineMs, env.clock.monotonicMs() + repairMs),
      hedgeAfterMs: undefined,
    };
  }

  /** An attempt at the request that a replica remembers. */
  async #attemptAt(requestId: Uint8Array, repair: PlacedRepair): Promise<Dot | undefined> {
    const { env, clientOf } = this.#deps;
    const timeoutMs = Math.max(1, (repair.deadlineMs - env.clock.monotonicMs()) * findShare);
    const found = await findWrite(repair.candidates.map(clientOf), repair, requestId, [], timeoutMs);
    return found.kind === 'applied' ? found.dot : undefined;
  }

  /** `moreAsked`: how many replicas are asked in addition to those that the attempts need. */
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
      for (let more = 0; more < moreAsked && !isEnded; more++) run.askOneMore();
    });
  }
}

/** Whether this node's record is damaged, and all other homes have answered that they hold nothing. */
function isLostHere(
  { record, core }: Extract<ReadRunResult, { readonly kind: 'answer' }>,
  self: NodeId,
  replicas: number,
): boolean {
  if (record !== undefined || core.answered !== replicas - 1) return false;
  return core.failures.some(({ node, reason }) => node === self && reason === 'record-damaged');
}

/** What the writer has seen. `undefined`: it is enough to see what a quorum holds. */
function contextOfIntent(intent: ClientIntent): CausalContext | undefined {
  if ('changes' in intent) return intent.context;
  return intent.causality.kind === 'context' ? intent.causality.context : undefined;
}

/**
 * One attempt's claim on the request IDs of a batch of updates. It first asks the replicas that the update reads, so both calls share
 * a frame. If that decides nothing, it asks every node that another attempt may have reached.
 */

import type { RewindIntent, UpdateIntent } from '../../core/causality/write-intent.ts';
import {
  areMajorities,
  isLocalLevel,
  lackingGroup,
  nearestReplicas,
  type ResponseGroup,
} from '../../core/consistency-level.ts';
import { OperationError, type ReplicaFailure, requireLevel, unmetLevel } from '../../core/failure.ts';
import type { NodeId } from '../../core/identity.ts';
import type { ClaimRequests } from '../../gen/kindred/peer/v1/peer.ts';
import type { Grant } from '../core/claim-table.ts';
import { type ClaimDemand, majorityOf, type Verdict, verdictOf } from '../core/claim-verdict.ts';
import type { WriteOperation } from '../operation.ts';
import type { CoordinatorParts } from '../replica-client.ts';
import type { WritePlan } from '../write-plan.ts';
import type { ClaimEnd, Claims } from './claims.ts';

export interface ClaimRoundDependencies extends Pick<CoordinatorParts, 'self' | 'env' | 'lists'> {
  readonly claims: Pick<Claims, 'reserve' | 'askSelf' | 'ask' | 'processesOf' | 'release'>;
}

type Intent = UpdateIntent | RewindIntent;

/** The claim times out before its update does, because only the claim's error names the replicas that didn't respond. */
const timeShare = 0.9;
/** A grant can follow the response to the read, if the replica had to fetch the record from its disk. */
const lateGrantMs = 5;

export class ClaimRound {
  readonly #deps: ClaimRoundDependencies;
  readonly #operation: WriteOperation;
  readonly #plan: WritePlan;
  readonly #intents: readonly Intent[];
  readonly #claim: ClaimRequests;
  readonly #demand: ClaimDemand;
  /** True if the level doesn't overlap that of other attempts, and nothing says that there are any. */
  readonly #isLocal: boolean;
  #asked: readonly NodeId[] = [];
  #responses = new Map<NodeId, Grant>();
  #failures: ReplicaFailure[] = [];

  /** Every intent has a request ID. */
  constructor(
    deps: ClaimRoundDependencies,
    operation: WriteOperation,
    plan: WritePlan,
    intents: readonly Intent[],
  ) {
    const { self } = deps;
    const { owners, replicas, learners } = plan.placed;
    const isRetry = intents.some((intent) => intent.isRetry);
    const isStrong = areMajorities(plan.groups) && operation.handoff === 'strict';
    const aloneUntilMicros = Math.min(...intents.map((intent) => intent.aloneUntilMicros ?? 0)) || undefined;
    this.#deps = deps;
    this.#operation = operation;
    this.#plan = plan;
    this.#intents = intents;
    this.#isLocal = !isStrong && !isRetry;
    this.#claim = {
      key: operation.recordKey,
      requestIds: intents.map((intent) => intent.requestId as Uint8Array),
      firstNumber: deps.claims.reserve(intents.length),
      aloneUntilMicros,
      mayBeRetry: intents.some((intent) => intent.kind === 'update' && intent.mayBeRetry === true),
      processes: [],
    };
    let quorums: ClaimDemand['quorums'];
    if (isStrong) quorums = this.#majorities(isRetry);
    else if (!isRetry) quorums = [majorityOf([self])];
    this.#demand = { self, quorums, owners, everyone: [...replicas, ...learners], isRetry };
  }

  /** True if a replica has a newer cluster map. */
  get isMisplaced(): boolean {
    return this.#failures.some(({ reason }) => reason === 'wrong-layout');
  }

  /** True if a replica has another claim, or may have lost one. */
  get isInDoubt(): boolean {
    return [...this.#responses.values()].includes('doubtful');
  }

  /** Asks the nearest quorum. Stops waiting for it soon after `read` has settled, because the read moves on from a slow replica. */
  askQuorum(read: () => Promise<unknown>): Promise<Verdict> {
    const { quorums } = this.#demand;
    const { lists, self } = this.#deps;
    const up = [self, ...lists.up(this.#plan.placed.replicas).filter((node) => node !== self)];
    return this.#ask((quorums && nearestReplicas(quorums, up)) ?? [], this.#claim, read);
  }

  /** The result is `open` if too few nodes have responded. */
  askEveryone(): Promise<Verdict> {
    const { everyone } = this.#demand;
    const { lists, claims } = this.#deps;
    return this.#ask(lists.up(everyone), { ...this.#claim, processes: claims.processesOf(everyone) });
  }

  /** Returns the error for a claim that too few nodes have responded to. */
  failure(): OperationError {
    if ([...this.#responses.values()].includes('imported'))
      return new OperationError({ kind: 'request-forgotten' });
    const { everyone } = this.#demand;
    const [required, alive] = [everyone.length, this.#deps.lists.countUp(everyone)];
    const answered = this.#responses.size;
    return unmetLevel({ outcome: 'unknown', required, alive, answered, failures: this.#failures });
  }

  release(endOf: (intent: Intent) => ClaimEnd): void {
    for (const [at, intent] of this.#intents.entries())
      this.#deps.claims.release(this.#claim.firstNumber + at, this.#asked, endOf(intent));
  }

  /** A retry at a local level may follow an attempt in any region. */
  #majorities(isRetry: boolean): readonly ResponseGroup[] {
    const { strength } = this.#operation;
    const { placed, groups } = this.#plan;
    const spansRegions = isRetry && isLocalLevel(strength);
    const sets = spansRegions
      ? requireLevel({ kind: 'level', level: 'each-quorum' }, placed, 'write').groups
      : groups;
    return sets.map(({ nodes }) => majorityOf(nodes));
  }

  #ask(nodes: readonly NodeId[], claim: ClaimRequests, until?: () => Promise<unknown>): Promise<Verdict> {
    const { self, env, claims } = this.#deps;
    const { deadlineMs, span } = this.#operation;
    const { quorums, everyone, isRetry } = this.#demand;
    const isFenced = until === undefined;
    const responses = new Map([[self, claims.askSelf(claim, this.#isLocal || undefined)]]);
    const failures: ReplicaFailure[] = [];
    const awaited = new Set(nodes.filter((node) => node !== self));
    this.#responses = responses;
    this.#failures = failures;
    const { promise, resolve } = Promise.withResolvers<Verdict>();
    const decide = (): boolean => {
      const verdict = verdictOf(this.#demand, responses, isFenced);
      const mayGrant = (node: NodeId): boolean => awaited.has(node) || responses.get(node) === 'granted';
      const mayWin =
        (quorums !== undefined && mayGrant(self) && lackingGroup(quorums, mayGrant) === undefined) ||
        // Even if a node is missing, another may have found the attempt.
        (isFenced && awaited.size > 0);
      if (verdict !== 'open' || !mayWin) resolve(verdict);
      return verdict !== 'open' || !mayWin;
    };
    if (!decide()) {
      const timeoutMs = Math.max(1, (deadlineMs - env.clock.monotonicMs()) * timeShare);
      const call = { timeoutMs, mapVersion: this.#plan.placed.mapVersion, isRetry, span };
      this.#asked = everyone.filter((node) => awaited.has(node) || this.#asked.includes(node));
      for (const node of awaited)
        void claims.ask(node, claim, call).then((response) => {
          awaited.delete(node);
          if (typeof response === 'string') responses.set(node, response);
          else failures.push({ node, reason: response.reason });
          decide();
        });
    }
    const stop = (): void => {
      if (awaited.size > 0) env.timers.after(lateGrantMs, () => resolve('open'));
    };
    until?.().then(stop, stop);
    return promise;
  }
}

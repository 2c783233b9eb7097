/**
 * The barrier for a planned failover. When it succeeds, every replica in the region durably holds every write to its keys that was
 * acknowledged before the barrier started.
 *
 * 1. The barrier waits until no membership change is in progress, because a future replica owns nothing yet.
 *    The barrier then records the map version and the identity of each member's process.
 * 2. Every member delivers its hints that count toward acknowledged writes. Each such write is then on a
 *    replica.
 * 3. Every node in the region completes an exchange with each of its peers, and flushes.
 * 4. If the map has changed or a member has restarted, the barrier starts over.
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId } from '../../core/identity.ts';
import { regionsOf } from '../../core/layout/regions.ts';
import { sleep } from '../../env/async.ts';
import {
  type BarrierProgress,
  type BarrierStep,
  BarrierStep_Step,
  ReplicaError_Kind,
} from '../../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../../membership/peers.ts';
import { request } from '../../peer-link/peer-request.ts';
import { skippedMajority } from '../core/barrier-scope.ts';
import { OperationFailedError, type OperationRun } from '../operations.ts';
import { type BarrierSteps, pollWaitMs } from './barrier-steps.ts';

export interface BarrierDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  readonly peers: Peers;
  readonly steps: Pick<BarrierSteps, 'poll'>;
}

export interface BarrierRequest {
  readonly region: string;
  readonly without: readonly string[];
  readonly timeoutMs: number;
}

/** One pass through the steps. */
interface Attempt {
  readonly mapVersion: number;
  /** The store and process of each member when it first responded. */
  readonly processes: Map<NodeId, string>;
  hasRestarted: boolean;
}

/** How long a member may be unreachable before the barrier fails. This covers reconnecting after a network partition has healed. */
const unreachableMsMax = 10_000;
const callTimeoutMs = pollWaitMs + 4_500;
const retryMs = 200;
/** The maximum number of members that a progress report describes. */
const describedMax = 3;

/**
 * Checks whether the current map allows the barrier. If it doesn't, returns the reason and the request field
 * that caused the problem.
 */
export function barrierProblem(
  layout: BarrierDependencies['layout'],
  { region, without }: BarrierRequest,
): { readonly field: string; readonly problem: string } | undefined {
  const regions = regionsOf(layout.members);
  if (!regions.includes(region)) {
    const known =
      regions.length === 0 ? 'the cluster has no regions' : `the regions are ${regions.join(', ')}`;
    return { field: 'region', problem: `unknown region ${JSON.stringify(region)}; ${known}` };
  }
  const field = 'without_node_ids';
  const stranger = without.find((id) => !layout.isMember(id));
  if (stranger !== undefined) return { field, problem: `${JSON.stringify(stranger)} is not a member` };
  // Postpone the bucket checks until the membership change has finished, because that change may be adding
  // the region.
  if (layout.step !== undefined) return undefined;
  const stored = [...layout.buckets.values()].filter(({ copies }) => copies?.[region] !== undefined);
  if (stored.length === 0) return { field: 'region', problem: `no bucket has copies in ${region}` };
  if (without.length === 0) return undefined;
  for (const [ownerClass, name] of new Map(stored.map(({ name }) => [layout.ownerClassOf(name), name]))) {
    if (ownerClass === undefined) continue;
    const placement = layout.placementFor(ownerClass);
    const lists = without.flatMap((id) =>
      placement.ownedPartitions(id as NodeId).map((each) => placement.replicas(each)),
    );
    for (const replicas of new Set(lists)) {
      const skipped = skippedMajority(replicas, without, layout.regionOf);
      if (skipped === undefined) continue;
      const problem = `skipping ${skipped.join(', ')} would skip a majority of one region's replicas in bucket "${name}"`;
      return { field, problem };
    }
  }
  return undefined;
}

export class Barrier {
  readonly #deps: BarrierDependencies;
  readonly #request: BarrierRequest;
  readonly #run: OperationRun;
  readonly #deadlineMs: number;
  /** The names are documented in `LongRunning.counters`. */
  readonly #counters = {
    members_total: 0,
    members_drained: 0,
    nodes_total: 0,
    nodes_synced: 0,
    keys_repaired: 0,
    restarts: 0,
  };
  /** Describes the current activity of each member that hasn't completed the step. */
  readonly #waiting = new Map<NodeId, string>();
  /**
   * The time at which each member was first found to be unreachable, either by this node or by another
   * member.
   */
  readonly #unreachableSinceMs = new Map<string, number>();
  /** Maps each polled member to the members that were unreachable according to its last poll. */
  readonly #unreachableFrom = new Map<NodeId, readonly string[]>();
  #detail = '';
  #failure: OperationFailedError | undefined;

  constructor(deps: BarrierDependencies, barrier: BarrierRequest, run: OperationRun) {
    this.#deps = deps;
    this.#request = barrier;
    this.#run = run;
    this.#deadlineMs = deps.env.clock.monotonicMs() + barrier.timeoutMs;
  }

  /** Rejects with OperationFailedError if the barrier can't be completed. */
  async run(): Promise<void> {
    const { env, layout } = this.#deps;
    while (!this.#isOver()) {
      if (layout.step !== undefined) {
        this.#report('waiting for the membership change to finish');
        await sleep(env.timers, retryMs, this.#run.signal);
      } else if (await this.#attempt()) {
        this.#report(this.#promise());
        return;
      } else if (!this.#isOver()) {
        this.#counters.restarts++;
      }
    }
    if (!this.#run.signal.aborted) throw this.#failure;
  }

  async #attempt(): Promise<boolean> {
    const { layout } = this.#deps;
    const { region, without } = this.#request;
    const wrong = barrierProblem(layout, this.#request);
    this.#failure = wrong && new OperationFailedError(wrong.problem);
    const members = layout.members.map(({ id }) => id).filter((id) => !without.includes(id));
    const nodes = members.filter((id) => layout.regionOf(id) === region);
    const totals = {
      members_total: members.length,
      members_drained: 0,
      nodes_total: nodes.length,
      nodes_synced: 0,
    };
    Object.assign(this.#counters, totals);
    const attempt: Attempt = { mapVersion: layout.version, processes: new Map(), hasRestarted: false };
    // Each member's process is recorded from its first reply in the drain step.
    return (
      (await this.#step(attempt, BarrierStep_Step.STEP_DRAIN, members)) &&
      (await this.#step(attempt, BarrierStep_Step.STEP_SYNC, nodes)) &&
      (await this.#step(attempt, BarrierStep_Step.STEP_UNSPECIFIED, members))
    );
  }

  /** Returns true once all members have completed the step, or false if the attempt has ended. */
  async #step(attempt: Attempt, step: BarrierStep_Step, members: readonly NodeId[]): Promise<boolean> {
    const call = { step, id: this.#deps.env.random.id53(), without: [...this.#request.without] };
    this.#waiting.clear();
    this.#unreachableFrom.clear();
    for (const member of members) this.#waiting.set(member, 'being contacted');
    this.#reportWaiting();
    const done = await Promise.all(members.map((member) => this.#complete(attempt, member, call)));
    return done.every(Boolean) && this.#isCurrent(attempt);
  }

  async #complete(attempt: Attempt, member: NodeId, call: BarrierStep): Promise<boolean> {
    const counters = this.#counters;
    let keysRepaired = 0;
    while (this.#isCurrent(attempt) && !this.#isOver()) {
      const progress = await this.#poll(member, call, attempt.mapVersion);
      if (typeof progress === 'string') {
        this.#note(member, progress, progress === 'unreachable' ? [member] : []);
        await sleep(this.#deps.env.timers, retryMs, this.#run.signal);
        continue;
      }
      const process = `${progress.replicaId} ${progress.generation}`;
      if ((attempt.processes.get(member) ?? process) !== process) attempt.hasRestarted = true;
      attempt.processes.set(member, process);
      counters.keys_repaired += Math.max(0, progress.keysRepaired - keysRepaired);
      keysRepaired = progress.keysRepaired;
      if (progress.done && call.step === BarrierStep_Step.STEP_DRAIN) counters.members_drained++;
      if (progress.done && call.step === BarrierStep_Step.STEP_SYNC) counters.nodes_synced++;
      this.#note(member, progress.done ? undefined : progress.waitsFor, progress.unreachable);
      if (progress.done) return true;
    }
    return false;
  }

  /** Returns the member's progress. If the poll fails, returns a short description of the failure. */
  async #poll(member: NodeId, call: BarrierStep, mapVersion: number): Promise<BarrierProgress | string> {
    const { layout, peers, steps } = this.#deps;
    if (member === layout.self.id) return await steps.poll(call);
    if (!peers.isUp(member)) return 'unreachable';
    const outcome = await request(peers.link(member), 'barrierStep', call, {
      timeoutMs: callTimeoutMs,
      mapVersion,
    });
    if (outcome.kind === 'reply') return outcome.value;
    if (outcome.kind !== 'error') return 'unreachable';
    const { kind, message } = outcome.error;
    return kind === ReplicaError_Kind.KIND_WRONG_LAYOUT
      ? 'using another cluster map'
      : `not ready (${message})`;
  }

  /** Records what a member is doing, and fails the barrier if any member has been unreachable for too long. */
  #note(member: NodeId, doing: string | undefined, unreachable: readonly string[]): void {
    const nowMs = this.#deps.env.clock.monotonicMs();
    if (doing === undefined) this.#waiting.delete(member);
    else this.#waiting.set(member, doing);
    this.#unreachableFrom.set(member, unreachable);
    const all = new Set([...this.#unreachableFrom.values()].flat());
    const since = this.#unreachableSinceMs;
    for (const node of since.keys()) if (!all.has(node)) since.delete(node);
    for (const node of all) if (!since.has(node)) since.set(node, nowMs);
    this.#reportWaiting();
    if ([...since.values()].some((sinceMs) => nowMs - sinceMs >= unreachableMsMax))
      this.#failure ??= this.#unreachableError('');
  }

  #unreachableError(prefix: string): OperationFailedError | undefined {
    const nodes = [...this.#unreachableSinceMs.keys()].sort();
    if (nodes.length === 0) return undefined;
    const observers = [...this.#unreachableFrom].flatMap(([member, unreachable]) =>
      unreachable.map((node) => (node === member ? this.#deps.layout.self.id : member)),
    );
    const from = [...new Set(observers)].sort().join(', ');
    const text = `${prefix}${nodes.join(', ')} ${nodes.length === 1 ? 'is' : 'are'} unreachable from ${from}`;
    const skipping = { ...this.#request, without: [...this.#request.without, ...nodes] };
    const canSkip = barrierProblem(this.#deps.layout, skipping) === undefined;
    return new OperationFailedError(canSkip ? text : `${text}, and can't be skipped`, {
      ids: nodes,
      canSkip,
    });
  }

  #isCurrent({ mapVersion, hasRestarted }: Attempt): boolean {
    return this.#deps.layout.version === mapVersion && !hasRestarted;
  }

  #isOver(): boolean {
    if (this.#deps.env.clock.monotonicMs() >= this.#deadlineMs)
      this.#failure ??=
        this.#unreachableError('timed out: ') ?? new OperationFailedError(`timed out: ${this.#detail}`);
    return this.#failure !== undefined || this.#run.signal.aborted;
  }

  #reportWaiting(): void {
    const described = [...this.#waiting].map(([member, doing]) => `${member} is ${doing}`);
    const more = described.length - describedMax;
    if (described.length > 0)
      this.#report(described.slice(0, describedMax).join('; ') + (more > 0 ? `; and ${more} more` : ''));
  }

  #report(detail: string): void {
    const { members_total, members_drained, nodes_total, nodes_synced } = this.#counters;
    // The final check counts as one more unit of work.
    const progress = (members_drained + nodes_synced) / (members_total + nodes_total + 1);
    this.#detail = detail;
    this.#run.report(progress, detail, this.#counters);
  }

  #promise(): string {
    const { region, without } = this.#request;
    const buckets = [...this.#deps.layout.buckets.values()];
    const elsewhere = buckets.filter(({ copies }) => copies?.[region] === undefined).map(({ name }) => name);
    const writes = without.length === 0 ? 'every write' : 'every write at a quorum level';
    return [
      `${region} has ${writes} that was acknowledged before the barrier started`,
      ...(without.length === 0 ? [] : [`skipped members: ${without.join(', ')}`]),
      ...(elsewhere.length === 0 ? [] : [`buckets without copies in ${region}: ${elsewhere.join(', ')}`]),
    ].join('; ');
  }
}

/**
 * The witnesses of one export. The set only shrinks, so each remaining witness has taken part in every page of the scan and in every
 * poll. The export can be proven for as long as they are a majority of every partition's voting stores.
 */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { type AcceptorGroups, allAcceptors, isMajority } from '../core/cluster-map/acceptor-groups.ts';
import type { ResponseGroup } from '../core/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';
import type { Env, Timer } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import { type AskWitness, AskWitness_Step, type WitnessReport } from '../gen/kindred/peer/v1/peer.ts';
import type { ExportProof } from '../gen/kindred/v1/export.ts';
import type { Peers } from '../membership/peers.ts';
import { request } from '../peer-link/peer-request.ts';
import type { NamedRange } from '../scan/api/named-range.ts';
import type { ScanWitnesses } from '../scan/partition-scan.ts';
import { EngineError } from '../storage/engine.ts';
import { logIdleMsMax, type Witness } from './witness.ts';

export interface WitnessSetDependencies {
  readonly env: Pick<Env, 'random' | 'timers'>;
  readonly layout: Pick<ClusterLayout, 'self' | 'members'>;
  readonly peers: Pick<Peers, 'isUp' | 'link'>;
  readonly witness: Pick<Witness, 'answer' | 'voters'>;
}

const timeoutMs = 5_000;
/** A poll stops fetching keys at this number, and leaves the rest for the next poll. */
export const polledKeysMax = 100_000;
const noBytes = new Uint8Array(0);

export class WitnessSet implements ScanWitnesses {
  /** Set once the export can no longer be proven. */
  failure: ExportProof | undefined;
  readonly #deps: WitnessSetDependencies;
  readonly #call: Omit<AskWitness, 'step'>;
  readonly #groups: readonly AcceptorGroups[];
  /** The node of each witness, by its store. */
  readonly #nodes = new Map<number, NodeId>();
  readonly #problems = new Map<NodeId, string>();
  #renewal: Timer | undefined;

  constructor(dependencies: WitnessSetDependencies, { bucket: { name }, range: { from, to } }: NamedRange) {
    this.#deps = dependencies;
    const { digest = noBytes, groups = [] } = dependencies.witness.voters.of(name) ?? {};
    this.#groups = groups;
    this.#call = { exportId: dependencies.env.random.id53(), bucket: name, from, to, voters: digest };
  }

  /** Makes every reachable member a witness. Call `close` afterward. */
  async mark(): Promise<void> {
    this.#renewal = this.#deps.env.timers.every(logIdleMsMax / 6, () =>
      this.#tellAll(AskWitness_Step.STEP_RENEW),
    );
    await Promise.all(
      this.#deps.layout.members.map(async ({ id }) => {
        const report = await this.#ask(id, AskWitness_Step.STEP_MARK);
        if (typeof report === 'string') this.#problems.set(id, report);
        else this.#nodes.set(report.store, id);
      }),
    );
    this.#checkMajorities();
  }

  /** Returns the keys that were locked since the previous poll, by name. */
  async poll(): Promise<Map<string, Uint8Array>> {
    const locked = new Map<string, Uint8Array>();
    const drain = async (node: NodeId): Promise<void> => {
      for (;;) {
        const report = await this.#ask(node, AskWitness_Step.STEP_POLL);
        // A poll can't be repeated, because the witness forgets the keys that it has sent.
        if (typeof report === 'string') return this.drop(node, report);
        for (const key of report.keys) locked.set(nameOf(key), Uint8Array.from(key));
        if (!report.more || locked.size >= polledKeysMax) return;
      }
    };
    await Promise.all([...this.#nodes.values()].map(drain));
    return locked;
  }

  /** Any member can coordinate a transaction, so the pause also goes to those that aren't witnesses. */
  pause(): void {
    this.#tellAll(AskWitness_Step.STEP_PAUSE);
  }

  /** Ends the pause, and deletes the logs. */
  close(): void {
    if (this.#renewal === undefined) return;
    this.#renewal.cancel();
    this.#renewal = undefined;
    this.#tellAll(AskWitness_Step.STEP_CLOSE);
  }

  quorumsOf(groups: AcceptorGroups): readonly ResponseGroup[] | undefined {
    const stores = allAcceptors(groups);
    for (const node of this.#nodesOf(stores)) if (!this.#deps.peers.isUp(node)) this.drop(node, 'went down');
    if (!isMajority(groups, (store) => this.#nodes.has(store)))
      this.fail('the replicas of the bucket changed', true);
    const nodes = this.#nodesOf(stores);
    return this.failure === undefined ? [{ nodes, responses: nodes.length }] : undefined;
  }

  drop(node: NodeId, problem: string): void {
    for (const [store, its] of this.#nodes) {
      if (its !== node) continue;
      this.#nodes.delete(store);
      this.#problems.set(node, problem);
      this.#checkMajorities();
    }
  }

  fail(reason: string, retryable: boolean): void {
    this.failure ??= { proven: false, reason, retryable };
    this.close();
  }

  #nodesOf(stores: readonly number[]): NodeId[] {
    return stores.flatMap((store) => this.#nodes.get(store) ?? []);
  }

  #checkMajorities(): void {
    if (this.#groups.every((groups) => isMajority(groups, (store) => this.#nodes.has(store)))) return;
    const problems = [...this.#problems].slice(0, 3).map(([node, problem]) => `node ${node} ${problem}`);
    this.fail(problems.join(', and ') || 'too few replicas can vote', true);
  }

  /** These steps are only an optimization, and logs and pauses expire, so a member may miss them. */
  #tellAll(step: AskWitness_Step): void {
    for (const { id } of this.#deps.layout.members) void this.#ask(id, step);
  }

  /** Returns the report, or the reason that the node can't be a witness. */
  async #ask(node: NodeId, step: AskWitness_Step): Promise<WitnessReport | string> {
    const { layout, peers, witness } = this.#deps;
    const call = { ...this.#call, step };
    if (node === layout.self.id) {
      try {
        return usable(await witness.answer(call));
      } catch (error) {
        if (error instanceof EngineError) return 'has a failed disk';
        throw error;
      }
    }
    if (!peers.isUp(node)) return 'is down';
    const outcome = await request(peers.link(node), 'askWitness', call, { timeoutMs });
    return outcome.kind === 'reply' ? usable(outcome.value) : 'did not respond';
  }
}

function usable(report: WitnessReport): WitnessReport | string {
  return report.problem === '' ? report : report.problem;
}

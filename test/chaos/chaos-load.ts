/** Runs the simulator's clients against a real cluster, and checks their history with the simulator's checkers. */

import { forEachConcurrently } from '../../src/env/async.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { atLeast, type Figure, none, sayViolations, shown } from '../campaign/campaign.ts';
import { checkRun } from '../checkers/all-checkers.ts';
import type { KeyHistory, MemoryLoss, RunHistory, Violation } from '../checkers/history.ts';
import { linearizableKeys } from '../checkers/linearizable-keys.ts';
import { type RestingNode, resourcesAtRest } from '../checkers/resources-at-rest.ts';
import { clusterId, type RealNode, until } from '../support/clusters/real-cluster.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { WorkloadClient, type WorkloadClientDependencies } from '../workload/client.ts';
import type { ClientTransport } from '../workload/client-transport.ts';
import { finalReads } from '../workload/final-reads.ts';
import { GrpcTransport } from '../workload/grpc-transport.ts';
import { HistoryRecorder, type RecordedKey } from '../workload/history-recorder.ts';
import { conflictPolicyOf } from '../workload/workload-buckets.ts';
import { guardedTransport } from './guarded-transport.ts';
import { linearizers, roundClients } from './round-clients.ts';
import { storedReplicas } from './stored-replicas.ts';

export interface LoadCounts {
  readonly acknowledged: number;
  readonly unknown: number;
  readonly notApplied: number;
  readonly readsDone: number;
  readonly readsFailed: number;
}

/** Contract violations, one sentence each. */
export interface Findings {
  readonly lost: readonly string[];
  readonly untrue: readonly string[];
  readonly other: readonly string[];
}

/** The findings, plus the full history of the affected keys. */
export interface Assessment extends Findings {
  readonly evidence: readonly KeyHistory[];
}

export interface ChaosLoadOptions {
  readonly random: SeededRandom;
  /** Each client's pause between operations. */
  readonly pauseMs?: number;
  /**
   * True if the node array changes, which moves keys. The array is then reread for each round and at the end. Defaults to false.
   */
  readonly membersChange?: boolean;
  /** True if the cluster has the workload's linearizable bucket and clients should use it. */
  readonly linearizable?: boolean;
}

/** All processes share this machine's clock, and clients round to milliseconds. */
const clockErrorMs = 50;
const connectionSets = 3;
const finalReadsWithinMs = 180_000;
const restWithinMs = 30_000;
const inspectionsAtOnce = 8;
const inspectionAttemptsMax = 3;
const inspectionFailuresMax = 8;

export class ChaosLoad {
  readonly #env = systemEnv();
  readonly #machines: readonly RealNode[];
  readonly #options: ChaosLoadOptions;
  /** The IDs of all current and former members. */
  readonly #members = new Set<string>();
  readonly #recorder = new HistoryRecorder({ clock: this.#env.clock, clusterId });
  #upgradedMs: number | undefined;
  readonly #memoryLosses: MemoryLoss[] = [];
  /** Invalid responses that made a client give up. */
  readonly #senseless: string[] = [];
  #transports: GrpcTransport[] = [];
  /** The transports for this round's clients. */
  #sets: readonly ClientTransport[][] = [];
  #clients: readonly WorkloadClient[] = [];
  #running: Promise<unknown> = Promise.resolve();

  constructor(nodes: readonly RealNode[], options: ChaosLoadOptions) {
    this.#machines = nodes;
    this.#options = options;
  }

  /** The checkers need to know which member served a call, so the clients connect to each shard's own port. */
  get #nodes(): readonly RealNode[] {
    return this.#machines.flatMap(({ members }) => members);
  }

  /** Counts of the operations completed so far, excluding the final reads. */
  get counts(): LoadCounts {
    const counts = { acknowledged: 0, unknown: 0, notApplied: 0, readsDone: 0, readsFailed: 0 };
    for (const { attempts } of this.#recorder.keys()) {
      for (const attempt of attempts) {
        if (attempt.returnedMs === Number.POSITIVE_INFINITY) continue;
        if (attempt.kind === 'read') {
          if (attempt.final) continue;
          if (attempt.outcome.kind === 'done') counts.readsDone++;
          else counts.readsFailed++;
        } else if (attempt.outcome.kind === 'done') counts.acknowledged++;
        else if (attempt.outcome.kind === 'unknown') counts.unknown++;
        else counts.notApplied++;
      }
    }
    return counts;
  }

  /** The number of keys that have been written or read. */
  get keys(): number {
    return this.#recorder.keys().length;
  }

  /** Waits for the previous round's clients to finish, then starts new ones. */
  async startRound(round: number): Promise<void> {
    await this.stop();
    // Share connections. Otherwise a node failure would cause a reconnect storm that slows down the node's restart.
    const sets = Array.from({ length: connectionSets }, () => this.#connections());
    this.#sets = sets;
    const dependencies = (index: number): WorkloadClientDependencies => ({
      env: this.#env,
      recorder: this.#recorder,
      transports: sets[index % connectionSets] as readonly ClientTransport[],
    });
    const { random, pauseMs, linearizable } = this.#options;
    const plans = [
      ...roundClients(round, random, pauseMs),
      ...(linearizable ? linearizers(round, random) : []),
    ];
    this.#clients = plans.map((plan, index) => new WorkloadClient(plan, dependencies(index)));
    this.#running = Promise.all(this.#clients.map((client) => client.run().catch(this.#noteSenseless)));
  }

  /** Adds a node to the endpoints of this round's clients. */
  reach(node: RealNode): void {
    for (const set of this.#sets) set.push(...node.members.map((member) => this.#connection(member)));
  }

  /** Stops all clients after their current operations. */
  async stop(): Promise<void> {
    for (const client of this.#clients) client.stop();
    await this.#running;
    for (const transport of this.#transports) transport.close();
    this.#transports = [];
    this.#sets = [];
    this.#clients = [];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Records that no node runs the previous release anymore. */
  upgraded(): void {
    this.#upgradedMs = this.#nowMs();
  }

  /** Records that a node lost power, along with any writes that it had not fsynced. */
  lostUnsynced(node: RealNode): void {
    for (const { id } of node.members)
      this.#memoryLosses.push({ node: id, atMs: this.#nowMs(), lost: 'unsynced' });
  }

  /** Records that a node and its disk are permanently lost. */
  lostDisk(node: RealNode): void {
    for (const { id } of node.members)
      this.#memoryLosses.push({ node: id, atMs: this.#nowMs(), lost: 'everything' });
  }

  /** Stops the load, waits for hints, reads every key at ALL through every node, and runs the checkers. All faults must have ended. */
  async check(say: (line: string) => void): Promise<Assessment> {
    await this.stop();
    say(`checking the histories of ${this.keys} keys`);
    const other: string[] = [];
    const healedMs = this.#nowMs();
    const restless = resourcesAtRest(await this.#nodesAtRest());
    if (restless.length > 0) {
      const why = restless.map(({ message }) => message).join('; ');
      other.push(`nodes are not idle ${restWithinMs} ms after the load: ${why}`);
    }
    const transports = this.#connections();
    const dependencies = { env: this.#env, recorder: this.#recorder, transports };
    const unread = await finalReads(this.#recorder.keys(), dependencies, { withinMs: finalReadsWithinMs });
    for (const { bucket, key, node } of unread)
      other.push(`${bucket}/${key} cannot be read at ALL through ${node}`);
    const resting = await this.#nodesAtRest();
    const run: RunHistory = {
      keys: (await this.#keyHistories(other)).map((key) => ({ ...key, upgradedMs: this.#upgradedMs })),
      memoryLosses: this.#memoryLosses,
      healedMs,
      endedMs: this.#nowMs(),
      omniscient: false,
    };
    await this.stop();
    const violations = [
      ...resourcesAtRest(resting),
      ...checkRun(run),
      ...linearizableKeys(this.#recorder.keyAttempts, clockErrorMs),
    ];
    const evidence = run.keys.filter(({ bucket, key }) =>
      violations.some((violation) => violation.bucket === bucket && violation.key === key),
    );
    const findings = sorted(violations);
    const untrue = [...this.#senseless, ...findings.untrue];
    sayViolations(say, [...findings.lost, ...untrue, ...other, ...findings.other]);
    return { ...findings, untrue, other: [...other, ...findings.other], evidence };
  }

  #nowMs(): number {
    return this.#env.clock.monotonicMs();
  }

  #connections(): ClientTransport[] {
    return this.#nodes.map((node) => this.#connection(node));
  }

  #connection({ id, address }: RealNode): ClientTransport {
    this.#members.add(id);
    const transport = new GrpcTransport({ node: id, address }, this.#env);
    this.#transports.push(transport);
    return guardedTransport(transport, this.#noteSenseless);
  }

  readonly #noteSenseless = (error: unknown): void => {
    const atMs = Math.round(this.#nowMs());
    this.#senseless.push(`invalid response at ${atMs} ms: ${error instanceof Error ? error.message : error}`);
  };

  /**
   * Polls until no node has work in flight, and returns the last sample on timeout. Anti-entropy runs periodically, so a single
   * sample could mistake one of its calls for a leak.
   */
  async #nodesAtRest(): Promise<readonly RestingNode[]> {
    let seen: readonly RestingNode[] = [];
    const atRest = async (): Promise<boolean> => {
      seen = await this.#restingNodes();
      return resourcesAtRest(seen).length === 0;
    };
    await until(atRest, restWithinMs).catch((error: unknown) => {
      // No node responded, which doesn't count as idle.
      if (seen.length === 0) throw error;
    });
    return seen;
  }

  async #restingNodes(): Promise<readonly RestingNode[]> {
    return await Promise.all(
      this.#nodes.map(async ({ id, diagnostics }) => {
        const { gauges } = await diagnostics.getNodeStatus({}, { signal: AbortSignal.timeout(restWithinMs) });
        return { node: id, gauges: withoutOwnRequest(gauges) };
      }),
    );
  }

  /** Skips keys whose replicas can't be inspected, and reports them in `wrong`. */
  async #keyHistories(wrong: string[]): Promise<readonly KeyHistory[]> {
    const keys = this.#recorder.keys();
    const histories: KeyHistory[] = [];
    let failures = 0;
    await forEachConcurrently(keys.entries(), inspectionsAtOnce, async ([index, key]) => {
      // Each failure waits for a timeout, and more failures would add no information.
      if (failures >= inspectionFailuresMax) return;
      const found = await this.#keyHistory(key, index);
      if (typeof found === 'string') {
        wrong.push(found);
        failures++;
      } else histories.push(found);
    });
    if (failures > 0) wrong.push(`${keys.length - histories.length} keys were not checked`);
    return histories;
  }

  async #keyHistory({ bucket, key, attempts }: RecordedKey, index: number): Promise<KeyHistory | string> {
    let failure: unknown;
    for (let attempt = 0; attempt < inspectionAttemptsMax; attempt++) {
      const through = this.#nodes[(index + attempt) % this.#nodes.length] as RealNode;
      try {
        const replicas = await storedReplicas(through, { bucket, key });
        const primaries = replicas.map(({ node }) => node);
        const conflictPolicy = conflictPolicyOf(bucket);
        // Any other node may have been a replica of the key earlier.
        const formerReplicas = this.#options.membersChange
          ? [...this.#members].filter((id) => !primaries.includes(id))
          : undefined;
        return {
          bucket,
          key,
          conflictPolicy,
          currentReplicas: primaries,
          formerReplicas,
          attempts,
          witnessed: [],
          replicas,
        };
      } catch (error) {
        failure = error;
      }
    }
    return `${bucket}/${key} cannot be inspected: ${failure instanceof Error ? failure.message : failure}`;
  }
}

/** Reports the checkers' findings and the number of operations that they checked. */
export function findingFigures({ lost, untrue, other }: Findings, counts: LoadCounts): readonly Figure[] {
  return [
    atLeast('checked writes that were acknowledged', counts.acknowledged, 100),
    shown('writes with unknown outcome', counts.unknown),
    shown('writes rejected and not applied', counts.notApplied),
    atLeast('checked reads that succeeded', counts.readsDone, 100),
    shown('failed reads', counts.readsFailed),
    none('acknowledged writes lost', lost.length),
    none('errors with an incorrect outcome', untrue.length),
    none('other violations', other.length),
  ];
}

/** Subtracts the request that reads the gauges, which is itself in flight. */
function withoutOwnRequest(gauges: Readonly<Record<string, number>>): Readonly<Record<string, number>> {
  return gauges['requests_in_flight'] === 1
    ? { ...gauges, requests_in_flight: 0, request_bytes_in_flight: 0 }
    : gauges;
}

/** Maps checkers to the guarantee that they cover. Findings from other checkers count as `other`. */
const promiseOf: ReadonlyMap<string, 'lost' | 'untrue'> = new Map([
  ['acknowledged-not-lost', 'lost'],
  ['error-reports', 'untrue'],
  ['not-applied-never-read', 'untrue'],
]);

function sorted(violations: readonly Violation[]): Findings {
  const findings = { lost: [] as string[], untrue: [] as string[], other: [] as string[] };
  const reported = new Set<string>();
  for (const { checker, bucket, key, message, attempts } of violations) {
    // Every later read misses a lost write, so count it only once.
    const subject = `${checker} ${bucket}/${key} ${attempts[0] ?? message}`;
    if (reported.has(subject)) continue;
    reported.add(subject);
    findings[promiseOf.get(checker) ?? 'other'].push(`${checker}: ${bucket}/${key}: ${message}`);
  }
  return findings;
}

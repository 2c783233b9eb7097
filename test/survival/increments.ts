/**
 * Callers of the TypeScript client increment counters in the default bucket, while one node at a time is restarted, killed or cut off.
 * A caller resends each increment with an unknown outcome until it succeeds, so every counter must end up exact.
 */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, KindredError } from '../../clients/typescript/src/index.ts';
import {
  atLeast,
  type Campaign,
  type Figure,
  none,
  sayViolations,
  shown,
  speedTarget,
} from '../campaign/campaign.ts';
import { cuttableNetwork, startCluster } from '../campaign/campaign-cluster.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { Loops } from '../support/loops.ts';
import { isolated, killed, type NodeFault, restarted, suffer } from './node-faults.ts';
import { ResentCalls } from './resent-calls.ts';

const bucket = 'default';
const changes = [{ change: { $case: 'count', value: '1' } as const }];
const faultMsLeast = 200;
const progressWithinMs = 600_000;
const unknownPercentMax = 0.1;

export const increments: Campaign = {
  name: 'increments',
  describes:
    'the TypeScript client increments counters during rolling restarts, kills and network cuts; every total must be exact',
  defaults: { nodes: 3, seconds: 6, rounds: 50, increments: 1_000_000, clients: 64 },
  async run(options) {
    const { nodes, seconds, rounds, increments: wanted = 0, clients = 1, seed, say } = options;
    await using network = await cuttableNetwork(options, 'proxies');
    await using cluster = await startCluster(options, { network });
    using client = new Client(cluster.nodes.map(({ address }) => address));
    const random = new SeededRandom(seed);
    const counters = new Counters(client, new ResentCalls(cluster.nodes, new SeededRandom(random.next())));
    await using load = new Loops(clients, (caller) => counters.add(caller));
    const until = (what: string, isTrue: () => boolean): Promise<number> =>
      waitFor(what, progressWithinMs, async () => !load.isRunning || isTrue());
    const startedMs = performance.now();
    const faults = [restarted, killed, isolated(cluster, network)];
    const failedWrites: string[] = [];
    for (let round = 0; round < rounds && load.isRunning; round++) {
      await until('the increments continue', () => counters.applied >= (wanted * (round + 1)) / (rounds + 1));
      // Each fault strikes every node in turn, so the restarts form a rolling restart.
      const fault = faults[Math.floor(round / nodes) % faults.length] as NodeFault;
      const victim = cluster.node(round % nodes);
      const faultMs = random.between(faultMsLeast, Math.max(faultMsLeast, seconds * 1000));
      say(
        `${victim.id}: ${fault.name} for ${faultMs} ms, after ${counters.applied.toLocaleString('en')} increments`,
      );
      counters.beginRound(fault);
      await suffer(cluster, victim, fault, async () => {
        const lasting = sleep(faultMs);
        const failures = victim.isRunning ? [] : await writeEachKind(client, cluster.others(victim), round);
        failedWrites.push(
          ...failures.map((failure) => `while ${victim.id} was down (${fault.name}), ${failure}`),
        );
        await lasting;
      });
      // The next fault must not get the blame for a call that this one has interrupted.
      const endedMs = performance.now();
      await until('all outcomes are known', () => counters.oldestCallMs > endedMs);
    }
    await until('the increments continue', () => counters.applied >= wanted);
    await load.stop();
    sayViolations(say, failedWrites);
    return [
      shown('restarts, kills and network cuts', rounds),
      atLeast('increments applied', counters.applied, wanted),
      shown('increments per second', (1000 * counters.applied) / (performance.now() - startedMs)),
      ...(await counters.figures()),
      none('failed writes while one node was down', failedWrites.length),
    ];
  },
};

class Counters {
  applied = 0;
  readonly #client: Client;
  readonly #resent: ResentCalls;
  readonly #expected = new Map<string, number>();
  /** When the current call of each caller began. */
  readonly #calledMs: number[] = [];
  /** The calls that ended with an unknown outcome, by the latest fault. */
  readonly #unknown = new Map<string, number>();
  #rejected = 0;
  #round = 0;
  #fault = 'no fault';

  constructor(client: Client, resent: ResentCalls) {
    this.#client = client;
    this.#resent = resent;
  }

  get oldestCallMs(): number {
    return Math.min(...this.#calledMs);
  }

  /** Each round has its own counters, so that a duplicate in one round can't hide a loss in another. */
  beginRound({ name }: NodeFault): void {
    this.#round++;
    this.#fault = name;
  }

  /** Half of the callers share a counter. Each call has its own `Counter` object, which would otherwise sum up concurrent additions. */
  async add(caller: number): Promise<void> {
    const key = `count/${this.#round}/${caller % 2 === 0 ? 'shared' : caller}`;
    this.#calledMs[caller] = performance.now();
    this.#expected.set(key, this.#expected.get(key) ?? 0);
    try {
      await this.#client.counter(bucket, key).add();
    } catch (error) {
      if (!(error instanceof KindredError)) throw error;
      if (error.outcome === 'NOT_APPLIED') {
        this.#rejected++;
        return;
      }
      if (error.outcome !== 'UNKNOWN' || error.requestId === undefined) throw error;
      this.#unknown.set(this.#fault, (this.#unknown.get(this.#fault) ?? 0) + 1);
      const request = incrementOf(key, error.requestId, true);
      await this.#resent.send((stub, signal) => stub.update(request, { signal }));
    }
    this.#expected.set(key, (this.#expected.get(key) ?? 0) + 1);
    this.applied++;
  }

  async figures(): Promise<Figure[]> {
    const wrong = { lost: 0, twice: 0 };
    for (const [key, expected] of this.#expected) {
      const found = Number(await this.#client.counter(bucket, key, { read: { consistency: 'ALL' } }).value());
      wrong.lost += Math.max(0, expected - found);
      wrong.twice += Math.max(0, found - expected);
    }
    const unknown = [...this.#unknown.values()].reduce((sum, each) => sum + each, 0);
    const percent = (100 * unknown) / (this.applied + this.#rejected);
    return [
      none('increments lost', wrong.lost),
      none('increments applied twice', wrong.twice),
      shown('calls that were not applied', this.#rejected),
      // A fault interrupts the same number of calls however few the run has in all.
      speedTarget({
        ...shown('calls with an unknown outcome at first', percent, '%', 3),
        promised: `below ${unknownPercentMax} %`,
        kept: percent < unknownPercentMax,
      }),
      none(`  after a ${restarted.name}`, this.#unknown.get(restarted.name) ?? 0),
      ...[...this.#unknown]
        .filter(([fault]) => fault !== restarted.name)
        .map(([fault, count]) => shown(`  after a ${fault}`, count)),
    ];
  }
}

/** Sends each kind of write once with the client's request ID, and once with the caller's. Returns the failures. */
async function writeEachKind(client: Client, nodes: readonly RealNode[], round: number): Promise<string[]> {
  const key = `written/${round}`;
  const writes: [string, () => Promise<unknown>][] = [
    ['an increment', () => client.counter(bucket, `${key}/count`).add()],
  ];
  for (const isOwn of [false, true]) {
    const id = () => (isOwn ? { requestId: randomBytes(16) } : {});
    const how = isOwn ? " with the caller's ID" : '';
    writes.push(
      [`a put${how}`, () => client.put(bucket, key, 'value', id())],
      [`a touch${how}`, () => client.touch(bucket, key, { ttlMs: 3_600_000, ...id() })],
      [`a delete${how}`, () => client.delete(bucket, key, id())],
    );
  }
  for (const [index, { keyValue }] of nodes.entries()) {
    // The HTTP API and the CLI mark every write with the caller's ID as a possible retry, and a plain stub doesn't.
    const request = incrementOf(`${key}/count`, randomBytes(16), index % 2 === 0);
    writes.push(["an increment with the caller's ID", () => keyValue.update(request)]);
  }
  const failures: string[] = [];
  for (const [what, write] of writes)
    await write().catch((error: unknown) => failures.push(`${what} failed: ${error}`));
  return failures;
}

function incrementOf(key: string, requestId: Uint8Array, retry: boolean) {
  return { key: { bucket, key: Buffer.from(key) }, changes, options: { requestId, retry } };
}

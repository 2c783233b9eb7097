/**
 * Clients move money between accounts during kills, pauses, network cuts and a node replacement. Each transfer also increments a
 * counter of its own, and is resent until its outcome is known. The final state must therefore match the responses exactly.
 */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { ClientError, Status } from 'nice-grpc';
import type { KeyValueServiceClient } from '../../src/gen/kindred/v1/kv.ts';
import { atLeast, type Campaign, type Figure, none, shown } from '../campaign/campaign.ts';
import { cuttableNetwork, startCluster } from '../campaign/campaign-cluster.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { settled } from '../support/clusters/settled.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { Loops } from '../support/loops.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { GrowingCluster } from './growing-cluster.ts';
import { isolated, killed, paused } from './node-faults.ts';

/** Low enough that many transfers fail their check. */
const openingBalance = 100;
const keysPerCallMax = 100;
/** Shorter than the longest fault, so that a retry can race with its original. */
const attemptMs = 3_000;
const faultMs = { least: 500, most: 6_000 };
const outcomeWithinMs = 120_000;
/** The load leaves enough CPU for nodes to restart promptly. */
const pauseMs = { transfer: 100, audit: 500, retry: 50, fault: 2_000 };
const transientCodes = [
  Status.ABORTED,
  Status.CANCELLED,
  Status.DEADLINE_EXCEEDED,
  Status.RESOURCE_EXHAUSTED,
  Status.UNAVAILABLE,
];

export const transfers: Campaign = {
  name: 'transfers',
  describes:
    'transactions move money during kills, pauses, network cuts and a node replacement; every read must add up, and each request must count once',
  defaults: { seconds: 600, keys: 100, clients: 12 },
  async run(options) {
    const { seconds, keys, clients = 1, seed, say } = options;
    if (keys < 2 || keys > keysPerCallMax)
      throw new Error(`--keys must be from 2 to ${keysPerCallMax}, so that one call can read all accounts`);
    await using network = await cuttableNetwork(options, 'proxies');
    await using cluster = await startCluster(options, { buckets: [linearizableBucket], network });
    const growing = new GrowingCluster(cluster, say, () => {});
    const random = new SeededRandom(seed);
    const bank = new Bank(growing.members, keys, new SeededRandom(random.next()));
    await bank.open();
    await using load = new Loops(clients + 1, async (loop) => {
      await (loop === 0 ? bank.audit() : bank.transfer());
      await sleep(loop === 0 ? pauseMs.audit : pauseMs.transfer);
    });
    const startMs = performance.now();
    let faults = 0;
    const disturbUntil = async (second: number): Promise<void> => {
      while (load.isRunning && performance.now() - startMs < second * 1000) {
        for (const fault of [killed, paused, isolated(cluster, network)]) {
          const victim = random.pick(growing.members);
          say(`${victim.id}: ${fault.name}`);
          await fault.begin(victim);
          await sleep(random.between(faultMs.least, faultMs.most));
          await fault.end(victim);
          await Promise.all([settled(growing.members), sleep(pauseMs.fault)]);
          faults++;
        }
      }
    };
    // The other nodes dial a new member without a proxy, so the cuts after the replacement are partial.
    await disturbUntil((seconds * 2) / 3);
    say((await growing.replaceLost(random.pick(growing.members), () => {})).name);
    await disturbUntil(seconds);
    await load.stop();
    return [shown('kills, pauses and network cuts', faults), ...(await bank.figures())];
  },
};

class Bank {
  readonly #nodes: readonly RealNode[];
  readonly #random: SeededRandom;
  readonly #accounts: readonly string[];
  /** The value of each account and of each transfer's counter, according to the responses. */
  readonly #expected = new Map<string, number>();
  readonly #counts = { sent: 0, applied: 0, retries: 0, changed: 0, audits: 0, wrongAudits: 0 };

  constructor(nodes: readonly RealNode[], accounts: number, random: SeededRandom) {
    this.#nodes = nodes;
    this.#random = random;
    this.#accounts = Array.from({ length: accounts }, (_, number) => `account/${number}`);
  }

  async open(): Promise<void> {
    await this.#add(this.#accounts.map((name) => [name, openingBalance]));
  }

  async transfer(): Promise<void> {
    const from = this.#random.pick(this.#accounts);
    const to = this.#random.pick(this.#accounts.filter((name) => name !== from));
    const amount = 1 + this.#random.below(openingBalance / 2);
    if (
      await this.#add([
        [from, -amount],
        [to, amount],
        [`transfer/${this.#counts.sent++}`, 1],
      ])
    )
      this.#counts.applied++;
  }

  async audit(): Promise<void> {
    const balances = await this.#read(this.#accounts);
    const total = balances.reduce((sum, balance) => sum + balance, 0);
    this.#counts.audits++;
    if (total !== this.#accounts.length * openingBalance || Math.min(...balances) < 0)
      this.#counts.wrongAudits++;
  }

  async figures(): Promise<Figure[]> {
    const wrong: string[] = [];
    for (const left = [...this.#expected.keys()]; left.length > 0; ) {
      const names = left.splice(0, keysPerCallMax);
      const values = await this.#read(names);
      wrong.push(...names.filter((name, at) => values[at] !== this.#expected.get(name)));
    }
    const wrongBalances = wrong.filter((name) => this.#accounts.includes(name)).length;
    const { sent, applied, retries, changed, audits, wrongAudits } = this.#counts;
    return [
      atLeast('transfers applied', applied, 1),
      shown('transfers that failed their check', sent - applied),
      atLeast('calls resent after an error', retries, 1),
      atLeast('consistent reads of all accounts', audits, 1),
      none('reads with a wrong total or a negative balance', wrongAudits),
      none('request IDs whose count differs from their outcome', wrong.length - wrongBalances),
      none('duplicate requests that got a different outcome', changed),
      none('wrong final balances', wrongBalances),
    ];
  }

  /** Atomically adds to counters, unless one would become negative. Sends some requests twice at the same time. */
  async #add(amounts: readonly (readonly [name: string, amount: number])[]): Promise<boolean> {
    const checks = amounts
      .filter(([, amount]) => amount < 0)
      .map(([name, amount]) => ({
        key: keyOf(name),
        test: { $case: 'atLeast' as const, value: { value: String(-amount) } },
      }));
    const mutations = amounts.map(([name, amount]) => {
      const changes = [{ change: { $case: 'count' as const, value: String(amount) } }];
      return { op: { $case: 'update' as const, value: { key: keyOf(name), changes } } };
    });
    const request = { checks, mutations, options: { requestId: randomBytes(16) } };
    const send = () => this.#untilResponse((client, signal) => client.transact(request, { signal }));
    const [{ applied }, duplicate] = await Promise.all([
      send(),
      this.#random.percent(10) ? send() : undefined,
    ]);
    if (duplicate !== undefined && duplicate.applied !== applied) this.#counts.changed++;
    for (const [name, amount] of amounts)
      this.#expected.set(name, (this.#expected.get(name) ?? 0) + (applied ? amount : 0));
    return applied;
  }

  async #read(names: readonly string[]): Promise<number[]> {
    const { results } = await this.#untilResponse((client, signal) =>
      client.transactGet({ keys: names.map(keyOf) }, { signal }),
    );
    return results.map(({ versions: [version] }) =>
      Number(version?.body?.$case === 'merged' ? version.body.value.count : 0),
    );
  }

  async #untilResponse<Response>(
    call: (client: KeyValueServiceClient, signal: AbortSignal) => Promise<Response>,
  ): Promise<Response> {
    for (const giveUpMs = performance.now() + outcomeWithinMs; ; await sleep(pauseMs.retry)) {
      const signal = AbortSignal.timeout(attemptMs);
      try {
        return await call(this.#random.pick(this.#nodes).keyValue, signal);
      } catch (error) {
        const isTransient =
          signal.aborted || (error instanceof ClientError && transientCodes.includes(error.code));
        if (!isTransient || performance.now() > giveUpMs) throw error;
        this.#counts.retries++;
      }
    }
  }
}

function keyOf(name: string): { readonly bucket: string; readonly key: Buffer } {
  return { bucket: linearizableBucket.name, key: Buffer.from(name) };
}

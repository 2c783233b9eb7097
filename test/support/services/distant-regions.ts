/**
 * Two regions of replicas that share all 4,096 partitions, with an 80 ms round trip between them. Time is virtual, so the results
 * count round trips and throttling, and don't depend on the speed of the machine.
 */

import { setImmediate } from 'node:timers/promises';
import { stableOwnerClass } from '../../../src/core/layout/owner-class.ts';
import type { Peers } from '../../../src/membership/peers.ts';
import type { ExchangeLink } from '../../../src/repair/anti-entropy/exchange-peer.ts';
import { noCounts, runExchange } from '../../../src/repair/anti-entropy/exchange-run.ts';
import { FakeEnv } from '../fakes/fake-env.ts';
import { partial } from '../fakes/partial.ts';
import { ComparableReplica } from './comparable-replica.ts';
import { bucketOf } from './wired-node.ts';

export const roundTripMs = 80;
const stepMs = 5;
/** A write reaches the other region after half a round trip, plus up to this delay for the relay and the disk. */
const jitterMs = 10;
const value = 'x'.repeat(1_000);

export interface ExchangeCost {
  readonly tookMs: number;
  /** The bytes that crossed between the regions. */
  readonly bytes: number;
}

export interface DistantOptions {
  readonly replicasPerRegion: number;
  /** If false, the exchanges run as they do within a region. */
  readonly isTuned: boolean;
}

export class DistantRegions {
  readonly eu: readonly ComparableReplica[];
  readonly us: readonly ComparableReplica[];
  readonly #env: FakeEnv;
  readonly #isTuned: boolean;

  private constructor(env: FakeEnv, replicas: readonly ComparableReplica[], isTuned: boolean) {
    this.#env = env;
    this.#isTuned = isTuned;
    this.eu = replicas.slice(0, replicas.length / 2);
    this.us = replicas.slice(replicas.length / 2);
  }

  static async open({ replicasPerRegion, isTuned }: DistantOptions): Promise<DistantRegions> {
    const env = new FakeEnv();
    const members = Array.from({ length: 2 * replicasPerRegion }, (_, at) => `n${at}`);
    const options = { members, partitions: 4_096, buckets: [bucketOf('default', members.length)], env };
    const replicas = await Promise.all(members.map((id) => ComparableReplica.open(id, options)));
    return new DistantRegions(env, replicas, isTuned);
  }

  /** Writes each key once. The first of `replicas` coordinates the writes, and only the listed replicas receive them. */
  async write(keys: readonly string[], replicas: readonly ComparableReplica[]): Promise<void> {
    const [first, ...others] = replicas as [ComparableReplica];
    const written = keys.map(async (key) => {
      const record = await first.write(key, value);
      await Promise.all(others.map((other: ComparableReplica) => other.receive(key, record)));
    });
    await this.#run(Promise.all(written));
  }

  /** Measures one exchange while both regions write to random keys. */
  async exchangeUnderLoad(keys: readonly string[], writesPerSecond: number): Promise<ExchangeCost> {
    const { timers, random } = this.#env;
    const [here, there] = [this.eu[0], this.us[0]] as [ComparableReplica, ComparableReplica];
    const write = async (): Promise<void> => {
      const [from, to] = random.fraction() < 0.5 ? [here, there] : [there, here];
      const key = keys[Math.floor(random.fraction() * keys.length)] as string;
      const record = await from.write(key, value);
      timers.after(roundTripMs / 2 + random.fraction() * jitterMs, () => void to.receive(key, record));
    };
    const load = timers.every(stepMs, () => {
      for (let count = 0; count < (writesPerSecond * stepMs) / 1_000; count++) void write();
    });
    await this.#wait(2 * roundTripMs);
    const cost = await this.#measure(this.#exchange(here, there));
    load.cancel();
    await this.#wait(roundTripMs);
    return cost;
  }

  /** Measures a catch-up without hints. Every replica syncs with each replica in the other region in turn, as its queue does. */
  catchUp(): Promise<ExchangeCost> {
    const queue = async (from: ComparableReplica, at: number): Promise<void> => {
      const peers = this.eu.includes(from) ? this.us : this.eu;
      for (const to of [...peers.slice(at), ...peers.slice(0, at)]) await this.#exchange(from, to);
    };
    return this.#measure(Promise.all([...this.eu.map(queue), ...this.us.map(queue)]));
  }

  async #exchange(from: ComparableReplica, to: ComparableReplica): Promise<void> {
    const near = from.comparing(to);
    const link = this.#distant(near.peers.background(to.id), to);
    const request = {
      peer: to.id,
      ownerClass: stableOwnerClass(2 * this.eu.length),
      throttle: from.node.background.throttle('comparison'),
      signal: new AbortController().signal,
      isRemote: this.#isTuned,
    };
    const passOn = (recordKey: Uint8Array): void => this.#passOn(from, recordKey);
    const far = { ...near, passOn, peers: partial<Peers>({ background: () => link }) };
    const outcome = await runExchange(far, request, noCounts());
    if (outcome.kind !== 'equal') throw new Error(`the exchange failed: ${JSON.stringify(outcome)}`);
  }

  #distant(link: ExchangeLink, to: ComparableReplica): ExchangeLink {
    const later = (run: () => void): void => void this.#env.timers.after(roundTripMs / 2, run);
    return {
      isTransferring: false,
      peer: link.peer,
      call: (body, timeoutMs, callback, mapVersion) => {
        const respond: typeof callback = (outcome) => {
          if (body.$case === 'merge') this.#passOn(to, body.value.key);
          later(() => callback(outcome));
        };
        later(() => link.call(body, timeoutMs, respond, mapVersion));
      },
    };
  }

  #passOn(from: ComparableReplica, recordKey: Uint8Array): void {
    const stored = from.records.readStored(recordKey);
    if (!this.#isTuned || stored.kind !== 'found') return;
    for (const to of this.eu.includes(from) ? this.eu : this.us) {
      if (to !== from)
        void to.records.merge(recordKey, stored.record, { sync: false, restoreCorrupt: false });
    }
  }

  async #measure(work: Promise<unknown>): Promise<ExchangeCost> {
    const sent = (): number => [...this.eu, ...this.us].reduce((sum, { traffic }) => sum + traffic.bytes, 0);
    const [startMs, before] = [this.#env.clock.monotonicMs(), sent()];
    await this.#run(work);
    return { tookMs: this.#env.clock.monotonicMs() - startMs, bytes: sent() - before };
  }

  #wait(durationMs: number): Promise<void> {
    return this.#run(new Promise<void>((resolve) => this.#env.timers.after(durationMs, resolve)));
  }

  /** Advances time until `work` has settled. */
  async #run(work: Promise<unknown>): Promise<void> {
    let isOver = false;
    const ended = (): void => {
      isOver = true;
    };
    work.then(ended, ended);
    while (!isOver) {
      // Several event-loop iterations fit into one step, so that local work takes almost no virtual time.
      for (let iteration = 0; iteration < 8; iteration++) {
        this.#env.settle();
        await setImmediate();
      }
      if (!isOver) this.#env.advance(stepMs);
    }
    await work;
  }
}

export function keyNames(count: number): readonly string[] {
  return Array.from({ length: count }, (_, at) => `key-${at}`);
}

/** Holds leases with attached keys, and checks that the keys exist for exactly as long as their lease. */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { atLeast, type Figure, none } from '../campaign/campaign.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { keyOf, ResentCalls } from './resent-calls.ts';

const ttlMs = 3_000;
const expiry = { $case: 'ttl', value: { seconds: ttlMs / 1000, nanos: 0 } } as const;
/** Allows for the rounding of the nodes' clocks. */
const marginMs = 10;
/** Together, the renewals outlast the TTL. */
const renewals = 8;
const pauseMs = 500;
const endsWithinMs = 60_000;
const value = { data: Buffer.from('held') };

export class LeasedKeys {
  readonly #calls: ResentCalls;
  readonly #random: SeededRandom;
  readonly #counts = { leases: 0, renewals: 0, early: 0, late: 0, torn: 0 };

  constructor(nodes: readonly RealNode[], random: SeededRandom) {
    this.#calls = new ResentCalls(nodes, random);
    this.#random = random;
  }

  /** Takes a lease, attaches two keys and renews it. Then deletes it, or lets it expire. */
  async holdOne(): Promise<void> {
    const name = `lease/${this.#counts.leases++}`;
    const key = keyOf(name);
    const attached = [keyOf(`${name}/a`), keyOf(`${name}/b`)];
    let aliveUntilMs = performance.now() + ttlMs - marginMs;
    const isAlive = async (): Promise<boolean> => {
      const keys = [key, ...attached];
      const { results } = await this.#calls.send((client, signal) =>
        client.transactGet({ keys }, { signal }),
      );
      const present = results.filter(({ versions }) => versions.some(({ body }) => body?.$case === 'value'));
      if (present.length > 0 && present.length < keys.length) this.#counts.torn++;
      if (present.length === 0 && performance.now() < aliveUntilMs) this.#counts.early++;
      return present.length > 0;
    };
    const put = { key, value, expiry, options: newRequest() };
    const { revision = 0, context } = await this.#calls.send((client, signal) => client.put(put, { signal }));
    const mutations = attached.map(
      (each) => ({ op: { $case: 'put', value: { key: each, value } } }) as const,
    );
    const attach = { mutations, lease: { key, revision }, options: newRequest() };
    await this.#calls.send((client, signal) => client.transact(attach, { signal }));
    for (let left = renewals; left > 0 && (await isAlive()); left--) {
      await sleep(pauseMs);
      const sentMs = performance.now();
      const touch = { key, expiry, context, options: newRequest() };
      if (!(await this.#calls.send((client, signal) => client.touch(touch, { signal }))).applied) continue;
      aliveUntilMs = sentMs + ttlMs - marginMs;
      this.#counts.renewals++;
    }
    const isDeleted = this.#random.percent(50);
    if (isDeleted) {
      const release = { key, options: newRequest() };
      await this.#calls.send((client, signal) => client.delete(release, { signal }));
      aliveUntilMs = 0;
    }
    for (const endMs = isDeleted ? 0 : aliveUntilMs + endsWithinMs; await isAlive(); await sleep(pauseMs)) {
      if (performance.now() < endMs) continue;
      this.#counts.late++;
      return;
    }
  }

  figures(): Figure[] {
    const { leases, renewals: renewed, early, late, torn } = this.#counts;
    return [
      atLeast('leases taken', leases, 1),
      atLeast('renewals applied', renewed, 1),
      none('reads that found a lease gone before its TTL', early),
      none('leases that outlived their release or TTL', late),
      none('reads that saw only part of a lease and its keys', torn),
    ];
  }
}

function newRequest(): { readonly requestId: Buffer } {
  return { requestId: randomBytes(16) };
}

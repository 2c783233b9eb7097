/**
 * Resets a replicated value of every CRDT type while other replicas update it. Every update has its own TTL or none, replicas get records
 * late and in any order, and the clocks are skewed. The rules under test are in src/core/crdt/lifetime-changes.ts, and in
 * ended-lifetime.ts for a cluster that isn't upgraded.
 */

import { isDeepStrictEqual } from 'node:util';
import { expect, test } from 'vitest';
import { contextOf, hasLiveState } from '../../src/core/causality/record.ts';
import type { ClientIntent } from '../../src/core/causality/write-intent.ts';
import { type Change, valuesOf } from '../../src/core/crdt/fields.ts';
import { CrdtReplica, type Held, mergeHeld, plainUpdate } from '../support/crdt-replica.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

const histories = Number(process.env['KINDRED_HISTORIES'] ?? 150);
const skewMax = 2_000;
const never = Number.POSITIVE_INFINITY;
const ttls = [1_000_000, 2_000_000, 60_000_000, never];
const name = (number: number): Uint8Array => Buffer.from(`m${number}`);

/** Each function returns the change that the update with this number makes. */
const changesOf: readonly ((number: number) => Change)[] = [
  () => ({ path: [], type: 'count', change: 1n }),
  () => ({ path: [name(0)], type: 'countUp', change: 1n }),
  (number) => ({ path: [], type: 'atLeast', change: BigInt(number) }),
  (number) => ({ path: [], type: 'atMost', change: BigInt(-number) }),
  () => ({ path: [], type: 'flag', change: true }),
  (number) => ({ path: [], type: 'assign', change: name(number) }),
  (number) => ({ path: [], type: 'set', change: { add: [name(number)], remove: [] } }),
  (number) => ({ path: [], type: 'onceSet', change: { add: [name(number)], remove: [] } }),
];

test('the first update after a deletion sets the TTL, whatever overlaps the deletion', () => {
  const wrong: string[] = [];
  for (let seed = 1; seed <= histories; seed++) {
    const history = new History(new SeededRandom(seed));
    const problem = history.play();
    if (problem !== undefined) wrong.push(`seed ${seed}: ${problem} after ${history.story.join('; ')}`);
  }
  expect(wrong.sort((a, b) => a.length - b.length).slice(0, 5), `${wrong.length} histories`).toEqual([]);
});

class History {
  readonly story: string[] = [];
  readonly #random: SeededRandom;
  readonly #replicas: readonly CrdtReplica[];
  readonly #changeOf: (number: number) => Change;
  /** Every record that a write has produced. Any of them may reach any replica again. */
  readonly #records: Held[] = [];
  #now = 1_000_000_000;

  constructor(random: SeededRandom) {
    const policy = random.pick(['siblings', 'last-write-wins'] as const);
    this.#random = random;
    this.#replicas = [1, 2, 3].map(
      (number) => new CrdtReplica(number, random.between(-skewMax, skewMax), policy),
    );
    this.#changeOf = random.pick(changesOf);
    if (random.percent(30)) for (const replica of this.#replicas) replica.isUpgraded = false;
  }

  /** Returns the first problem, if there is one. */
  play(): string | undefined {
    const [first, second] = this.#inRandomOrder();
    let ttl = this.#update(first, second);
    for (let resets = this.#random.between(1, 3); resets > 0; resets--) {
      for (const replica of this.#replicas) replica.take(this.#all());
      this.#now += 300_000;
      const [deleter, peer, stale] = this.#inRandomOrder();
      const earliestEnd = deleter.isUpgraded ? this.#end() : this.#now + ttl;
      this.#delete(deleter, peer);

      // These updates reach the other replicas only after the deletion has.
      const overlapping = this.#random.below(3);
      for (let left = overlapping; left > 0; left--) this.#update(stale, undefined);
      peer.take(stale.record);
      if (overlapping > 0 && this.#end() < earliestEnd - 3 * skewMax)
        return `the overlapping updates expire at ${this.#end()}, before ${earliestEnd}`;

      ttl = this.#update(this.#random.pick([deleter, peer]), stale);
      const end = this.#now + ttl;
      // The third replica may still have the provisional expiry, which its update must not replace.
      const later = this.#random.below(3);
      for (let left = later; left > 0; left--) {
        const [here, other] = this.#inRandomOrder();
        this.#update(here, other);
      }
      if (this.#end() !== end && !(Math.abs(this.#end() - end) <= skewMax))
        return `the value expires at ${this.#end()} instead of ${end}`;
      const [field] = valuesOf(this.#all()?.state?.fields ?? []);
      const count = BigInt(overlapping + 1 + later);
      if (field?.type.startsWith('count') && field.value !== count)
        return `the count is ${field.value}, not ${count}`;
    }
    return this.#brokenLaw();
  }

  /** Returns the update's TTL. Without a peer, the update stays on its replica. */
  #update(here: CrdtReplica, peer: CrdtReplica | undefined): number {
    this.#now += this.#random.pick([1, 500, 10_000]);
    const ttl = this.#random.pick(ttls);
    const expiresAt = ttl === never ? undefined : this.#now + here.skew + ttl;
    const requestId = Buffer.alloc(16, this.#records.length + 1);
    const changes = [this.#changeOf(this.#records.length)];
    this.#write(here, { ...plainUpdate, changes, setsExpiry: false, expiresAt, requestId }, peer);
    this.story.push(`at ${this.#now}, r${here.number} updates with a TTL of ${ttl}`);
    return ttl;
  }

  #delete(here: CrdtReplica, peer: CrdtReplica): void {
    const deletion = {
      kind: 'write',
      value: undefined,
      expiry: { kind: 'never' },
      requestId: undefined,
    } as const;
    const read = { kind: 'context', context: contextOf(here.record) } as const;
    const [how, intent] = this.#random.pick<[string, ClientIntent]>([
      ['deletes', { ...deletion, causality: { kind: 'blind', mode: 'overwrite' } }],
      ['deletes what it has read', { ...deletion, causality: read }],
      ['backdates a deletion', { ...deletion, causality: read, keepsLater: true }],
      [
        'removes all fields',
        { ...plainUpdate, changes: [{ path: [], type: 'remove' }], setsExpiry: false, expiresAt: undefined },
      ],
    ]);
    this.#write(here, intent, peer);
    this.story.push(`at ${this.#now}, r${here.number} ${how}`);
  }

  #write(here: CrdtReplica, intent: ClientIntent, peer: CrdtReplica | undefined): void {
    if (peer !== undefined && this.#records.length > 0 && this.#random.percent(30))
      here.take(this.#random.pick(this.#records));
    here.write(intent, this.#now, peer);
    this.#records.push(here.record);
  }

  #brokenLaw(): string | undefined {
    const merge = (a: Held, b: Held): Held => mergeHeld(a, b, (this.#replicas[0] as CrdtReplica).policy);
    for (let left = 10; left > 0; left--) {
      const [a, b, c] = [1, 2, 3].map(() => this.#random.pick(this.#records));
      if (!isDeepStrictEqual(merge(a, b), merge(b, a))) return 'merging is not commutative';
      if (!isDeepStrictEqual(merge(merge(a, b), c), merge(a, merge(b, c))))
        return 'merging is not associative';
      if (!isDeepStrictEqual(merge(merge(a, b), a), merge(a, b))) return 'merging is not idempotent';
    }
    return undefined;
  }

  #all(): Held {
    return this.#replicas.reduce<Held>(
      (all, { record, policy }) => mergeHeld(all, record, policy),
      undefined,
    );
  }

  /** Returns when the merged value expires, or 0 if it is absent. */
  #end(): number {
    const all = this.#all();
    return hasLiveState(all, this.#now) ? (all?.state?.expiry.expiresAt ?? never) : 0;
  }

  #inRandomOrder(): readonly [CrdtReplica, CrdtReplica, CrdtReplica] {
    const first = this.#random.below(3);
    const step = this.#random.between(1, 2);
    const at = (steps: number) => this.#replicas[(first + steps * step) % 3] as CrdtReplica;
    return [at(0), at(1), at(2)];
  }
}

/**
 * Compares a replicated counter that expires with a single copy of it. Every request reaches a quorum, the third replica gets it late
 * or never, and the clocks are skewed. The replicas must count exactly the increments since the counter last expired.
 */

import { expect, test } from 'vitest';
import { decide, type UpdateIntent } from '../../src/core/causality/coordinated-update.ts';
import {
  contextOf,
  hasLiveState,
  mergeRecords,
  type VersionedRecord,
} from '../../src/core/causality/record.ts';
import { valuesOf } from '../../src/core/crdt/fields.ts';
import { replicaId } from '../../src/core/identity.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

const histories = Number(process.env['KINDRED_HISTORIES'] ?? 2_000);
const skewMax = 2_000;
const ttl = 60_000;
const plain = { context: undefined, requestId: undefined, fingerprint: 0, isRetry: false };

type Held = VersionedRecord | undefined;

class Replica {
  record: Held;
  readonly #number: number;
  readonly #skew: number;
  #epochs = 0;
  #hybrid = 0;

  constructor(number: number, skew: number) {
    this.#number = number;
    this.#skew = skew;
  }

  take(record: Held): void {
    this.record = merged(this.record, record);
  }

  /** Applies an update as `ReplicatedWrite` does: if the replica must catch up, it merges the record of `peer` first. */
  update(intent: Omit<UpdateIntent, 'expiresAt'>, lifetime: number, now: number, peer: Replica): void {
    const nowMicros = now + this.#skew;
    for (const hasQuorum of [false, true]) {
      const decision = decide(
        this.record,
        { ...intent, expiresAt: nowMicros + lifetime },
        {
          bucket: { conflictPolicy: 'siblings', siblingsMax: 10 },
          own: { replica: replicaId(this.#number), epochFloor: 0, nextEpoch: () => ++this.#epochs },
          nowMicros,
          tick: (after) => {
            this.#hybrid = Math.max(this.#hybrid + 1, after + 1, nowMicros);
            return this.#hybrid;
          },
          membersMax: 10,
          hasQuorum,
          mayCatchUp: !hasQuorum,
        },
      );
      if (decision.kind === 'write') {
        this.record = decision.record;
        peer.take(decision.record);
        return;
      }
      this.take(peer.record);
    }
    throw new Error('the update was rejected after the replica had caught up');
  }
}

test('counts exactly the increments since the counter last expired', () => {
  const wrong: string[] = [];
  for (let seed = 1; seed <= histories; seed++) {
    const { count, expected, story } = play(new SeededRandom(seed));
    if (count !== expected)
      wrong.push(`seed ${seed}: ${count} instead of ${expected} after ${story.join('; ')}`);
  }
  expect(wrong.sort((a, b) => a.length - b.length).slice(0, 5), `${wrong.length} histories`).toEqual([]);
});

function play(random: SeededRandom): { count: number; expected: number; story: string[] } {
  const replicas = [1, 2, 3].map((number) => new Replica(number, random.between(-skewMax, skewMax)));
  const late: { readonly to: Replica; readonly record: Held }[] = [];
  const story: string[] = [];
  let [now, expiresAt, expected] = [1_000_000, 0, 0];
  const advance = (): void => {
    now += random.pick([1, 500, 10_000, 40_000]);
    // While the clocks disagree about the expiry, both results are right.
    if (Math.abs(now - expiresAt) <= 3 * skewMax) now = expiresAt + 3 * skewMax;
    if (now >= expiresAt) expected = 0;
  };
  for (let steps = random.between(2, 12); steps > 0; steps--) {
    advance();
    const here = random.pick(replicas);
    const peer = random.pick(replicas.filter((replica) => replica !== here));
    const third = replicas.find((replica) => replica !== here && replica !== peer) as Replica;
    const isTouch = expected > 0 && random.percent(30);
    if (isTouch) {
      const context = contextOf(merged(here.record, peer.record));
      const lifetime = expiresAt - now + random.pick([3 * skewMax, ttl]);
      // The read of a touch repairs its quorum, but the touch may run on the third replica.
      here.take(peer.record);
      peer.take(here.record);
      const writer = random.pick([here, third]);
      writer.update({ ...plain, changes: [], setsExpiry: true, context }, lifetime, now, peer);
      expiresAt = now + lifetime;
      late.push({ to: writer === here ? third : here, record: writer.record });
      story.push(`at ${now}, r${replicas.indexOf(writer) + 1} extends to ${expiresAt}`);
    } else {
      const changes = [{ path: [], type: 'count', change: 1n } as const];
      here.update({ ...plain, changes, setsExpiry: false }, ttl, now, peer);
      if (expected++ === 0) expiresAt = now + ttl;
      late.push({ to: third, record: here.record });
      story.push(`at ${now}, r${replicas.indexOf(here) + 1} adds`);
    }
    story.push(`r${replicas.indexOf(peer) + 1} stores it`);
    while (late.length > 0 && random.percent(40)) {
      for (const { to, record } of late.splice(random.below(late.length), 1)) {
        to.take(record);
        story.push(`r${replicas.indexOf(to) + 1} gets a hint`);
      }
    }
  }
  advance();
  for (const { to, record } of late) to.take(record);
  const all = replicas.reduce<Held>((record, replica) => merged(record, replica.record), undefined);
  const count = hasLiveState(all, now) ? Number(valuesOf(all?.state?.fields ?? [])[0]?.value) : 0;
  return { count, expected, story };
}

function merged(a: Held, b: Held): Held {
  return a === undefined || b === undefined ? (a ?? b) : mergeRecords(a, b, 'siblings');
}

/**
 * A model of one expiring CRDT, with the real write, merge, reclaiming and encoding. Every addition is recognizable: it adds its own bit
 * to a counter, or its own member to a set. Any record that has ever existed may reach any replica again, like a hint or a backup.
 *
 * In a connected run, every write reads and writes a quorum, and the key must behave like a single copy. In a split run, each replica
 * acts as a region that is cut off, and may start without the record. Nothing that a write has found removed or expired may return, and
 * no addition may vanish before an expiration time that applies to it.
 */

import { crc32 } from 'node:zlib';
import { covers, type Dot } from '../../src/core/causality/clocks.ts';
import { reclaimedRecord } from '../../src/core/causality/reclaimed-record.ts';
import { contextOf, type VersionedRecord } from '../../src/core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../../src/core/causality/record-codec.ts';
import { deathOf } from '../../src/core/causality/record-death.ts';
import { decide } from '../../src/core/causality/write-decision.ts';
import type { ClientIntent } from '../../src/core/causality/write-intent.ts';
import { type Change, valuesOf } from '../../src/core/crdt/fields.ts';
import { lifetimesOf, nextExpiry, stateAt } from '../../src/core/crdt/typed-state.ts';
import { replicaId } from '../../src/core/identity.ts';
import { type Held, mergeHeld, plainUpdate } from '../support/crdt-replica.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

export const lifetimeBugs = {
  'one-lifetime':
    'All lifetimes of a key share their fields and one expiry, as they did before storage format 16.',
} as const;
export type LifetimeBug = keyof typeof lifetimeBugs;

const second = 1_000_000;
const never = Number.POSITIVE_INFINITY;
const ttls = [40 * second, 40 * second, 90 * second, never];
const names = [...'abcde'];
/** Makes the value worth reclaiming. */
const padding: Change = { path: [Buffer.from('padding')], type: 'assign', change: new Uint8Array(200) };

interface Addition {
  readonly name: string;
  readonly dot: Dot;
  readonly record: VersionedRecord;
  /** The writes that have removed it, or have found it expired. */
  readonly endedBy: Dot[];
}

/** Returns the violation, if any. */
export function runLifetimeModel(
  seed: number,
  bug?: LifetimeBug,
  trace?: (line: string) => void,
): string | undefined {
  return new LifetimeRun(new SeededRandom(seed), bug, trace).play();
}

class LifetimeRun {
  readonly #random: SeededRandom;
  readonly #trace: ((line: string) => void) | undefined;
  readonly #isSplit: boolean;
  readonly #type: 'count' | 'set';
  /** The step from which the cluster writes storage format 16. */
  readonly #upgradeStep: number;
  readonly #replicas: Held[] = [undefined, undefined, undefined];
  readonly #epochFloors = [0, 0, 0];
  readonly #records: VersionedRecord[] = [];
  readonly #additions: Addition[] = [];
  /** The writes that left a value, each with the time at which a part of that value expires. */
  readonly #ends: { readonly dot: Dot; readonly record: VersionedRecord; readonly end: number }[] = [];
  /** The single copy of a connected run. */
  #single = { numbers: new Set<number>(), end: 0 };
  #now = 1_000 * second;
  #step = 0;
  #epochs = 0;
  #hasReclaimed = false;

  constructor(random: SeededRandom, bug: LifetimeBug | undefined, trace?: (line: string) => void) {
    this.#random = random;
    this.#trace = trace;
    this.#isSplit = random.percent(60);
    this.#type = random.pick(['count', 'count', 'set']);
    // Unnamed lifetimes that are created in isolation have weaker guarantees, so a split run has at most one.
    const upgradeStep = random.pick([0, 0, this.#isSplit ? 1 : 8]);
    this.#upgradeStep = bug === 'one-lifetime' ? never : upgradeStep;
    trace?.(`${this.#isSplit ? 'split' : 'connected'}, ${this.#type}, upgraded at step ${upgradeStep}`);
  }

  play(): string | undefined {
    for (; this.#step < 30; this.#step++) {
      this.#now += this.#random.pick([1, 1, 3, 7, 25]) * second + 1;
      if (this.#now >= this.#single.end) this.#single.numbers.clear();
      this.#act(this.#random.below(3));
      const violation = this.#isSplit ? this.#checkSplit() : this.#checkConnected();
      if (violation !== undefined) return violation;
    }
    return this.#checkMerges();
  }

  #act(at: number): void {
    const random = this.#random;
    const act = random.pick([
      'add',
      'add',
      'add',
      'add',
      'remove',
      'delete',
      'touch',
      'merge',
      'merge',
      'upkeep',
    ]);
    const name = random.pick(names);
    const path = [Buffer.from(name)];
    const end = this.#now + random.pick(ttls);
    const update = { ...plainUpdate, expiresAt: end === never ? undefined : end, setsExpiry: false };
    this.#trace?.(`at ${this.#now}, r${at}: ${act} ${name}, until ${end}`);
    if (act === 'merge' && this.#records.length > 0) this.#take(at, random.pick(this.#records));
    else if (act === 'upkeep') this.#upkeep(at);
    else if (act === 'touch') this.#touch(at, { ...update, changes: [], setsExpiry: true }, end);
    else if (act === 'add') this.#add(at, name, update, end);
    else if (act === 'remove')
      this.#remove(at, { ...update, changes: [{ path, type: 'remove' }] }, (other) => other === name);
    else if (act === 'delete') {
      const causality = { kind: 'blind', mode: 'overwrite' } as const;
      const expiry = { kind: 'never' } as const;
      this.#remove(
        at,
        { kind: 'write', value: undefined, causality, expiry, requestId: undefined },
        () => true,
      );
      this.#single.end = 0;
    }
  }

  #add(
    at: number,
    name: string,
    update: Omit<Extract<ClientIntent, { kind: 'update' }>, 'changes'>,
    end: number,
  ): void {
    const number = this.#additions.length;
    const path = [Buffer.from(name)];
    const change: Change =
      this.#type === 'count'
        ? { path, type: 'count', change: 1n << BigInt(number) }
        : { path, type: 'set', change: { add: [Uint8Array.of(number)], remove: [] } };
    const written = this.#write(at, { ...update, changes: [change, padding] });
    if (written === undefined) return;
    this.#additions.push({ name, ...written, endedBy: [] });
    if (this.#now >= this.#single.end) this.#single.end = end;
    this.#single.numbers.add(number);
  }

  #remove(at: number, intent: ClientIntent, isRemoved: (name: string) => boolean): void {
    const written = this.#write(at, intent);
    for (const [number, { name, dot, endedBy }] of this.#additions.entries()) {
      if (written === undefined || !isRemoved(name) || !covers(written.record.clock, dot)) continue;
      endedBy.push(written.dot);
      this.#single.numbers.delete(number);
    }
  }

  /** A successful touch has time left, and reaches every region. */
  #touch(at: number, intent: Extract<ClientIntent, { kind: 'update' }>, end: number): void {
    if (this.#isSplit) for (const record of this.#records) this.#take(at, record);
    else this.#take(at, this.#replicas[(at + 1) % 3]);
    const state = stateAt(this.#replicas[at]?.state, this.#now);
    if (state === undefined || (nextExpiry(state, this.#now).expiresAt ?? never) < this.#now + second) return;
    const written = this.#write(at, { ...intent, context: contextOf(this.#replicas[at]) });
    if (this.#isSplit) for (const other of [0, 1, 2]) this.#take(other, written?.record);
    this.#single.end = end;
  }

  /** The replica reclaims an expired value after asking a quorum, or else it crashes and starts a new epoch. */
  #upkeep(at: number): void {
    if (!this.#isSplit) this.#take(at, this.#replicas[(at + 1) % 3]);
    const record = this.#replicas[at];
    const end = (record && deathOf(record)?.expiresAtMicros) || never;
    const reclaimed = record && end <= this.#now ? reclaimedRecord(record) : undefined;
    if (reclaimed === undefined) this.#epochFloors[at] = this.#epochs + 1;
    else {
      this.#hasReclaimed = true;
      this.#replicas[at] = reclaimed;
      this.#records.push(reclaimed);
    }
  }

  #write(at: number, intent: ClientIntent): Pick<Addition, 'dot' | 'record'> | undefined {
    const peer = (at + this.#random.between(1, 2)) % 3;
    if (!this.#isSplit) this.#take(at, this.#replicas[peer]);
    const before = this.#replicas[at];
    const decision = decide(before, intent, {
      bucket: { conflictPolicy: 'siblings', siblingsMax: 100 },
      own: {
        replica: replicaId(at + 1),
        epochFloor: this.#epochFloors[at] as number,
        nextEpoch: () => ++this.#epochs,
      },
      nowMicros: this.#now,
      tick: (after) => Math.max(this.#now, after + 1),
      // A map of counters must forget its removed ones.
      membersMax: this.#type === 'count' ? 3 : 100,
      peers: 'quorum',
      isUpgraded: this.#step >= this.#upgradeStep,
    });
    if (decision.kind !== 'write') return undefined;
    const { dot } = decision;
    const record = decodeRecord(encodeRecord(decision.record, crc32), crc32);
    const found = this.#numbersIn(before);
    for (const [number, addition] of this.#additions.entries())
      if (covers(record.clock, addition.dot) && !found.includes(number)) addition.endedBy.push(dot);
    const state = stateAt(record.state, this.#now);
    if (state !== undefined)
      this.#ends.push({ dot, record, end: nextExpiry(state, this.#now).expiresAt ?? never });
    this.#records.push(record);
    this.#replicas[at] = record;
    if (!this.#isSplit) this.#take(peer, record);
    return { dot, record };
  }

  #take(at: number, record: Held): void {
    this.#replicas[at] = mergeHeld(this.#replicas[at], record);
  }

  /** Returns the additions that a read finds. A wrong count shows as wrong bits. */
  #numbersIn(record: Held): readonly number[] {
    const numbers = valuesOf(stateAt(record?.state, this.#now)?.fields ?? []).flatMap((field) => {
      if (field.type === 'set') return field.value.map((member) => member[0] as number);
      const bits = field.type === 'count' ? [...field.value.toString(2)].reverse() : [];
      return bits.flatMap((bit, number) => (bit === '1' ? number : []));
    });
    return numbers.sort((a, b) => a - b);
  }

  #checkConnected(): string | undefined {
    const at = this.#random.below(3);
    const record = mergeHeld(this.#replicas[at], this.#replicas[(at + 1) % 3]);
    const [found, expected] = [this.#numbersIn(record), [...this.#single.numbers]];
    if (found.join() !== expected.join()) return `a quorum reads [${found}] instead of [${expected}]`;
    const end = stateAt(record?.state, this.#now)?.expiry.expiresAt ?? never;
    if (found.length > 0 && end !== this.#single.end)
      return `the value expires at ${end} instead of ${this.#single.end}`;
    return undefined;
  }

  #checkSplit(): string | undefined {
    const all = this.#replicas.reduce((a, b) => mergeHeld(a, b));
    for (const record of [all, ...this.#replicas]) {
      const found = this.#numbersIn(record);
      for (const [number, addition] of this.#additions.entries()) {
        if (record === undefined || !covers(record.clock, addition.dot)) {
          if (found.includes(number)) return `addition ${number} is counted before it has arrived`;
        } else if (addition.endedBy.some((dot) => covers(record.clock, dot))) {
          if (found.includes(number)) return `addition ${number} has returned`;
        } else if (!found.includes(number) && this.#now < this.#earliestEndOf(addition))
          return `addition ${number} is lost`;
      }
    }
    return undefined;
  }

  /** Only a write with a common history can have changed the addition's expiry. */
  #earliestEndOf({ dot, record }: Addition): number {
    const related = this.#ends.filter(
      (write) =>
        write.dot === dot ||
        (!covers(record.clock, write.dot) &&
          record.clock.some((actor) => covers(write.record.clock, { ...actor, counter: 1 }))),
    );
    return Math.min(...related.map(({ end }) => end));
  }

  #checkMerges(): string | undefined {
    const bytesOf = (record: Held): string => (record ? encodeRecord(record, crc32).join() : '');
    for (let left = this.#records.length > 0 ? 6 : 0; left > 0; left--) {
      const [a, b, c] = [1, 2, 3].map(() => this.#random.pick(this.#records));
      const both = mergeHeld(a, b);
      if (bytesOf(both) !== bytesOf(mergeHeld(b, a))) return 'merging is not commutative';
      // A merge that changes nothing must return its argument, or repairs would never end.
      if (mergeHeld(both, a) !== both || mergeHeld(both, b) !== both) return 'merging is not idempotent';
      const [early, late] = [mergeHeld(both, c), mergeHeld(a, mergeHeld(b, c))];
      if (!this.#hasReclaimed && this.#numbersIn(early).join() !== this.#numbersIn(late).join())
        return 'merging is not associative';
    }
    for (const at of [0, 1, 2, 0, 1, 2]) this.#take((at + 1) % 3, this.#replicas[at]);
    if (new Set(this.#replicas.map(bytesOf)).size > 1) return 'the replicas do not converge';
    const [record] = this.#replicas;
    const isBounded = this.#isSplit || lifetimesOf(record?.state).length <= (record?.clock.length ?? 0) + 2;
    return isBounded ? undefined : 'ended lifetimes pile up';
  }
}

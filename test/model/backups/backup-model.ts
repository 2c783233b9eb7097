/**
 * A model of a backup that runs during transactions (docs/internals/transactions.md). A proven backup must hold all of a transaction's
 * writes or none, nothing uncommitted, and every write that was acknowledged before it began. The simulator covers what the model
 * leaves out: leases, TTLs and membership changes.
 */

import type { BackupBug } from './backup-bugs.ts';
import {
  type KeyRecord,
  keys,
  type Replica,
  recordIn,
  type Task,
  World,
  type Write,
  without,
} from './backup-world.ts';

export type BackupOutcome =
  | { readonly kind: 'proven' | 'unproven' }
  | { readonly kind: 'violation'; readonly problem: string };

interface Witness {
  readonly replica: Replica;
  life: number;
  /** The position in the replica's lock log. */
  mark: number;
}

const unproven: BackupOutcome = { kind: 'unproven' };
const roundsMax = 20;

export function runBackupModel(seed: number, bug?: BackupBug): BackupOutcome {
  const world = new World(seed);
  return world.run(new Backup(world, bug).run()) ?? { kind: 'violation', problem: 'the backup never ends' };
}

class Backup {
  readonly #world: World;
  readonly #bug: BackupBug | undefined;
  readonly #saved: KeyRecord[] = [];
  #witnesses: Witness[] = [];

  constructor(world: World, bug: BackupBug | undefined) {
    this.#world = world;
    this.#bug = bug;
  }

  *run(): Task<BackupOutcome> {
    const [world, bug] = [this.#world, this.#bug];
    yield world.upTo(40);
    const required = [...world.acknowledged];
    yield* this.#mark();
    for (const key of keys) {
      const listed: KeyRecord[] = [];
      if (!(yield* this.#ask(({ replica }) => listed.push(recordIn(replica.disk, key))))) return unproven;
      this.#saved[key] = agreedOf(listed) ?? (yield* this.#read(key));
    }
    for (let round = 0; bug !== 'scan-only'; round++) {
      if (round === roundsMax) return unproven;
      if (round % 4 === 1 || bug === 'trust-the-pause') {
        world.pausedUntilMs = world.nowMs + 60;
        yield 10;
      }
      const locked = new Set<number>();
      const hasMajority = yield* this.#ask((witness) => {
        for (const key of witness.replica.lockLog.slice(witness.mark)) locked.add(key);
        witness.mark = witness.replica.lockLog.length;
      });
      if (!hasMajority) return unproven;
      for (const key of locked) this.#saved[key] = yield* this.#read(key);
      if (locked.size === 0 || bug === 'trust-the-pause') break;
    }
    const problem = this.#problem(required);
    return problem === undefined ? { kind: 'proven' } : { kind: 'violation', problem };
  }

  /** Makes every reachable replica a witness. */
  *#mark(): Task {
    const world = this.#world;
    const isAll = this.#bug === 'any-majority' || world.random.percent(50);
    for (const replica of isAll ? world.replicas : world.majority()) {
      yield world.delay();
      const witness = { replica, life: replica.life, mark: replica.lockLog.length };
      const queued = [...replica.accepted];
      const isFlushed = (): boolean =>
        queued.every(({ stamp }, key) => recordIn(replica.disk, key).stamp >= stamp);
      if (this.#bug !== 'mark-before-flush') while (!isFlushed() && replica.life === witness.life) yield 1;
      this.#witnesses.push(witness);
    }
  }

  /** Calls every witness, and drops those that fail. Returns false if no majority is left. */
  *#ask(call: (witness: Witness) => void): Task<boolean> {
    const { random } = this.#world;
    const all = this.#witnesses;
    for (const witness of this.#bug === 'any-majority' ? without(all, random.pick(all)) : all) {
      yield this.#world.delay();
      const { life } = witness.replica;
      if (this.#bug === 'forgive-restart' && life !== witness.life) Object.assign(witness, { life, mark: 0 });
      if (life !== witness.life || random.below(200) === 0)
        this.#witnesses = without(this.#witnesses, witness);
      else call(witness);
    }
    return this.#witnesses.length >= 2;
  }

  *#read(key: number): Task<KeyRecord> {
    const world = this.#world;
    const records: KeyRecord[] = [];
    for (const replica of this.#bug === 'leaderless-reread' ? world.majority() : []) {
      yield world.delay();
      records.push(recordIn(replica.accepted, key));
    }
    return agreedOf(records) ?? (yield* world.readFromLeader(key));
  }

  #problem(required: readonly Write[]): string | undefined {
    const { transactions } = this.#world;
    const copies = (write: Write): number =>
      write.keys.filter((key) => recordIn(this.#saved, key).writes.includes(write)).length;
    if (transactions.some((each) => copies(each) === 1)) return 'half of a transaction';
    if (transactions.some((each) => copies(each) > 0 && each.outcome !== 'committed'))
      return 'an uncommitted value';
    return required.some((each) => copies(each) < each.keys.length) ? 'a missing write' : undefined;
  }
}

/** Returns the record if all replicas have it, and it isn't locked. */
function agreedOf(records: readonly KeyRecord[]): KeyRecord | undefined {
  const [first] = records;
  return records.every((each) => each === first && each.intent === undefined) ? first : undefined;
}

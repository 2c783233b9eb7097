/**
 * Runs random writes, snapshots and removals through the front log. Whenever a write or a sync starts or ends, the model kills the
 * process and cuts the power on copies of the disk, and checks what a restart recovers. It does the same during those restarts.
 */

import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import type { EngineOperation, KeyRange } from '../../../src/storage/engine.ts';
import type { FrontLog } from '../../../src/storage/engines/rocksdb/front-log.ts';
import { pageBytes } from '../../../src/storage/engines/rocksdb/log-pages.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { bytesOf, type Changes, type Contents, changed, ModelDisk, textOf } from './model-disk.ts';

interface Batch {
  /** Only this batch writes this key, so the key shows whether the batch has survived. */
  readonly witness: string;
  readonly changes: Changes;
  /** `written` survives a kill, and `durable` also survives a power failure. */
  state: 'started' | 'written' | 'durable';
}

const slots = 8;
const fence = { key: 'format', value: 'newer' };
const sharedKeys = ['a', 'b', 'c', 'd'];
const range = (from: string, to: string): KeyRange => ({ from: bytesOf(from), to: bytesOf(to) });
/** Only the first range includes the fence. */
const ranges = [range('a', 'z'), range('a', 'b'), range('b', 'd'), range('a', 'e'), range('g', 'z')];

export class FrontLogModel {
  readonly disk: ModelDisk;
  readonly counts = { recoveries: 0, tornTails: 0, fenced: 0 };
  readonly #Log: typeof FrontLog;
  readonly #random: SeededRandom;
  readonly #batches: Batch[] = [];
  /** A crash may restore a removed key until the next sync. */
  readonly #removed = new Map<string, 'started' | 'durable'>();
  /** Each promise tells whether a snapshot was right. */
  readonly #snapshots: Promise<boolean>[] = [];
  readonly #log: FrontLog;
  #isRunning = false;
  #isFailureReported = false;

  constructor(Log: typeof FrontLog, seed: number) {
    this.#Log = Log;
    this.#random = new SeededRandom(seed);
    this.disk = new ModelDisk(this.#random);
    this.#log = this.#logOn(this.disk, () => (this.#isFailureReported = true));
  }

  /** With `failing`, the operation with that number fails, and the model checks only the crashes from then on. */
  async run(steps: number, failing?: number): Promise<void> {
    const { disk } = this;
    disk.failing = failing;
    const work = this.#work(steps).catch((error: Error) => {
      if (!disk.hasFailed || error.message !== 'the disk failed') throw error;
    });
    const closed = work.finally(() => this.#log.close().catch((error) => assert.ok(disk.hasFailed, error)));
    await this.#drive(disk, closed, async () => {
      if (this.#isRunning && !disk.hasFailed) await this.#checkReads();
      if (failing !== undefined && disk.started <= failing) return;
      await this.#checkRestart(disk.afterKill(), 'written', this.#random.percent(30));
      for (let cut = 0; cut < 3; cut++)
        await this.#checkRestart(disk.afterPowerFailure(), 'durable', this.#random.percent(10));
    });
    assert.ok((await Promise.all(this.#snapshots)).every(Boolean), 'a snapshot was wrong');
    if (disk.hasFailed) return;
    assert.equal(disk.bytes.length, 0, 'a clean stop left the file');
    this.#checkContents(disk.contents, 'written');
  }

  /** Writes batches until the log holds several, and then damages each page of the file in turn. */
  async damageEachPage(): Promise<{ rejected: number; opened: number }> {
    const write = async (): Promise<void> => {
      await this.#log.recover();
      for (let count = this.#random.between(5, 20); count > 0; count--)
        await this.#write(true, [10, 10, 5_000]);
    };
    await this.#drive(this.disk, write());
    const outcomes = { rejected: 0, opened: 0 };
    for (let damage = 0; damage <= 2 * slots; damage++) {
      const disk = this.disk.afterKill();
      const start = (damage % slots) * pageBytes;
      const flipped = start + this.#random.below(30);
      if (damage === 2 * slots) disk.bytes = Buffer.alloc(0);
      else if (damage < slots) disk.bytes.fill(0, start, start + pageBytes);
      else disk.bytes.writeUInt8(disk.bytes.readUInt8(flipped) ^ 4, flipped);
      const recovery = await this.#drive(disk, this.#logOn(disk).recover()).catch((error) =>
        assert.equal(error.code, 'damaged'),
      );
      if (recovery === undefined) outcomes.rejected++;
      else {
        this.#checkContents(disk.contents, 'written');
        assert.ok(!recovery.tailDropped, 'damage to an unused page was reported as a dropped batch');
        outcomes.opened++;
      }
    }
    return outcomes;
  }

  /** Writes batches until the last one is in the file, and then takes more and more commits from the database. */
  async loseEachCommit(): Promise<{ rejected: number }> {
    const write = async (): Promise<void> => {
      await this.#log.recover();
      for (let round = this.#random.between(1, 3); round > 0; round--) {
        await this.#write(false, [10]);
        for (let count = this.#random.between(5, 12); count > 0; count--) await this.#write(true, [10]);
      }
      while (!this.disk.bytes.includes(`w${this.#batches.length - 1}\0`)) await this.#write(true, [10]);
    };
    await this.#drive(this.disk, write());
    const outcomes = { rejected: 0 };
    for (let count = 1; count <= this.#batches.length; count++) {
      const disk = this.disk.afterKill();
      disk.loseCommits(count);
      const recovery = await this.#drive(disk, this.#logOn(disk).recover()).catch((error) =>
        assert.equal(error.code, 'damaged'),
      );
      if (recovery === undefined) {
        assert.ok(disk.bytes.equals(this.disk.bytes), 'a rejected start changed the file');
        outcomes.rejected++;
      } else this.#checkContents(disk.contents, 'written');
    }
    return outcomes;
  }

  /** Restarts with the database of one moment and the file of another, as in a copy that was made file by file. */
  async mixMoments(steps: number): Promise<{ rejected: number; opened: number }> {
    const moments: ModelDisk[] = [];
    await this.#drive(this.disk, this.#work(steps), async () => {
      if (!this.#isRunning) return;
      await this.#checkReads();
      moments.push(this.disk.afterKill());
    });
    const outcomes = { rejected: 0, opened: 0 };
    const withoutRemovable = (contents: Contents): Contents =>
      new Map([...contents].filter(([key]) => !key.startsWith('r')));
    for (const [at, moment] of moments.entries()) {
      for (const other of moments.slice(Math.max(0, at - 6), at + 12)) {
        const disk = moment.afterKill();
        disk.bytes = Buffer.from(other.bytes);
        const recovery = await this.#drive(disk, this.#logOn(disk).recover()).catch((error) =>
          assert.equal(error.code, 'damaged'),
        );
        outcomes[recovery === undefined ? 'rejected' : 'opened']++;
        // A node with peers continues anyway.
        if (recovery === undefined) await this.#drive(disk, this.#logOn(disk).recover(true));
        const { contents } = disk;
        const kept = this.#batches.filter(({ witness }) => contents.has(witness)).length;
        const expected = this.#expected((batch) => this.#batches.indexOf(batch) < kept);
        assert.ok(
          isSame(withoutRemovable(contents), withoutRemovable(expected)),
          'the store has a state that it never had before',
        );
      }
    }
    return outcomes;
  }

  #logOn(disk: ModelDisk, onError = (): unknown => undefined): FrontLog {
    return new this.#Log(
      { file: disk.file, database: disk.database, onError },
      {
        fence: { key: bytesOf(fence.key), value: bytesOf(fence.value) },
        firstPage: slots + this.#random.below(2 ** 30),
        slots,
        entryPagesMax: 3,
        streakMin: 2,
      },
    );
  }

  async #work(steps: number): Promise<void> {
    await this.#log.recover();
    this.#isRunning = true;
    try {
      for (let step = 0; step < steps; step++) {
        const choice = this.#random.below(100);
        if (choice < 85) await this.#write(true, [0, 10, 10, 10, 3_000, 5_000, 9_000]);
        else if (choice < 87) await this.#write(true, [20_000]);
        else if (choice < 93) await this.#write(false, [10]);
        else if (choice < 95) await this.#log.erase();
        else if (choice < 97) await this.#flush();
        else await this.#remove();
      }
    } finally {
      this.#isRunning = false;
      if (this.#isFailureReported) await assert.rejects(this.#log.write([], true));
    }
  }

  async #write(sync: boolean, valueLengths: readonly number[]): Promise<void> {
    const random = this.#random;
    const number = this.#batches.length;
    const witness = `w${number}`;
    const changes: Changes[number][] = [
      [witness, ''],
      [random.pick(sharedKeys), undefined],
      [random.pick(sharedKeys), `${number};`.padEnd(random.pick(valueLengths), `${number},`)],
      [random.pick(sharedKeys), `${number}`],
    ];
    if (random.percent(20)) changes.push([`r${number}`, '']);
    if (random.percent(3)) changes.push([fence.key, `${number}`]);
    const batch: Batch = { witness, changes, state: 'started' };
    this.#batches.push(batch);
    const operations = changes.map(
      ([key, value]): EngineOperation =>
        value === undefined
          ? { kind: 'delete', key: bytesOf(key) }
          : { kind: 'put', key: bytesOf(key), value: bytesOf(value) },
    );
    const hadFailed = this.disk.hasFailed;
    await this.#log.write(operations, sync);
    assert.ok(!hadFailed, 'a write was acknowledged after a failure');
    // The caller may reuse its buffers.
    for (const operation of operations) (operation.kind === 'put' ? operation.value : operation.key).fill(0);
    batch.state = 'written';
    if (sync) this.#markDurable();
  }

  async #flush(): Promise<void> {
    await this.#log.write([], true);
    this.#markDurable();
  }

  #markDurable(): void {
    for (const batch of this.#batches) batch.state = 'durable';
    for (const key of this.#removed.keys()) this.#removed.set(key, 'durable');
  }

  /** Removes a range in the way that the engine does. Other callers may flush before and after the deletes. */
  #remove(): Promise<void> {
    return this.#log.whileDetached(async () => {
      for (let count = this.#random.below(4); count > 0; count--) await this.#flush();
      const keys = [...this.disk.contents.keys()].filter((key) => key.startsWith('r'));
      for (const key of keys) this.#removed.set(key, 'started');
      await this.disk.commit(
        keys.map((key) => [key, undefined]),
        false,
      );
      if (this.#random.percent(50)) await this.#flush();
    });
  }

  /** Completes the disk's operations in a random order until `work` settles. The database is often slow, so that the file fills up. */
  async #drive<Result>(
    disk: ModelDisk,
    work: Promise<Result>,
    atEachStep?: () => Promise<void>,
  ): Promise<Result> {
    let isDone = false;
    const finish = (): boolean => (isDone = true);
    work.then(finish, finish);
    for (await setImmediate(); !isDone; await setImmediate()) {
      await atEachStep?.();
      const { pending } = disk;
      assert.ok(pending.length > 0, 'the log is stuck');
      const write = pending.findIndex(({ device }) => device === 'file');
      const next = write >= 0 && this.#random.percent(80) ? write : this.#random.below(pending.length);
      pending.splice(next, 1)[0]?.complete();
    }
    await atEachStep?.();
    return await work;
  }

  async #checkReads(): Promise<void> {
    const acknowledged = this.#expected((batch) => batch.state !== 'started');
    for (const key of [...sharedKeys, fence.key]) {
      const value = this.#log.get(bytesOf(key));
      assert.ok((value && textOf(value)) === acknowledged.get(key), `a get of ${key} returned another value`);
      value?.fill(0);
    }
    if (!this.#random.percent(15)) return;
    const { from, to } = this.#random.pick(ranges);
    const within = (contents: Contents): Contents =>
      new Map(
        [...contents].filter(([key]) => key >= textOf(from) && key < textOf(to) && !key.startsWith('r')),
      );
    const possible = [acknowledged, this.#expected(() => true)].map(within);
    const snapshot = this.#log.withSnapshot([{ from, to }], () => this.disk.snapshot());
    this.#snapshots.push(
      snapshot.then(
        (found) => possible.some((each) => isSame(each, within(found))),
        (error) => error.message === 'the disk failed',
      ),
    );
  }

  async #checkRestart(disk: ModelDisk, kept: 'written' | 'durable', crashesAgain: boolean): Promise<void> {
    // A release that doesn't know the log either rejects the store or has every write.
    if (disk.contents.get(fence.key) === fence.value) this.counts.fenced++;
    else this.#checkContents(disk.contents, kept);
    const crashAgain = async (): Promise<void> => {
      await this.#checkRestart(disk.afterKill(), kept, false);
      await this.#checkRestart(disk.afterPowerFailure(), 'durable', false);
    };
    const { tailDropped } = await this.#drive(
      disk,
      this.#logOn(disk).recover(),
      crashesAgain ? crashAgain : undefined,
    );
    this.counts.recoveries++;
    if (tailDropped) this.counts.tornTails++;
    const mayBeTorn = this.disk.hasFailed || this.disk.pending.some(({ device }) => device === 'file');
    assert.ok(mayBeTorn || !tailDropped, 'an intact log was reported as torn');
    this.#checkContents(disk.contents, kept);
    assert.ok(isSame(disk.afterPowerFailure().contents, disk.contents), 'the recovered state is not durable');
  }

  /** The contents must be the result of whole batches in their order, including every batch that has reached the state `kept`. */
  #checkContents(contents: Contents, kept: 'written' | 'durable'): void {
    for (const { witness, state } of this.#batches)
      assert.ok(
        contents.has(witness) || (state !== 'durable' && state !== kept),
        `the batch ${witness} is lost`,
      );
    const expected = this.#expected(({ witness }) => contents.has(witness));
    for (const [key, state] of this.#removed)
      if (state === 'durable' || !contents.has(key)) expected.delete(key);
    assert.ok(isSame(contents, expected), 'the store has a state that no sequence of batches produces');
  }

  #expected(isIncluded: (batch: Batch) => boolean): Contents {
    return changed(
      new Map(),
      this.#batches.filter(isIncluded).map(({ changes }) => changes),
    );
  }
}

function isSame(one: Contents, other: Contents): boolean {
  return one.size === other.size && [...one].every(([key, value]) => other.get(key) === value);
}

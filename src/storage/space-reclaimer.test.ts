import { expect, test } from 'vitest';
import { partitionId } from '../core/identity.ts';
import { silentLogger } from '../observe/log.ts';
import type { CompactionOutcome, KeyRange, ReclaimLimits } from './engine.ts';
import { SpaceReclaimer } from './space-reclaimer.ts';

const mib = 2 ** 20;

/** A store of 512 MiB in eight partitions, which is compacted two partitions at a time. */
class Bed {
  readonly diskGuard = { isLow: false, freeBytes: 1_024 * mib, reserveBytes: 256 * mib };
  readonly reclaimer: SpaceReclaimer;
  /** The live bytes of each value file that is worth rewriting. */
  valueFiles: number[] = [];
  valueSweeps = 0;
  /** The dead share at which the latest sweep rewrote a value file. */
  deadShare: number | undefined;
  hasDeleteBacklog = false;
  stepsOutcome: CompactionOutcome = { kind: 'done' };
  readonly #slices: string[] = [];
  #nowMs = 0;

  constructor({ hasSteps = false } = {}) {
    const compaction = {
      tableBytes: () => 512 * mib,
      hasDeleteBacklog: () => this.hasDeleteBacklog,
      compactInSteps: async () => {
        this.#slices.push('steps');
        this.hasDeleteBacklog &&= this.stepsOutcome.kind !== 'done';
        return this.stepsOutcome;
      },
    };
    const reclaim = async ({ from, to }: KeyRange): Promise<void> =>
      void this.#slices.push(from[0] === 1 ? `${from[2]}-${to[2]}` : 'rest');
    const store = {
      reclaim,
      compaction: hasSteps ? compaction : undefined,
      reclaimValues: async ({ deadShare, roomBytes, onNoRoom }: ReclaimLimits) => {
        this.valueSweeps++;
        this.deadShare = deadShare;
        this.valueFiles = this.valueFiles.filter((bytes) => bytes > roomBytes());
        for (const bytes of this.valueFiles) onNoRoom?.(bytes);
      },
      sizeBytes: async () => 512 * mib,
      written: async () => {},
      hints: { bytes: 0 },
    };
    this.reclaimer = new SpaceReclaimer({ log: silentLogger(), store, diskGuard: this.diskGuard }, 8);
  }

  /** Replaces `count` values of 1 MiB in partition 2. */
  replace(count: number, after: Uint8Array | undefined): void {
    const [place, before] = [{ partition: partitionId(2), recordKey: Uint8Array.of(1) }, new Uint8Array(mib)];
    for (let i = 0; i < count; i++) this.reclaimer.changed(place, before, after);
  }

  /** Returns what each of the next checks compacts. */
  async checks(count = 2): Promise<string[]> {
    const checks: string[] = [];
    for (; checks.length < count; this.#nowMs += 5_000) {
      await this.reclaimer.poll(this.#nowMs);
      checks.push(this.#slices.splice(0).join(' '));
    }
    return checks;
  }
}

test.each([
  ['a few deletes wait for ordinary compactions', 10, 50, ['', '']],
  ['overwrites do too', 300, mib, ['', '']],
  ['many deletes are compacted once they end', 60, 50, ['', '2-4 rest']],
  ['a large removal is compacted while it runs', 300, undefined, ['2-4 rest', '']],
])('%s', async (_, count, bytes, expected) => {
  const bed = new Bed();
  bed.replace(count, bytes === undefined ? undefined : new Uint8Array(bytes));
  expect(await bed.checks()).toEqual(expected);
});

test('deletes that never end are compacted after two minutes', async () => {
  const bed = new Bed();
  const checks: string[] = [];
  while (checks.length < 30) {
    bed.replace(6, undefined);
    checks.push(...(await bed.checks(1)));
  }
  expect(checks.indexOf('2-4 rest')).toBe(24);
});

test('compacts the partitions that have moved away', async () => {
  const bed = new Bed();
  bed.reclaimer.dropped([partitionId(0), partitionId(7)], 1 / 4);
  expect(await bed.checks()).toEqual(['0-2 6-8 rest', '']);
});

test('a low disk is compacted in full once, and then after a few deletes', async () => {
  const bed = new Bed();
  bed.diskGuard.isLow = true;
  expect(await bed.checks()).toEqual(['0-2 2-4 4-6 6-8 rest', '']);
  bed.replace(10, undefined);
  expect(await bed.checks()).toEqual(['2-4 rest', '']);
});

test('a disk that becomes low again is compacted in full if much was overwritten in between', async () => {
  const bed = new Bed();
  for (const overwrites of [0, 300]) {
    bed.diskGuard.isLow = false;
    bed.replace(overwrites, new Uint8Array(mib));
    bed.diskGuard.isLow = true;
    expect(await bed.checks()).toEqual(['0-2 2-4 4-6 6-8 rest', '']);
  }
});

test('a compaction waits until its output fits on the disk', async () => {
  const bed = new Bed();
  Object.assign(bed.diskGuard, { isLow: true, freeBytes: 20 * mib });
  expect(await bed.checks()).toEqual(['', '']);
  bed.replace(200, undefined);
  expect(await bed.checks()).toEqual(['', '']);
  bed.replace(200, undefined);
  expect(await bed.checks()).toEqual(['0-1 1-2 2-3 3-4 4-5 5-6 6-7 7-8 rest', '']);
});

test('retries skipped value files once they fit on the disk', async () => {
  const bed = new Bed();
  Object.assign(bed.diskGuard, { isLow: true, freeBytes: 20 * mib });
  bed.valueFiles = [30 * mib, 60 * mib];
  await bed.checks();
  expect([bed.valueFiles.length, bed.valueSweeps]).toEqual([2, 1]);
  bed.diskGuard.freeBytes = 50 * mib;
  await bed.checks();
  expect([bed.valueFiles.length, bed.valueSweeps]).toEqual([1, 2]);
  bed.diskGuard.freeBytes = 200 * mib;
  await bed.checks();
  expect([bed.valueFiles.length, bed.valueSweeps]).toEqual([0, 3]);
});

test('a value file that is mostly live is rewritten only after a bulk delete has ended', async () => {
  const bed = new Bed();
  bed.diskGuard.isLow = true;
  await bed.reclaimer.keepUp();
  bed.replace(10, undefined);
  await bed.checks(1);
  expect(bed.deadShare).toBe(0.5);
  await bed.reclaimer.keepUp();
  await bed.checks(1);
  expect(bed.valueSweeps).toBe(1);
  await bed.checks();
  expect(bed).toMatchObject({ valueSweeps: 2, deadShare: 0.005 });
});

test('a bulk delete that is waiting for room lets any value file be rewritten', async () => {
  const bed = new Bed({ hasSteps: true });
  Object.assign(bed.diskGuard, { isLow: true, freeBytes: 100 * mib });
  Object.assign(bed, { hasDeleteBacklog: true, stepsOutcome: { kind: 'no-room', neededBytes: 200 * mib } });
  const waiting = bed.reclaimer.keepUp();
  await bed.checks(1);
  expect(bed.deadShare).toBe(0.005);
  await bed.reclaimer.stop();
  await waiting;
});

test('RocksDB is compacted in steps if the disk has no room for a copy of its tables', async () => {
  const bed = new Bed({ hasSteps: true });
  bed.replace(300, undefined);
  expect(await bed.checks()).toEqual(['2-4 rest', '']);
  bed.diskGuard.freeBytes = 500 * mib;
  bed.replace(300, undefined);
  expect(await bed.checks()).toEqual(['steps', '']);
});

test('a disk that is tight at startup is compacted in steps once, before its tables grow old', async () => {
  const bed = new Bed({ hasSteps: true });
  bed.diskGuard.freeBytes = 500 * mib;
  expect(await bed.checks()).toEqual(['steps', '']);
});

test('a bulk delete on a tight disk waits until its earlier deletes are compacted', async () => {
  const bed = new Bed({ hasSteps: true });
  bed.hasDeleteBacklog = true;
  await bed.reclaimer.keepUp();
  expect(await bed.checks()).toEqual(['', '']);

  bed.diskGuard.freeBytes = 100 * mib;
  bed.stepsOutcome = { kind: 'no-room', neededBytes: 200 * mib };
  let mayContinue = false;
  const waiting = bed.reclaimer.keepUp().then(() => {
    mayContinue = true;
  });
  // Steps that didn't fit aren't repeated until there is more room.
  expect([await bed.checks(), mayContinue]).toEqual([['steps', ''], false]);

  bed.diskGuard.freeBytes = 300 * mib;
  bed.stepsOutcome = { kind: 'done' };
  await bed.checks();
  await waiting;
  expect(bed.hasDeleteBacklog).toBe(false);
});

test('a bulk delete that waits for room ends when the node stops', async () => {
  const bed = new Bed({ hasSteps: true });
  Object.assign(bed, { hasDeleteBacklog: true, stepsOutcome: { kind: 'no-room', neededBytes: 200 * mib } });
  bed.diskGuard.freeBytes = 100 * mib;
  const waiting = bed.reclaimer.keepUp();
  await bed.checks();
  await bed.reclaimer.stop();
  await expect(waiting).resolves.toBeUndefined();
});

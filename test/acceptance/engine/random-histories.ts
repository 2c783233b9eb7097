/**
 * Compares an engine with a model during random writes, range removals and reopens. The write buffer is tiny and iterators stay open
 * for many steps, so flushes and compactions replace the files that the iterators are reading.
 */

import { expect, test } from 'vitest';
import { compareBytes } from '../../../src/core/bytes.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import type { EngineMemory, EngineOperation, KeyRange, StorageEngine } from '../../../src/storage/engine.ts';
import { GroupCommit } from '../../../src/storage/engines/group-commit.ts';
import { removeRange } from '../../../src/storage/remove-range.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { isOnDisk, longTestTags, type TestedEngine } from './disk-engines.ts';
import { all, blockEntries, type Entry, hex, noise, seed, summaries, summary } from './engine-entries.ts';
import { temporaryStore } from './store-files.ts';

const rounds = Number(process.env['KINDRED_ENGINE_ROUNDS'] ?? 4);
const stepsPerRound = 250;
const memory: EngineMemory = { writeBufferBytes: 64 * 1024, blockCacheBytes: 16 * 1024 };

export function randomHistoryTests(tested: TestedEngine): void {
  const tags = longTestTags(tested);
  test(`matches a model during long-lived iterators, range removals and reopens (seed ${seed})`, {
    tags,
  }, async () => {
    const options = { kind: tested.kind, path: temporaryStore(), memory };
    const random = new SeededRandom(seed);
    const model: Model = new Map();
    let engine = await tested.open(options);
    try {
      for (let round = 0; round < rounds; round++) {
        const history = new History(engine, model, random);
        for (let step = 0; step < stepsPerRound; step++) await history.step();
        await history.finishIterators();
        if (isOnDisk(tested)) {
          await engine.close();
          engine = await tested.open(options);
        }
        await expectContents(engine, model);
      }
    } finally {
      await engine.close();
    }
  });
}

/** The latest value of every key that was ever written, by the key in hexadecimal. A deleted key has no value. */
type Model = Map<string, Uint8Array | undefined>;

function entriesOf(model: Model, range: KeyRange): readonly Entry[] {
  const [from, to] = [hex(range.from), hex(range.to)];
  const names = [...model.keys()].filter((name) => name >= from && name < to).sort();
  return (range.reverse === true ? names.reverse() : names)
    .flatMap((name): Entry[] => {
      const value = model.get(name);
      return value === undefined ? [] : [[Buffer.from(name, 'hex'), value]];
    })
    .slice(0, range.limit);
}

/** Checks both gets and iterators, because they find the latest version of a key in different ways. */
async function expectContents(engine: StorageEngine, model: Model): Promise<void> {
  const keys = [...model.keys()].map((name) => Buffer.from(name, 'hex'));
  expect(keys.map((key) => summary(key, engine.get(key)))).toEqual(
    keys.map((key) => summary(key, model.get(hex(key)))),
  );
  expect(await summaries(engine.entries(all))).toEqual(
    entriesOf(model, all).map((entry) => summary(...entry)),
  );
}

interface OpenIterator {
  readonly iterator: AsyncIterator<Entry>;
  /** The entries that the iterator has yet to return, as they were when it started. */
  readonly remaining: Entry[];
  readonly keysOnly: boolean;
}

class History {
  readonly #engine: StorageEngine;
  readonly #model: Model;
  readonly #random: SeededRandom;
  readonly #iterators = new Set<OpenIterator>();
  /** An engine may write a long series of synced batches in another way. */
  #syncsAll = false;

  constructor(engine: StorageEngine, model: Model, random: SeededRandom) {
    this.#engine = engine;
    this.#model = model;
    this.#random = random;
  }

  async step(): Promise<void> {
    const choice = this.#random.below(100);
    if (choice < 55) await this.#write();
    else if (choice < 57) await this.#removeRange();
    else if (choice < 58) await this.#engine.flush();
    else if (choice < 59) await expectContents(this.#engine, this.#model);
    else if (choice < 70 || this.#iterators.size === 0) await this.#startIterator();
    else await this.#advance(this.#random.pick([...this.#iterators]), this.#random.pick([1, 20, 300]));
    const key = this.#key();
    expect(summary(key, this.#engine.get(key))).toBe(summary(key, this.#model.get(hex(key))));
  }

  async finishIterators(): Promise<void> {
    for (const open of this.#iterators) await this.#advance(open, Number.POSITIVE_INFINITY);
  }

  async #write(): Promise<void> {
    const random = this.#random;
    const operations = Array.from({ length: random.between(1, 60) }, (): EngineOperation => {
      const key = this.#key();
      if (random.percent(20)) return { kind: 'delete', key };
      return { kind: 'put', key, value: noise(random, random.below(random.percent(1) ? 80_000 : 200)) };
    });
    if (random.percent(3)) this.#syncsAll = !this.#syncsAll;
    await this.#engine.write(operations, { sync: this.#syncsAll || random.percent(5) });
    for (const one of operations) this.#model.set(hex(one.key), one.kind === 'put' ? one.value : undefined);
  }

  async #removeRange(): Promise<void> {
    const engine = this.#engine;
    const [range = all] = this.#ranges(1);
    await removeRange({ engine, commit: new GroupCommit({ engine, env: systemEnv() }) }, range);
    for (const [key] of entriesOf(this.#model, range)) this.#model.set(hex(key), undefined);
  }

  async #startIterator(): Promise<void> {
    const random = this.#random;
    if (random.percent(40)) {
      const ranges = this.#ranges(random.pick([1, 3, 20]));
      await this.#track(blockEntries(this.#engine, ranges, random.pick([1, 20, 1000])), ranges);
      return;
    }
    const range = {
      ...random.pick([all, ...this.#ranges(1)]),
      ...random.pick([{}, {}, { limit: random.below(5) }, { limit: random.below(600) }]),
      reverse: random.percent(40),
      keysOnly: random.percent(20),
    };
    await this.#track(this.#engine.entries(range), [range]);
  }

  async #track(entries: AsyncIterable<Entry>, ranges: readonly KeyRange[]): Promise<void> {
    const open = {
      iterator: entries[Symbol.asyncIterator](),
      remaining: ranges.flatMap((range) => entriesOf(this.#model, range)),
      keysOnly: ranges.some(({ keysOnly }) => keysOnly),
    };
    this.#iterators.add(open);
    // The first read takes the snapshot.
    await this.#advance(open, 1);
  }

  async #advance(open: OpenIterator, count: number): Promise<void> {
    const read: Entry[] = [];
    while (read.length < count && this.#iterators.has(open)) {
      const next = await open.iterator.next();
      if (next.done === true) this.#iterators.delete(open);
      else read.push(next.value);
    }
    const describe = ([key, value]: Entry): string => (open.keysOnly ? hex(key) : summary(key, value));
    expect(read.map(describe)).toEqual(open.remaining.splice(0, count).map(describe));
  }

  /** Returns sorted, disjoint ranges. */
  #ranges(count: number): KeyRange[] {
    const bounds = Array.from({ length: 2 * count }, () => this.#key()).sort(compareBytes);
    return Array.from({ length: count }, (_, at) => ({
      from: bounds[2 * at] as Uint8Array,
      to: bounds[2 * at + 1] as Uint8Array,
    }));
  }

  /** Keys use few byte values, so they are often prefixes of each other, and the short ones are overwritten constantly. */
  #key(): Uint8Array {
    return Uint8Array.from({ length: this.#random.between(1, 5) }, () =>
      this.#random.pick([0, 1, 0x61, 0x7f, 0x80, 0xfe]),
    );
  }
}

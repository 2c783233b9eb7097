/** `bench cleanup` checks that tombstone collection keeps up with deletes, and that it barely slows down gets and puts. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from '../../clients/typescript/src/index.ts';
import { Wan } from '../../src/dev/wan.ts';
import { forEachConcurrently } from '../../src/env/async.ts';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { Loops } from '../../test/support/loops.ts';
import { whole } from '../report/format.ts';
import { atLeast } from '../report/results.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session } from '../session.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';

export interface CleanupOptions {
  /** The number of tombstones in each bucket type. */
  readonly keys: number;
}

const settings = [
  // This is the shortest grace period that a node accepts, followed by the settings that depend on it.
  'tombstones.grace_ms=12000',
  'hints.age_ms_max=3000',
  'timeouts.request_ms=2000',
  'timeouts.request_ms_max=2000',
  // The tombstones that arrive between two exchanges become due together.
  'anti_entropy.interval_ms=5000',
];
const bucketNames = ['default', ...otherBucketTypes.map(({ name }) => name)];
const callers = 64;
const delayMs = 2;
const sampleMs = 100;
/** If nothing is collected for this long, the node is waiting for tombstones to become due. */
const idleMs = 500;
const collectMsMax = 120_000;
/** The load is measured for this long before and after the backlog is collected, and for at most twice as long in between. */
const windowMs = 5_000;
const patient = { timeoutMs: 30_000, attempts: 20 };
const value = 'x'.repeat(100);

/** The progress at one moment. `collected` is the count of the first node, which stores every key. */
interface Sample {
  readonly atMs: number;
  readonly collected: number;
  readonly operations: number;
}

/** Returns exit code 1 if a target was missed. */
export async function runCleanup(session: Session, { keys }: CleanupOptions): Promise<number> {
  const wan = new Wan(['0', '1', '2'], 2 * delayMs);
  try {
    const { endpoints, nodes = [] } = await session.own('cleanup', () =>
      startKindred({
        directory: join(session.directory, 'cleanup'),
        engine: session.engine,
        buckets: otherBucketTypes,
        settings,
        proxy: (from, to, port) => wan.proxy(String(from), String(to), port),
      }),
    );
    using client = new Client([...endpoints]);
    const run = new CleanupRun(client, nodes[0] as RealNode, keys);
    const card = new Scorecard();
    notify('warming up');
    for (const bucket of bucketNames)
      await forEachConcurrently(Array(keys).keys(), callers, (key) =>
        client.put(bucket, `live/${key}`, value, patient),
      );
    for (const bucket of bucketNames) await card.measure(bucket, () => run.compareRates(card, bucket));
    await card.measure('gets and puts', () => run.compareLoad(card));
    return await card.conclude(session, 'cleanup', { keys });
  } finally {
    await wan.close();
  }
}

class CleanupRun {
  readonly #client: Client;
  readonly #node: RealNode;
  readonly #keys: number;
  #operations = 0;

  constructor(client: Client, node: RealNode, keys: number) {
    this.#client = client;
    this.#node = node;
    this.#keys = keys;
  }

  async compareRates(card: Scorecard, bucket: string): Promise<void> {
    notify(`creating and collecting tombstones in ${bucket}`);
    const { collected } = await this.#sample();
    const created = this.#keys / (await this.#create([bucket], 'gone'));
    const samples = await this.#follow(collected + this.#keys, collectMsMax);
    const last = samples.at(-1) as Sample;
    if (last.collected < collected + this.#keys)
      throw new Error(`only ${whole(last.collected - collected)} were collected`);
    const rate = (1_000 * (last.collected - (samples[0] as Sample).collected)) / collectingMs(samples);
    card.add(
      atLeast(
        `${bucket}: collected / created`,
        rate / created,
        1,
        `${whole(rate)} and ${whole(created)} per second`,
      ),
    );
  }

  /** Compares the rate of the load while a backlog of all bucket types is collected with its rate before and afterward. */
  async compareLoad(card: Scorecard): Promise<void> {
    notify('measuring gets and puts beside a backlog');
    const alone = async (): Promise<number> => {
      await using _ = this.#load();
      await sleep(windowMs / 2);
      return rateOf('operations', await this.#follow(Number.POSITIVE_INFINITY, windowMs));
    };
    const before = await alone();
    const target = (await this.#sample()).collected + bucketNames.length * this.#keys;
    await this.#create(bucketNames, 'backlog');
    let samples: readonly Sample[];
    {
      await using _ = this.#load();
      await sleep(windowMs / 2);
      await this.#follow(Math.min(target, (await this.#sample()).collected + 1), collectMsMax);
      samples = await this.#follow(target, 2 * windowMs);
    }
    await this.#follow(target, collectMsMax);
    const [beside, usual] = [rateOf('operations', samples), (before + (await alone())) / 2];
    const collected = rateOf('collected', samples);
    card.add(
      atLeast(
        'gets and puts beside a backlog / alone',
        beside / usual,
        0.9,
        `${whole(beside)} and ${whole(usual)} per second`,
      ),
      atLeast('tombstones collected per second beside that load', collected, 1),
    );
  }

  /** Puts and deletes new keys, and returns the duration in seconds. */
  async #create(buckets: readonly string[], prefix: string): Promise<number> {
    const startMs = performance.now();
    for (const bucket of buckets)
      await forEachConcurrently(Array(this.#keys).keys(), callers, async (number) => {
        await this.#client.put(bucket, `${prefix}/${number}`, value, patient);
        await this.#client.delete(bucket, `${prefix}/${number}`, patient);
      });
    return (performance.now() - startMs) / 1_000;
  }

  #load(): Loops {
    return new Loops(callers, async (caller, turn) => {
      const bucket = bucketNames[caller % bucketNames.length] as string;
      const key = `live/${(turn * callers + caller) % this.#keys}`;
      await (turn % 2 === 0
        ? this.#client.get(bucket, key, patient)
        : this.#client.put(bucket, key, value, patient));
      this.#operations++;
    });
  }

  /** Takes samples until the nodes have collected `target` tombstones, or the time is up. */
  async #follow(target: number, durationMs: number): Promise<Sample[]> {
    const samples = [await this.#sample()];
    const endMs = performance.now() + durationMs;
    do {
      await sleep(sampleMs);
      samples.push(await this.#sample());
    } while ((samples.at(-1) as Sample).collected < target && performance.now() < endMs);
    return samples;
  }

  async #sample(): Promise<Sample> {
    const collected = (await this.#node.metrics()).sum('kindred_tombstones_collected_total');
    return { atMs: performance.now(), collected, operations: this.#operations };
  }
}

function rateOf(figure: 'collected' | 'operations', samples: readonly Sample[]): number {
  const [from, to] = [samples[0], samples.at(-1)] as [Sample, Sample];
  return (1_000 * (to[figure] - from[figure])) / (to.atMs - from.atMs);
}

/** Returns the time that the samples span, without the waits for tombstones to become due. */
function collectingMs(samples: readonly Sample[]): number {
  let totalMs = 0;
  let activeAtMs = Number.NEGATIVE_INFINITY;
  for (const [index, { atMs, collected }] of samples.entries()) {
    const before = samples[index - 1];
    if (before === undefined || collected === before.collected) continue;
    totalMs += atMs - (before.atMs - activeAtMs < idleMs ? activeAtMs : before.atMs);
    activeAtMs = atMs;
  }
  return totalMs;
}

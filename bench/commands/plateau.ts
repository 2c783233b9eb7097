/** `bench plateau` checks that memory and disk usage level off on every node, under a light load that leaves no data behind. */

import { randomBytes } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'nice-grpc';
import { Client } from '../../clients/typescript/src/index.ts';
import { budgetBytesMin } from '../../src/config/memory-budget.ts';
import { BucketServiceDefinition } from '../../src/gen/kindred/v1/bucket.ts';
import { allocatorEnvironment } from '../../test/support/clusters/allocator-environment.ts';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { diskBytes } from '../../test/support/disk-bytes.ts';
import { Loops } from '../../test/support/loops.ts';
import { ignoreFailedCall } from '../../test/survival/endurance/journal.ts';
import { probeEnvironment, usageOf } from '../../test/survival/endurance/machine-usage.ts';
import { atLeast, atMost, type Result } from '../report/results.ts';
import { Scorecard } from '../report/scorecard.ts';
import { type Session, say } from '../session.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';

export interface PlateauOptions {
  readonly minutes: number;
}

const settings = [
  'tombstones.grace_ms=30000',
  'hints.age_ms_max=7500',
  'timeouts.request_ms=10000',
  'timeouts.request_ms_max=10000',
  'anti_entropy.interval_ms=5000',
  'cluster.partitions=64',
  // Small caches and write buffers fill up early in the run.
  `memory.budget_bytes=${budgetBytesMin}`,
  // The machine may be busy with other work.
  'failure_detector.acceptable_pause_ms=15000',
  'limits.queue_ms_max=10000',
];
const buckets = ['default', ...otherBucketTypes.map(({ name }) => name)];
/** Each loop starts a step at most this often. */
const stepMs = { key: 200, lock: 500, bucket: 30_000 };
/** A busy machine may manage only this share of the steps. */
const loadShareMin = 0.5;
const liveKeys = 100;
const readingsMin = 6;
const readingsMax = 60;
const restarts = 12;
const retryMsMax = 300_000;
const mib = 2 ** 20;

/** A figure has leveled off if its peak grows by at most a tenth plus its noise. */
const growthMax = 0.1;
const noise = {
  'heap MiB': 1,
  'buffers MiB': 2,
  'resident MiB': 8,
  'disk MiB': 2,
  tombstones: 2_000,
  'metric series': 0,
  'open files': 10,
} as const;
type Figure = keyof typeof noise;
export type Usage = Readonly<Record<Figure, number>>;

/** Returns exit code 1 unless every figure has leveled off on every node. */
export async function runPlateau(session: Session, { minutes }: PlateauOptions): Promise<number> {
  const probes = join(session.directory, 'probes');
  await mkdir(probes);
  const { endpoints, nodes = [] } = await session.own('plateau', () =>
    startKindred({
      directory: join(session.directory, 'plateau'),
      engine: session.engine,
      buckets: otherBucketTypes,
      settings,
      environment: { ...allocatorEnvironment, ...(probeEnvironment(probes) as Record<string, string>) },
    }),
  );
  using client = new Client([...endpoints]);
  const load = new LightLoad(client, nodes[0] as RealNode);
  const usages = new Map(nodes.map(({ id }) => [id, [] as Usage[]]));
  {
    await using running = new AsyncDisposableStack();
    const loops = load.start().map((each) => running.use(each));
    const startMs = performance.now();
    // A short run takes fewer readings, because each one forces garbage collections.
    const count = Math.min(readingsMax, Math.max(readingsMin, Math.round(minutes * 3)));
    const perRestart = Math.max(3, Math.round(count / restarts));
    for (let reading = 1; reading <= count && loops.every(({ isRunning }) => isRunning); reading++) {
      await sleep(Math.max(0, startMs + (reading / count) * minutes * 60_000 - performance.now()));
      const at = `${((performance.now() - startMs) / 60_000).toFixed(1)} min`;
      for (const node of nodes) {
        const usage = await read(node, probes);
        usages.get(node.id)?.push(usage);
        say(
          `${at} ${node.id}: ${Object.entries(usage)
            .map(([name, value]) => `${Number(value.toFixed(1))} ${name}`)
            .join(', ')}`,
        );
      }
      say(`${at} load: ${JSON.stringify(load.counts)}; last error: ${load.lastError}`);
      // On a busy machine, the readings fall behind their schedule.
      if (reading >= readingsMin && performance.now() >= startMs + minutes * 60_000) break;
      if (reading % perRestart === 0 && reading < count)
        say(`${at} ${await restart(nodes, reading / perRestart)}`);
    }
  }
  const card = new Scorecard();
  card.figures = { usages: Object.fromEntries(usages), counts: load.counts };
  for (const [id, ofNode] of usages) card.add(...plateauResults(id, ofNode));
  // A load that has stalled would level off too.
  const planned = {
    deletes: (buckets.length * minutes * 60_000) / stepMs.key,
    locks: (minutes * 60_000) / stepMs.lock,
  };
  card.add(
    atLeast('deletes / planned deletes', load.counts.deletes / planned.deletes, loadShareMin),
    atLeast('locks / planned locks', load.counts.locks / planned.locks, loadShareMin),
    atLeast('buckets that were created and deleted', load.counts.buckets, 1),
  );
  return await card.conclude(session, 'plateau', { minutes });
}

/** Compares the peaks of the last two thirds of the run. Peaks ignore the dips after a restart or a compaction. */
export function plateauResults(id: string, usages: readonly Usage[]): Result[] {
  return (Object.keys(noise) as Figure[]).map((figure) => {
    const [middle = 0, last = 0] = [1, 2].map((third) =>
      Math.max(
        ...usages
          .slice((third * usages.length) / 3, ((third + 1) * usages.length) / 3)
          .map((usage) => usage[figure]),
      ),
    );
    const limit = Number((middle * (1 + growthMax) + noise[figure]).toFixed(1));
    return atMost(
      `${id}: peak ${figure} in the last third`,
      last,
      limit,
      `${middle.toFixed(1)} in the middle third`,
    );
  });
}

async function read(node: RealNode, probes: string): Promise<Usage> {
  if (!node.isRunning)
    throw new Error(`${node.id} has exited; the end of its log:\n${node.log.slice(-2_000)}`);
  const { heapBytes, bufferBytes, residentBytes, series, descriptors } = await usageOf(node, probes, 100);
  return {
    'heap MiB': heapBytes / mib,
    'buffers MiB': bufferBytes / mib,
    'resident MiB': residentBytes / mib,
    'disk MiB': diskBytes(node.data) / mib,
    tombstones: (await node.metrics()).sum('kindred_tombstones', { state: 'indexed' }),
    'metric series': series,
    'open files': descriptors,
  };
}

/** The first node keeps running, because a restart would hide a leak of memory. Returns what it did. */
async function restart(nodes: readonly RealNode[], turn: number): Promise<string> {
  const node = nodes[1 + (turn % 2)] as RealNode;
  const signal = turn % 4 < 2 ? 'SIGKILL' : 'SIGTERM';
  await node.kill(signal);
  node.start();
  await node.ready(retryMsMax);
  return `restarted ${node.id} after ${signal}`;
}

class LightLoad {
  readonly counts = { puts: 0, deletes: 0, locks: 0, buckets: 0, retries: 0 };
  lastError = 'none';
  readonly #client: Client;
  readonly #node: RealNode;

  /** `node` is one that never restarts. */
  constructor(client: Client, node: RealNode) {
    this.#client = client;
    this.#node = node;
  }

  start(): Loops[] {
    const every = (intervalMs: number, step: (turn: number) => Promise<void>): Loops =>
      new Loops(1, async (_, turn, signal) => {
        await Promise.all([step(turn), sleep(intervalMs, undefined, { signal }).catch(() => signal.aborted)]);
      });
    return [
      ...buckets.map((bucket) => every(stepMs.key, (turn) => this.#replaceKey(bucket, turn))),
      every(stepMs.lock, (turn) => this.#useLock(turn)),
      every(stepMs.bucket, (turn) => this.#replaceBucket(turn)),
    ];
  }

  /** Writes a new key, and deletes an old one. Every tenth value is large enough for a value file. */
  async #replaceKey(bucket: string, turn: number): Promise<void> {
    const value = randomBytes(turn % 10 === 0 ? 3_000 : 200);
    await this.#retry(() => this.#client.put(bucket, `key/${turn}`, value));
    this.counts.puts++;
    if (turn < liveKeys) return;
    await this.#retry(() => this.#client.delete(bucket, `key/${turn - liveKeys}`));
    this.counts.deletes++;
  }

  /** Takes a lock with a new name. Every fourth one is left to expire. */
  async #useLock(turn: number): Promise<void> {
    const lock = await this.#retry(() =>
      this.#client.lock('linearizable', `lock/${turn}`, { ttlMs: 10_000, renew: false }),
    );
    // A lock whose release fails expires too.
    if (turn % 4 > 0) await lock.release().catch(ignoreFailedCall);
    this.counts.locks++;
  }

  /** Creates and fills a bucket, and deletes the previous one. */
  async #replaceBucket(turn: number): Promise<void> {
    const name = `tenant-${turn}`;
    const conflictPolicy = turn % 2 === 0 ? 'SIBLINGS' : 'LINEARIZABLE';
    await this.#retry(() => this.#client.ensureBucket(name, { conflictPolicy }));
    for (let key = 0; key < 10; key++) await this.#retry(() => this.#client.put(name, `key/${key}`, 'v'));
    if (turn === 0) return;
    await this.#retry(async () => {
      const old = `tenant-${turn - 1}`;
      const listed = await createClient(BucketServiceDefinition, this.#node.channel).listBuckets({});
      // An attempt that failed may still have deleted the bucket.
      if (listed.buckets.some((bucket) => bucket.name === old))
        await this.#node.admin.deleteBucket({ name: old });
    });
    this.counts.buckets++;
  }

  /** Calls fail during restarts, and a delete that was given up would leave data behind. */
  async #retry<Value>(call: () => Promise<Value>): Promise<Value> {
    for (const endMs = performance.now() + retryMsMax; ; await sleep(500)) {
      try {
        return await call();
      } catch (error) {
        if (performance.now() > endMs) throw error;
        this.counts.retries++;
        this.lastError = String(error);
      }
    }
  }
}

/** `bench transactions` measures transactions under contention and backups, and how soon watches report expired keys and leases. */

import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'nice-grpc';
import { forEachConcurrently } from '../../src/env/async.ts';
import { WatchServiceDefinition } from '../../src/gen/kindred/v1/watch.ts';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { settled } from '../../test/support/clusters/settled.ts';
import { retryingClient } from '../../test/support/grpc/retrying-client.ts';
import { Loops } from '../../test/support/loops.ts';
import { bank } from '../../test/support/transaction-parts.ts';
import { untilIdle } from '../profiling/server-usage.ts';
import { installOrThrow } from '../real-clients/install.ts';
import { LoadProgram, storedValueBytes, uniformJob } from '../real-clients/load-program.ts';
import { whole } from '../report/format.ts';
import { atLeast, atMost } from '../report/results.ts';
import { alternating, ratioOf } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import type { Session } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';
import { fill } from './load.ts';
import { backups } from './transaction-backups.ts';
import { contention, regions } from './transaction-contention.ts';

export const transactionRowNames = [
  'backups',
  'idle',
  'contention',
  'regions',
  'expiry',
  'lease',
  'replay',
  'kill',
] as const;

export interface TransactionsOptions {
  readonly rows: readonly (typeof transactionRowNames)[number][];
  readonly keys: number;
  readonly rounds: number;
  readonly seconds: number;
  readonly quick?: boolean;
}

interface Context extends TransactionsOptions {
  readonly session: Session;
  readonly card: Scorecard;
  readonly cluster: Cluster;
  readonly nodes: readonly [RealNode, RealNode, RealNode];
}

const linearizable = 'linearizable';
const value = { data: randomBytes(storedValueBytes) };
const expiringKeys = 1_000;
const ttlSeconds = 2;
const leaseSeconds = 5;
const watchMsMax = 90_000;

export async function runTransactions(session: Session, options: TransactionsOptions): Promise<number> {
  const directory = join(session.directory, 'kindred');
  const cluster = await session.own('kindred', () =>
    startKindred({ directory, engine: session.engine, buckets: [...otherBucketTypes, bank] }),
  );
  const nodes = cluster.nodes as Context['nodes'];
  const card = new Scorecard();
  const rows = { backups, idle, contention, regions, expiry, lease, replay, kill };
  await settled(nodes);
  // `backups` would save the keys of the other rows, and `kill` leaves a node down, so the order is fixed.
  for (const row of transactionRowNames.filter((name) => options.rows.includes(name)))
    await card.measure(row, () => rows[row]({ ...options, session, card, cluster, nodes }));
  return await card.conclude(session, 'transactions', options);
}

async function idle({ session, card, cluster, keys, rounds, seconds }: Context): Promise<void> {
  const data = { bucket: linearizable, keys, valueBytes: storedValueBytes };
  await fill(cluster, { ...data, target: 'kindred' });
  using kindred = new LoadProgram(await installOrThrow('go'), 'kindred', cluster);
  const job = (operation: string, callers: number, length: number) => ({
    ...uniformJob(session.directory, { ...data, seconds: length, putPercent: 0 }),
    operations: [operation],
    callers,
  });
  await kindred.run(job('check-and-put', 48, 10 * seconds));
  // The pause lets each transaction finish its background work before the next one starts.
  const runs = await alternating(['check-and-put', 'put'], rounds, (name) =>
    kindred.run({ ...job(name, 1, seconds / 2), pauseMs: 5 }, 0),
  );
  const ratio = ratioOf('p50Ms', runs[0], runs[1]);
  card.add(
    atMost('idle cluster: median of a transaction / a linearizable put', ratio.value, 3, ratio.detail),
  );
  card.expectNoErrors('idle cluster', runs.flat());
}

async function expiry({ card, nodes }: Context): Promise<void> {
  const client = retryingClient(nodes[0]);
  for (const bucket of ['default', ...otherBucketTypes.map(({ name }) => name)]) {
    const dueMs = new Map<string, number>();
    const goneMs = await watchDeletions(nodes[1], bucket, 'expiring/', () =>
      forEachConcurrently(namesOf('expiring/', expiringKeys), 8, async (name) => {
        dueMs.set(name, performance.now() + ttlSeconds * 1000);
        await client.put({ key: keyOf(name, bucket), value, expiry: ttlOf(ttlSeconds) });
      }),
    );
    const delays = [...goneMs].map(([name, ms]) => ms - (dueMs.get(name) as number)).sort((a, b) => a - b);
    const at = (share: number): number => delays[Math.floor(share * delays.length)] as number;
    card.add(
      atMost(
        `expiry events in the ${bucket} bucket: p99 ms`,
        at(0.99),
        1_000,
        `minimum ${whole(at(0))}, median ${whole(at(0.5))}`,
      ),
    );
  }
}

async function lease({ card, cluster, nodes }: Context): Promise<void> {
  const { keyValue } = nodes[0];
  const key = keyOf('lease');
  const { revision = 0 } = await retryingClient(nodes[0]).put({ key, value, expiry: ttlOf(leaseSeconds) });
  let dueMs = Number.NaN;
  const renew = (): Promise<unknown> => {
    dueMs = performance.now() + leaseSeconds * 1000;
    return keyValue.touch({ key, expiry: ttlOf(leaseSeconds) });
  };
  await using renewing = new Loops(1, () => sleep(500).then(renew));
  const bytesPerHeartbeat = async (): Promise<number> => {
    const heartbeats = 300;
    await untilIdle(cluster, 3);
    const before = writtenBytes(nodes);
    for (let count = 0; count < heartbeats; count++) await renew();
    return (writtenBytes(nodes) - before) / heartbeats;
  };
  const alone = await bytesPerHeartbeat();
  for (const names = namesOf('attached/', expiringKeys); names.length > 0; )
    await keyValue.transact({ mutations: names.splice(0, 50).map(putOf), lease: { key, revision } });
  const attached = await bytesPerHeartbeat();
  const what = `lease with ${whole(expiringKeys)} keys`;
  // A second write for each heartbeat would double the bytes.
  card.add(
    atMost(
      `${what}: bytes per heartbeat / without keys`,
      attached / alone,
      1.5,
      `${whole(attached)} vs. ${whole(alone)}`,
    ),
  );
  const goneMs = await watchDeletions(nodes[1], linearizable, 'attached/', () => renewing.stop());
  card.add(atMost(`${what}: ms from expiry to the last event`, Math.max(...goneMs.values()) - dueMs, 2_000));
}

async function replay({ card, nodes }: Context): Promise<void> {
  const request = { mutations: namesOf('hot/', 2).map(putOf), options: { requestId: randomBytes(16) } };
  const client = retryingClient(nodes[0]);
  await nodes[0].keyValue.transact(request);
  await forEachConcurrently(Array(10_000).keys(), 64, async (count) => {
    await client.put({ key: keyOf(`hot/${count % 2}`), value });
  });
  const { applied, replayed } = await nodes[1].keyValue.transact(request);
  card.add(atLeast('retry after 10,000 writes to the same keys: replayed', Number(applied && replayed), 1));
}

async function kill({ card, nodes: [survivor, , coordinator] }: Context): Promise<void> {
  const pairs = Array.from({ length: 32 }, (_, pair) => namesOf(`locked/${pair}/`, 2));
  const transact = (pair: number) =>
    coordinator.keyValue.transact({ mutations: pairs[pair]?.map(putOf) ?? [] });
  await transact(0);
  let killedMs: number | undefined;
  const loops = new Loops(pairs.length, (pair) =>
    transact(pair).catch((error: unknown) => {
      if (killedMs === undefined) throw error;
    }),
  );
  await sleep(1_000);
  killedMs = performance.now();
  await Promise.all([coordinator.kill('SIGKILL'), loops.stop()]);
  const client = retryingClient(survivor);
  await Promise.all(pairs.flat().map((name) => client.put({ key: keyOf(name), value })));
  card.add(
    atMost('killed coordinator: ms until all its keys are writable', performance.now() - killedMs, 3_000),
  );
}

/** Calls `onSynced` once the watch is current. Returns when each key vanished, and throws unless `expiringKeys` keys do so in time. */
async function watchDeletions(
  node: RealNode,
  bucket: string,
  prefix: string,
  onSynced: () => Promise<void>,
): Promise<ReadonlyMap<string, number>> {
  const goneMs = new Map<string, number>();
  const synced = Promise.withResolvers<void>();
  const target = { $case: 'range', value: { bucket, prefix: Buffer.from(prefix) } } as const;
  const watch = async (): Promise<void> => {
    const signal = AbortSignal.timeout(watchMsMax);
    const client = createClient(WatchServiceDefinition, node.channel);
    try {
      for await (const response of client.watch(
        { target, includeCurrent: true, reportExpiry: true },
        { signal },
      )) {
        if (response.synced) synced.resolve();
        for (const { key, state } of response.changes) {
          const name = Buffer.from(key?.key ?? []).toString();
          if (state?.versions.length === 0 && !goneMs.has(name)) goneMs.set(name, performance.now());
        }
        if (goneMs.size === expiringKeys) return;
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    throw new Error(`the watch of ${bucket} reported only ${goneMs.size} of ${expiringKeys} deletions`);
  };
  await Promise.all([watch(), synced.promise.then(onSynced)]);
  return goneMs;
}

/** Returns the bytes that the nodes have written to files and sockets. */
function writtenBytes(nodes: readonly RealNode[]): number {
  return nodes.reduce(
    (sum, { pid }) => sum + Number(/wchar: (\d+)/.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]),
    0,
  );
}

function namesOf(prefix: string, length: number): string[] {
  return Array.from({ length }, (_, number) => `${prefix}${number}`);
}

function keyOf(name: string, bucket = linearizable) {
  return { bucket, key: Buffer.from(name) };
}

function putOf(name: string) {
  return { op: { $case: 'put', value: { key: keyOf(name), value } } } as const;
}

function ttlOf(seconds: number) {
  return { $case: 'ttl', value: { seconds } } as const;
}

/**
 * `bench watch` measures the cost of a put with active watches, the notification delay, and the memory used by clients that stop
 * reading. The unwatched case uses a separate cluster, because a watched node keeps its change log for a while.
 */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, type ClientReadableStream, credentials } from '@grpc/grpc-js';
import { WatchRequest, WatchResponse } from '../../src/gen/kindred/v1/watch.ts';
import type { InterleavedOptions } from '../interleaved.ts';
import { fillOnce } from '../interleaved.ts';
import { kindredPut } from '../load/requests.ts';
import { median } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { type LoadSpec, load, plainLoad, residentBytes } from './load.ts';

interface WatchResults {
  readonly options: InterleavedOptions;
  /** The CPU time of all nodes per put, in microseconds, for each watch scenario. */
  readonly cpuMicros: Readonly<Record<string, number>>;
  /** The sorted delays from a put's acknowledgment to its watch event, in milliseconds. */
  readonly toldAfterMs: readonly number[];
  /** The node memory used by each client that stops reading. */
  readonly stoppedBytes: number;
}

const bucket = 'default';
const noBytes = new Uint8Array(0);
const probeKey = 'probe';
const probes = 500;
const probePauseMs = 10;
const stoppedReaders = 50;
const stoppedRounds = 3;
const backgroundPerSecond = 1_000;
const puts: LoadSpec = {
  ...plainLoad,
  target: 'kindred',
  connections: 12,
  arrivals: { kind: 'closed', inFlight: 4 },
  mix: { shares: { update: 1 }, distribution: 'uniform' },
};

/** Always returns exit code 0. The table shows the outcome. */
export async function runWatch(session: Session, options: InterleavedOptions): Promise<number> {
  const start = (name: string): Promise<Cluster> =>
    session.own(name, async () =>
      session.warm(await startKindred({ directory: join(session.directory, name), engine: session.engine })),
    );
  const unwatched = await start('unwatched');
  const watched = await start('watched');
  for (const cluster of [unwatched, watched]) await fillOnce(cluster, puts);
  const cpuMicros = await costs(unwatched, watched, options);
  const toldAfterMs = await delays(watched, options);
  const stoppedBytes = await stopped(watched, options);
  const results: WatchResults = { options, cpuMicros, toldAfterMs, stoppedBytes };
  say(`\nputs at QUORUM of 100 bytes, all nodes together; medians of ${options.rounds} rounds\n`);
  say(
    columnTable(
      ['', 'CPU us/op'],
      Object.entries(cpuMicros).map(([who, micros]) => [who, micros.toFixed(0)]),
    ),
  );
  const [half, most] = [0.5, 0.99].map(
    (share) => toldAfterMs[Math.floor(share * toldAfterMs.length)] ?? Number.NaN,
  );
  say(
    `\ndelay from acknowledgment to watch event: p50 ${half?.toFixed(1)} ms, p99 ${most?.toFixed(1)} ms (goal: 50 ms)`,
  );
  say(
    `a client that stops reading: ${(stoppedBytes / 2 ** 20).toFixed(2)} MiB of resident memory, garbage included`,
  );
  await session.keepResults('watch', results);
  return 0;
}

/** Interleaves the scenarios, so that other load on the machine affects them equally. */
async function costs(
  unwatched: Cluster,
  watched: Cluster,
  { rounds, ...times }: InterleavedOptions,
): Promise<Readonly<Record<string, number>>> {
  const kinds = [
    // Run twice, so that both clusters do the same amount of work. The difference between the two runs shows the noise.
    { name: 'nobody watches', cluster: unwatched, target: undefined },
    { name: 'nobody watches, again', cluster: unwatched, target: undefined },
    { name: 'one other key is watched', cluster: watched, target: oneKey },
    { name: 'all keys are watched', cluster: watched, target: allKeys },
  ];
  const seen = new Map<string, number[]>(kinds.map(({ name }) => [name, []]));
  for (let round = 0; round < rounds; round++)
    for (const { name, cluster, target } of kinds) {
      const watch = target && (await openWatch(cluster, target));
      const { cpuMicros = Number.NaN } = await load(cluster, puts, times);
      watch?.end();
      seen.get(name)?.push(cpuMicros);
      notify(`${name}: ${cpuMicros.toFixed(0)} us`);
    }
  return Object.fromEntries([...seen].map(([name, all]) => [name, median(all)]));
}

/** Measures the delay between puts on one node and a watch on another, under background write load. */
async function delays(cluster: Cluster, times: InterleavedOptions): Promise<readonly number[]> {
  const heard = new Map<string, (atMs: number) => void>();
  const watch = await openWatch(cluster, allKeys, ({ changes }) => {
    for (const { key, state } of changes) {
      const body = state?.versions[0]?.body;
      if (body?.$case !== 'value' || Buffer.from(key?.key ?? noBytes).toString() !== probeKey) continue;
      heard.get(Buffer.from(body.value.data).toString())?.(performance.now());
    }
  });
  const arrivals = { kind: 'open', perSecond: backgroundPerSecond, whenFull: 'wait' } as const;
  const windowMs = Math.max(times.windowMs, probes * probePauseMs * 1.5);
  const background = load(cluster, { ...puts, arrivals }, { ...times, windowMs });
  await sleep(times.warmUpMs);
  const client = clientOf(cluster, 1);
  const delaysMs: number[] = [];
  for (let probe = 0; probe < probes; probe++) {
    const reported = new Promise<number>((resolve) => heard.set(String(probe), resolve));
    await putProbe(client, Buffer.from(String(probe)));
    const acknowledgedMs = performance.now();
    delaysMs.push(Math.max(0, (await reported) - acknowledgedMs));
    await sleep(probePauseMs);
  }
  await background;
  client.close();
  watch.end();
  return delaysMs.sort((a, b) => a - b);
}

/** Connects all stalled readers to one node, and compares its memory growth with the other nodes, which do the same work. */
async function stopped(cluster: Cluster, times: InterleavedOptions): Promise<number> {
  for (let round = 0; round < stoppedRounds; round++) await load(cluster, puts, times);
  const before = residentBytes(cluster);
  const client = clientOf(cluster, 0);
  // Nothing consumes these streams, so they stop reading from the connection once their windows are full.
  const readers = Array.from({ length: stoppedReaders }, () => watchStream(client, allKeys));
  for (const reader of readers) reader.on('error', () => undefined);
  for (let round = 0; round < stoppedRounds; round++) await load(cluster, puts, times);
  const [own = 0, ...others] = residentBytes(cluster).map((bytes, node) => bytes - (before[node] ?? 0));
  for (const reader of readers) reader.cancel();
  client.close();
  return Math.max(0, own - median(others)) / stoppedReaders;
}

const allKeys: WatchRequest['target'] = {
  $case: 'range',
  value: { bucket, prefix: noBytes, start: noBytes, end: noBytes },
};
const oneKey: WatchRequest['target'] = {
  $case: 'key',
  value: { bucket, key: Buffer.from('never written') },
};

function clientOf({ endpoints }: Cluster, node: number): Client {
  return new Client(endpoints[node] as string, credentials.createInsecure());
}

function watchStream(client: Client, target: WatchRequest['target']): ClientReadableStream<WatchResponse> {
  return client.makeServerStreamRequest(
    '/kindred.v1.WatchService/Watch',
    (request: WatchRequest) => Buffer.from(WatchRequest.encode(request).finish()),
    (bytes: Buffer) => WatchResponse.decode(bytes),
    WatchRequest.create({ target }),
  );
}

/** Resolves when the watch is established on all replicas. */
async function openWatch(
  cluster: Cluster,
  target: WatchRequest['target'],
  onMessage?: (message: WatchResponse) => void,
): Promise<{ end(): void }> {
  const client = clientOf(cluster, 0);
  const stream = watchStream(client, target);
  await new Promise<void>((resolve, reject) => {
    stream.on('error', reject);
    stream.on('data', (message: WatchResponse) => {
      if (message.synced) resolve();
      onMessage?.(message);
    });
  });
  return {
    end: () => {
      stream.cancel();
      client.close();
    },
  };
}

function putProbe(client: Client, value: Uint8Array): Promise<void> {
  const { writeLevel, durability } = plainLoad;
  const { path, message } = kindredPut(probeKey, value, writeLevel, durability);
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(
      path,
      (bytes: Uint8Array) => Buffer.from(bytes),
      () => undefined,
      message,
      (error) => (error ? reject(error) : resolve()),
    );
  });
}

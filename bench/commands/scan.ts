/**
 * `bench scan` compares scan throughput with direct iteration over a node's storage engine. It also measures pages of a key group,
 * and the effect of a scan on gets.
 */

import { join } from 'node:path';
import { createChannel, createClient } from 'nice-grpc';
import {
  ScanRequest_Content as Content,
  type KeyValueServiceClient,
  KeyValueServiceDefinition,
  ScanRequest,
} from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel as Level } from '../../src/gen/kindred/v1/types.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { fillOnce } from '../interleaved.ts';
import { whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { type LoadSpec, type LoadTimes, load, plainLoad } from './load.ts';

export interface ScanOptions extends LoadTimes {
  readonly rounds: number;
  readonly keys: number;
}

/** The median results for one kind of scan. */
interface ScanFigures {
  readonly name: string;
  readonly keysPerSecond: number;
  /** Summed over all servers. */
  readonly cpuMicrosPerKey: number | undefined;
}

const { CONSISTENCY_LEVEL_ONE: one, CONSISTENCY_LEVEL_QUORUM: quorum } = Level;
const group = new TextEncoder().encode('group');
const groupKeys = 1_000;
const pageKeys = 100;
const pages = 200;
const emptyScans = 10;
/** The fraction of peak get throughput. */
const busyShare = 0.5;

const scans = [
  { name: 'count ONE', content: Content.CONTENT_COUNT, level: one },
  { name: 'keys ONE', content: Content.CONTENT_KEYS, level: one },
  { name: 'keys QUORUM', content: Content.CONTENT_KEYS, level: quorum },
  { name: 'values ONE', content: Content.CONTENT_VERSIONS, level: one },
  { name: 'values QUORUM', content: Content.CONTENT_VERSIONS, level: quorum },
] as const;

const gets: LoadSpec = {
  ...plainLoad,
  target: 'kindred',
  connections: 12,
  arrivals: { kind: 'closed', inFlight: 16 },
};

/** Returns the exit code. Throws if an operation fails. */
export async function runScan(session: Session, options: ScanOptions): Promise<number> {
  const { rounds, keys } = options;
  const cluster = await session.kindred();
  await fillOnce(cluster, { ...gets, keys });
  const channel = createChannel(cluster.endpoints[0] as string);
  const client = createClient(KeyValueServiceDefinition, channel);
  const found = await measureScans(cluster, client, rounds);
  const page = await measurePages(client);
  const emptyMs = await measureEmpty(client);
  const beside = await measureGets(cluster, client, options);
  channel.close();
  await session.stop('kindred');
  const walked = await walk(session, rounds);
  const rows = [...found, ...(walked === undefined ? [] : [walked])];
  say(
    `\n${keys.toLocaleString('en')} keys with values of ${plainLoad.valueBytes} bytes, through one node of three\n`,
  );
  say(
    columnTable(
      ['', 'keys/s', 'CPU us/key'],
      rows.map((row) => [row.name, whole(row.keysPerSecond), row.cpuMicrosPerKey?.toFixed(1) ?? '-']),
    ),
  );
  const { p50Ms, p99Ms } = page;
  say(
    `\n${pageKeys} keys of a group at QUORUM: p50 ${p50Ms.toFixed(2)} ms, p99 ${p99Ms.toFixed(2)} ms (goal: p50 below 2 ms)`,
  );
  say(`a prefix with no matches: ${emptyMs.toFixed(0)} ms (goal: below 150 ms)`);
  const { aloneP99Ms, besideP99Ms } = beside;
  say(
    `gets at half of their peak: p99 ${aloneP99Ms.toFixed(2)} ms, during a scan ${besideP99Ms.toFixed(2)} ms: ` +
      `${(besideP99Ms / aloneP99Ms).toFixed(2)} x (goal: at most 1.2 x)`,
  );
  await session.keepResults('scan', { options, scans: rows, page, emptyMs, beside });
  return 0;
}

async function measureScans(
  cluster: Cluster,
  client: KeyValueServiceClient,
  rounds: number,
): Promise<ScanFigures[]> {
  const measured = scans.map(({ name }) => ({ name, perSecond: [] as number[], cpu: [] as number[] }));
  // The first round is a JIT warm-up.
  for (let round = 0; round <= rounds; round++) {
    for (const [index, { name, content, level }] of scans.entries()) {
      const cpu = cpuMicros(cluster);
      const started = performance.now();
      const keys = await scanAll(client, request(content, level));
      const seconds = (performance.now() - started) / 1000;
      notify(`${name}: ${whole(keys / seconds)} keys/s`);
      if (round === 0) continue;
      measured[index]?.perSecond.push(keys / seconds);
      measured[index]?.cpu.push((cpuMicros(cluster) - cpu) / keys);
    }
  }
  return measured.map(({ name, perSecond, cpu }) => ({
    name,
    keysPerSecond: median(perSecond),
    cpuMicrosPerKey: Number.isNaN(median(cpu)) ? undefined : median(cpu),
  }));
}

function request(content: Content, level: Level): ScanRequest {
  return ScanRequest.fromPartial({
    range: {},
    content,
    options: { strength: { $case: 'consistency', value: level } },
  });
}

/** Returns the number of keys found. */
async function scanAll(
  client: KeyValueServiceClient,
  wanted: ScanRequest,
  signal?: AbortSignal,
): Promise<number> {
  for await (const message of client.scan(wanted, signal === undefined ? {} : { signal })) {
    if (message.done) return message.progress?.rows ?? 0;
  }
  throw new Error('a scan ended prematurely');
}

/** Returns NaN if /proc is unavailable. */
function cpuMicros(cluster: Cluster): number {
  return cluster.processes.reduce((sum, server) => sum + (server.cpuMicros() ?? Number.NaN), 0);
}

/** Repeatedly reads the first page of a key group, one request at a time. */
async function measurePages(client: KeyValueServiceClient): Promise<{ p50Ms: number; p99Ms: number }> {
  const value = { data: new Uint8Array(plainLoad.valueBytes) };
  for (let index = 0; index < groupKeys; index++) {
    const groupKey = new TextEncoder().encode(`key-${String(index).padStart(6, '0')}`);
    await client.put({ key: { group, groupKey }, value });
  }
  const page = { ...request(Content.CONTENT_VERSIONS, quorum), range: { group }, limit: pageKeys };
  const times: number[] = [];
  for (let index = 0; index < 2 * pages; index++) {
    const started = performance.now();
    let rows = 0;
    for await (const message of client.scan(page)) rows += message.rows.length;
    if (rows !== pageKeys) throw new Error(`a page had ${rows} keys`);
    // The first half is a JIT warm-up.
    if (index >= pages) times.push(performance.now() - started);
  }
  times.sort((a, b) => a - b);
  return { p50Ms: median(times), p99Ms: times[Math.floor(times.length * 0.99)] as number };
}

async function measureEmpty(client: KeyValueServiceClient): Promise<number> {
  const nothing = {
    ...request(Content.CONTENT_KEYS, quorum),
    range: { prefix: new TextEncoder().encode('none') },
  };
  const times: number[] = [];
  for (let index = 0; index < emptyScans; index++) {
    const started = performance.now();
    await scanAll(client, ScanRequest.fromPartial(nothing));
    times.push(performance.now() - started);
  }
  return median(times);
}

/** Measures the p99 of gets at half of their peak, with and without a concurrent scan. */
async function measureGets(
  cluster: Cluster,
  client: KeyValueServiceClient,
  options: ScanOptions,
): Promise<{ readonly perSecond: number; readonly aloneP99Ms: number; readonly besideP99Ms: number }> {
  const { perSecond: peak } = await load(cluster, gets, options);
  const perSecond = peak * busyShare;
  const spec: LoadSpec = { ...gets, arrivals: { kind: 'open', perSecond, whenFull: 'wait' } };
  const alone: number[] = [];
  const beside: number[] = [];
  for (let round = 0; round < options.rounds; round++) {
    alone.push((await load(cluster, spec, options)).p99Ms);
    const stop = new AbortController();
    const scanning = scanUntil(client, stop.signal);
    beside.push((await load(cluster, spec, options)).p99Ms);
    stop.abort();
    await scanning;
  }
  return { perSecond, aloneP99Ms: median(alone), besideP99Ms: median(beside) };
}

async function scanUntil(client: KeyValueServiceClient, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await scanAll(client, request(Content.CONTENT_KEYS, quorum), signal).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });
  }
}

/** Reads all of the first node's records directly from the engine. Returns `undefined` for the in-memory engine. */
async function walk(session: Session, rounds: number): Promise<ScanFigures | undefined> {
  const { engine: kind, directory } = session;
  if (kind === 'memory') return undefined;
  const engine = await openEngine({ kind, path: join(directory, 'kindred', 'n1'), integrityCheck: 'quick' });
  const perSecond: number[] = [];
  const cpu: number[] = [];
  for (let round = 0; round <= rounds; round++) {
    const before = process.cpuUsage();
    const started = performance.now();
    let keys = 0;
    // Engine keys of records begin with 1.
    for await (const _ of engine.entries({ from: Uint8Array.of(1), to: Uint8Array.of(2) })) keys++;
    const { user, system } = process.cpuUsage(before);
    if (round === 0) continue;
    perSecond.push(keys / ((performance.now() - started) / 1000));
    cpu.push((user + system) / keys);
  }
  await engine.close();
  return { name: 'a walk over the engine', keysPerSecond: median(perSecond), cpuMicrosPerKey: median(cpu) };
}

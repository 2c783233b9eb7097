/** `bench http` compares the CPU time of a get over HTTP/1.1 with that of a unary gRPC get, on the same nodes and keys. */

import { execFile } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import type { InterleavedOptions } from '../interleaved.ts';
import { keyName } from '../load/request-template.ts';
import { median } from '../report/median.ts';
import { type Session, say } from '../session.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { fill, type LoadSpec, load, plainLoad } from './load.ts';

const timesMax = 3;
/** HTTP/1.1 carries one request at a time, so both protocols get this many connections with one request in flight on each. */
const connectionsPerNode = 16;
const { keys, valueBytes } = plainLoad;
const run = promisify(execFile);

/** Returns exit code 1 if a get failed or the goal was missed. */
export async function runHttp(session: Session, options: InterleavedOptions): Promise<number> {
  if (session.versions.h2load === undefined) throw new Error('this benchmark needs h2load on the PATH');
  // A single node is the harder case, because no traffic between replicas adds to the cost of both protocols.
  const times = [await compare(session, 3, options), await compare(session, 1, options)];
  return times.every((each) => each <= timesMax) ? 0 : 1;
}

/** Returns the median ratio of the CPU times. */
async function compare(session: Session, nodes: number, options: InterleavedOptions): Promise<number> {
  const clusterName = `http-${nodes}`;
  const directory = join(session.directory, clusterName);
  const cluster = await session.own(clusterName, () =>
    startKindred({ directory, nodes, engine: session.engine, settings: ['http.api=true'] }),
  );
  await fill(cluster, { target: 'kindred', keys, valueBytes });
  const urlFiles = await writeUrlFiles(directory);
  const grpcLoad: LoadSpec = {
    ...plainLoad,
    target: 'kindred',
    readLevel: ConsistencyLevel.CONSISTENCY_LEVEL_UNSPECIFIED,
    connections: connectionsPerNode * urlFiles.length,
    arrivals: { kind: 'closed', inFlight: 1 },
  };
  const ratios: number[] = [];
  say(`\nCPU time per get with default options, on ${nodes === 1 ? 'one node' : `${nodes} nodes together`}`);
  // Round 0 lets V8 compile the hot code of both protocols, and isn't counted.
  for (let round = 0; round <= options.rounds; round++) {
    const { cpuMicros: grpcMicros = Number.NaN, failuresByCode } = await load(cluster, grpcLoad, options);
    if (Object.keys(failuresByCode).length > 0)
      throw new Error(`gRPC gets failed: ${JSON.stringify(failuresByCode)}`);
    const httpMicros = await httpGetMicros(cluster, urlFiles, options.windowMs);
    const name = round === 0 ? 'warm-up' : `round ${round}`;
    say(`  ${name}: gRPC ${grpcMicros.toFixed(0)} us, HTTP ${httpMicros.toFixed(0)} us`);
    if (round > 0) ratios.push(httpMicros / grpcMicros);
  }
  const times = median(ratios);
  say(`an HTTP get costs ${times.toFixed(2)} x a gRPC get (goal: at most ${timesMax} x)`);
  await session.stop(clusterName);
  return times;
}

/**
 * Writes one list of URLs for each connection, grouped by node. Every h2load client reads its list from the top, so a shared list would
 * make the connections read the same key at the same time, and the nodes would combine those reads.
 */
async function writeUrlFiles(directory: string): Promise<string[][]> {
  const { members }: { members: { host: string; http_port: number }[] } = parse(
    await readFile(join(directory, 'kindred.yaml'), 'utf8'),
  );
  const connections = members.length * connectionsPerNode;
  const write = async (origin: string, connection: number): Promise<string> => {
    const path = join(directory, `urls-${connection}`);
    const urls: string[] = [];
    for (let key = connection; key < keys; key += connections)
      urls.push(`${origin}/v1/buckets/default/keys/${keyName(valueBytes, key)}\n`);
    await writeFile(path, urls.join(''));
    return path;
  };
  return Promise.all(
    members.map(({ host, http_port }, node) =>
      Promise.all(
        Array.from({ length: connectionsPerNode }, (_, index) =>
          write(`http://${host}:${http_port}`, node * connectionsPerNode + index),
        ),
      ),
    ),
  );
}

async function httpGetMicros(
  cluster: Cluster,
  urlFiles: readonly string[][],
  windowMs: number,
): Promise<number> {
  const usedMicros = (): number =>
    cluster.processes.reduce((sum, node) => sum + (node.cpuMicros() ?? Number.NaN), 0);
  const before = usedMicros();
  const counts = await Promise.all(urlFiles.flat().map((urlFile) => countGets(urlFile, windowMs)));
  return (usedMicros() - before) / counts.reduce((sum, gets) => sum + gets, 0);
}

async function countGets(urlFile: string, windowMs: number): Promise<number> {
  const h2load = run('h2load', [
    '--h1',
    '--clients=1',
    `--duration=${windowMs}ms`,
    `--input-file=${urlFile}`,
  ]);
  endWithThisProcess(h2load.child);
  const { stdout } = await h2load;
  const gets = /status codes: (\d+) 2xx, 0 3xx, 0 4xx, 0 5xx/.exec(stdout)?.[1];
  if (gets === undefined) throw new Error(`HTTP gets failed:\n${stdout}`);
  return Number(gets);
}

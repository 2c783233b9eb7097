/** Kindred machines on loopback in three zones, each with one or more shards. */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { EngineKind } from '../../src/storage/engine.ts';
import { root } from '../../tools/command.ts';
import { freePortBase } from '../../tools/free-ports.ts';
import type { WorkProbes } from '../profiling/work-counts.ts';
import { type Cluster, startAll } from './cluster.ts';
import { responds, ServerProcess } from './server-process.ts';

export interface MachinesOptions {
  readonly directory: string;
  readonly engine: EngineKind;
  readonly machines: number;
  readonly shards: number;
  readonly probes?: WorkProbes;
  /** The buckets next to `default`. Without this option, the cluster has only `machinesBucket`. */
  readonly buckets?: readonly { readonly name: string }[];
  /** A checkout of an earlier commit to run instead. */
  readonly checkout?: string;
}

export const machinesBucket = 'lww';
const host = '127.0.0.1';
const zones = 3;
const memberBudgetBytes = 512 * 1024 * 1024;

/** Starts the machines, and waits until each can serve all keys. */
export async function startMachines({
  directory,
  engine,
  machines,
  shards,
  probes,
  buckets,
  checkout = root,
}: MachinesOptions): Promise<Cluster> {
  const base = await freePortBase(machines * (shards + 1));
  const members = Array.from({ length: machines }, (_, at) => {
    const port = base + at * (shards + 1);
    const ports = { client_port: port, peer_port: port + 100, http_port: port + 200 };
    return { id: `m${at + 1}`, host, zone: `z${at % zones}`, ...ports, ...(shards > 1 && { shards }) };
  });
  const configPath = join(directory, 'kindred.yaml');
  const config = {
    cluster: { replication: Math.min(zones, machines) },
    members,
    initial_cluster_state: 'new',
    buckets: buckets
      ? [{ name: 'default' }, ...buckets]
      : [{ name: machinesBucket, conflict_policy: 'last-write-wins' }],
    memory: { budget_bytes: shards * memberBudgetBytes },
    http: { api: true },
    log: { level: 'warn' },
  };
  // JSON is valid YAML.
  await writeFile(configPath, JSON.stringify(config));
  const processes = members.map(
    ({ id }) =>
      new ServerProcess({
        name: `kindred ${id}`,
        program: process.execPath,
        args: [
          // bin/kindred.js sets this flag too late, because the probe is loaded first.
          '--gc-memory-reducer-start-delay-ms=2147483647',
          join(checkout, 'bin', 'kindred.js'),
          ...['server', '--exit-with-parent', '--config', configPath, '--node', id],
          ...['--data', join(directory, id), '--engine', engine],
        ],
        // Shards inherit the environment of their supervisor.
        environment: probes && { NODE_OPTIONS: probes.nodeFlag },
        logPath: join(directory, `${id}.log`),
        ipc: true,
      }),
  );
  const httpEndpoints = members.map((member) => `${host}:${member.http_port}`);
  const cluster = await startAll(
    members.map((member) => `${host}:${member.client_port}`),
    processes,
    (at) => responds(`http://${httpEndpoints[at]}/readyz?strict`),
  );
  return { ...cluster, httpEndpoints };
}

/** Kindred nodes on loopback, each in its own zone. They use the default configuration, which fsyncs before acknowledging. */

import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import type { EngineKind } from '../../src/storage/engine.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { type Cluster, startAll } from './cluster.ts';
import { responds, ServerProcess } from './server-process.ts';

export interface KindredOptions {
  /** The directory for configuration, data and logs. */
  readonly directory: string;
  readonly engine: EngineKind;
  /** Writes a CPU profile of the first node into this directory when it stops. */
  readonly profileDirectory?: string;
  /** Makes each node write a trace (`node-probe.ts`) to `<node>.json` in this directory when it stops. */
  readonly recordDirectory?: string;
  /** Defaults to 3. A smaller cluster also has fewer replicas. */
  readonly nodes?: number;
  /** Additional buckets, in the configuration file's format. */
  readonly buckets?: readonly object[];
  /** Additional settings, as `name=value`. */
  readonly settings?: readonly string[];
  /** Additional environment variables. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Restarts the nodes in `directory` on their previous ports, where their peers expect them. */
  readonly keepsPorts?: boolean;
  /** The startup timeout. */
  readonly readyMsMax?: number;
  /** A checkout of an earlier commit to run instead. See `checkoutOfRelease`. */
  readonly checkout?: string;
}

const copies = 3;
const host = '127.0.0.1';
const mainPath = join(import.meta.dirname, '../..', 'bin', 'kindred.js');

function probeUrl(into: string): string {
  const url = new URL('../profiling/node-probe.ts', import.meta.url);
  url.searchParams.set('into', into);
  return url.href;
}

/** Starts the nodes, and waits until each sees a quorum. */
export async function startKindred(options: KindredOptions): Promise<Cluster> {
  const { directory, engine, profileDirectory, recordDirectory, readyMsMax, checkout } = options;
  const nodes = Array.from({ length: options.nodes ?? copies }, (_, index) => `n${index + 1}`);
  await mkdir(directory, { recursive: true });
  const ports = await freePorts(nodes.length * 3);
  const newMembers = nodes.map((id, index) => ({
    id,
    host,
    client_port: ports[index * 3] as number,
    peer_port: ports[index * 3 + 1] as number,
    http_port: ports[index * 3 + 2] as number,
  }));
  const configPath = join(directory, 'kindred.yaml');
  const members: typeof newMembers =
    options.keepsPorts === true && existsSync(configPath)
      ? parse(await readFile(configPath, 'utf8')).members
      : newMembers;
  await writeFile(
    configPath,
    stringify({
      cluster: { id: 'bench', replication: Math.min(copies, nodes.length) },
      members,
      ...(options.buckets !== undefined && { buckets: [{ name: 'default' }, ...options.buckets] }),
      storage: { engine },
      log: { level: 'warn', format: 'json' },
    }),
  );
  const processes = members.map(
    ({ id }) =>
      new ServerProcess({
        name: `kindred ${id}`,
        program: process.execPath,
        args: [
          ...(profileDirectory !== undefined && id === nodes[0]
            ? ['--cpu-prof', `--cpu-prof-dir=${profileDirectory}`]
            : []),
          ...(recordDirectory === undefined
            ? []
            : [`--import=${probeUrl(join(recordDirectory, `${id}.json`))}`]),
          checkout === undefined ? mainPath : join(checkout, 'src', 'main.ts'),
          'server',
          '--exit-with-parent',
          `--config=${configPath}`,
          `--node=${id}`,
          `--data=${join(directory, id)}`,
          ...(options.settings ?? []).map((setting) => `--set=${setting}`),
        ],
        logPath: join(directory, `${id}.log`),
        ipc: true,
        environment: options.environment,
        ...(readyMsMax === undefined ? {} : { readyMsMax }),
      }),
  );
  return startAll(
    members.map((member) => `${host}:${member.client_port}`),
    processes,
    (index) => responds(`http://${host}:${members[index]?.http_port}/readyz`),
  );
}

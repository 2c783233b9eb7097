/** A Valkey primary with two replicas on loopback. Each server syncs its append-only file after every write. */

import { execFile } from 'node:child_process';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freePorts } from '../../tools/free-ports.ts';
import { type Cluster, startAll } from './cluster.ts';
import { accepts, ServerProcess } from './server-process.ts';

const program = 'valkey-server';
const host = '127.0.0.1';

export function hasValkey(): Promise<boolean> {
  return promisify(execFile)(program, ['--version']).then(
    () => true,
    () => false,
  );
}

/** The first endpoint is the primary. Its first write waits until a replica has connected. */
export async function startValkey(directory: string): Promise<Cluster> {
  const ports = await freePorts(3);
  const folders = ports.map((_, index) => join(directory, `v${index + 1}`));
  for (const folder of folders) await mkdir(folder, { recursive: true });
  const processes = folders.map((folder, index) => {
    const args = [
      ...['--bind', host, '--port', String(ports[index]), '--dir', folder, '--save', ''],
      ...['--appendonly', 'yes', '--appendfsync', 'always', '--repl-diskless-sync-delay', '0'],
      ...(index === 0 ? [] : ['--replicaof', host, String(ports[0])]),
    ];
    return new ServerProcess({
      name: `valkey v${index + 1}`,
      program,
      args,
      logPath: `${folder}.log`,
      ipc: false,
    });
  });
  return startAll(
    ports.map((port) => `${host}:${port}`),
    processes,
    (index) => accepts(host, ports[index] as number),
  );
}

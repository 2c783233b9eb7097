/**
 * One Redis server on loopback that fsyncs its log before responding (appendfsync always). It shows what a single unreplicated C
 * process can do. It is only a reference point, because it can't survive the loss of a machine.
 */

import { execFile } from 'node:child_process';
import { mkdir } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freePorts } from '../../tools/free-ports.ts';
import { type Cluster, startAll } from './cluster.ts';
import { ServerProcess } from './server-process.ts';

const host = '127.0.0.1';

/** Returns the version of redis-server on the PATH, or `undefined` if it is not installed. */
export async function redisVersion(): Promise<string | undefined> {
  try {
    const { stdout } = await promisify(execFile)('redis-server', ['--version']);
    return /v=(\S+)/.exec(stdout)?.[1] ?? 'of an unknown version';
  } catch {
    return undefined;
  }
}

/** Starts the server and waits until it responds. Data and logs go to `directory`. */
export async function startRedis(options: { readonly directory: string }): Promise<Cluster> {
  const { directory } = options;
  await mkdir(directory, { recursive: true });
  const [port = 0] = await freePorts(1);
  const server = new ServerProcess({
    name: 'redis',
    program: 'redis-server',
    args: [
      ...['--port', String(port), '--bind', host, '--dir', directory],
      ...['--appendonly', 'yes', '--appendfsync', 'always'],
      // Disable snapshots and log rewriting.
      ...['--save', '', '--auto-aof-rewrite-percentage', '0'],
    ],
    logPath: join(directory, 'redis.log'),
    ipc: false,
  });
  return startAll([`${host}:${port}`], [server], () => respondsToPing(port));
}

function respondsToPing(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, host, () => socket.write('PING\r\n'));
    const end = (responded: boolean): void => {
      socket.destroy();
      resolve(responded);
    };
    socket.once('data', (bytes) => end(bytes.toString('latin1').startsWith('+PONG')));
    socket.once('error', () => end(false));
  });
}

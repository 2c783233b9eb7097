/**
 * The baseline: a grpc-js server whose only method returns an empty response. Any extra cost of a no-op call to Kindred comes from
 * deadlines, limits and admission control.
 *
 *   node bench/targets/no-op.ts PORT
 */

import { join } from 'node:path';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import { freePorts } from '../../tools/free-ports.ts';
import { type Cluster, startAll } from './cluster.ts';
import { accepts, ServerProcess } from './server-process.ts';

export const noOpPath = '/bench.NoOp/Call';

const host = '127.0.0.1';
const empty = Buffer.alloc(0);

export async function startNoOp(options: { readonly directory: string }): Promise<Cluster> {
  const [port = 0] = await freePorts(1);
  const server = new ServerProcess({
    name: 'no-op server',
    program: process.execPath,
    args: [import.meta.filename, String(port)],
    logPath: join(options.directory, 'no-op.log'),
    ipc: true,
  });
  return startAll([`${host}:${port}`], [server], () => accepts(host, port));
}

function serve(port: number): void {
  const server = new Server({ 'grpc.enable_channelz': 0 });
  server.register(
    noOpPath,
    (_call: unknown, callback: (error: null, response: Buffer) => void) => callback(null, empty),
    (response: Buffer) => response,
    (request: Buffer) => request,
    'unary',
  );
  server.bindAsync(`${host}:${port}`, ServerCredentials.createInsecure(), (error) => {
    if (error !== null) throw error;
  });
  process.once('disconnect', () => process.exit(0));
}

if (process.argv[1] === import.meta.filename) serve(Number(process.argv[2]));

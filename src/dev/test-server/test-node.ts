/** Starts the node of `kindred test-server`. It reads no settings, writes no files, and opens only a client port. */

import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { type ConfigFlag, parseConfig } from '../../config/parse-config.ts';
import type { Clock } from '../../env/env.ts';
import { systemEnv } from '../../env/system-env.ts';
import { startServer } from '../../grpc-server/server.ts';
import { Node } from '../../node/node.ts';
import { createLogger } from '../../observe/log.ts';
import { openServingOutput } from '../../server/serving-output.ts';
import { surviveBrokenConnections } from '../../server/uncaught-errors.ts';
import { exitCodeOf, SERVER_EXIT } from '../../toolkit/exit-code.ts';
import { withRetries } from '../../toolkit/retry.ts';
import { isolatedNetwork } from './isolated-network.ts';

const host = '127.0.0.1';
const portAttemptsMax = 10;

/** Resolves with the node's endpoint once the node serves requests. Warnings and errors go to standard error. */
export async function startTestNode(clock: Clock): Promise<string> {
  const realEnv = systemEnv();
  const env = { ...realEnv, clock };
  const target = openServingOutput(process.stderr, {
    timers: env.timers,
    onRecovered: (linesLost) => log.error({ linesLost }, 'some log lines were lost'),
  });
  const log = createLogger({ level: 'warn', format: 'json' }, { node: 'n1', target });
  surviveBrokenConnections({
    onBrokenConnection: (error) => log.warn({ error }, 'unhandled connection error'),
    onBug: (error) => log.fatal({ error }, 'exiting after an internal error'),
  });
  const start = async (): Promise<string> => {
    // The node advertises its address to clients, so it needs to know the port before it starts.
    const port = await freePort();
    await Node.start(parseConfig({ flags: settings(port) }).config, {
      env,
      log,
      network: isolatedNetwork(env.timers),
      openHttpPort: async () => ({ port: 0, close: async () => {} }),
      // The client port compares deadlines with the wall clock, so it must use the real one.
      openClientPort: (dependencies, options) => startServer({ ...dependencies, env: realEnv }, options),
    });
    return `${host}:${port}`;
  };
  // Another process may have taken the port in the meantime.
  return await withRetries(
    portAttemptsMax,
    start,
    (error) => exitCodeOf(error as Error) === SERVER_EXIT.portInUse,
  );
}

function settings(port: number): ConfigFlag[] {
  return Object.entries({
    'cluster.id': 'test',
    // With few partitions, the node starts quickly and scans are cheap.
    'cluster.partitions': 8,
    members: [{ id: 'n1', host, client_port: port }],
    initial_cluster_state: 'standalone',
    'storage.engine': 'memory',
    // The records are already in memory, so a large cache would only store them twice.
    'storage.record_cache_bytes': 64 * 2 ** 20,
  }).map(([path, value]) => ({ path, value, name: 'test-server' }));
}

async function freePort(): Promise<number> {
  const server = createServer((socket) => socket.destroy()).listen(0, host);
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}

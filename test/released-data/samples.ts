/** Unpacks the sample of a release, and runs the current server on it in this process. */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseConfig } from '../../src/config/parse-config.ts';
import { GetResponse } from '../../src/gen/kindred/v1/kv.ts';
import { Key } from '../../src/gen/kindred/v1/types.ts';
import { startServer } from '../../src/grpc-server/server.ts';
import { joinCluster } from '../../src/node/join-cluster.ts';
import { Node } from '../../src/node/node.ts';
import { startHttp } from '../../src/observe/http.ts';
import { silentLogger } from '../../src/observe/log.ts';
import { runOrThrow } from '../../tools/command.ts';
import type { Release } from '../../tools/releases.ts';
import { pauseFreeEnv } from '../support/clusters/pause-free-env.ts';
import { withTolerantSettings } from '../support/clusters/tolerant-settings.ts';
import { waitFor } from '../support/clusters/until.ts';
import { MemoryNetwork } from '../support/fakes/memory-network.ts';
import { type Clients, clientsOf } from '../support/grpc/client-port.ts';

export interface Sample extends Disposable {
  readonly path: string;
  /** An access token of the identity `shop`. */
  readonly token: string | undefined;
  /** What the release itself returned for each key. */
  readonly reads: readonly { readonly key: Key; readonly response: GetResponse }[];
}

export async function unpackSample(release: Release, engine: string): Promise<Sample> {
  const path = mkdtempSync(join(tmpdir(), 'kindred-sample-'));
  await runOrThrow('tar', ['-xzf', join(import.meta.dirname, `${release}-${engine}.tgz`), '-C', path]);
  const { token, reads } = JSON.parse(readFileSync(join(path, 'expected.json'), 'utf8'));
  return {
    path,
    token,
    reads: reads.map(({ key, response }: Record<string, unknown>) => ({
      key: Key.fromJSON(key),
      // A decoded message holds its bytes in Buffers, as a response from a node does.
      response: GetResponse.decode(Buffer.from(GetResponse.encode(GetResponse.fromJSON(response)).finish())),
    })),
    [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }),
  };
}

/** One node's configuration in the file format, and its directory in the sample. */
type NodeSettings = Readonly<Record<string, unknown>> & { readonly directory: string };

function member(id: string, client: number, peer: number, http: number, more: object = {}): object {
  return { id, host: '127.0.0.1', client_port: client, peer_port: peer, http_port: http, ...more };
}

/** Returns the configuration with which each node of a sample was written. */
function nodesOf(release: Release): readonly NodeSettings[] {
  if (release === '0.1.0') {
    const members = ['a', 'b', 'c'].map((zone, i) =>
      member(`n${i + 1}`, 25_401 + i, 25_501 + i, 25_601 + i, { zone }),
    );
    const cluster = { id: 'released', replication: 3, partitions: 256 };
    const buckets = [
      { name: 'sessions', ttl_ms: 1_800_000, durability: 'buffered' },
      { name: 'settings', conflict_policy: 'last-write-wins' },
    ];
    return ['n1', 'n2', 'n3'].map((node) => ({
      node,
      directory: `${node}/store`,
      cluster,
      members,
      buckets,
    }));
  }
  if (['0.2.0', '0.3.0', '0.4.0'].includes(release)) {
    const entry = (i: number): object =>
      member(`n${i}`, 25_700 + i, 25_710 + i, 25_720 + i, i === 5 ? { region: 'us' } : {});
    const founder = { cluster: { partitions: 64 }, members: [1, 2, 3].map(entry) };
    return (release === '0.2.0' ? [1, 2, 3, 4] : [1, 2, 3, 4, 5]).map((i) => ({
      node: `n${i}`,
      directory: `n${i}`,
      ...(i <= 3 ? founder : { members: [entry(i)], join: [{ host: '127.0.0.1', peer_port: 25_711 }] }),
    }));
  }
  const members = [0, 1, 2].map((i) =>
    member(`m${i}`, 26_800 + 10 * i, 26_840 + 10 * i, 26_880 + 10 * i, { shards: 2 }),
  );
  const shared = { cluster: { partitions: 256 }, members, buckets: [{ name: 'default', replication: 3 }] };
  return ['m0', 'm1', 'm2'].flatMap((machine) =>
    [`${machine}-0`, `${machine}-1`].map((node) => ({ node, directory: `${machine}/${node}`, ...shared })),
  );
}

/**
 * Starts every node of a sample, and returns their clients once all are ready. The stored cluster maps name fixed ports, which other
 * programs may be using. So the peers talk over a network in memory, and the other ports are chosen by the system.
 */
export async function openSample(
  { path }: Sample,
  release: Release,
  engine: string,
): Promise<AsyncDisposable & { readonly nodes: readonly Clients[] }> {
  await using stack = new AsyncDisposableStack();
  const env = pauseFreeEnv();
  const options = { env, log: silentLogger(), network: new MemoryNetwork({ env }) };
  const failed = Promise.withResolvers<void>();
  const start = async ({ directory, ...settings }: NodeSettings): Promise<Node> => {
    const storage = { engine, path: join(path, 'data', directory), offline_upgrade: release !== '0.8.0' };
    const text = JSON.stringify(withTolerantSettings({ ...settings, storage }));
    const { config: parsed } = parseConfig({ file: { name: 'sample', text } });
    const { config, ...joined } =
      parsed.join.length > 0 ? await joinCluster(parsed, options, failed.promise) : { config: parsed };
    const node = await Node.start(
      config,
      {
        ...options,
        ...joined,
        openClientPort: (parts, listen) => startServer(parts, { ...listen, port: 0 }),
        openHttpPort: (parts, listen) => startHttp(parts, { ...listen, port: 0 }),
      },
      failed.promise,
    );
    return stack.adopt(node, () => node.stop({ deadlineMs: 0 }));
  };
  const starting = nodesOf(release).map(start);
  const started = await Promise.all(starting).catch(async (error: unknown) => {
    failed.resolve();
    await Promise.allSettled(starting);
    throw error;
  });
  await waitFor('the nodes are ready', 120_000, async () => {
    const unready = started.map((node) => node.readiness()).find(({ kind }) => kind !== 'ready');
    if (unready !== undefined) throw new Error(JSON.stringify(unready));
    return true;
  });
  const nodes = started.map(({ addresses }) =>
    stack.adopt(clientsOf(`127.0.0.1:${addresses.client}`), ({ channel }) => channel.close()),
  );
  return Object.assign(stack.move(), { nodes });
}

/** Complete in-process nodes with real sockets and in-memory engines that a test can stall or break. */

import { parseConfig } from '../../../src/config/parse-config.ts';
import type { Env } from '../../../src/env/env.ts';
import type { Network } from '../../../src/env/network.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import { joinCluster } from '../../../src/node/join-cluster.ts';
import { Node } from '../../../src/node/node.ts';
import { silentLogger } from '../../../src/observe/log.ts';
import {
  EngineError,
  type EngineErrorCode,
  type EngineOperation,
  type StorageEngine,
} from '../../../src/storage/engine.ts';
import { openMemoryEngine } from '../../../src/storage/engines/memory.ts';
import { freePorts } from '../../../tools/free-ports.ts';
import { type Clients, clientsOf } from '../grpc/client-port.ts';
import { until } from './real-cluster.ts';

export class BreakableEngine implements StorageEngine {
  readonly kind = 'memory';
  readonly tailDropped = false;
  readonly #engine = openMemoryEngine();
  #held: Promise<void> | undefined;
  #release: () => void = () => {};
  #failure: EngineErrorCode | undefined;

  /** Blocks writes until the returned function is called. */
  hold(): () => void {
    this.#held = new Promise((resolve) => {
      this.#release = resolve;
    });
    return () => {
      this.#held = undefined;
      this.#release();
    };
  }

  fail(code: EngineErrorCode): void {
    this.#failure = code;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#engine.get(key);
  }

  async write(operations: readonly EngineOperation[], options: { readonly sync: boolean }): Promise<void> {
    if (this.#held !== undefined) await this.#held;
    if (this.#failure !== undefined) throw new EngineError(this.#failure, `the disk says ${this.#failure}`);
    await this.#engine.write(operations, options);
  }

  entries(range: Parameters<StorageEngine['entries']>[0]): ReturnType<StorageEngine['entries']> {
    return this.#engine.entries(range);
  }

  sizeBytes(): Promise<number> {
    return this.#engine.sizeBytes();
  }

  flush(): Promise<void> {
    return this.#engine.flush();
  }

  close(): Promise<void> {
    return this.#engine.close();
  }
}

export interface LocalNode {
  readonly id: string;
  readonly node: Node;
  readonly engine: BreakableEngine;
  readonly clients: Clients;
  readonly address: string;
  /** The URL of the HTTP port, without a path. */
  readonly httpOrigin: string;
}

export interface LocalNodes {
  readonly nodes: readonly LocalNode[];
  /** Starts a node that waits to be added, and resolves once it is serving. */
  join(id: string, region?: string): Promise<LocalNode>;
  stop(): Promise<void>;
}

export interface LocalNodesOptions {
  /** Returns more fields for a member's entry in the configuration, such as its ID and region. */
  readonly memberAt?: (index: number) => { readonly id: string; readonly region: string };
  readonly wrapNetwork?: (node: string, network: Network) => Network;
}

/** `settings` adds configuration in the file format. `env` is shared by all nodes and defaults to the real environment. */
export async function startLocalNodes(
  count: number,
  settings: Readonly<Record<string, unknown>> = {},
  env: Env = systemEnv(),
  { memberAt, wrapNetwork = (_, network) => network }: LocalNodesOptions = {},
): Promise<LocalNodes> {
  const ports = await freePorts(count * 3);
  const members = Array.from({ length: count }, (_, index) => ({
    id: `n${index + 1}`,
    host: '127.0.0.1',
    client_port: ports[index * 3],
    peer_port: ports[index * 3 + 1],
    http_port: ports[index * 3 + 2],
    ...memberAt?.(index),
  }));
  const cluster = { id: 'local', partitions: 64 };
  const started: LocalNode[] = [];
  const stop = async (): Promise<void> => {
    for (const { clients, engine } of started) {
      clients.channel.close();
      engine.hold()();
    }
    await Promise.all(started.map(({ node }) => node.stop({ deadlineMs: 0 })));
  };
  try {
    for (const { id, client_port, http_port } of members) {
      const file = { cluster, members, node: id, storage: { engine: 'memory' }, ...settings };
      const { config } = parseConfig({ file: { name: 'test', text: JSON.stringify(file) } });
      const engine = new BreakableEngine();
      const node = await Node.start(config, {
        env,
        log: silentLogger(),
        openEngine: async () => engine,
        wrapNetwork: (network) => wrapNetwork(id, network),
      });
      const address = `127.0.0.1:${client_port}`;
      const httpOrigin = `http://127.0.0.1:${http_port}`;
      started.push({ id, node, engine, address, httpOrigin, clients: clientsOf(address) });
    }
    await until(async () => {
      const views = await Promise.all(started.map(({ clients }) => clients.topology.getTopology({})));
      return views.every(({ topology }) => topology?.nodes.every(({ state }) => state === 2));
    });
    // The nodes are ready shortly before a cluster map lists the stores that vote on linearizable keys.
    const configured = started[0]?.node.config.buckets ?? [];
    if (configured.some(({ conflictPolicy }) => conflictPolicy === 'linearizable')) {
      await until(async () => {
        const statuses = await Promise.all(
          started.map(({ clients }) => clients.cluster.getClusterStatus({})),
        );
        return statuses.every(({ status }) => (status?.mapNumber ?? 0) > 1);
      });
    }
  } catch (error) {
    await stop();
    throw error;
  }
  const join = async (id: string, region?: string): Promise<LocalNode> => {
    const [client_port, peer_port, http_port] = await freePorts(3);
    const own = { id, region, host: '127.0.0.1', client_port, peer_port, http_port };
    // List every member, because any of them may be down.
    const join = members.map(({ host, peer_port }) => ({ host, peer_port }));
    const file = { join, members: [own], node: id, storage: { engine: 'memory' }, ...settings };
    const { config: alone } = parseConfig({ file: { name: 'test', text: JSON.stringify(file) } });
    const never = new Promise<never>(() => {});
    const log = silentLogger();
    const { config, ...joined } = await joinCluster(alone, { log, env }, never);
    const engine = new BreakableEngine();
    const node = await Node.start(config, { env, log, ...joined, openEngine: async () => engine });
    const address = `127.0.0.1:${client_port}`;
    const httpOrigin = `http://127.0.0.1:${http_port}`;
    const local = { id, node, engine, address, httpOrigin, clients: clientsOf(address) };
    started.push(local);
    return local;
  };
  return { nodes: started, join, stop };
}

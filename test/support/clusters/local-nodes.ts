/** Complete in-process nodes with real sockets and in-memory engines that a test can stall or break. */

import { parseConfig } from '../../../src/config/parse-config.ts';
import type { Env } from '../../../src/env/env.ts';
import { joinCluster } from '../../../src/node/join-cluster.ts';
import { Node } from '../../../src/node/node.ts';
import type { NodeOverrides } from '../../../src/node/node-overrides.ts';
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
import { pauseFreeEnv } from './pause-free-env.ts';
import { type ObservedNode, settled } from './settled.ts';
import { withTolerantSettings } from './tolerant-settings.ts';

class BreakableEngine implements StorageEngine {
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

/** Configuration in the file format. */
type Settings = Readonly<Record<string, unknown>>;

export interface LocalNode extends ObservedNode {
  readonly node: Node;
  /** The node uses this engine unless its settings select one on disk. */
  readonly engine: BreakableEngine;
  readonly clients: Clients;
  readonly address: string;
  stop(): Promise<void>;
}

export interface LocalNodes {
  readonly nodes: readonly LocalNode[];
  node(id: string): LocalNode;
  /** Starts a node that waits to be added, and resolves once it is serving. */
  join(id: string, region?: string): Promise<LocalNode>;
  stop(): Promise<void>;
}

/** Starts a cluster, and waits until it has settled. `size` is the number of nodes (`n1`, `n2`), or their number per region (`eu1`). */
export async function startLocalNodes(
  size: number | Readonly<Record<string, number>>,
  settings: Settings = {},
  env: Env = pauseFreeEnv(),
): Promise<LocalNodes> {
  const members: Settings[] = [];
  for (const [region, count] of typeof size === 'number'
    ? [[undefined, size] as const]
    : Object.entries(size)) {
    for (let number = 1; number <= count; number++)
      members.push({ id: `${region ?? 'n'}${number}`, region, ...(await freeAddress()) });
  }
  const nodes: LocalNode[] = [];
  const failed = Promise.withResolvers<void>();
  const start = async (file: Settings): Promise<LocalNode> => {
    const node = await startLocalNode({ ...file, ...settings }, { env }, failed.promise);
    nodes.push(node);
    return node;
  };
  const stop = async (): Promise<void> => void (await Promise.all(nodes.map((node) => node.stop())));
  // No node starts until the members have founded the cluster together.
  const starting = members.map(({ id }) => start({ node: id, members }));
  try {
    nodes.splice(0, members.length, ...(await Promise.all(starting)));
    await settled(nodes);
  } catch (error) {
    failed.resolve();
    await Promise.allSettled(starting);
    await stop();
    throw error;
  }
  // List every member as a seed, because any of them may be down.
  const join = members.map(({ host, peer_port }) => ({ host, peer_port }));
  return {
    nodes,
    node: (id) => nodes.find((node) => node.id === id) as LocalNode,
    join: async (id, region) =>
      start({ node: id, members: [{ id, region, ...(await freeAddress()) }], join }),
    stop,
  };
}

/** Starts one node. If `settings` lists seeds, the node first waits to be added to their cluster. */
export async function startLocalNode(
  settings: Settings,
  { env = pauseFreeEnv(), ...overrides }: Pick<NodeOverrides, 'env' | 'descriptorsMax'> = {},
  givenUp?: Promise<void>,
): Promise<LocalNode> {
  const defaults = {
    cluster: { id: 'local', partitions: 64 },
    initial_cluster_state: 'new',
    storage: { engine: 'memory' },
  };
  const text = JSON.stringify(withTolerantSettings({ ...defaults, ...settings }));
  const { config: parsed } = parseConfig({ file: { name: 'test', text } });
  const log = silentLogger();
  const { config, ...joined } =
    parsed.join.length > 0
      ? await joinCluster(parsed, { log, env }, new Promise(() => {}))
      : { config: parsed };
  const engine = new BreakableEngine();
  const inMemory = config.storage.engine === 'memory' && { openEngine: async () => engine };
  const node = await Node.start(config, { env, log, ...joined, ...inMemory, ...overrides }, givenUp);
  const address = `127.0.0.1:${node.addresses.client}`;
  const httpOrigin = `http://127.0.0.1:${node.addresses.http}`;
  const clients = clientsOf(address);
  const stop = (): Promise<void> => {
    clients.channel.close();
    engine.hold()();
    return node.stop({ deadlineMs: 0 });
  };
  return { id: config.node, node, engine, address, httpOrigin, clients, channel: clients.channel, stop };
}

/** Returns the address fields of a member's entry in the configuration file. */
export async function freeAddress(): Promise<Settings> {
  const [client_port, peer_port, http_port] = await freePorts(3);
  return { host: '127.0.0.1', client_port, peer_port, http_port };
}

/** In-process nodes that a test can restart with different addresses and data directories. Peers use TLS. */

import { cpSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, vi } from 'vitest';
import { parseConfig } from '../../../src/config/parse-config.ts';
import type { PlanChangeRequest } from '../../../src/gen/kindred/v1/cluster.ts';
import { NodeState } from '../../../src/gen/kindred/v1/topology.ts';
import { joinCluster } from '../../../src/node/join-cluster.ts';
import { Node } from '../../../src/node/node.ts';
import { silentLogger } from '../../../src/observe/log.ts';
import { freePorts } from '../../../tools/free-ports.ts';
import { type Clients, clientsOf } from '../grpc/client-port.ts';
import { TestAuthority, TestCredentials } from '../tls/test-authority.ts';

export const pollOptions = { timeout: 120_000, interval: 200 };

/** An address, with the field names of a configuration file. */
export interface Place {
  readonly host: string;
  readonly client_port: number;
  readonly peer_port: number;
  readonly http_port: number;
}

export async function newPlace(): Promise<Place> {
  const [client_port, peer_port, http_port] = (await freePorts(3)) as [number, number, number];
  return { host: '127.0.0.1', client_port, peer_port, http_port };
}

export async function newPlaces(): Promise<Record<'n1' | 'n2' | 'n3', Place>> {
  return { n1: await newPlace(), n2: await newPlace(), n3: await newPlace() };
}

export interface StartedNode extends Clients {
  readonly node: Node;
  readonly address: string;
}

export class MovingCluster {
  readonly #folder = mkdtempSync(join(tmpdir(), 'kindred-moving-'));
  readonly #authority = TestAuthority.create('shop');
  readonly #credentials: TestCredentials[] = [];
  /** Keyed by data directory name. */
  readonly #running = new Map<string, StartedNode>();
  readonly #ended = Promise.withResolvers<void>();
  readonly #settings: Readonly<Record<string, unknown>>;

  /** `settings` replaces sections of every node's configuration file. */
  constructor(settings: Readonly<Record<string, unknown>> = {}) {
    this.#settings = settings;
    onTestFinished(async () => {
      this.#ended.resolve();
      await this.stop(...this.#running.keys());
      for (const credentials of this.#credentials) credentials.remove();
      rmSync(this.#folder, { recursive: true, force: true });
    });
  }

  /** `members` goes into the node's configuration. `directory` names its data directory and defaults to its ID. */
  async start(
    id: string,
    members: Readonly<Record<string, Place>>,
    { seed, directory = id }: { readonly seed?: Place; readonly directory?: string } = {},
  ): Promise<StartedNode> {
    const authority = await this.#authority;
    const credentials = new TestCredentials();
    this.#credentials.push(credentials);
    credentials.write(await authority.issue('node', id), authority.certificate);
    const file = {
      node: id,
      cluster: { id: 'shop', partitions: 16 },
      members: Object.entries(members).map(([member, place]) => ({ id: member, ...place })),
      join: seed === undefined ? [] : [{ host: seed.host, peer_port: seed.peer_port }],
      storage: { path: join(this.#folder, directory) },
      tls: { ...credentials.files, clients: 'off', metrics: 'off', peers: 'required' },
      anti_entropy: { interval_ms: 500 },
      ...this.#settings,
    };
    const parsed = parseConfig({ file: { name: 'test', text: JSON.stringify(file) } }).config;
    const log = silentLogger();
    const { promise: ended } = this.#ended;
    const { config, ...joined } =
      seed === undefined ? { config: parsed } : await joinCluster(parsed, { log }, ended);
    const node = await Node.start(config, { log, ...joined }, ended);
    const address = `127.0.0.1:${members[id]?.client_port}`;
    const started = { ...clientsOf(address), node, address };
    this.#running.set(directory, started);
    return started;
  }

  /** Starts all members with the same configuration, and waits until they see each other. */
  async startAll(members: Readonly<Record<string, Place>>): Promise<void> {
    await Promise.all(Object.keys(members).map((id) => this.start(id, members)));
    await this.connected(...Object.keys(members));
  }

  async stop(...directories: readonly string[]): Promise<void> {
    for (const directory of directories) {
      const { channel, node } = this.get(directory);
      this.#running.delete(directory);
      channel.close();
      await node.stop({ deadlineMs: 0 });
    }
  }

  get(directory: string): StartedNode {
    const started = this.#running.get(directory);
    if (started === undefined) throw new Error(`${directory} is not running`);
    return started;
  }

  /** Waits until each node reports all of the given nodes as up at their current addresses. */
  async connected(...ids: readonly string[]): Promise<void> {
    const expected = ids.map((id) =>
      expect.objectContaining({ id, address: this.get(id).address, state: NodeState.NODE_STATE_UP }),
    );
    for (const id of ids) {
      await expect
        .poll(async () => (await this.get(id).topology.getTopology({})).topology?.nodes, pollOptions)
        .toEqual(expect.arrayContaining(expected));
    }
  }

  /** Applies a membership change through n1 and waits for it to finish. */
  async change(wish: Partial<PlanChangeRequest>): Promise<void> {
    const { cluster } = this.get('n1');
    await vi.waitFor(async () => {
      const { plan } = await cluster.planChange(wish);
      await cluster.applyChange({ planId: plan?.id ?? '' });
    }, pollOptions);
    await vi.waitFor(async () => {
      const { status } = await cluster.getClusterStatus({});
      expect(status?.change?.step ?? 0, `the change is waiting for ${status?.waitsFor.join('; ')}`).toBe(0);
    }, pollOptions);
  }

  wipe(directory: string): void {
    rmSync(join(this.#folder, directory), { recursive: true });
  }

  /** Replaces a data directory with a copy of itself, as moving it to another disk does. */
  copyToNewDisk(directory: string): void {
    const path = join(this.#folder, directory);
    cpSync(path, `${path}.copy`, { recursive: true });
    this.wipe(directory);
    renameSync(`${path}.copy`, path);
  }
}

/**
 * A cluster moves from `insecure` to TLS, rotates its certificates repeatedly and switches to a new CA, all while a client writes.
 * No acknowledged write is lost, and only calls to restarting nodes fail.
 */

import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { KeyValueServiceDefinition } from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel, Key, Value, WriteOptions } from '../../src/gen/kindred/v1/types.ts';
import { ClusterClient } from '../../src/toolkit/client/client.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { Loops } from '../support/loops.ts';
import { seeminglyPublicHost } from '../support/tls/seemingly-public-host.ts';
import { TestAuthority } from '../support/tls/test-authority.ts';

type Tls = ConstructorParameters<typeof ClusterClient>[1]['tls'];

const timeoutMs = 60_000;

/** Writes keys sequentially through any node until it is stopped. */
class Writer {
  readonly acknowledged: string[] = [];
  /** The errors of individual attempts, including those that succeeded on another node. */
  readonly failures: unknown[] = [];
  readonly #endpoints: readonly string[];
  #client: ClusterClient;
  readonly #loop: Loops;

  constructor(endpoints: readonly string[]) {
    this.#endpoints = endpoints;
    this.#client = this.#connect(undefined);
    this.#loop = new Loops(1, async (_, count) => {
      await put(this.#client, `k${count}`, ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM, this.failures);
      this.acknowledged.push(`k${count}`);
    });
  }

  #connect(tls: Tls): ClusterClient {
    return new ClusterClient(this.#endpoints, { timeoutMs, tls });
  }

  /** Sends later writes with these TLS settings. Resolves when the write in flight, which uses the old ones, has ended. */
  async move(tls: Tls): Promise<void> {
    this.#client = this.#connect(tls);
    await this.acknowledgedMoreThan(this.acknowledged.length);
  }

  async acknowledgedMoreThan(count: number): Promise<void> {
    await until(async () => this.acknowledged.length > count || !this.#loop.isRunning);
  }

  /** Rejects if a write failed on all nodes. */
  async stop(): Promise<void> {
    await this.#loop.stop();
  }
}

async function put(
  client: ClusterClient,
  key: string,
  level: ConsistencyLevel,
  failures: unknown[] = [],
): Promise<void> {
  const request = {
    key: Key.create({ key: Buffer.from(key) }),
    value: Value.create({ data: Buffer.from(key) }),
    options: WriteOptions.create({
      requestId: randomBytes(16),
      strength: { $case: 'consistency', value: level },
    }),
  };
  await client.write((node) =>
    node.call(KeyValueServiceDefinition, 'put', request as never).catch((error: unknown) => {
      failures.push(error);
      throw error;
    }),
  );
}

/** Waits until a write at ALL succeeds through the node, which proves that it can reach every peer. */
async function reachesAll(node: RealNode, tls: Tls): Promise<void> {
  for (const { address } of node.members) {
    const client = new ClusterClient([address], { timeoutMs, tls });
    await until(async () => {
      await put(client, 'all', ConsistencyLevel.CONSISTENCY_LEVEL_ALL);
      return true;
    });
    client.close();
  }
}

async function certify(folder: string, node: RealNode, authority: TestAuthority): Promise<void> {
  const { certificate, key } = await authority.issue('node', node.id);
  writeFileSync(join(folder, `${node.id}.key`), key);
  writeFileSync(join(folder, `${node.id}.crt`), certificate);
}

testWithAndWithoutShards(
  'enables TLS step by step on a running cluster, and then switches to a new CA',
  { tags: 'slow' },
  async (shards) => {
    await using cluster = await RealCluster.plan({
      shards,
      flags: quickFlags,
      settings: [`listen.host=${seeminglyPublicHost}`, 'tls.reload_ms=50', 'limits.handshake_ms_max=60000'],
    });
    for (const node of cluster.nodes) node.start(['--insecure']);
    await cluster.ready();
    const folder = join(cluster.directory, 'certs');
    mkdirSync(folder);
    const [old, next] = [await TestAuthority.create(), await TestAuthority.create()];
    const ca = join(folder, 'ca.crt');
    writeFileSync(ca, old.certificate);
    for (const node of cluster.nodes) await certify(folder, node, old);
    const shown = await old.issue('client', 'alice');
    const tls = { ca: old.certificate + next.certificate, cert: shown.certificate, key: shown.key };
    const settings = (node: RealNode, clients: string, peers: string): string[] =>
      Object.entries({
        certificate: join(folder, `${node.id}.crt`),
        key: join(folder, `${node.id}.key`),
        ca,
        clients,
        peers,
        client_certificates: 'required',
      }).flatMap(([name, value]) => ['--set', `tls.${name}=${value}`]);

    const writer = new Writer(cluster.nodes.map(({ address }) => address));
    const restart = async (node: RealNode, clients: string, peers: string): Promise<void> => {
      expect(await node.kill('SIGTERM')).toBe(0);
      // The other nodes must serve without it, so that a quick restart can't hide an outage.
      await writer.acknowledgedMoreThan(writer.acknowledged.length + 1);
      node.start([...settings(node, clients, peers), ...(peers === 'required' ? [] : ['--insecure'])]);
      await node.ready();
      for (const other of cluster.others(node)) await other.ready();
    };
    for (const node of cluster.nodes) await restart(node, 'optional', 'optional');
    await writer.move(tls);
    for (const node of cluster.nodes) await restart(node, 'optional', 'preferred');
    for (const node of cluster.nodes) await restart(node, 'required', 'required');

    /** Runs `change`, and waits until every node has reloaded its certificates. */
    const reloaded = async (change: () => Promise<void> | void): Promise<void> => {
      const taken = (): number[] =>
        cluster.nodes.flatMap((node) => node.timesLogged('loaded new certificates'));
      const before = taken();
      await change();
      await until(async () => taken().every((count, index) => count > (before[index] as number)));
    };
    // A write that began during the last restart may still fail over.
    await writer.acknowledgedMoreThan(writer.acknowledged.length);
    const failuresOfRestarts = writer.failures.length;
    for (let round = 1; round <= 20; round++) {
      await reloaded(async () => {
        for (const node of cluster.nodes) await certify(folder, node, old);
      });
      for (const node of cluster.nodes) {
        // Use a new connection to a single node, so that failover can't hide an error.
        const client = new ClusterClient([node.address], { timeoutMs, tls });
        await put(client, `round ${round}`, ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM);
        client.close();
      }
    }
    await reloaded(() => writeFileSync(ca, old.certificate + next.certificate));
    await reloaded(async () => {
      for (const node of cluster.nodes) await certify(folder, node, next);
    });
    const renewed = await next.issue('client', 'alice');
    const newTls = { ca: next.certificate, cert: renewed.certificate, key: renewed.key };
    await writer.move(newTls);
    await reloaded(() => writeFileSync(ca, next.certificate));
    for (const node of cluster.nodes) await reachesAll(node, newTls);
    expect(writer.failures.slice(failuresOfRestarts)).toEqual([]);
    const [first] = cluster.nodes as [RealNode];
    expect(await first.kill('SIGTERM')).toBe(0);
    first.start(settings(first, 'required', 'required'));
    await first.ready();
    await reachesAll(first, newTls);
    await expect(put(new ClusterClient([first.address], { timeoutMs, tls }), 'x', 3)).rejects.toThrow(
      /signed by an untrusted certificate authority/,
    );

    await writer.acknowledgedMoreThan(100);
    await writer.stop();
    const reader = new ClusterClient(
      cluster.nodes.map(({ address }) => address),
      { timeoutMs, tls: newTls },
    );
    for (const name of writer.acknowledged) {
      const key = Key.create({ key: Buffer.from(name) });
      const request = { key, options: undefined };
      const { state } = await reader.read((node) => node.call(KeyValueServiceDefinition, 'get', request));
      expect([name, state]).toEqual([name, 1]);
    }
    reader.close();
  },
);

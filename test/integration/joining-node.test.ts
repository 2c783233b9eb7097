/** A starting node must not issue dots until every reachable peer has had the chance to report a rollback. */

import { afterEach, beforeEach, expect, test } from 'vitest';
import type { Config } from '../../src/config/config.ts';
import { parseConfig } from '../../src/config/parse-config.ts';
import { PeerReplica } from '../../src/coordinator/peer-replica.ts';
import type { ForwardResponse } from '../../src/coordinator/replica-client.ts';
import { nodeId } from '../../src/core/identity.ts';
import { Operation } from '../../src/gen/kindred/v1/kv.ts';
import { Node } from '../../src/node/node.ts';
import { type NodeParts, wireNode } from '../../src/node/wiring.ts';
import { silentLogger } from '../../src/observe/log.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { pauseFreeEnv } from '../support/clusters/pause-free-env.ts';
import { ControlledEngine } from '../support/fakes/controlled-engine.ts';
import { LastingEngine } from '../support/fakes/lasting-engine.ts';
import { MemoryNetwork } from '../support/fakes/memory-network.ts';

let network: MemoryNetwork;
let nodes: NodeParts[];

beforeEach(() => {
  network = new MemoryNetwork({ env: pauseFreeEnv() });
  nodes = [];
});
afterEach(async () => {
  for (const { peers, store } of nodes) {
    await peers.stop();
    await store.close();
  }
});

/** Peers use the memory network, but `Node.start` opens a real HTTP port, so its callers must pass a free one. */
function configOf(node: string, intervalMs: number, members = 3, httpPort = 7600): Config {
  const lines = Array.from(
    { length: members },
    (_, i) => `  - { id: n${i + 1}, host: 127.0.0.${i + 1}, peer_port: ${7501 + i}, http_port: ${httpPort} }`,
  );
  const text = `cluster: { id: test, replication: ${members}, partitions: 64 }\nmembers:\n${lines.join('\n')}
heartbeat: { interval_ms: ${intervalMs} }
failure_detector: { acceptable_pause_ms: ${4 * intervalMs}, suspicion_ms: ${10 * intervalMs} }
storage: { engine: memory }
log: { level: silent }\nnode: ${node}\n`;
  return parseConfig({ file: { name: 'test.yaml', text } }).config;
}

/** Starts a node without its client and HTTP ports. */
async function start(config: Config, engine = new ControlledEngine()): Promise<NodeParts> {
  const parts = await wireNode(config, { env: pauseFreeEnv(), network, openEngine: async () => engine });
  nodes.push(parts);
  await parts.peers.start(parts.peerCalls);
  return parts;
}

async function until(condition: () => boolean): Promise<void> {
  // The test's timeout bounds this loop.
  while (!condition()) await new Promise((resolve) => setImmediate(resolve));
}

test('peers stop a rolled-back node before it opens its client port', async () => {
  const intervalMs = 2_000;
  const engine = new LastingEngine();
  await start(configOf('n2', intervalMs));
  const first = await start(configOf('n1', intervalMs), engine);
  await first.store.identity.saveHighWater(1_000_000);
  const snapshot = await engine.copy();
  await first.store.identity.saveHighWater(first.env.clock.wallMicros());
  await first.peers.stop();
  await first.store.close();
  nodes.pop();
  // After the restart, the handshake sends the new watermark to n2.
  const second = await start(configOf('n1', intervalMs), engine);
  await until(() => second.peers.isUp(nodeId('n2')));
  await second.peers.stop();
  await second.store.close();
  nodes.pop();

  const opened: string[] = [];
  const reject = async (): Promise<never> => {
    opened.push('client port');
    throw new Error('opened');
  };
  const [httpPort] = await freePorts(1);
  const starting = Node.start(configOf('n1', intervalMs, 3, httpPort), {
    env: pauseFreeEnv(),
    network,
    log: silentLogger(),
    openEngine: async () => snapshot,
    openClientPort: reject,
  });
  await expect(starting).rejects.toMatchObject({ name: 'EngineError', code: 'set-back' });
  expect(opened).toEqual([]);
});

test('rejects forwarded writes until every peer has responded or is unreachable', async () => {
  const intervalMs = 60_000;
  const n2 = await start(configOf('n2', intervalMs));
  await start(configOf('n3', intervalMs));
  network.silence(7503, true);
  const n1 = await start(configOf('n1', intervalMs));
  await until(() => n2.peers.isUp(nodeId('n1')));
  const operation = Operation.fromPartial({
    id: 1,
    op: {
      $case: 'put',
      value: {
        key: { key: Buffer.from('k') },
        value: { data: Buffer.from('v') },
        options: { strength: { $case: 'replicas', value: 1 } },
      },
    },
  });
  const bytes = Operation.encode(operation).finish();
  const forward = (): Promise<ForwardResponse> =>
    new Promise((resolve) =>
      new PeerReplica(nodeId('n1'), n2.peers.link(nodeId('n1'))).forward(bytes, 60_000, resolve, 1),
    );
  // The write was definitely not applied, so the sender may try another replica.
  expect(await forward()).toEqual({ kind: 'failed', reason: 'overloaded' });
  expect(n1.peers.hasJoined).toBe(false);
  network.cut(7503);
  await n1.peers.joined;
  expect(await forward()).toMatchObject({ kind: 'result' });
});

test('a node is alive but not ready while it opens its store or waits for peers', async () => {
  const [httpPort] = (await freePorts(1)) as [number];
  const probe = async (path: string): Promise<string> => {
    const response = await fetch(`http://127.0.0.1:${httpPort}${path}`);
    return `${response.status} ${(await response.text()).trim()}`;
  };
  const opened = Promise.withResolvers<ControlledEngine>();
  const asked = Promise.withResolvers<void>();
  const starting = Node.start(configOf('n1', 60_000, 3, httpPort), {
    env: pauseFreeEnv(),
    network,
    openEngine: () => {
      asked.resolve();
      return opened.promise;
    },
    openClientPort: async () => {
      throw new Error('finished waiting');
    },
  });
  await asked.promise;
  expect(await probe('/healthz')).toBe('200 alive');
  expect(await probe('/readyz')).toBe('503 not ready: the node is opening its store');
  opened.resolve(new ControlledEngine());
  await expect.poll(() => probe('/readyz')).toContain('has no data, and is waiting for n2, n3');
  network.silence(7502, true);
  await start(configOf('n2', 60_000));
  await start(configOf('n3', 60_000));
  await expect.poll(() => probe('/readyz')).toContain('is waiting for a response from its peers');
  expect(await probe('/healthz')).toBe('200 alive');
  network.cut(7502);
  await expect(starting).rejects.toThrow('finished waiting');
  await expect(probe('/healthz')).rejects.toThrow('fetch failed');
});

test('startup waits only briefly for a silent peer, and not at all for a peer that is down or in a one-node cluster', async () => {
  const { clock } = pauseFreeEnv();
  const startedMs = clock.monotonicMs();
  const first = await start(configOf('n1', 60_000));
  await first.peers.joined;
  expect(clock.monotonicMs() - startedMs).toBeLessThan(30_000);

  network.silence(7501, true);
  const patient = await start(configOf('n2', 50));
  expect(patient.peers.hasJoined).toBe(false);
  await patient.peers.joined;

  network = new MemoryNetwork({ env: pauseFreeEnv() });
  const alone = await start(configOf('n1', 60_000, 1));
  expect(alone.peers.hasJoined).toBe(true);
});

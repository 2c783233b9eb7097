/**
 * Nodes that are still running after being declared lost, and two sides of a partition that declare each other lost.
 *
 * @module-tag slow
 */

import { expect, onTestFinished, test, vi } from 'vitest';
import { parseConfig } from '../../src/config/parse-config.ts';
import { nodeId } from '../../src/core/identity.ts';
import { MemoryNetwork } from '../../src/env/memory-network.ts';
import type { FrameStream, PeerChannel } from '../../src/env/network.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { type NodeParts, wireNode } from '../../src/node/wiring/wiring.ts';
import { createLogger } from '../../src/observe/log.ts';
import { ControlledEngine } from '../support/fakes/controlled-engine.ts';

const ports = { n1: 7501, n2: 7502 };
const pollOptions = { timeout: 60_000, interval: 20 };

/** Records the channel and port of each stream that closes. */
class CountingNetwork extends MemoryNetwork {
  readonly ended: string[] = [];
  /** Whether a node can fetch the cluster map from a peer that rejects its handshake. */
  tellsMaps = true;

  override dial(
    address: { readonly host: string; readonly port: number },
    channel: PeerChannel,
  ): FrameStream {
    const stream = super.dial(address, channel);
    stream.onClose(() => this.ended.push(`${channel} ${address.port}`));
    if (channel === 'joining' && !this.tellsMaps) stream.close();
    return stream;
  }
}

type Name = keyof typeof ports;

interface Started extends NodeParts {
  readonly engine: ControlledEngine;
  /** The error codes with which the store has failed. */
  readonly failures: string[];
  /** Returns the log output so far. */
  readonly logged: () => string;
}

async function start(network: CountingNetwork, id: Name, engine = new ControlledEngine()): Promise<Started> {
  const members = Object.entries(ports).map(([member, peer_port]) => ({
    id: member,
    host: member,
    peer_port,
  }));
  const file = {
    cluster: { id: 'test', partitions: 64 },
    members,
    node: id,
    heartbeat: { interval_ms: 50 },
    failure_detector: { acceptable_pause_ms: 200, suspicion_ms: 500 },
  };
  const { config } = parseConfig({ file: { name: 'test', text: JSON.stringify(file) } });
  let logged = '';
  const write = (line: string): void => {
    logged += line;
  };
  const log = createLogger({ level: 'error', format: 'json' }, { node: id, target: { write } });
  const parts = await wireNode(config, { network, log, openEngine: async () => engine });
  onTestFinished(async () => {
    await parts.peers.stop();
    await parts.store.close();
  });
  const failures: string[] = [];
  parts.store.onFailure(({ code }) => failures.push(code));
  await parts.peers.start(parts.peerCalls);
  return { ...parts, engine, failures, logged: () => logged };
}

/** Starts two nodes and partitions the network between them. */
async function divided(): Promise<readonly [CountingNetwork, Started, Started]> {
  const network = new CountingNetwork({ env: systemEnv() });
  const [n1, n2] = [await start(network, 'n1'), await start(network, 'n2')];
  await vi.waitUntil(() => n1.peers.isUp(nodeId('n2')) && n2.peers.isUp(nodeId('n1')), pollOptions);
  for (const port of Object.values(ports)) network.silence(port, true);
  return [network, n1, n2];
}

async function recover({ reconfiguration }: Started, lost: Name): Promise<void> {
  await vi.waitFor(async () => {
    const { administration } = reconfiguration;
    const outcome = await administration.recover({ lost: [nodeId(lost)], confirm: 'test' });
    expect(outcome).toMatchObject({ kind: 'recovered' });
  }, pollOptions);
}

/** Heals the network partition. With `anew`, also closes the existing streams. */
function mend(network: CountingNetwork, { anew = false } = {}): void {
  for (const port of Object.values(ports)) {
    if (anew) network.cut(port);
    network.silence(port, false);
  }
}

test('a running node stops when it learns that it was declared lost, and does not automatically rejoin empty', async () => {
  const [network, n1, n2] = await divided();
  await recover(n1, 'n2');
  mend(network);
  await vi.waitUntil(() => n2.failures.length > 0, pollOptions);
  expect([n1.failures, n2.failures]).toEqual([[], ['left-behind']]);
  await n2.peers.stop();
  await expect(start(network, 'n2', await n2.engine.copy())).rejects.toMatchObject({ code: 'removed' });
});

/** Waits until n2 has requested the map from n1, and n1 has rejected several more handshakes. */
async function rejectedAgain(network: CountingNetwork): Promise<void> {
  await vi.waitUntil(() => network.ended.includes('joining 7501'), pollOptions);
  const rejections = (): number => network.ended.filter((end) => end === 'control 7501').length;
  const before = rejections();
  await vi.waitUntil(() => rejections() > before + 1, pollOptions);
}

test('a node that was declared lost does not rejoin empty if it cannot fetch the new map', async () => {
  const [network, n1, n2] = await divided();
  await recover(n1, 'n2');
  network.tellsMaps = false;
  mend(network, { anew: true });
  await rejectedAgain(network);
  network.tellsMaps = true;
  await vi.waitUntil(() => n2.failures.length > 0, pollOptions);
  expect(n2.failures).toEqual(['left-behind']);
});

test('a node that was declared lost does not rejoin empty if it is rejected again while saving the new map', async () => {
  const [network, n1, n2] = await divided();
  await recover(n1, 'n2');
  n2.engine.hold();
  onTestFinished(() => n2.engine.release());
  mend(network, { anew: true });
  await rejectedAgain(network);
  n2.engine.release();
  await vi.waitUntil(() => n2.failures.length > 0, pollOptions);
  expect(n2.failures).toEqual(['left-behind']);
});

test('two sides that declared each other lost reject each other, keep running and keep their own maps', async () => {
  const [network, n1, n2] = await divided();
  await recover(n1, 'n2');
  await recover(n2, 'n1');
  const bucket = n2.layout.buckets.get('default');
  if (bucket === undefined) throw new Error('the default bucket is missing');
  // Make n2's map newer than n1's.
  await n2.reconfiguration.administration.createBucket({ ...bucket, name: 'later' });
  const maps = [n1, n2].map(({ layout }) => layout.map);
  expect(maps.map(({ number }) => number)).toEqual([2_000_000, 2_000_001]);
  // A stream that survived the partition would need no new handshake.
  mend(network, { anew: true });
  await vi.waitUntil(
    () => [n1, n2].every(({ logged }) => /handshake with n\d was rejected/.test(logged())),
    pollOptions,
  );
  network.ended.length = 0;
  // Wait until each node has rejected the other's handshake, and n1 has fetched the newer map.
  const heard = ['control 7501', 'control 7502', 'joining 7502'];
  await vi.waitUntil(() => heard.every((end) => network.ended.includes(end)), pollOptions);
  expect([n1, n2].map(({ layout }) => layout.map)).toEqual(maps);
  expect([n1.failures, n2.failures]).toEqual([[], []]);
});

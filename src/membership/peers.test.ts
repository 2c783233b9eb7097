/** Tests whole nodes without their client ports, in simulated time, on an in-memory network whose links can be cut individually. */

import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { MemoryNetwork } from '../../test/support/fakes/memory-network.ts';
import { localMember } from '../../test/support/services/local-member.ts';
import { type WiredNode, wiredNode } from '../../test/support/services/wired-node.ts';
import { nodeId } from '../core/identity.ts';
import type { FrameStream, Network, PeerChannel } from '../env/network.ts';

const peerPort = 7500;

/** One node's network. Records the dialed addresses, and can drop the responses of selected peers. */
class OwnNetwork implements Network {
  readonly listen: Network['listen'];
  readonly dialled: { readonly port: number; readonly channel: PeerChannel }[] = [];
  readonly #network: MemoryNetwork;
  readonly #deafTo = new Set<number>();

  constructor(network: MemoryNetwork) {
    this.#network = network;
    this.listen = (address, accept) => network.listen(address, accept);
  }

  /** Silently drops all further responses from the node at `port`. */
  deafTo(port: number): void {
    this.#deafTo.add(port);
  }

  dial(address: { readonly host: string; readonly port: number }, channel: PeerChannel): FrameStream {
    this.dialled.push({ port: address.port, channel });
    const stream = this.#network.dial(address, channel);
    return {
      send: (frame) => stream.send(frame),
      onFrame: (listener) =>
        stream.onFrame((frame) => {
          if (!this.#deafTo.has(address.port)) listener(frame);
        }),
      onDrain: (listener) => stream.onDrain(listener),
      onClose: (listener) => stream.onClose(listener),
      close: () => stream.close(),
    };
  }
}

interface TestNode {
  readonly parts: WiredNode;
  readonly network: OwnNetwork;
}

async function startNode(env: FakeEnv, shared: MemoryNetwork, id: number, count: number): Promise<TestNode> {
  const members = Array.from({ length: count }, (_, at) => localMember(`n${at + 1}`));
  const network = new OwnNetwork(shared);
  const parts = await wiredNode({ self: `n${id}`, members, env, network });
  // The node holds no real resources, so it needs no cleanup.
  await parts.peers.start(parts.peerCalls);
  return { parts, network };
}

test('a peer that only another node can reach stays suspect for a while and then fails', async () => {
  const env = new FakeEnv();
  const shared = new MemoryNetwork({ env }, { latencyMs: 1 });
  const nodes: TestNode[] = [];
  for (let id = 1; id <= 3; id++) nodes.push(await startNode(env, shared, id, 3));
  const [first, second] = nodes as [TestNode, TestNode];
  env.advance(5_000);
  const n3 = nodeId('n3');
  expect(first.parts.peers.liveness.state(n3)).toBe('up');
  expect(first.parts.peers.storedMarkOf(n3)).toBe(nodes[2]?.parts.store.identity.storedMark);

  first.network.deafTo(peerPort + 3);
  const sinceMs = env.clock.monotonicMs();
  const seen: string[] = [];
  first.parts.peers.liveness.onChange(({ node, to, reason }) => seen.push(`${node} ${to}: ${reason}`));
  env.advance(5_000);
  expect(first.parts.peers.liveness.viewOf(n3)?.state).toBe('suspect');
  expect(first.parts.peers.liveness.viewOf(n3)?.reason).toMatch(/but n2 reaches it$/);
  expect(first.parts.peers.liveness.probes.reached).toBeGreaterThan(0);
  env.advance(5_000);
  expect(first.parts.peers.liveness.state(n3)).toBe('failed');
  expect(seen.map((change) => change.replace(/:.*/, ''))).toEqual(['n3 suspect', 'n3 failed']);
  expect(seen[1]).toMatch(/n2 reaches it, but this node has been unable to for too long$/);
  expect(env.clock.monotonicMs() - sinceMs).toBeLessThanOrEqual(10_000);
  // A node that monitors the peer directly ignores the other node's verdict.
  expect(second.parts.peers.liveness.state(n3)).toBe('up');
  expect(second.parts.peers.isUp(n3)).toBe(true);
});

test('a node in a cluster of 100 monitors 32 peers and connects to all of them', async () => {
  const env = new FakeEnv();
  const shared = new MemoryNetwork({ env }, { latencyMs: 1 });
  const { network } = await startNode(env, shared, 1, 100);
  env.advance(10);
  const ports = (channel: PeerChannel): number =>
    new Set(network.dialled.filter((each) => each.channel === channel).map(({ port }) => port)).size;
  expect(ports('control')).toBe(32);
  expect(ports('data')).toBe(99);
});

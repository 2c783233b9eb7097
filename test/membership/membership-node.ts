/**
 * A node with only heartbeats, failure detection and gossip, wired as in src/membership/peers.ts. It has no stores or data links.
 * The control stream represents both links, because any fault that breaks one also breaks the other.
 */

import { ClusterLayout } from '../../src/config/cluster-layout.ts';
import type { Config } from '../../src/config/config.ts';
import type { Network } from '../../src/env/network.ts';
import { Hello } from '../../src/gen/kindred/peer/v1/peer.ts';
import type { LivenessChange } from '../../src/membership/core/failure-detector.ts';
import { NodeGossip } from '../../src/membership/gossip/node-gossip.ts';
import { Heartbeat } from '../../src/membership/liveness/heartbeat.ts';
import { HeartbeatServer } from '../../src/membership/liveness/heartbeat-server.ts';
import { AccrualLiveness } from '../../src/membership/liveness/liveness.ts';
import { peerProtocol } from '../../src/peer-link/compatibility.ts';
import { EventOwner } from '../simulation/kernel/scheduler.ts';
import type { SimulatedClock } from '../simulation/kernel/simulated-clock.ts';
import { SimulatedEnv } from '../simulation/kernel/simulated-env.ts';
import type { SimulatedNetwork } from '../simulation/world/simulated-network.ts';
import type { World } from '../simulation/world/world.ts';
import { type BytesSent, meteredNetwork } from './metered-network.ts';

export interface MembershipNodeDependencies {
  readonly world: World;
  readonly network: SimulatedNetwork;
  readonly clock: SimulatedClock;
  /** The bytes that the node has sent, across restarts. */
  readonly sent: BytesSent;
  readonly onChange: (change: LivenessChange) => void;
  /** Called when this node receives new gossip about other nodes. */
  readonly onNews: (nodes: readonly string[]) => void;
}

export interface MembershipNodeOptions {
  readonly config: Config;
  readonly index: number;
  /** The process number, starting at 1. */
  readonly life: number;
}

/** Has the same length as a real digest. */
const layoutDigest = '0123456789abcdef';
const placesNothing = (): never => {
  throw new Error('assertion failed: placement is not used here');
};
/** Matches `probeShare` in src/membership/liveness/heartbeats.ts. */
const probeShare = 0.8;
/** The number of heartbeat intervals to keep. This is enough for a run, and saves memory with 1,000 nodes. */
const samplesMax = 256;

/** One process of a node. */
export class MembershipNode {
  readonly id: string;
  readonly liveness: AccrualLiveness;
  readonly gossip: NodeGossip;
  readonly #dependencies: MembershipNodeDependencies;
  readonly #options: MembershipNodeOptions;
  readonly #owner: EventOwner;
  readonly #env: SimulatedEnv;
  readonly #network: Network;
  readonly #heartbeats = new Map<string, Heartbeat>();
  readonly #server: HeartbeatServer;

  constructor(dependencies: MembershipNodeDependencies, options: MembershipNodeOptions) {
    const { config, index, life } = options;
    const { world, network, clock } = dependencies;
    this.id = config.node;
    this.#dependencies = dependencies;
    this.#options = options;
    this.#owner = new EventOwner(this.id, index * 64 + Math.min(life, 63));
    const env = new SimulatedEnv(world, {
      owner: this.#owner,
      clock,
      random: world.randomFor(`node ${this.id} ${life}`),
      rarePathPercent: () => 0,
    });
    this.#env = env;
    this.#network = meteredNetwork(network.endpoint(this.id, this.#owner), dependencies.sent);
    const generation = env.clock.wallMicros();
    const own = Hello.fromPartial({
      protocolVersion: peerProtocol.oldest,
      clusterId: config.cluster.id,
      nodeId: this.id,
      replicaId: index * 64 + life,
      // The full text would be 100 KB for 1,000 members, and a run has many handshakes.
      configuration: layoutDigest,
      softwareVersion: '0.9.0',
      generation,
    });
    const hello = (): Hello => own;
    this.gossip = new NodeGossip(
      {
        env,
        network: this.#network,
        hello,
        layout: new ClusterLayout(config, placesNothing),
        layoutDigest: () => layoutDigest,
        stateOf: (node) => this.liveness.state(node),
        facts: () => ({ load: '0', hints: '0' }),
      },
      config.gossip,
    );
    this.liveness = new AccrualLiveness(
      {
        env,
        board: this.gossip.verdicts,
        askToProbe: (node, probers) => {
          for (const prober of probers) this.#heartbeats.get(prober)?.askToProbe([node]);
        },
      },
      {
        self: this.id,
        peers: config.members.map(({ id }) => id).filter((id) => id !== this.id),
        intervalMs: config.heartbeat.intervalMs,
        ...config.failureDetector,
        samplesMax,
      },
    );
    this.liveness.onChange((change) => {
      this.gossip.partnersChanged(change);
      dependencies.onChange(change);
    });
    this.gossip.onNews((news) => dependencies.onNews(news.map(({ node }) => node)));
    for (const { id, host, peerPort } of config.members) {
      if (!this.liveness.watched.has(id)) continue;
      this.#heartbeats.set(id, this.#heartbeat(id, { host, port: peerPort }, hello));
    }
    const members = new Set<string>(config.members.map(({ id }) => id));
    this.#server = new HeartbeatServer({
      env,
      hello,
      isMember: (node) => members.has(node),
      hybridMicros: () => env.clock.wallMicros(),
      probe: (node, done) =>
        this.#heartbeats.get(node)?.probe(probeShare * config.failureDetector.probeTimeoutMs, done) ?? false,
    });
  }

  async start(): Promise<void> {
    const { members } = this.#options.config;
    const own = members[this.#options.index];
    if (own === undefined) throw new Error(`assertion failed: ${this.id} is a member`);
    await this.#network.listen({ host: own.host, port: own.peerPort }, (channel, stream) => {
      if (channel === 'gossip') this.gossip.accept(stream);
      else this.#server.accept(stream);
    });
    this.liveness.start();
    for (const heartbeat of this.#heartbeats.values()) heartbeat.start();
    this.gossip.start();
  }

  /** Kills the process. If `silently`, the machine dies too, so peers see no connection reset. */
  kill(silently: boolean): void {
    this.#owner.state = 'halted';
    this.#dependencies.network.kill(this.#owner, { silently });
  }

  #heartbeat(
    peer: string,
    address: { readonly host: string; readonly port: number },
    hello: () => Hello,
  ): Heartbeat {
    const { config } = this.#options;
    const env = this.#env;
    return new Heartbeat(
      {
        network: this.#network,
        env,
        hello,
        hybridMicros: () => env.clock.wallMicros(),
        onProbed: (results) => {
          for (const { nodeId, reachable } of results) this.liveness.probed(nodeId, peer, reachable);
        },
        onResponse: (sample) => this.liveness.heartbeatResponded(peer, sample),
        onOpen: () => {
          this.liveness.channelOpened(peer, 'control');
          this.liveness.channelOpened(peer, 'data');
        },
        onBroken: (reason) => {
          this.liveness.channelBroken(peer, 'control', reason);
          this.liveness.channelBroken(peer, 'data', reason);
        },
      },
      {
        peer,
        address,
        intervalMs: config.heartbeat.intervalMs,
        silentMsMax: config.failureDetector.acceptablePauseMs + 2 * config.heartbeat.intervalMs,
        backoffMsMin: config.peers.reconnectMs,
        backoffMsMax: Math.min(2_000, config.peers.reconnectMsMax),
      },
    );
  }
}

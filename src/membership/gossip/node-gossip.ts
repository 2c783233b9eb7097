/** Publishes this node's state through gossip and collects the state of its peers. Part of the composition root, like peers.ts. */

import type { GossipConfig } from '../../config/config.ts';
import type { NodeContext } from '../../context/node-context.ts';
import { encodeAddress } from '../../core/cluster-map/member-address.ts';
import type { Timer } from '../../env/env.ts';
import type { FrameStream, Network } from '../../env/network.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import type { Admit } from '../../peer-link/hello.ts';
import type { LivenessChange } from '../core/failure-detector.ts';
import { GossipState, type MemberNews } from '../core/gossip-state.ts';
import type { PeerState } from '../core/peer-suspicion.ts';
import { Gossip, type GossipPeer } from './gossip.ts';
import { type GossipCounters, GossipExchange } from './gossip-exchange.ts';
import { GossipServer } from './gossip-server.ts';
import { GossipedVerdicts } from './gossiped-verdicts.ts';

export interface NodeGossipDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  readonly network: Network;
  readonly hello: () => Hello;
  /** Returns the digest of the configuration. Gossip sends the digest in its handshakes and also publishes it as an entry. */
  readonly layoutDigest: () => string;
  readonly stateOf: (node: string) => PeerState;
  /** Returns the entries that change at runtime, such as `load` and `hints`. Polled every few seconds. */
  readonly facts?: () => Readonly<Record<string, string>>;
  readonly onRejected?: (node: string, reason: string) => void;
  readonly admit?: Admit;
}

/** The gossip entry in which a node publishes its address. */
export const addressEntry = 'address';
/** If no seeds are configured, this many members serve as seeds. Every node picks the members with the lowest IDs. */
const seedsDefault = 3;
/** How often `facts` is polled and published. Large clusters publish less often, because every change is sent to every node. */
const factsEveryMs = { least: 5_000, forEachMember: 50 };

/**
 * Rounds a count up to a power of two. This makes the value change less often, which matters because every change is sent to all
 * nodes.
 */
export function roundedFact(count: number): string {
  return String(count < 1 ? 0 : 2 ** Math.ceil(Math.log2(count)));
}

export class NodeGossip {
  readonly verdicts: GossipedVerdicts;
  readonly state: GossipState;
  readonly #deps: NodeGossipDependencies;
  readonly #config: GossipConfig;
  readonly #exchange: GossipExchange;
  readonly #gossip: Gossip;
  readonly #server: GossipServer;
  readonly #listeners: ((news: readonly MemberNews[]) => void)[] = [];
  #members: readonly string[];
  #timer: Timer | undefined;

  constructor(dependencies: NodeGossipDependencies, gossip: GossipConfig) {
    this.#deps = dependencies;
    this.#config = gossip;
    const { env, network, layout, stateOf, onRejected } = dependencies;
    const { self } = layout;
    const ids = this.#memberIds();
    // Send only a digest of the configuration. With 1,000 members, the full text is about 100 times the size of the gossip updates.
    const hello = (): Hello => ({
      ...dependencies.hello(),
      configuration: JSON.stringify({ layoutDigest: dependencies.layoutDigest() }),
    });
    this.#members = ids;
    this.state = new GossipState({ self: self.id, members: ids, generation: hello().generation });
    this.verdicts = new GossipedVerdicts(this.state, self.id);
    const onNews = (news: readonly MemberNews[]): void => {
      this.verdicts.noticed(news);
      for (const listener of this.#listeners) listener(news);
    };
    this.#exchange = new GossipExchange({ env, state: this.state, onNews }, gossip);
    this.#server = new GossipServer({
      env,
      exchange: this.#exchange,
      hello,
      isMember: (node) => layout.isMember(node),
      admit: dependencies.admit,
    });
    this.#gossip = new Gossip(
      {
        env,
        network,
        exchange: this.#exchange,
        hello,
        isFailed: (node) => stateOf(node) === 'failed',
        onRejected,
      },
      { ...this.#partners(), intervalMs: gossip.intervalMs },
    );
    this.#publishOwnEntries(hello().softwareVersion);
  }

  accept(stream: FrameStream): void {
    this.#server.accept(stream);
  }

  start(): void {
    this.#publishFacts();
    this.#gossip.start();
  }

  membersChanged(): void {
    const ids = this.#memberIds();
    for (const node of this.#members) if (!ids.includes(node)) this.verdicts.forget(node);
    this.#members = ids;
    this.state.setMembers(ids);
    this.state.set('layout', this.#deps.layoutDigest());
    const { peers, seeds } = this.#partners();
    this.#gossip.setPeers(peers, seeds);
    this.#server.acceptor.closeNonMembers();
  }

  close(): void {
    this.#timer?.cancel();
    this.#gossip.close();
    this.#server.acceptor.closeAll();
  }

  /** Must be called when a peer fails or recovers. */
  partnersChanged({ node, from }: Pick<LivenessChange, 'node' | 'from'>): void {
    const { layout } = this.#deps;
    this.#gossip.partnersChanged();
    if (from === 'failed' && layout.regionOf(node) !== layout.region) this.#gossip.reconnect(node);
  }

  /** Registers a listener for changes to the entries of other nodes. */
  onNews(listener: (news: readonly MemberNews[]) => void): void {
    this.#listeners.push(listener);
  }

  get counters(): GossipCounters {
    return this.#exchange.counters;
  }

  /** Returns the IDs of all members. The list includes this node even after it has left the cluster. */
  #memberIds(): readonly string[] {
    const { self, others } = this.#deps.layout;
    return [self, ...others].map(({ id }) => id).sort();
  }

  #partners(): { readonly peers: readonly GossipPeer[]; readonly seeds: readonly string[] } {
    const { seeds } = this.#config;
    return {
      peers: this.#deps.layout.others.map(({ id, host, peerPort }) => ({
        node: id,
        host,
        port: peerPort,
      })),
      seeds: seeds.length > 0 ? seeds : this.#memberIds().slice(0, seedsDefault),
    };
  }

  #publishOwnEntries(softwareVersion: string): void {
    const { self } = this.#deps.layout;
    this.state.set(addressEntry, encodeAddress(self));
    this.state.set('zone', self.zone);
    this.state.set('version', softwareVersion);
    this.state.set('layout', this.#deps.layoutDigest());
  }

  /** Publishes the entries that `facts` returns, and schedules the next update. */
  #publishFacts(): void {
    const { env, facts, layout } = this.#deps;
    for (const [key, value] of Object.entries(facts?.() ?? {})) this.state.set(key, value);
    const { least, forEachMember } = factsEveryMs;
    this.#timer = env.timers.after(Math.max(least, forEachMember * layout.members.length), () => {
      this.verdicts.refresh();
      this.#publishFacts();
    });
  }
}

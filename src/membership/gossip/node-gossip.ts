/**
 * What this node tells the others about itself, and what it learns about them by gossip. Part of the composition root, beside
 * peers.ts.
 */

import type { GossipConfig } from '../../config/config.ts';
import { encodeAddress } from '../../core/cluster-map/member-address.ts';
import { GossipState, type MemberNews } from '../../core/membership/gossip-state.ts';
import type { Env, Timer } from '../../env/env.ts';
import type { FrameStream, Network } from '../../env/network.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { Admit } from '../../peer-link/hello.ts';
import type { LivenessState } from '../liveness/liveness.ts';
import { Gossip, type GossipPeer } from './gossip.ts';
import { GossipCodec } from './gossip-codec.ts';
import { type GossipCounters, GossipExchange } from './gossip-exchange.ts';
import { GossipServer } from './gossip-server.ts';
import { GossipedVerdicts } from './gossiped-verdicts.ts';

export interface NodeGossipDependencies {
  readonly env: Env;
  readonly network: Network;
  readonly layout: ClusterLayout;
  /** This node's greeting. */
  readonly hello: () => Hello;
  /** The digest of the configuration in greetings. Gossip sends it as an entry of its own, in the place of the configuration. */
  readonly layoutDigest: () => string;
  /** Whether a peer is up, as this node sees it. */
  readonly stateOf: (node: string) => LivenessState;
  /** Facts that change while the node runs, by key: `load`, `hints`. Asked for every few seconds. */
  readonly facts?: () => Readonly<Record<string, string>>;
  readonly onRejected?: (node: string, reason: string) => void;
  readonly admit?: Admit;
}

/** The gossip entry in which a node publishes its address. */
export const addressEntry = 'address';
/** How many seeds to use if none are configured: the first members by id, the same everywhere. */
const seedsDefault = 3;
/** How often facts are sent. Less often in large clusters, because each fact goes to every node. */
const factsEveryMs = { least: 5_000, forEachMember: 50 };

/** Rounds a count up to a power of two, because every change of a fact is sent to all nodes. */
export function roundedFact(count: number): string {
  return String(count < 1 ? 0 : 2 ** Math.ceil(Math.log2(count)));
}

/** Gossip of one node. */
export class NodeGossip {
  /** Where verdicts are published and received. */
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
    // The configuration of a thousand members is a hundred times as long as the news, and its digest is enough.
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
    this.#exchange = new GossipExchange(
      { env, state: this.state, codec: new GossipCodec(ids), onNews },
      gossip,
    );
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
    this.#tellAboutSelf(hello().softwareVersion);
  }

  /** Takes a `gossip` stream that the network accepted. */
  accept(stream: FrameStream): void {
    this.#server.accept(stream);
  }

  start(): void {
    this.#tellFacts();
    this.#gossip.start();
  }

  /** The layout has other members now. */
  membersChanged(): void {
    const ids = this.#memberIds();
    for (const node of this.#members) if (!ids.includes(node)) this.verdicts.forget(node);
    this.#members = ids;
    this.state.setMembers(ids);
    this.state.set('layout', this.#deps.layoutDigest());
    this.#exchange.codec.setMembers(ids);
    const { peers, seeds } = this.#partners();
    this.#gossip.setPeers(peers, seeds);
    this.#server.acceptor.closeNonMembers();
  }

  close(): void {
    this.#timer?.cancel();
    this.#gossip.close();
    this.#server.acceptor.closeAll();
  }

  /** A peer failed or came back. */
  partnersChanged(): void {
    this.#gossip.partnersChanged();
  }

  /** Calls back after entries of others have changed. */
  onNews(listener: (news: readonly MemberNews[]) => void): void {
    this.#listeners.push(listener);
  }

  /** What gossip has done and refused, and what it costs. */
  get counters(): GossipCounters {
    return this.#exchange.counters;
  }

  /** Streams open now, those that peers dialled among them. */
  get streams(): number {
    return this.#gossip.streams + this.#server.acceptor.size;
  }

  /** Includes this node, even after it has left. */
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

  #tellAboutSelf(softwareVersion: string): void {
    const { self } = this.#deps.layout;
    this.state.set(addressEntry, encodeAddress(self));
    this.state.set('zone', self.zone);
    this.state.set('version', softwareVersion);
    this.state.set('layout', this.#deps.layoutDigest());
  }

  /** Sends the facts now, and regularly from now on. */
  #tellFacts(): void {
    const { env, facts, layout } = this.#deps;
    for (const [key, value] of Object.entries(facts?.() ?? {})) this.state.set(key, value);
    const { least, forEachMember } = factsEveryMs;
    this.#timer = env.timers.after(Math.max(least, forEachMember * layout.members.length), () => {
      this.verdicts.refresh();
      this.#tellFacts();
    });
  }
}

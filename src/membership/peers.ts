/**
 * This node's connections to all others: a data link and a heartbeat to each, in both directions, and who is up because of them.
 * They follow the layout when members join, leave or move. Part of the composition root, beside node.ts.
 */

import type { Config, MemberConfig } from '../config/config.ts';
import type { MemberAddress } from '../core/cluster-map/member-address.ts';
import type { NodeId } from '../core/identity.ts';
import type { ProbeCounts } from '../core/membership/failure-detector.ts';
import type { Timer } from '../env/env.ts';
import type { FrameStream, Listener } from '../env/network.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import type { Admit } from '../peer-link/hello.ts';
import { PeerLink, type PeerLinkDependencies } from '../peer-link/peer-link.ts';
import { PeerServer } from '../peer-link/peer-server.ts';
import type { PeerCallHandlers, PeerServerDependencies } from '../peer-link/served-calls.ts';
import { EngineError } from '../storage/engine.ts';
import { addressEntry, NodeGossip, type NodeGossipDependencies } from './gossip/node-gossip.ts';
import { Joining, type JoiningDependencies } from './joining.ts';
import { Heartbeats, type HeartbeatsDependencies, isWhereItWas } from './liveness/heartbeats.ts';
import { AccrualLiveness, type Liveness } from './liveness/liveness.ts';
import { LivenessLog } from './liveness/liveness-log.ts';
import { PeerLocator, type PeerLocatorDependencies } from './peer-locator.ts';

export interface PeersDependencies
  extends JoiningDependencies,
    PeerLocatorDependencies,
    Omit<HeartbeatsDependencies, 'detector' | 'admit'> {
  /** A digest of the configuration in greetings. */
  readonly layoutDigest: () => string;
  /** See `PeerServerDependencies`. */
  readonly arrivedMs: () => number;
  /** Called for a peer whose cluster map is newer than this node's. */
  readonly onNewerMap: (node: NodeId) => void;
  /** A node that is not a member yet waits to be added. */
  readonly onJoining: (stream: FrameStream) => void;
  /** What this node publishes about itself by gossip while it runs. */
  readonly facts: NonNullable<NodeGossipDependencies['facts']>;
}

/** The room for everything around the largest record in its frame. */
const envelopeBytes = 64 * 1024;
/** The maximum size of one peer's background calls under way. Nobody waits for them. */
const backgroundBytesMax = 16 * 1024 * 1024;
/** A suspect peer is asked only if nobody better is left, as if it were this much further away. */
const suspectPenaltyMs = 60_000;
/**
 * How many heartbeat intervals a starting node waits for its peers. That is long for a greeting, and short for the start of a
 * cluster.
 */
const joinIntervals = 2;
/**
 * A former member may call for this long. Its calls are refused because they were placed by an older map, which makes it look for
 * the newer one.
 */
const farewellMs = 10_000;

/** The links to one peer. */
interface Links {
  readonly member: MemberConfig;
  readonly data: PeerLink;
  readonly background: PeerLink;
}

export class Peers {
  readonly liveness: Liveness;
  readonly gossip: NodeGossip;
  readonly #deps: PeersDependencies;
  readonly #config: Config;
  readonly #links = new Map<NodeId, Links>();
  /** Used in the place of links to nodes that are not members. */
  readonly #closedLink: PeerLink;
  readonly #detector: AccrualLiveness;
  readonly #livenessLog: LivenessLog;
  readonly #heartbeats: Heartbeats;
  readonly #joining: Joining;
  readonly #locator: PeerLocator;
  readonly #admit: Admit = (hello, own) => this.#locator.admit(hello, own);
  /** Answer the calls of others, one server for each kind of link. None before the start. */
  #servers: readonly PeerServer[] = [];
  #listener: Listener | undefined;
  readonly #onViewChange = new Set<() => void>();
  #farewell: Timer | undefined;
  #state: 'made' | 'running' | 'stopped' = 'made';

  constructor(dependencies: PeersDependencies, config: Config) {
    this.#deps = dependencies;
    this.#config = config;
    const { env, layout, log } = dependencies;
    // This comes first, because it restores the addresses that the other parts dial.
    this.#locator = new PeerLocator(
      dependencies,
      {
        processOf: (node) => this.processOf(node),
        gossipedAddressOf: (node) => this.gossip.state.get(node, addressEntry),
      },
      config,
    );
    this.#joining = new Joining(dependencies);
    this.#livenessLog = new LivenessLog(dependencies);
    this.gossip = new NodeGossip(
      {
        ...dependencies,
        admit: this.#admit,
        stateOf: (node) => this.#detector.state(node),
        // The other channels log this as an error, with what differs.
        onRejected: (node, reason) =>
          log.debug({ peer: node }, `${node} and this node do not gossip: ${reason}`),
      },
      config.gossip,
    );
    this.#detector = new AccrualLiveness(
      {
        env,
        board: this.gossip.verdicts,
        askToProbe: (node, probers) => this.#heartbeats.askToProbe(node, probers),
      },
      {
        self: config.node,
        peers: layout.others.map(({ id }) => id),
        intervalMs: config.heartbeat.intervalMs,
        ...config.failureDetector,
      },
    );
    this.liveness = this.#detector;
    this.#detector.onChange((change) => {
      this.gossip.partnersChanged();
      this.#livenessLog.changed(change);
    });
    this.#detector.onChange(({ node }) => this.#stateChanged(node));
    this.gossip.onNews((news) => {
      for (const { node, entries } of news)
        if (entries.some(({ key }) => key === addressEntry)) this.#locator.search(node);
    });
    this.#heartbeats = new Heartbeats(
      { ...dependencies, detector: this.#detector, admit: this.#admit },
      {
        opened: (node) => {
          this.#livenessLog.started(node);
          this.#isThere(node);
          this.#joining.answered(node);
        },
        broken: (node, stopping) => {
          if (stopping) this.#livenessLog.stopped(node);
          if (!this.#joining.isChecked) this.#joining.answered(node);
        },
      },
      config,
    );
    this.#closedLink = this.#newLink('', { host: '', port: 0 }, 'background');
    this.#closedLink.close();
    for (const member of layout.others) this.#connect(member);
    layout.onRelocation(() => this.#membersChanged());
    layout.onChange((map, before) => {
      this.#membersChanged();
      // Peers that refused the former greeting may accept the new one.
      if (map.origin !== before.origin) for (const { id } of layout.others) this.#isThere(id);
    });
  }

  /**
   * Listens, and begins to connect to the others, whose calls the handlers answer. Throws NetworkError if the address is in use.
   */
  async start(handlers: PeerCallHandlers): Promise<void> {
    const { queueBytesMax } = this.#config.peers;
    const server = this.#serverOf(handlers, queueBytesMax);
    const backgroundServer = this.#serverOf(handlers, Math.min(queueBytesMax, backgroundBytesMax));
    this.#servers = [server, backgroundServer];
    const address = { host: this.#config.listen.host, port: this.#deps.layout.self.peerPort };
    this.#listener = await this.#deps.network.listen(address, (channel, stream) => {
      if (channel === 'data') server.accept(stream);
      else if (channel === 'background') backgroundServer.accept(stream);
      else if (channel === 'control') this.#heartbeats.accept(stream);
      else if (channel === 'joining') this.#deps.onJoining(stream);
      else this.gossip.accept(stream);
    });
    this.#detector.start();
    this.#state = 'running';
    const links = [...this.#links.values()];
    for (const { data } of links) data.start();
    for (const { background } of links) background.start();
    this.#joining.begin(this.#detector.watched, joinIntervals * this.#config.heartbeat.intervalMs);
    this.#heartbeats.start();
    this.gossip.start();
    this.#locator.start();
  }

  /**
   * Resolves when every peer has answered the first greeting, has refused it or could not be reached, but after two heartbeat
   * intervals at the latest. By then any reachable peer has noticed if this store was put back to an earlier state, so nothing
   * that makes dots may begin before. A store that holds the data of another one waits until all judges have accepted it, as long
   * as that takes. Then `judged` is true.
   */
  get joined(): Promise<void> {
    return this.#joining.joined;
  }

  /** Whether `joined` has resolved. */
  get hasJoined(): boolean {
    return this.#joining.hasJoined;
  }

  /** Whether this node may answer calls at all: if its store has judges, all of them have accepted it. */
  get checked(): boolean {
    return !this.#joining.isChecked || this.hasJoined;
  }

  async stop(): Promise<void> {
    this.#state = 'stopped';
    this.#joining.stop();
    this.#locator.close();
    this.#farewell?.cancel();
    this.#detector.close();
    this.gossip.close();
    this.#heartbeats.close();
    for (const { data } of this.#links.values()) data.close();
    for (const { background } of this.#links.values()) background.close();
    for (const server of this.#servers) server.close();
    await this.#listener?.close();
  }

  /** This node's greeting has changed. Closes the connections to peers that must not talk to it any more. */
  recheck(): void {
    for (const { data, background } of this.#links.values()) {
      data.recheck();
      background.recheck();
    }
    for (const server of this.#servers) server.recheck();
  }

  /**
   * The link to another member. Ask again after each map, because the link to a node that leaves or gets another address is
   * closed. Every call through a closed link ends as `not-sent`. For a node that is not a member this returns such a link.
   */
  link(node: NodeId): PeerLink {
    return this.#links.get(node)?.data ?? this.#closedLink;
  }

  /** The link for calls that no client waits for: hints, comparisons and their repairs. Otherwise like `link`. */
  background(node: NodeId): PeerLink {
    return this.#links.get(node)?.background ?? this.#closedLink;
  }

  /** A new stream on which the cluster map can be asked for. A node that is not a member needs an `address`. */
  joiningStream(node: NodeId, address: MemberAddress = this.#deps.layout.member(node)): FrameStream {
    return this.#deps.network.dial({ host: address.host, port: address.peerPort, node }, 'joining');
  }

  /** Problems with the addresses of peers that need an operator, one sentence each. */
  get alarms(): readonly string[] {
    return this.#locator.alarms;
  }

  /** What became of the probes that helpers were asked for, since the start. */
  get probes(): ProbeCounts {
    return this.#detector.probes;
  }

  /** How badly this node itself hears: 0 (well) to 7. The higher, the more patient it is with others. */
  get healthScore(): number {
    return this.#detector.healthScore;
  }

  /**
   * Calls back whenever a peer's state has changed, or whether anything can be sent to it. Ends when the returned function is
   * called.
   */
  onViewChange(listener: () => void): () => void {
    this.#onViewChange.add(listener);
    return () => this.#onViewChange.delete(listener);
  }

  /** The incarnation that this node announced when it last refuted a suspicion. 0: it never did. */
  get incarnation(): number {
    return this.#detector.incarnation;
  }

  /** Whether the node is up and connected, so that what is sent now can arrive. Always true for this node. */
  isUp(node: NodeId): boolean {
    if (node === this.#config.node) return true;
    return this.#detector.isUp(node) && this.link(node).connected;
  }

  /** The handshake of a member's current process, or `undefined` if the member is down. */
  processOf(node: string): Hello | undefined {
    return this.isUp(node as NodeId) ? this.link(node as NodeId).peer : undefined;
  }

  /** `undefined`: the node has never answered a heartbeat, or is not sent any. */
  heartbeatAgoMs(node: NodeId): number | undefined {
    return this.#detector.heartbeatAgoMs(node);
  }

  latencyMs(node: NodeId): number {
    if (node === this.#config.node) return 0;
    const penaltyMs = this.#detector.state(node) === 'up' ? 0 : suspectPenaltyMs;
    return (this.link(node).latencyMs ?? 0) + penaltyMs;
  }

  usualMs(node: NodeId): number | undefined {
    return node === this.#config.node ? undefined : this.link(node).latencyMsP95;
  }

  /** The newest mark that the node has said its store holds on stable storage; 0: not known. */
  storedMarkOf(node: NodeId): number {
    return this.#heartbeats.storedMarkOf(node);
  }

  /** Peer calls under way, in and out. */
  get callsInFlight(): number {
    let calls = 0;
    for (const server of this.#servers) calls += server.callsInFlight;
    for (const { data, background } of this.#links.values()) {
      calls += data.callsInFlight + background.callsInFlight;
    }
    return calls;
  }

  /** Calls of other nodes on the data channel since the start. Nearly all of them are made for clients. */
  get clientCallsServed(): number {
    return this.#servers[0]?.counters.calls ?? 0;
  }

  /** Why this node does not answer calls yet, or not those that need a node which has joined. */
  #notServing(needsJoined: boolean): string | undefined {
    if (!this.checked) return 'the data of this node are yet to be judged';
    return needsJoined && !this.hasJoined ? 'the node is starting' : undefined;
  }

  /** The peer's liveness or its data link has changed. */
  #stateChanged(node: string): void {
    this.#locator.search(node);
    // A second process with this node id may have connected while the first one was not up.
    if (this.#locator.isClaimedElsewhere(node)) for (const server of this.#servers) server.recheck();
    this.#viewChanged();
  }

  #viewChanged(): void {
    for (const listener of [...this.#onViewChange]) listener();
  }

  /**
   * One channel has reached the peer, or the peer has reached this node. So the other channels now connect without their long
   * pauses.
   */
  #isThere(node: NodeId): void {
    const links = this.#links.get(node);
    links?.data.redial();
    links?.background.redial();
    this.#heartbeats.redial(node);
  }

  /** The layout has another map, or a member has moved. Members that stay where they are notice nothing. */
  #membersChanged(): void {
    if (this.#state === 'stopped') return;
    const { env, layout } = this.#deps;
    this.gossip.membersChanged();
    this.#detector.setPeers(layout.others.map(({ id }) => id));
    this.#heartbeats.follow();
    const gone: NodeId[] = [];
    for (const { member, data, background } of [...this.#links.values()]) {
      if (isWhereItWas(member, layout)) continue;
      if (!layout.isMember(member.id)) gone.push(member.id);
      // This comes first, because a link reports when it closes, and this is no news about the peer.
      this.#links.delete(member.id);
      data.close();
      background.close();
    }
    for (const member of layout.others) if (!this.#links.has(member.id)) this.#connect(member);
    if (gone.length > 0) this.#forget(gone);
    this.#locator.membersChanged();
    // Called at the end of the tick, because its listeners ask parts of the node that learn of the map after this one.
    env.timers.endOfTick(() => this.#viewChanged());
  }

  #forget(gone: readonly NodeId[]): void {
    const notAccepted = [...this.#links].filter(([, { data }]) => !data.connected).map(([node]) => node);
    for (const node of gone) {
      this.#heartbeats.forget(node);
      this.#livenessLog.forget(node);
      this.#joining.left(node, notAccepted);
    }
    this.#farewell?.cancel();
    this.#farewell = this.#deps.env.timers.after(farewellMs, () => {
      for (const server of this.#servers) server.recheck();
    });
  }

  #serverOf(handlers: PeerCallHandlers, bytesInFlightMax: number): PeerServer {
    const { env, arrivedMs, hello, layout, log, onMismatch } = this.#deps;
    return new PeerServer(
      {
        env,
        arrivedMs,
        handlers,
        notServing: (call) => this.#notServing(call.needsJoined),
        storageFailure: (error) => (error instanceof EngineError ? error.code : undefined),
        onUnexpected: (error) => log.error({ error }, 'a call of a peer failed unexpectedly'),
        hello,
        isMember: (id) => layout.isMember(id),
        admit: this.#admit,
        layout,
        onNewerMap: (node) => this.#deps.onNewerMap(node as NodeId),
        checkStore: this.#heartbeats.checkStore,
        onMismatch,
        responding: (node) => this.#heartbeats.peer(node),
        onHandshake: (node) => this.#isThere(node as NodeId),
        onRejected: ({ node, reason }) =>
          log.error({ peer: node }, `refused ${node || 'a caller'}: ${reason}`),
        onMalformed: ({ node, message }) =>
          log.error({ peer: node }, `cut off ${node ?? 'a caller'}: ${message}`),
      } satisfies Required<PeerServerDependencies>,
      { bytesInFlightMax, replyBytesMax: this.#config.peers.frameBytesMax - envelopeBytes },
    );
  }

  #newLink(
    peer: string,
    address: { readonly host: string; readonly port: number },
    channel: 'data' | 'background',
  ): PeerLink {
    const { env, network, hello, layout, log } = this.#deps;
    const { peers } = this.#config;
    const onRejected = (reason: string): void => {
      log.error({ peer }, `${peer} and this node do not talk: ${reason}`);
    };
    const dependencies: Required<PeerLinkDependencies> = {
      network,
      env,
      hello,
      layoutVersion: () => layout.version,
      onNewerMap: () => this.#deps.onNewerMap(peer as NodeId),
      onRejected,
      checkStore: this.#heartbeats.checkStore,
    };
    return new PeerLink(dependencies, {
      peer,
      address,
      channel,
      backoffMsMin: peers.reconnectMs,
      backoffMsMax: peers.reconnectMsMax,
      queueBytesMax: peers.queueBytesMax,
      callBytesMax: peers.frameBytesMax - envelopeBytes,
    });
  }

  #connect(member: MemberConfig): void {
    const { id, host, peerPort: port } = member;
    const data = this.#newLink(id, { host, port }, 'data');
    const background = this.#newLink(id, { host, port }, 'background');
    this.#links.set(id, { member, data, background });
    data.onStateChange((state) => {
      if (this.#links.get(id)?.data !== data) return;
      if (state.kind === 'connected') {
        this.#detector.channelOpened(id, 'data');
        this.#isThere(id);
        if (this.#joining.isChecked) this.#joining.answered(id);
      } else this.#detector.channelBroken(id, 'data', state.message);
      this.#stateChanged(id);
    });
    if (this.#state !== 'running') return;
    data.start();
    background.start();
  }
}

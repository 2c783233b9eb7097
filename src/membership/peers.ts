/**
 * Manages this node's links and heartbeats to and from its peers, and derives liveness from them. The connections are updated when
 * members join, leave or move. Part of the composition root, like node.ts.
 */

import type { Config, MemberConfig } from '../config/config.ts';
import type { Alarm } from '../core/alarm.ts';
import { offeredMicros } from '../core/causality/start-window.ts';
import type { MemberAddress } from '../core/cluster-map/member-address.ts';
import type { NodeId } from '../core/identity.ts';
import type { Timer } from '../env/env.ts';
import type { FrameStream, Listener } from '../env/network.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import type { DialTarget } from '../peer-link/dialer.ts';
import type { Admit } from '../peer-link/hello.ts';
import { type LinkLimits, linkLimits, raisedLimits } from '../peer-link/link-limits.ts';
import type { CallName } from '../peer-link/peer-calls.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import type { PeerServer } from '../peer-link/peer-server.ts';
import { type PeerCallHandlers, storingCalls } from '../peer-link/served-calls.ts';
import { CopyGuard } from './copy-guard.ts';
import { addressEntry, NodeGossip } from './gossip/node-gossip.ts';
import { Joining, joinWaitMs } from './joining.ts';
import { ipEntry } from './learned-addresses.ts';
import { Heartbeats, hasSameAddress } from './liveness/heartbeats.ts';
import { AccrualLiveness } from './liveness/liveness.ts';
import { LivenessLog } from './liveness/liveness-log.ts';
import { linkProblemOf, memberLink } from './member-link.ts';
import { memberServer } from './member-server.ts';
import { PeerLocator } from './peer-locator.ts';
import type { LivenessView, PeersDependencies } from './peers-dependencies.ts';
import { SlowNodes } from './slow-nodes.ts';

/**
 * The maximum total size of one peer's background calls in flight. Background calls are those that no client
 * waits for.
 */
const backgroundBytesMax = 16 * 1024 * 1024;
/** Added to a suspect peer's latency, so that the peer is chosen only as a last resort. */
const suspectPenaltyMs = 60_000;
/** How long a removed member stays connected. Its calls fail with a stale map error, which prompts it to fetch the new map. */
const formerMemberGraceMs = 10_000;

interface Links {
  readonly member: MemberConfig;
  readonly data: PeerLink;
  readonly background: PeerLink;
}

export class Peers {
  readonly copies: CopyGuard;
  readonly liveness: LivenessView;
  readonly gossip: NodeGossip;
  readonly slow: SlowNodes;
  readonly #deps: PeersDependencies;
  readonly #config: Config;
  readonly #links = new Map<NodeId, Links>();
  /** The link that is returned for nonmembers. */
  readonly #closedLink: PeerLink;
  readonly #detector: AccrualLiveness;
  readonly #livenessLog: LivenessLog;
  readonly #heartbeats: Heartbeats;
  readonly #joining: Joining;
  readonly #locator: PeerLocator;
  readonly #admit: Admit = (hello, own) => this.#locator.admit(hello, own);
  /** One server for each kind of link. Empty until `start` is called. */
  #servers: readonly PeerServer[] = [];
  #limits: LinkLimits;
  #listener: Listener | undefined;
  readonly #onViewChange = new Set<() => void>();
  #farewell: Timer | undefined;
  #state: 'made' | 'running' | 'stopped' = 'made';

  constructor(given: PeersDependencies, config: Config) {
    const gossipedAddressOf = (node: string): string | undefined => this.gossip.state.get(node, addressEntry);
    const copies = new CopyGuard(given, gossipedAddressOf, config);
    const guarded = { ...given, ...copies.guarded(given.onMismatch), copies };
    // Create the locator first, because it restores the addresses that the other components dial.
    this.#locator = new PeerLocator(
      guarded,
      {
        processOf: (node) => this.processOf(node),
        gossip: () => this.gossip.state,
        checkStore: (hello) => this.#heartbeats.checkStore(hello),
        connectionsTo: (node) => [...this.#heartbeats.to(node), this.link(node), this.background(node)],
      },
      config,
    );
    const dependencies = { ...guarded, network: this.#locator.learned.network };
    this.copies = copies;
    this.#deps = dependencies;
    this.#config = config;
    const { env, layout, log } = dependencies;
    this.#limits = linkLimits(config, layout.map);
    this.#joining = new Joining(dependencies);
    this.#livenessLog = new LivenessLog(dependencies);
    this.gossip = new NodeGossip(
      {
        ...dependencies,
        admit: this.#admit,
        stateOf: (node) => this.#detector.state(node),
        // Log at debug level, because the other channels already log the rejection as an error, with the details.
        onRejected: (node, reason) =>
          log.debug({ peer: node }, `gossip handshake with ${node} was rejected: ${reason}`),
      },
      config.gossip,
    );
    this.#detector = new AccrualLiveness(
      {
        env,
        board: this.gossip.verdicts,
        regionOf: layout.regionOf,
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
    this.slow = new SlowNodes(
      {
        self: config.node,
        clock: env.clock,
        disk: dependencies.disk,
        links: this.#links,
        isRemote: (node) => this.#detector.regions.isRemote(node),
        onChange: () => this.#viewChanged(),
      },
      config.failureDetector.acceptablePauseMs,
    );
    this.#detector.onChange((change) => {
      this.gossip.partnersChanged(change);
      this.#livenessLog.changed(change);
    });
    this.#detector.onChange(({ node }) => this.#stateChanged(node));
    this.gossip.onNews((news) => {
      for (const { node, entries } of news)
        if (entries.some(({ key }) => key === addressEntry || key === ipEntry)) this.#locator.search(node);
    });
    this.#heartbeats = new Heartbeats(
      {
        ...dependencies,
        detector: this.#detector,
        admit: this.#admit,
        isUp: (node) => this.isUp(node as NodeId),
      },
      {
        opened: (node) => {
          this.#livenessLog.started(node);
          this.#isThere(node, this.#heartbeats.peer(node));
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
      this.#resize(linkLimits(config, map));
      this.#membersChanged();
      // This node's handshake has changed, so reconnect to any peers that rejected the previous handshake.
      if (map.origin !== before.origin) for (const { id } of layout.others) this.#isThere(id);
    });
  }

  /**
   * Starts serving calls with `handlers`, and connects to the peers. Throws NetworkError if the address is in use, and EngineError if
   * the store is a copy.
   */
  async start(handlers: PeerCallHandlers): Promise<void> {
    await this.copies.start();
    // Register this first, so that the new address is stored before the first watermark.
    void this.#joining.joined.then(() => this.copies.joined());
    const { queueBytesMax } = this.#limits;
    const server = this.#serverOf(handlers, queueBytesMax);
    const backgroundServer = this.#serverOf(handlers, Math.min(queueBytesMax, backgroundBytesMax));
    this.#servers = [server, backgroundServer];
    const address = { ...this.#config.listen, port: this.#deps.layout.self.peerPort };
    this.#listener = await this.#deps.network.listen(address, (channel, stream) => {
      if (channel === 'data') server.accept(stream);
      else if (channel === 'background') backgroundServer.accept(stream, channel);
      else if (channel === 'control') this.#heartbeats.accept(stream);
      else if (channel === 'joining') this.#deps.onJoining(stream);
      else this.gossip.accept(stream);
    });
    this.#detector.start();
    this.#state = 'running';
    const links = [...this.#links.values()];
    for (const { data } of links) data.start();
    for (const { background } of links) background.start();
    this.#joining.begin(
      this.#detector.watched,
      joinWaitMs(this.#detector, this.#config.heartbeat.intervalMs),
    );
    this.#heartbeats.start();
    this.gossip.start();
    this.#locator.start();
  }

  /**
   * Resolves once the first handshake with every peer has succeeded or failed, or after `joinWaitMs`. The
   * handshakes let peers detect whether this store was rolled back, so this node must not assign dots until
   * the promise resolves. If the store has data from another replica ID, there is no timeout. In that case,
   * the promise resolves only when all the approvers (see joining.ts) have accepted the store. `checked`
   * becomes true at the same time.
   */
  get joined(): Promise<void> {
    return this.#joining.joined;
  }

  get hasJoined(): boolean {
    return this.#joining.hasJoined;
  }

  /** True if this node may serve calls, because its store needs no approval or has been approved. */
  get checked(): boolean {
    return !this.#joining.isChecked || this.hasJoined;
  }

  async stop(): Promise<void> {
    this.#state = 'stopped';
    this.copies.close();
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

  /** Disconnects the peers that have become incompatible after a change to this node's handshake. */
  recheck(): void {
    for (const { data, background } of this.#links.values()) {
      data.recheck();
      background.recheck();
    }
    for (const server of this.#servers) server.recheck();
  }

  /**
   * Returns the link to a member, or a closed link for a nonmember. Don't cache the link across map changes, because it's closed
   * when the member leaves or moves. Calls on a closed link end as `not-sent`.
   */
  link(node: NodeId): PeerLink {
    return this.#links.get(node)?.data ?? this.#closedLink;
  }

  /** Like `link`, but for calls that no client waits for, such as hinted handoff and anti-entropy. */
  background(node: NodeId): PeerLink {
    return this.#links.get(node)?.background ?? this.#closedLink;
  }

  /** Opens a stream for requesting the cluster map. `address` is required for a nonmember. */
  joiningStream(node: NodeId, address: MemberAddress = this.#deps.layout.member(node)): FrameStream {
    return this.#deps.network.dial({ host: address.host, port: address.peerPort, node }, 'joining');
  }

  /** Messages about peer address conflicts that need an operator's attention. */
  get alarms(): readonly Alarm[] {
    return this.#locator.alarms;
  }

  /** Registers a listener for changes to any peer's liveness or connectivity. Returns a function that removes the listener. */
  onViewChange(listener: () => void): () => void {
    this.#onViewChange.add(listener);
    return () => this.#onViewChange.delete(listener);
  }

  /** Returns true if the node is up and connected. Always true for this node. */
  isUp(node: NodeId): boolean {
    if (node === this.#config.node) return true;
    return this.#detector.isUp(node) && this.link(node).connected;
  }

  /** Returns the peers that send this process no requests yet, although they respond to it. */
  pollUnnoticed(): readonly string[] {
    return this.#heartbeats.pollUnnoticed();
  }

  /** The handshake of a member's current process, or `undefined` if the member is down. */
  processOf(node: string): Hello | undefined {
    return this.isUp(node as NodeId) ? this.link(node as NodeId).peer : undefined;
  }

  /** The handshakes of a member's open streams to this node. They can outlive their process. */
  callersFrom(node: string): readonly Hello[] {
    return this.#servers.flatMap((server) => server.callerOf(node) ?? []);
  }

  /** Returns `undefined` if the node has never responded to a heartbeat or is unmonitored. */
  heartbeatAgoMs(node: NodeId): number | undefined {
    return this.#detector.heartbeatAgoMs(node);
  }

  latencyMs(node: NodeId): number {
    if (node === this.#config.node) return 0;
    const penaltyMs = this.#detector.state(node) === 'up' ? 0 : suspectPenaltyMs;
    return (this.link(node).latencyMs ?? 0) + penaltyMs + this.slow.penaltyMs(node);
  }

  /** The time that clients may base start deadlines on. See `offeredMicros`. */
  get offeredMicros(): number | undefined {
    const others = [...this.#links.keys()].map((node) => ({
      isFarAhead: this.#heartbeats.isFarAhead(node),
      offsetMicros: this.#detector.viewOf(node)?.clockOffsetMicros,
    }));
    return offeredMicros(this.#deps.clock, others, this.#config.clock.aheadMsMax * 1_000);
  }

  usualMs(node: NodeId): number | undefined {
    return node === this.#config.node ? undefined : this.link(node).latencyMsP95;
  }

  /** Returns the newest durable watermark that the node has reported, or 0 if unknown. */
  storedMarkOf(node: NodeId): number {
    return this.#heartbeats.storedMarkOf(node);
  }

  /** The number of incoming and outgoing calls in flight. */
  get callsInFlight(): number {
    let calls = 0;
    for (const server of this.#servers) calls += server.callsInFlight;
    for (const { data, background } of this.#links.values()) {
      calls += data.callsInFlight + background.callsInFlight;
    }
    return calls;
  }

  /** The total number of calls received on the data channel. Nearly all of them are on behalf of clients. */
  get clientCallsServed(): number {
    return this.#servers[0]?.counters.calls ?? 0;
  }

  /** Returns the reason that this node can't serve a call yet, or `undefined` if it can. */
  #notServing(needsJoined: boolean, name: CallName): string | undefined {
    if (this.#deps.disk.isBacklogged && storingCalls.has(name)) return "the node's disk is too far behind";
    if (!this.checked) return 'the node is waiting for its peers to approve its data';
    return needsJoined && !this.hasJoined ? 'the node is starting' : undefined;
  }

  /** Handles a change to the peer's liveness or data link. */
  #stateChanged(node: string): void {
    this.#locator.search(node);
    if (!this.isUp(node as NodeId)) this.copies.peerWentDown();
    // A second process with this node ID may have connected while the first one was down.
    if (this.#locator.isClaimedElsewhere(node)) for (const server of this.#servers) server.recheck();
    this.#viewChanged();
  }

  #viewChanged(): void {
    for (const listener of [...this.#onViewChange]) listener();
  }

  /**
   * Resets the backoff on all channels to a peer once an incoming or outgoing connection shows that the peer is reachable. If the
   * connection's handshake comes from a new `process`, also replaces the links to the previous process.
   */
  #isThere(node: NodeId, process?: Hello): void {
    for (const link of [this.link(node), this.background(node)]) {
      if (process !== undefined) link.supersede(process);
      link.redial();
    }
    this.#heartbeats.redial(node);
  }

  /** Handles a new cluster map or a member's new address. Connections to unchanged members are unaffected. */
  #membersChanged(): void {
    if (this.#state === 'stopped') return;
    const { env, layout } = this.#deps;
    this.gossip.membersChanged();
    this.#detector.setPeers(layout.others.map(({ id }) => id));
    this.#heartbeats.follow();
    const gone: NodeId[] = [];
    for (const { member, data, background } of [...this.#links.values()]) {
      if (hasSameAddress(member, layout)) continue;
      if (!layout.isMember(member.id)) gone.push(member.id);
      // Remove the link first, so that closing it isn't reported as a peer failure.
      this.#links.delete(member.id);
      data.close();
      background.close();
    }
    for (const member of layout.others) if (!this.#links.has(member.id)) this.#connect(member);
    if (gone.length > 0) this.#forget(gone);
    this.#locator.membersChanged();
    // Defer the notification, because listeners query other components, and those components haven't received the new map yet.
    env.timers.endOfTick(() => this.#viewChanged());
  }

  /**
   * Raises the link limits. They are never lowered, because large records may remain from a time when the
   * replication factor was higher.
   */
  #resize(limits: LinkLimits): void {
    this.#limits = raisedLimits(this.#limits, limits);
    const { queueBytesMax, messageBytesMax } = this.#limits;
    for (const { data, background } of this.#links.values())
      for (const link of [data, background]) link.resize({ queueBytesMax, callBytesMax: messageBytesMax });
    for (const server of this.#servers) server.resize({ replyBytesMax: messageBytesMax });
    this.#servers[0]?.resize({ bytesInFlightMax: queueBytesMax });
  }

  #forget(gone: readonly NodeId[]): void {
    const notAccepted = [...this.#links].filter(([, { data }]) => !data.connected).map(([node]) => node);
    for (const node of gone) {
      this.#heartbeats.forget(node);
      this.#livenessLog.forget(node);
      this.#joining.left(node, notAccepted);
    }
    this.#farewell?.cancel();
    this.#farewell = this.#deps.env.timers.after(formerMemberGraceMs, () => {
      for (const server of this.#servers) server.recheck();
    });
  }

  #serverOf(handlers: PeerCallHandlers, bytesInFlightMax: number): PeerServer {
    return memberServer(
      this.#deps,
      {
        handlers,
        diskDelayMs: () => this.slow.reportedDelayMs,
        notServing: (call, name) => this.#notServing(call.needsJoined, name),
        admit: this.#admit,
        checkStore: this.#heartbeats.checkStore,
        responding: (node) => this.#heartbeats.peer(node),
        onHandshake: (node, caller, addresses) => {
          this.#isThere(node as NodeId, caller);
          if (addresses !== undefined) this.#locator.accepted(caller, addresses);
        },
      },
      { bytesInFlightMax, replyBytesMax: this.#limits.messageBytesMax },
    );
  }

  #newLink(peer: string, address: DialTarget['address'], channel: 'data' | 'background'): PeerLink {
    const onBusy = (): void => this.slow.called(peer as NodeId);
    const dependencies = { ...this.#deps, checkStore: this.#heartbeats.checkStore, onBusy };
    return memberLink(dependencies, { peer, address, channel }, this.#config, this.#limits);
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
      this.#livenessLog.linkChanged(id, data.connected, linkProblemOf(data, this.#detector.viewOf(id)));
      this.#stateChanged(id);
    });
    if (this.#state !== 'running') return;
    data.start();
    background.start();
  }
}

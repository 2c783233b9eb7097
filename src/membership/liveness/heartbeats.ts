/** Sends and serves a node's heartbeats on the control channel, and records the watermarks that they carry. */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import type { Config, MemberConfig } from '../../config/config.ts';
import type { NodeContext } from '../../context/node-context.ts';
import type { HybridClock } from '../../core/causality/clocks.ts';
import type { NodeId } from '../../core/identity.ts';
import { machineOf } from '../../core/layout/machines.ts';
import type { FrameStream } from '../../env/network.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import type { Admit } from '../../peer-link/hello.ts';
import { DowntimeWitness } from '../core/downtime-witness.ts';
import { clockPeers } from '../core/watched-subset.ts';
import { StoreWitness } from '../store-witness.ts';
import { StoredMarks } from '../stored-watermarks.ts';
import {
  Heartbeat,
  type HeartbeatDependencies,
  type HeartbeatOptions,
  type HeartbeatState,
} from './heartbeat.ts';
import { HeartbeatServer } from './heartbeat-server.ts';
import type { AccrualLiveness } from './liveness.ts';

export interface HeartbeatsDependencies
  extends Pick<NodeContext, 'env' | 'layout' | 'clusterTime'>,
    Pick<HeartbeatDependencies, 'network' | 'hello'>,
    Required<
      Pick<
        HeartbeatDependencies,
        'storedMark' | 'running' | 'outdated' | 'onSetBack' | 'onOutdated' | 'onCopy' | 'onMark'
      >
    > {
  readonly clock: HybridClock;
  /** Selects the peers to monitor, and evaluates their responses. */
  readonly detector: AccrualLiveness;
  readonly admit: Admit;
  /** Returns true if this node sends requests to `node`. */
  readonly isUp: (node: string) => boolean;
  /** Called for every caller whose handshake is incompatible with this node. */
  readonly onMismatch: (caller: Hello) => void;
  /** The watermarks that peers reported before this process started. */
  readonly knownMarks: Iterable<KnownMark>;
}

export interface KnownMark extends Pick<Hello, 'replicaId' | 'generation'> {
  readonly nodeId: NodeId;
  readonly mark: number;
}

export interface HeartbeatsEvents {
  /** Called when the peer has accepted the handshake. */
  opened(node: NodeId): void;
  /** Called when the peer rejects this node, is unreachable or disconnects. `stopping` is true for a graceful close. */
  broken(node: NodeId, stopping: boolean): void;
}

/** A prober reports failure after this fraction of the probe timeout, as in HashiCorp's memberlist. */
const probeShare = 0.8;

interface Listening {
  readonly member: MemberConfig;
  readonly heartbeat: Heartbeat;
}

export class Heartbeats {
  readonly #witness = new StoreWitness();
  readonly #deps: HeartbeatsDependencies;
  readonly #events: HeartbeatsEvents;
  readonly #config: Config;
  readonly #marks = new StoredMarks();
  readonly #downtimes = new DowntimeWitness();
  readonly #listening = new Map<string, Listening>();
  /** The unmonitored peers whose heartbeats only measure their clocks. See `clockPeers`. */
  readonly #measuring = new Map<string, Listening>();
  readonly #farAhead = new Set<string>();
  readonly #state: Required<HeartbeatState>;
  readonly #server: HeartbeatServer;
  #isRunning = false;
  /** True once another machine has treated this process as up, or if the cluster had no other machine at the start. */
  #isReachable: boolean;

  constructor(dependencies: HeartbeatsDependencies, events: HeartbeatsEvents, config: Config) {
    this.#deps = dependencies;
    this.#events = events;
    this.#config = config;
    const { env, hello, layout, clock, clusterTime, outdated, onMismatch, storedMark, onMark } = dependencies;
    this.#isReachable = layout.others.every((member) => machineOf(member) === machineOf(layout.self));
    for (const known of dependencies.knownMarks) {
      this.#witness.remember(known.replicaId, known.generation, known.mark);
      this.#marks.heard({ ...known, formerReplicaId: 0, openedAtMark: 0 }, known.mark);
    }
    const hybridMicros = (): number => clock.now;
    this.#state = {
      hybridMicros,
      clusterTime,
      storedMark,
      onMark,
      outdated,
      witness: this.#witness,
      marks: this.#marks,
    };
    this.#server = new HeartbeatServer({
      ...this.#state,
      env,
      hello,
      isMember: (id) => layout.isMember(id),
      admit: dependencies.admit,
      isUp: dependencies.isUp,
      downtimes: this.#downtimes,
      onMismatch,
      probe: (node, done) => {
        // Use a shorter timeout than the requester does, so that a negative result reaches the requester in time. A requester that
        // gets no response at all assumes that its own health is poor.
        const timeoutMs =
          probeShare * config.failureDetector.probeTimeoutMs +
          dependencies.detector.regions.roundTripMs(node);
        return this.#listening.get(node)?.heartbeat.probe(timeoutMs, done) ?? false;
      },
    });
    this.follow();
  }

  /** Starts and stops heartbeats to match the detector's monitored peers and their current addresses. */
  follow(): void {
    const { layout, detector, clusterTime, isUp } = this.#deps;
    const watched = layout.others.filter(({ id }) => detector.watched.has(id));
    const measured = clockPeers(layout.self, layout.others, watched);
    const voters = Map.groupBy([...watched, ...measured], machineOf);
    voters.delete(machineOf(layout.self));
    // The detector may never hear that an unmonitored peer is down, so its link must be connected too.
    const mayBeUp = ({ id }: MemberConfig): boolean =>
      detector.watched.has(id) ? detector.isUp(id) : isUp(id);
    clusterTime.follow({
      machines: new Set(voters.keys()),
      isUp: (machine) => voters.get(machine)?.some(mayBeUp) === true,
    });
    this.#keep(this.#listening, watched, (member) => this.#heartbeatTo(member));
    this.#keep(this.#measuring, measured, (member) => this.#clockHeartbeatTo(member));
  }

  #keep(
    open: Map<string, Listening>,
    wanted: readonly MemberConfig[],
    to: (member: MemberConfig) => Heartbeat,
  ): void {
    for (const [node, { member, heartbeat }] of [...open]) {
      if (wanted.some(({ id }) => id === node) && hasSameAddress(member, this.#deps.layout)) continue;
      open.delete(node);
      heartbeat.close();
    }
    for (const member of wanted) {
      if (open.has(member.id)) continue;
      const heartbeat = to(member);
      open.set(member.id, { member, heartbeat });
      if (this.#isRunning) heartbeat.start();
    }
  }

  /** Forgets a former member. `StoreWitness` keeps tracking that member's store, which could rejoin under another node ID. */
  forget(node: NodeId): void {
    this.#marks.forget(node);
    this.#downtimes.forget(node);
    this.#server.acceptor.closeNonMembers();
  }

  start(): void {
    this.#isRunning = true;
    for (const { heartbeat } of [...this.#listening.values(), ...this.#measuring.values()]) heartbeat.start();
  }

  close(): void {
    // Close the server first, because closing a heartbeat reports its pending probes as failed.
    this.#server.acceptor.closeAll();
    for (const { heartbeat } of [...this.#listening.values(), ...this.#measuring.values()]) heartbeat.close();
  }

  accept(stream: FrameStream): void {
    this.#server.accept(stream);
  }

  /** Returns the reason to reject a peer's store, if it is outdated or was rolled back. */
  readonly checkStore = (peer: Hello): string | undefined =>
    this.#deps.outdated(peer) ?? this.#witness.setBack(peer);

  redial(node: NodeId): void {
    (this.#listening.get(node) ?? this.#measuring.get(node))?.heartbeat.redial();
  }

  /** Returns the heartbeat connection to a peer, or none if the peer is unmonitored. */
  to(node: NodeId): readonly Heartbeat[] {
    const listening = this.#listening.get(node);
    return listening === undefined ? [] : [listening.heartbeat];
  }

  /** Returns the peers that haven't failed, but have yet to treat this process as up. See `Heartbeat.pollUnnoticed`. */
  pollUnnoticed(): string[] {
    const own = machineOf(this.#deps.layout.self);
    this.#isReachable ||= [...this.#listening.values()].some(
      ({ member, heartbeat }) => heartbeat.wasSeenUp && machineOf(member) !== own,
    );
    return [...this.#listening].flatMap(([node, { heartbeat }]) =>
      this.#deps.detector.isUp(node) && heartbeat.pollUnnoticed(this.#isReachable) ? node : [],
    );
  }

  askToProbe(node: string, probers: readonly string[]): void {
    for (const prober of probers) this.#listening.get(prober)?.heartbeat.askToProbe([node]);
  }

  /** Returns the handshake of the process at the peer's address, or `undefined` if no process has responded yet. */
  peer(node: string): Hello | undefined {
    return this.#listening.get(node)?.heartbeat.peer;
  }

  /** Returns true if the node's hybrid clock was too far ahead to adopt at its last heartbeat. */
  isFarAhead(node: string): boolean {
    return this.#farAhead.has(node);
  }

  /** Returns the newest durable watermark that the node has reported, or 0 if unknown. */
  storedMarkOf(node: NodeId): number {
    return this.#marks.of(node);
  }

  #clockHeartbeatTo(member: MemberConfig): Heartbeat {
    const { env, network, hello, clusterTime } = this.#deps;
    return new Heartbeat(
      {
        network,
        env,
        hello,
        ...this.#state,
        onResponse: ({ clock }) => clusterTime.heard(machineOf(member), clock),
      },
      this.#optionsFor(member),
    );
  }

  #heartbeatTo(member: MemberConfig): Heartbeat {
    const { id } = member;
    const { env, network, hello, clock, detector, running, onSetBack, onOutdated, onCopy } = this.#deps;
    return new Heartbeat(
      {
        network,
        env,
        hello,
        ...this.#state,
        running,
        onProbed: (results) => {
          for (const { nodeId, reachable } of results) detector.probed(nodeId, id, reachable);
        },
        onSetBack,
        onOutdated,
        onCopy,
        onResponse: (sample) => {
          this.#deps.clusterTime.heard(machineOf(member), sample.clock);
          detector.heartbeatResponded(id, sample);
          const peerMicros = env.clock.wallMicros() + sample.hybridOffsetMicros;
          // Until other machines respond, shards only echo their shared clock. Adopting a wrong one would keep the timestamps ahead.
          const isEcho = machineOf(member) === machineOf(this.#deps.layout.self) && peerMicros <= clock.now;
          if (isEcho || clock.observe(peerMicros)) this.#farAhead.delete(id);
          else this.#farAhead.add(id);
        },
        onOpen: () => {
          detector.channelOpened(id, 'control');
          this.#events.opened(id);
        },
        onBroken: (reason, end) => {
          // Emit the event before notifying the detector, so that a graceful shutdown is already known when the detector's state
          // change is logged. The change is then logged at a lower level.
          this.#events.broken(id, end === 'stopping');
          detector.channelBroken(id, 'control', reason, end === 'rejected');
        },
      } satisfies Required<HeartbeatDependencies>,
      this.#optionsFor(member),
    );
  }

  #optionsFor({ id, host, peerPort }: MemberConfig): HeartbeatOptions {
    const { peers, heartbeat, failureDetector } = this.#config;
    return {
      peer: id,
      address: { host, port: peerPort },
      intervalMs: heartbeat.intervalMs,
      // This is about as long as a peer can be silent before it becomes suspect.
      silentMsMax: failureDetector.acceptablePauseMs + 2 * heartbeat.intervalMs,
      backoffMsMin: peers.reconnectMs,
      backoffMsMax: Math.min(2_000, peers.reconnectMsMax),
    };
  }
}

/** Returns true if the node is still a member and has the same address. */
export function hasSameAddress({ id, host, peerPort }: MemberConfig, layout: ClusterLayout): boolean {
  if (!layout.isMember(id)) return false;
  const now = layout.member(id);
  return now.host === host && now.peerPort === peerPort;
}

/**
 * The control channel of a node: heartbeats to the peers that it listens to, and answers to the heartbeats of others. What stores
 * say about themselves with each heartbeat is remembered here.
 */

import type { Config, MemberConfig } from '../../config/config.ts';
import type { HybridClock } from '../../core/causality/clocks.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Env } from '../../env/env.ts';
import type { FrameStream, Network } from '../../env/network.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { Admit } from '../../peer-link/hello.ts';
import { StoreWitness } from '../store-witness.ts';
import { StoredMarks } from '../stored-watermarks.ts';
import { Heartbeat, type HeartbeatDependencies, type HeartbeatState } from './heartbeat.ts';
import { HeartbeatServer } from './heartbeat-server.ts';
import type { AccrualLiveness } from './liveness.ts';

export interface HeartbeatsDependencies {
  readonly env: Env;
  readonly network: Network;
  readonly clock: HybridClock;
  readonly hello: () => Hello;
  readonly layout: ClusterLayout;
  /** Chooses the peers that this node listens to, and judges them by their answers. */
  readonly detector: AccrualLiveness;
  /** The mark that this node's store holds on stable storage. */
  readonly storedMark: () => number;
  readonly admit: Admit;
  /** A peer has proof that this node's store was put back to an earlier state. */
  readonly onSetBack: (reason: string) => void;
  /** Called for every store that greets. Returns why it is older than what has been forgotten here, or `undefined`. */
  readonly outdated: (peer: Hello) => string | undefined;
  /** Called for every caller whose greeting shows that it must not talk to this node. */
  readonly onMismatch: (caller: Hello) => void;
  /** A peer has forgotten deletions of which this node's store knows nothing. */
  readonly onOutdated: (reason: string, peer: Hello) => void;
  /** The marks that processes of the peers are known to have sent before this process started. */
  readonly knownMarks: Iterable<{
    readonly nodeId: NodeId;
    readonly replicaId: number;
    readonly generation: number;
    readonly mark: number;
  }>;
}

export interface HeartbeatsEvents {
  /** The peer has answered the greeting. */
  opened(node: NodeId): void;
  /** The peer refused, could not be reached, or the channel broke. `stopping`: the peer closed it in an orderly way. */
  broken(node: NodeId, stopping: boolean): void;
}

/** A helper says no after this part of the time that it has, as in memberlist. */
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
  readonly #listening = new Map<string, Listening>();
  readonly #state: Required<HeartbeatState>;
  readonly #server: HeartbeatServer;
  #isRunning = false;

  constructor(dependencies: HeartbeatsDependencies, events: HeartbeatsEvents, config: Config) {
    this.#deps = dependencies;
    this.#events = events;
    this.#config = config;
    const { env, hello, layout, clock, outdated, onMismatch, storedMark } = dependencies;
    for (const known of dependencies.knownMarks) {
      this.#witness.remember(known.replicaId, known.generation, known.mark);
      this.#marks.heard({ ...known, formerReplicaId: 0, openedAtMark: 0 }, known.mark);
    }
    const hybridMicros = (): number => clock.now;
    this.#state = { hybridMicros, storedMark, outdated, witness: this.#witness, marks: this.#marks };
    this.#server = new HeartbeatServer({
      ...this.#state,
      env,
      hello,
      isMember: (id) => layout.isMember(id),
      admit: dependencies.admit,
      onMismatch,
      probe: (node, done) => {
        // Shorter than the asking node waits, so that it gets a "no" and knows that this helper works.
        const timeoutMs = probeShare * config.failureDetector.probeTimeoutMs;
        return this.#listening.get(node)?.heartbeat.probe(timeoutMs, done) ?? false;
      },
    });
    this.follow();
  }

  /** Listens to the peers that the detector has chosen, at their present addresses. */
  follow(): void {
    const { layout, detector } = this.#deps;
    for (const [node, { member, heartbeat }] of [...this.#listening]) {
      if (detector.watched.has(node) && isWhereItWas(member, layout)) continue;
      this.#listening.delete(node);
      heartbeat.close();
    }
    for (const member of layout.others) {
      if (this.#listening.has(member.id) || !detector.watched.has(member.id)) continue;
      const heartbeat = this.#heartbeatTo(member);
      this.#listening.set(member.id, { member, heartbeat });
      if (this.#isRunning) heartbeat.start();
    }
  }

  /** The node is no longer a member. The store witness remembers its store, which may come back under another name. */
  forget(node: NodeId): void {
    this.#marks.forget(node);
    this.#server.acceptor.closeNonMembers();
  }

  start(): void {
    this.#isRunning = true;
    for (const { heartbeat } of this.#listening.values()) heartbeat.start();
  }

  close(): void {
    // This comes first, because a heartbeat that is closed says no to callers that wait for a sign of life.
    this.#server.acceptor.closeAll();
    for (const { heartbeat } of this.#listening.values()) heartbeat.close();
  }

  /** Takes a `control` stream that the network accepted. */
  accept(stream: FrameStream): void {
    this.#server.accept(stream);
  }

  /** Returns the reason to reject a peer's store, if it is outdated or was rolled back. */
  readonly checkStore = (peer: Hello): string | undefined =>
    this.#deps.outdated(peer) ?? this.#witness.setBack(peer);

  /** The peer is there: see `Heartbeat.redial`. */
  redial(node: NodeId): void {
    this.#listening.get(node)?.heartbeat.redial();
  }

  /** Asks each of the helpers to probe the node. */
  askToProbe(node: string, probers: readonly string[]): void {
    for (const prober of probers) this.#listening.get(prober)?.heartbeat.askToProbe([node]);
  }

  /** The process that answers at the peer's address. `undefined`: none has answered yet. */
  peer(node: string): Hello | undefined {
    return this.#listening.get(node)?.heartbeat.peer;
  }

  /** The newest mark that the node has said its store holds on stable storage; 0: not known. */
  storedMarkOf(node: NodeId): number {
    return this.#marks.of(node);
  }

  #heartbeatTo({ id, host, peerPort }: MemberConfig): Heartbeat {
    const { env, network, hello, clock, detector, onSetBack, onOutdated } = this.#deps;
    const { peers, heartbeat, failureDetector } = this.#config;
    return new Heartbeat(
      {
        network,
        env,
        hello,
        ...this.#state,
        onProbed: (results) => {
          for (const { nodeId, reachable } of results) detector.probed(nodeId, id, reachable);
        },
        onSetBack,
        onOutdated,
        onResponse: (sample) => {
          detector.heartbeatResponded(id, sample);
          clock.observe(env.clock.wallMicros() + sample.hybridOffsetMicros);
        },
        onOpen: () => {
          detector.channelOpened(id, 'control');
          this.#events.opened(id);
        },
        onBroken: (reason, end) => {
          // This comes first, because the log level of the detector's verdict depends on whether the peer is stopping.
          this.#events.broken(id, end === 'stopping');
          detector.channelBroken(id, 'control', reason, end === 'refused');
        },
      } satisfies Required<HeartbeatDependencies>,
      {
        peer: id,
        address: { host, port: peerPort },
        intervalMs: heartbeat.intervalMs,
        // Exactly as long as the silence after which a peer is suspected.
        silentMsMax: failureDetector.acceptablePauseMs + 2 * heartbeat.intervalMs,
        backoffMsMin: peers.reconnectMs,
        backoffMsMax: Math.min(2_000, peers.reconnectMsMax),
      },
    );
  }
}

/** Whether the node is a member and still has the same address. */
export function isWhereItWas({ id, host, peerPort }: MemberConfig, layout: ClusterLayout): boolean {
  if (!layout.isMember(id)) return false;
  const now = layout.member(id);
  return now.host === host && now.peerPort === peerPort;
}

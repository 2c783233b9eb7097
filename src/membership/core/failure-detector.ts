/**
 * One node's view of which peers are up. A node monitors its peers directly (`peer-suspicion.ts`). In a large cluster it monitors
 * only its neighbors (`watched-subset.ts`) and relies on gossiped verdicts for the rest (`verdict.ts`). The detector suspends its
 * checks after a local stall, lengthens its timeouts when this node is slow, and refutes false suspicions of this node.
 *
 * The result affects routing and hints but never ownership, so a mistake costs time, not data.
 */

import { assert } from '../../core/assert.ts';
import { LocalHealth } from './local-health.ts';
import type { PeerRegions } from './peer-regions.ts';
import {
  type CheckContext,
  type FoundState,
  type PeerState,
  PeerSuspicion,
  type SuspicionOptions,
  type SuspicionStep,
  type WatchedChannel,
  type WhyBroken,
} from './peer-suspicion.ts';
import { type HeardVerdict, stateByVerdicts, type Verdict, verdictsMax } from './verdict.ts';
import { watchedSubset } from './watched-subset.ts';

export interface FailureDetectorOptions extends SuspicionOptions {
  readonly self: string;
  /** All other members. `setPeers` updates the list. */
  readonly peers: readonly string[];
  /** How many peers each node monitors in a large cluster, meaning one with more than 2 * `watchedMax` members. */
  readonly watchedMax: number;
  /** The interval between calls to `look`. */
  readonly lookMs: number;
  /** If a call to `look` is late by more than this amount, the detector assumes that this process stalled. */
  readonly stallMs: number;
}

/** Secondhand information from gossip. */
export interface GossipView {
  /** Returns the latest incarnation that a node's current process has announced, or 0 for none. */
  incarnationOf(node: string): number;
  /** Returns the current verdicts that other nodes have published about `node`, which may be this node. */
  verdictsOn(node: string): Iterable<HeardVerdict>;
}

export interface LivenessChange {
  readonly node: string;
  readonly from: PeerState;
  readonly to: PeerState;
  /** A human-readable explanation of the change. */
  readonly reason: string;
}

/** An action for the caller to perform. Actions must be performed in order. */
export type DetectorAction =
  | ({ readonly kind: 'changed' } & LivenessChange)
  /** Request an indirect probe from each node in `through`, and pass the results to `probeEnded`. */
  | { readonly kind: 'probe'; readonly node: string; readonly through: readonly string[] }
  /** Gossip this node's verdicts, replacing its previous ones. */
  | { readonly kind: 'publish'; readonly verdicts: readonly Verdict[] }
  /** Gossip a new incarnation to refute a suspicion of this node. */
  | { readonly kind: 'announce'; readonly incarnation: number };

export interface PeerAssessment {
  readonly state: PeerState;
  /** A human-readable sentence that explains the state. */
  readonly reason: string;
  /** The time of the last state change. */
  readonly changedMs: number;
  /** The suspicion level, from 0 to 1,000. Always 0 for an unmonitored peer. */
  readonly phi: number;
  /** The time of the last heartbeat response, or `undefined` if there was none or the peer is unmonitored. */
  readonly heardMs: number | undefined;
  /** The latest incarnation that the peer has announced. It increases whenever the peer refutes a suspicion. */
  readonly incarnation: number;
}

/** Counts of indirect probes by result: the prober reached the peer, failed to reach it, or didn't respond in time. */
export interface ProbeCounts {
  readonly reached: number;
  readonly unreached: number;
  readonly unanswered: number;
}

interface Watched {
  readonly suspicion: PeerSuspicion;
  /** The peer's incarnation number, as given in this node's verdict. Used only while the peer is suspect or failed. */
  accusedIncarnation: number;
  accusedMs: number;
}

type Unwatched = { -readonly [K in keyof FoundState]: FoundState[K] };

/** The state of an unmonitored peer when no verdict has been received about it. */
const unaccused = { state: 'up', reason: 'none of its monitors suspects it' } as const;
/** The maximum number of nodes that are asked to probe a peer at the same time. */
const probersMax = 2;
/** A local timer that fires at least this late raises the local health score. */
const timerLateMs = 250;
/** How often gossiped verdicts are reevaluated. A verdict stops counting if the node that published it fails. */
const weighMs = 1_000;

/** All times are monotonic milliseconds. */
export class FailureDetector {
  readonly #options: FailureDetectorOptions;
  readonly #hearsay: GossipView;
  readonly #regions: PeerRegions;
  readonly #health: LocalHealth;
  #watchedNodes: ReadonlySet<string> = new Set();
  #watched = new Map<string, Watched>();
  #unwatched = new Map<string, Unwatched>();
  /** The nodes that monitor each peer. Empty if every node monitors every other node. */
  #listenersOf = new Map<string, ReadonlySet<string>>();
  #actions: DetectorAction[] = [];
  #lookedMs: number;
  #weighedMs: number;
  /** No peer is checked before this time. */
  #checkFromMs = 0;
  /**
   * The position in the round-robin order of probers. Each node starts at a different position to spread the load, because all
   * nodes may detect a failure at once.
   */
  #nextProber: number;
  readonly #probed = { reached: 0, unreached: 0, unanswered: 0 };
  #incarnation = 0;
  #verdictsChanged = false;
  #published = '';

  constructor(
    dependencies: { readonly hearsay: GossipView; readonly regions: PeerRegions },
    options: FailureDetectorOptions,
    nowMs: number,
  ) {
    const { self, peers, suspectPhi, failedPhi } = options;
    assert(suspectPhi <= failedPhi, 'suspectPhi must not exceed failedPhi');
    this.#options = options;
    this.#hearsay = dependencies.hearsay;
    this.#regions = dependencies.regions;
    this.#health = new LocalHealth(nowMs);
    this.#lookedMs = nowMs;
    this.#weighedMs = nowMs;
    this.#nextProber = peers.filter((node) => node < self).length;
    this.#divide(peers, nowMs);
  }

  /** Replaces the list of other members and reselects the peers to monitor. Remaining peers keep their state. */
  setPeers(peers: readonly string[], nowMs: number): readonly DetectorAction[] {
    this.#divide(peers, nowMs);
    // Verdicts about a new member may arrive before this node learns of the member.
    for (const [node, unwatched] of this.#unwatched) {
      if (unwatched.state === 'up') this.#weigh(node, unwatched, nowMs);
    }
    this.#verdictsChanged = true;
    return this.#take();
  }

  /** The peers that this node monitors directly. */
  get watched(): ReadonlySet<string> {
    return this.#watchedNodes;
  }

  get incarnation(): number {
    return this.#incarnation;
  }

  get probed(): ProbeCounts {
    return this.#probed;
  }

  /** Returns the local health score, from 0 (healthy) to 7. */
  healthScore(nowMs: number): number {
    return this.#health.score(nowMs);
  }

  /** This node is always up, and a nonmember is always failed. */
  state(node: string): PeerState {
    if (node === this.#options.self) return 'up';
    return this.#watched.get(node)?.suspicion.state ?? this.#unwatched.get(node)?.state ?? 'failed';
  }

  /** Returns `undefined` for this node and for nonmembers. */
  assessment(node: string, nowMs: number): PeerAssessment | undefined {
    const incarnation = this.#hearsay.incarnationOf(node);
    const watched = this.#watched.get(node);
    if (watched !== undefined) {
      const { state, reason, changedMs, heardMs } = watched.suspicion;
      const phi = watched.suspicion.phi(nowMs, this.#health.factor(nowMs));
      return { state, reason, changedMs, phi, heardMs, incarnation };
    }
    const unwatched = this.#unwatched.get(node);
    return unwatched && { ...unwatched, phi: 0, heardMs: undefined, incarnation };
  }

  /** Returns the time of a peer's last heartbeat response, or `undefined` if there was none or the peer is unmonitored. */
  heardMs(node: string): number | undefined {
    return this.#watched.get(node)?.suspicion.heardMs;
  }

  /** Starts timing how long each peer has been silent. Time before this call doesn't count. */
  start(nowMs: number): void {
    this.#lookedMs = nowMs;
    for (const { suspicion } of this.#watched.values()) suspicion.restart(nowMs);
  }

  /** Records a heartbeat response. `regular` is true for a periodic heartbeat. */
  answered(node: string, regular: boolean, nowMs: number): readonly DetectorAction[] {
    this.#detectStall(nowMs);
    const peer = this.#watched.get(node);
    if (peer !== undefined) {
      this.#follow(node, peer, peer.suspicion.answered(nowMs, regular, this.#health.factor(nowMs)), nowMs);
    }
    return this.#take();
  }

  opened(node: string, channel: WatchedChannel): void {
    this.#watched.get(node)?.suspicion.opened(channel);
  }

  /** Records that a channel to a peer was rejected or disconnected. */
  broke(node: string, channel: WatchedChannel, why: WhyBroken, nowMs: number): readonly DetectorAction[] {
    this.#detectStall(nowMs);
    const peer = this.#watched.get(node);
    if (peer !== undefined) {
      const { rejects } = peer.suspicion;
      peer.suspicion.broke(channel, why);
      if (peer.suspicion.rejects !== rejects) this.#verdictsChanged = true;
      this.#check(node, peer, nowMs);
    }
    return this.#take();
  }

  /** Records the result of an indirect probe. */
  probeEnded(node: string, prober: string, reached: boolean, nowMs: number): readonly DetectorAction[] {
    this.#detectStall(nowMs);
    const peer = this.#watched.get(node);
    if (peer?.suspicion.awaits(prober) === true && nowMs >= this.#checkFromMs) {
      this.#probed[reached ? 'reached' : 'unreached']++;
      const step = peer.suspicion.probed(prober, reached, nowMs, this.#health.factor(nowMs));
      this.#follow(node, peer, step, nowMs);
    }
    return this.#take();
  }

  /** Returns true if one of the witnesses reports the node as failed. */
  isUnavailableTo(witnesses: ReadonlySet<string>, node: string): boolean {
    return [...this.#hearsay.verdictsOn(node)].some(
      ({ by, state }) => state === 'failed' && witnesses.has(by),
    );
  }

  /** Processes new verdicts or incarnations that gossip has delivered for these nodes. */
  heardOf(nodes: Iterable<string>, nowMs: number): readonly DetectorAction[] {
    for (const node of nodes) {
      if (node === this.#options.self) this.#refute(nowMs);
      const watched = this.#watched.get(node);
      if (watched !== undefined && this.#hearsay.incarnationOf(node) > watched.accusedIncarnation) {
        watched.suspicion.refuted();
      }
      const unwatched = this.#unwatched.get(node);
      if (unwatched !== undefined) this.#weigh(node, unwatched, nowMs);
    }
    return this.#take();
  }

  /** Reevaluates every peer based on how long it has been silent. */
  look(nowMs: number): readonly DetectorAction[] {
    const lateMs = nowMs - this.#lookedMs - this.#options.lookMs;
    if (!this.#detectStall(nowMs) && lateMs >= timerLateMs) this.#health.badSign(nowMs);
    this.#lookedMs = nowMs;
    for (const [node, peer] of this.#watched) this.#check(node, peer, nowMs);
    if (nowMs - this.#weighedMs >= weighMs) {
      this.#weighedMs = nowMs;
      for (const [node, unwatched] of this.#unwatched) {
        if (unwatched.state !== 'up') this.#weigh(node, unwatched, nowMs);
      }
      for (const [node, peer] of this.#watched) this.#renewVerdict(node, peer, nowMs);
    }
    return this.#take();
  }

  /** Splits the peers into monitored and unmonitored ones. */
  #divide(peers: readonly string[], nowMs: number): void {
    const { self, watchedMax } = this.#options;
    assert(!peers.includes(self), 'the list of peers must not include this node');
    const members = [self, ...peers];
    const { regionOf } = this.#regions;
    const nodes = new Set(watchedSubset(self, members, watchedMax, regionOf));
    const watched = new Map<string, Watched>();
    const unwatched = new Map<string, Unwatched>();
    const listenersOf = new Map<string, ReadonlySet<string>>();
    for (const node of peers) {
      const heard = this.#watched.get(node);
      const hearsay = this.#unwatched.get(node);
      if (nodes.has(node)) {
        const suspicion = heard?.suspicion ?? new PeerSuspicion(this.#options, nowMs, hearsay);
        watched.set(node, heard ?? { suspicion, accusedIncarnation: 0, accusedMs: 0 });
        // Monitoring is symmetric: a node monitors exactly the nodes that monitor it.
        if (nodes.size < peers.length) {
          listenersOf.set(node, new Set(watchedSubset(node, members, watchedMax, regionOf)));
        }
      } else {
        const { state, reason, changedMs } = heard?.suspicion ??
          hearsay ?? { ...unaccused, changedMs: nowMs };
        unwatched.set(node, { state, reason, changedMs });
      }
    }
    this.#watchedNodes = nodes;
    this.#watched = watched;
    this.#unwatched = unwatched;
    this.#listenersOf = listenersOf;
  }

  #check(node: string, peer: Watched, nowMs: number): void {
    if (nowMs < this.#checkFromMs) return;
    for (const prober of peer.suspicion.takeSilentProbers(nowMs)) {
      this.#probed.unanswered++;
      // A missing response from a prober that is up suggests a problem on this node. If the prober is down,
      // no response is expected. A probe of a peer in another region depends on the link between the regions,
      // so its timeout doesn't indicate a local problem either.
      if (this.state(prober) === 'up' && !this.#regions.isRemote(node)) this.#health.badSign(nowMs);
    }
    const context: CheckContext = {
      timeoutFactor: this.#health.factor(nowMs),
      roundTripMs: this.#regions.roundTripMs(node),
      probers: () => this.#probersFor(node),
    };
    const step = peer.suspicion.look(nowMs, context);
    this.#follow(node, peer, step, nowMs);
    // If both channels are broken, start the indirect probes right away instead of waiting for the next check.
    if (step.kind === 'changed' && peer.suspicion.state === 'suspect') {
      this.#follow(node, peer, peer.suspicion.look(nowMs, context), nowMs);
    }
  }

  #follow(node: string, peer: Watched, step: SuspicionStep, nowMs: number): void {
    if (step.kind === 'nothing') return;
    if (step.kind === 'probe') {
      this.#actions.push({ kind: 'probe', node, through: step.through });
      return;
    }
    const { state, reason } = peer.suspicion;
    this.#actions.push({ kind: 'changed', node, from: step.from, to: state, reason });
    peer.accusedIncarnation = this.#hearsay.incarnationOf(node);
    peer.accusedMs = nowMs;
    this.#verdictsChanged = true;
  }

  /** Selects probers that are up, connected and monitoring `node`. Uses round-robin so that a faulty one isn't always chosen. */
  #probersFor(node: string): readonly string[] {
    const listeners = this.#listenersOf.get(node);
    const able = [...this.#watched]
      .filter(
        ([prober, { suspicion }]) =>
          prober !== node &&
          suspicion.state === 'up' &&
          suspicion.controlOpen &&
          this.#regions.isWitness(prober, node) &&
          (listeners === undefined || listeners.has(prober)),
      )
      .map(([prober]) => prober);
    const first = this.#nextProber++;
    const asked = Math.min(probersMax, able.length);
    return Array.from({ length: asked }, (_, i) => able[(first + i) % able.length] as string);
  }

  /**
   * Detects that this process has stalled, in which case its sockets may hold unread responses. After a stall, restarts the silence
   * measurements and suspends checks until peers have had time to respond to new heartbeats.
   */
  #detectStall(nowMs: number): boolean {
    const { lookMs: pollMs, stallMs, acceptablePauseMs } = this.#options;
    if (nowMs - this.#lookedMs <= pollMs + stallMs) return false;
    this.#lookedMs = nowMs;
    this.#checkFromMs = nowMs + acceptablePauseMs;
    this.#health.badSign(nowMs);
    for (const { suspicion } of this.#watched.values()) suspicion.restart(nowMs);
    return true;
  }

  #weigh(node: string, unwatched: Unwatched, nowMs: number): void {
    const hearsay = this.#hearsay;
    const credible = (by: string): boolean =>
      this.state(by) !== 'failed' && this.#regions.isWitness(by, node);
    const { state, by } = stateByVerdicts(hearsay.verdictsOn(node), hearsay.incarnationOf(node), credible);
    if (state === unwatched.state) return;
    const named = by.length > 3 ? `${by.slice(0, 3).join(', ')} and ${by.length - 3} more` : by.join(', ');
    const from = unwatched.state;
    unwatched.state = state;
    unwatched.changedMs = nowMs;
    unwatched.reason =
      state === 'up' ? 'its monitors have stopped suspecting it' : `${named} reported it as ${state}`;
    this.#actions.push({ kind: 'changed', node, from, to: state, reason: unwatched.reason });
  }

  #refute(nowMs: number): void {
    let accused = -1;
    let isAccusedLocally = false;
    for (const verdict of this.#hearsay.verdictsOn(this.#options.self)) {
      if (verdict.incarnation > accused) accused = verdict.incarnation;
      if (verdict.incarnation >= this.#incarnation && !this.#regions.isRemote(verdict.by))
        isAccusedLocally = true;
    }
    if (accused < this.#incarnation) return;
    this.#incarnation = accused + 1;
    if (isAccusedLocally) this.#health.badSign(nowMs);
    this.#actions.push({ kind: 'announce', incarnation: this.#incarnation });
  }

  /**
   * Publishes a new verdict if the peer refuted the previous one but still isn't responding. A verdict is
   * renewed at most once per `suspicionMs`.
   */
  #renewVerdict(node: string, peer: Watched, nowMs: number): void {
    if (peer.suspicion.state === 'up' || nowMs - peer.accusedMs < this.#options.suspicionMs) return;
    const incarnation = this.#hearsay.incarnationOf(node);
    if (incarnation <= peer.accusedIncarnation) return;
    peer.accusedIncarnation = incarnation;
    peer.accusedMs = nowMs;
    this.#verdictsChanged = true;
  }

  #verdicts(): readonly Verdict[] {
    const verdicts: Verdict[] = [];
    for (const [node, { suspicion, accusedIncarnation }] of this.#watched) {
      const { state } = suspicion;
      if (state === 'up') continue;
      // If a suspect peer has never responded, don't publish a verdict, because this node may have only just started.
      if (state === 'suspect' && suspicion.heardMs === undefined) continue;
      // Don't report a peer that rejects this node's handshake. It's alive, and may not know yet that this node is a member.
      if (suspicion.rejects) continue;
      verdicts.push({ node, state, incarnation: accusedIncarnation });
    }
    // A network partition between regions makes all remote peers fail at once. Verdicts about those peers
    // must not crowd out verdicts about local peers.
    const rank = ({ node }: Verdict): number => Number(this.#regions.isRemote(node));
    return verdicts.sort((a, b) => rank(a) - rank(b)).slice(0, verdictsMax);
  }

  #take(): readonly DetectorAction[] {
    if (this.#verdictsChanged) {
      this.#verdictsChanged = false;
      const verdicts = this.#verdicts();
      const text = verdicts.map(({ node, state, incarnation }) => `${node} ${state} ${incarnation}`).join();
      if (text !== this.#published) this.#actions.push({ kind: 'publish', verdicts });
      this.#published = text;
    }
    const actions = this.#actions;
    this.#actions = [];
    return actions;
  }
}

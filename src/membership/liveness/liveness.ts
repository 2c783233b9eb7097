/**
 * Tracks which peers are up. Feeds heartbeats, disconnects, probe results and gossip to the failure detector in core, and reports
 * its state changes to the components that route requests.
 */

import { assert } from '../../core/assert.ts';
import type { ClockSample } from '../../core/causality/cluster-time.ts';
import type { Env, Timer } from '../../env/env.ts';
import {
  type DetectorAction,
  FailureDetector,
  type FailureDetectorOptions,
  type GossipView,
  type LivenessChange,
  type PeerAssessment,
  type ProbeCounts,
} from '../core/failure-detector.ts';
import { PeerRegions, type RegionOfNode } from '../core/peer-regions.ts';
import type { PeerState, WatchedChannel } from '../core/peer-suspicion.ts';
import type { GossipedVerdicts } from '../gossip/gossiped-verdicts.ts';

export interface PeerLiveness extends Omit<PeerAssessment, 'changedMs' | 'heardMs'> {
  readonly node: string;
  /** The time since the last heartbeat response, or `undefined` if there was none or the peer is unmonitored. */
  readonly lastHeartbeatAgoMs: number | undefined;
  /** How far the peer's wall clock was ahead of this node's at the last response. Reset to `undefined` when the peer fails. */
  readonly clockOffsetMicros: number | undefined;
  /** The smoothed round-trip time of heartbeats. */
  readonly roundTripMs: number | undefined;
  /** The time since the last state change. */
  readonly sinceMs: number;
}

/** The measurements from one heartbeat response. */
export interface HeartbeatSample {
  /** Measured with the monotonic clock. */
  readonly roundTripMs: number;
  /** How far the peer's wall clock is ahead of this node's. */
  readonly clockOffsetMicros: number;
  readonly clock: ClockSample;
  /** How far the peer's hybrid clock is ahead of this node's wall clock. */
  readonly hybridOffsetMicros: number;
  /** True for a periodic heartbeat. Phi is computed only from the intervals between periodic heartbeats. */
  readonly regular: boolean;
}

export interface AccrualLivenessDependencies {
  readonly env: Env;
  readonly board: GossipView & Pick<GossipedVerdicts, 'publish' | 'announce' | 'onNews'>;
  /** Asks `probers` to probe `node`. The results must be passed to `probed`. */
  readonly askToProbe: (node: string, probers: readonly string[]) => void;
  /** By default, the cluster has no regions. */
  readonly regionOf?: RegionOfNode;
}

export type AccrualLivenessOptions = Omit<FailureDetectorOptions, 'lookMs' | 'stallMs'>;

/** How often peers are checked for silence. */
const lookMs = 100;
/** If a check is late by more than this amount, the event loop is assumed to have stalled. */
const stallMs = 1_000;

interface Measured {
  clockOffsetMicros: number;
  /** How far the peer's wall clock is ahead of this node's monotonic clock. */
  monotonicOffsetMicros: number;
  roundTripMs: number;
}

/** Detects failures with phi accrual, indirect probes and gossiped verdicts. */
export class AccrualLiveness {
  readonly regions: PeerRegions;
  readonly #dependencies: AccrualLivenessDependencies;
  #peers: readonly string[];
  readonly #detector: FailureDetector;
  readonly #measured = new Map<string, Measured>();
  readonly #listeners: ((change: LivenessChange) => void)[] = [];
  #timer: Timer | undefined;

  constructor(deps: AccrualLivenessDependencies, options: AccrualLivenessOptions) {
    this.#dependencies = deps;
    this.regions = new PeerRegions(options.self, deps.regionOf);
    this.#peers = options.peers;
    this.#detector = new FailureDetector(
      { hearsay: deps.board, regions: this.regions },
      { ...options, lookMs, stallMs },
      this.#nowMs,
    );
    deps.board.onNews((nodes) => this.#act(this.#detector.heardOf(nodes, this.#nowMs)));
  }

  /** The peers that this node monitors directly with heartbeats. */
  get watched(): ReadonlySet<string> {
    return this.#detector.watched;
  }

  /** The incarnation number that this node last announced to refute a suspicion, or 0 if it has never refuted one. */
  get incarnation(): number {
    return this.#detector.incarnation;
  }

  /** The cumulative results of the indirect probes that this node has requested. */
  get probes(): ProbeCounts {
    return this.#detector.probed;
  }

  /** The local health score, from 0 (healthy) to 7. Higher values lengthen this node's failure detection timeouts. */
  get healthScore(): number {
    return this.#detector.healthScore(this.#nowMs);
  }

  start(): void {
    assert(this.#timer === undefined, 'the failure detector can be started only once');
    this.#detector.start(this.#nowMs);
    this.#timer = this.#dependencies.env.timers.every(lookMs, () =>
      this.#act(this.#detector.look(this.#nowMs)),
    );
  }

  /** Replaces the list of other members, and updates `watched`. */
  setPeers(peers: readonly string[]): void {
    this.#peers = peers;
    const actions = this.#detector.setPeers(peers, this.#nowMs);
    for (const node of this.#measured.keys()) if (!this.watched.has(node)) this.#measured.delete(node);
    this.#act(actions);
  }

  close(): void {
    this.#timer?.cancel();
  }

  /** This node is always `up`, and a nonmember is always `failed`. */
  state(node: string): PeerState {
    return this.#detector.state(node);
  }

  /** Returns true unless the node is `failed`. Callers that have a choice should prefer `up` to `suspect`. */
  isUp(node: string): boolean {
    return this.#detector.state(node) !== 'failed';
  }

  /** Returns true if one of the witnesses reports the node as failed. */
  isUnavailableTo(witnesses: ReadonlySet<string>, node: string): boolean {
    return this.#detector.isUnavailableTo(witnesses, node);
  }

  onChange(listener: (change: LivenessChange) => void): void {
    this.#listeners.push(listener);
  }

  /** Returns all peers, excluding this node. */
  view(): readonly PeerLiveness[] {
    return this.#peers.map((node) => this.viewOf(node) as PeerLiveness);
  }

  /** Returns `undefined` for this node and for nonmembers. */
  viewOf(node: string): PeerLiveness | undefined {
    const nowMs = this.#nowMs;
    const assessment = this.#detector.assessment(node, nowMs);
    if (assessment === undefined) return undefined;
    const { state, reason, phi, heardMs, changedMs, incarnation } = assessment;
    const measured = this.#measured.get(node);
    return {
      node,
      state,
      reason,
      phi,
      lastHeartbeatAgoMs: heardMs === undefined ? undefined : nowMs - heardMs,
      clockOffsetMicros: measured?.clockOffsetMicros,
      roundTripMs: measured?.roundTripMs,
      sinceMs: nowMs - changedMs,
      incarnation,
    };
  }

  /** A cheaper way to get `lastHeartbeatAgoMs` than `viewOf`, for callers that need it on every request. */
  heartbeatAgoMs(node: string): number | undefined {
    const heardMs = this.#detector.heardMs(node);
    return heardMs === undefined ? undefined : this.#nowMs - heardMs;
  }

  /** Estimates a peer's wall clock without this node's, which may have jumped. Returns `undefined` if the peer has failed. */
  wallMicrosOf(node: string): number | undefined {
    const measured = this.#measured.get(node);
    return measured && Math.floor(measured.monotonicOffsetMicros + this.#nowMs * 1000);
  }

  heartbeatResponded(node: string, sample: Omit<HeartbeatSample, 'hybridOffsetMicros' | 'clock'>): void {
    if (!this.#detector.watched.has(node)) return;
    const { clockOffsetMicros, roundTripMs } = sample;
    const measured = this.#measured.get(node);
    const wallMicros = this.#dependencies.env.clock.wallMicros() + clockOffsetMicros;
    const monotonicOffsetMicros = wallMicros - this.#nowMs * 1000;
    if (measured === undefined)
      this.#measured.set(node, { clockOffsetMicros, monotonicOffsetMicros, roundTripMs });
    else {
      measured.clockOffsetMicros = clockOffsetMicros;
      measured.monotonicOffsetMicros = monotonicOffsetMicros;
      measured.roundTripMs += (roundTripMs - measured.roundTripMs) / 8;
    }
    this.regions.measured(node, this.#measured);
    this.#act(this.#detector.answered(node, sample.regular, this.#nowMs));
  }

  /** Records that a channel is connected. This alone doesn't prove that the peer is up. */
  channelOpened(node: string, channel: WatchedChannel): void {
    this.#detector.opened(node, channel);
  }

  /**
   * Records a rejected or disconnected channel. If both channels are broken, the peer becomes suspect immediately. It's then marked
   * failed unless an indirect probe reaches it. `rejected` is true if the peer responded but rejected the handshake.
   */
  channelBroken(node: string, channel: WatchedChannel, reason: string, rejected = false): void {
    this.#act(this.#detector.broke(node, channel, { reason, rejected }, this.#nowMs));
  }

  /** Records the result of an indirect probe. */
  probed(node: string, prober: string, reached: boolean): void {
    this.#act(this.#detector.probeEnded(node, prober, reached, this.#nowMs));
  }

  get #nowMs(): number {
    return this.#dependencies.env.clock.monotonicMs();
  }

  #act(actions: readonly DetectorAction[]): void {
    const { board, askToProbe } = this.#dependencies;
    for (const action of actions) {
      switch (action.kind) {
        case 'changed':
          // The peer may come back with a different process or clock, so discard its measurements.
          if (action.to === 'failed') this.#measured.delete(action.node);
          for (const listener of this.#listeners) listener(action);
          break;
        case 'probe':
          askToProbe(action.node, action.through);
          break;
        case 'publish':
          board.publish(action.verdicts);
          break;
        case 'announce':
          board.announce(action.incarnation);
          break;
      }
    }
  }
}

/**
 * Decides who is up, as this node sees it. It passes heartbeats, broken channels, probes and gossip to the failure detector in
 * core, and its verdicts to everything that routes requests.
 */

import { assert } from '../../core/assert.ts';
import {
  type DetectorAction,
  FailureDetector,
  type ProbeCounts,
} from '../../core/membership/failure-detector.ts';
import type { PeerState, WatchedChannel } from '../../core/membership/peer-suspicion.ts';
import type { Env, Timer } from '../../env/env.ts';
import { noVerdictBoard, type VerdictBoard } from '../gossip/verdict-board.ts';

/** `up`: answers. `suspect`: silent for a while, or never heard from. `failed`: do not rely on it. */
export type LivenessState = PeerState;

/** A change of state, and why. */
export interface LivenessChange {
  readonly node: string;
  readonly from: LivenessState;
  readonly to: LivenessState;
  /** One sentence for people. */
  readonly reason: string;
}

/** What is known of one peer. */
export interface PeerLiveness {
  readonly node: string;
  readonly state: LivenessState;
  /** Why it is in its state, in one sentence. */
  readonly reason: string;
  /** How suspicious its silence is, from 0 to 1,000 (phi accrual). 0 for peers that this node does not listen to itself. */
  readonly phi: number;
  /** Milliseconds since its last answer to a heartbeat; `undefined` before the first, and where this node does not listen. */
  readonly lastHeartbeatAgoMs: number | undefined;
  /**
   * How far its wall clock was ahead of this node's at the last answer, in microseconds. `undefined`: it has not answered since
   * it failed.
   */
  readonly clockOffsetMicros: number | undefined;
  /** Smoothed milliseconds from heartbeat to answer. */
  readonly roundTripMs: number | undefined;
  /** How long it has been in its state, in milliseconds. */
  readonly sinceMs: number;
  /** Grows whenever the peer refutes a suspicion. */
  readonly incarnation: number;
}

/** Tells who is up. Everything that routes requests uses this interface, whatever detector implements it. */
export interface Liveness {
  /** The state of a node. This node is always `up`, and a node that is not a member is `failed`. */
  state(node: string): LivenessState;
  /** Whether requests may rely on the node: true unless it is `failed`. If there is a choice, prefer `up` to `suspect`. */
  isUp(node: string): boolean;
  /** Called after every change. */
  onChange(listener: (change: LivenessChange) => void): void;
  /** All peers, without this node. */
  view(): readonly PeerLiveness[];
  /** One peer. `undefined` for this node and for nodes that are not members. */
  viewOf(node: string): PeerLiveness | undefined;
}

/** One answered heartbeat. */
export interface HeartbeatSample {
  /** Milliseconds from sending to the answer, on the monotonic clock. */
  readonly roundTripMs: number;
  /** Microseconds by which the peer's wall clock is ahead of this node's. */
  readonly clockOffsetMicros: number;
  /** Microseconds by which the peer's hybrid clock is ahead of this node's wall clock. */
  readonly hybridOffsetMicros: number;
  /** Sent by the timer. Peers are judged by the intervals between such answers. Other heartbeats are extra requests. */
  readonly regular: boolean;
}

export interface AccrualLivenessDependencies {
  readonly env: Env;
  /** Default: verdicts are neither published nor received. */
  readonly board?: VerdictBoard;
  /** Asks each of the helpers to probe the node; each answer goes to `probed`. Default: helpers never answer. */
  readonly askToProbe?: (node: string, probers: readonly string[]) => void;
}

/** How silence is judged. `failureDetector` in the configuration explains each option, and has the same defaults. */
export interface AccrualLivenessOptions {
  /** This node. */
  readonly self: string;
  /** All other members. They may change: see `setPeers`. */
  readonly peers: readonly string[];
  /** Between heartbeats. Default 500 ms. */
  readonly intervalMs?: number;
  /** Default 5. */
  readonly suspectPhi?: number;
  /** Default 8. */
  readonly failedPhi?: number;
  /** Default 2 s. */
  readonly acceptablePauseMs?: number;
  /** Default 100 ms. */
  readonly deviationMsMin?: number;
  /** Default 1,000. */
  readonly samplesMax?: number;
  /** Default 500 ms. */
  readonly probeTimeoutMs?: number;
  /** Default 5 s. */
  readonly suspicionMs?: number;
  /** Default 32. */
  readonly watchedMax?: number;
  /** How often silence is looked at. Default 100 ms. */
  readonly lookMs?: number;
  /** If a check comes this much too late, this node's own event loop has stood still. Default 1 s. */
  readonly standstillMs?: number;
}

interface Measured {
  clockOffsetMicros: number;
  roundTripMs: number;
}

/** Implements `Liveness` with phi accrual, helpers and verdicts. */
export class AccrualLiveness implements Liveness {
  readonly #dependencies: Required<AccrualLivenessDependencies>;
  #peers: readonly string[];
  readonly #lookMs: number;
  readonly #detector: FailureDetector;
  readonly #measured = new Map<string, Measured>();
  readonly #listeners: ((change: LivenessChange) => void)[] = [];
  #timer: Timer | undefined;

  constructor(dependencies: AccrualLivenessDependencies, options: AccrualLivenessOptions) {
    const deps = { board: noVerdictBoard, askToProbe: () => {}, ...dependencies };
    this.#dependencies = deps;
    this.#peers = options.peers;
    this.#lookMs = options.lookMs ?? 100;
    this.#detector = new FailureDetector(
      { hearsay: deps.board },
      {
        intervalMs: 500,
        suspectPhi: 5,
        failedPhi: 8,
        acceptablePauseMs: 2_000,
        deviationMsMin: 100,
        samplesMax: 1_000,
        probeTimeoutMs: 500,
        suspicionMs: 5_000,
        watchedMax: 32,
        lookMs: this.#lookMs,
        standstillMs: 1_000,
        ...options,
      },
      this.#nowMs,
    );
    deps.board.onNews((nodes) => this.#act(this.#detector.heardOf(nodes, this.#nowMs)));
  }

  /** The peers that this node listens to itself. They get heartbeats. */
  get watched(): ReadonlySet<string> {
    return this.#detector.watched;
  }

  /** The incarnation that this node has announced. */
  get incarnation(): number {
    return this.#detector.incarnation;
  }

  /** The results of the probes that helpers were asked for, since the start. */
  get probes(): ProbeCounts {
    return this.#detector.probed;
  }

  /** How badly this node itself receives answers, from 0 (well) to 7. The higher, the more patient it is with others. */
  get healthScore(): number {
    return this.#detector.healthScore(this.#nowMs);
  }

  /** Begins to judge. */
  start(): void {
    assert(this.#timer === undefined, 'liveness is started once');
    this.#detector.start(this.#nowMs);
    this.#timer = this.#dependencies.env.timers.every(this.#lookMs, () =>
      this.#act(this.#detector.look(this.#nowMs)),
    );
  }

  /** Sets all other members. `watched` changes with them. */
  setPeers(peers: readonly string[]): void {
    this.#peers = peers;
    const actions = this.#detector.setPeers(peers, this.#nowMs);
    for (const node of this.#measured.keys()) if (!this.watched.has(node)) this.#measured.delete(node);
    this.#act(actions);
  }

  /** Judges no more. */
  close(): void {
    this.#timer?.cancel();
  }

  state(node: string): LivenessState {
    return this.#detector.state(node);
  }

  isUp(node: string): boolean {
    return this.#detector.state(node) !== 'failed';
  }

  onChange(listener: (change: LivenessChange) => void): void {
    this.#listeners.push(listener);
  }

  view(): readonly PeerLiveness[] {
    return this.#peers.map((node) => this.viewOf(node) as PeerLiveness);
  }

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

  /** The same as in `viewOf`, for callers that ask with every request. */
  heartbeatAgoMs(node: string): number | undefined {
    const heardMs = this.#detector.heardMs(node);
    return heardMs === undefined ? undefined : this.#nowMs - heardMs;
  }

  /** A peer answered a heartbeat. */
  heartbeatResponded(node: string, sample: Omit<HeartbeatSample, 'hybridOffsetMicros'>): void {
    if (!this.#detector.watched.has(node)) return;
    const { clockOffsetMicros, roundTripMs } = sample;
    const measured = this.#measured.get(node);
    if (measured === undefined) this.#measured.set(node, { clockOffsetMicros, roundTripMs });
    else {
      measured.clockOffsetMicros = clockOffsetMicros;
      measured.roundTripMs += (roundTripMs - measured.roundTripMs) / 8;
    }
    this.#act(this.#detector.answered(node, sample.regular, this.#nowMs));
  }

  /** A channel to the peer works, or works again. This refutes a break, but does not yet prove that the peer is up. */
  channelOpened(node: string, channel: WatchedChannel): void {
    this.#detector.opened(node, channel);
  }

  /**
   * A channel to the peer was refused or broke. One broken channel means little. If both are broken, the peer's process is gone
   * or unreachable: the peer is suspected at once, and fails unless helpers reach it. `refused`: the peer answered that the two
   * must not talk.
   */
  channelBroken(node: string, channel: WatchedChannel, reason: string, rejected = false): void {
    this.#act(this.#detector.broke(node, channel, { reason, refused: rejected }, this.#nowMs));
  }

  /** A helper reports whether it reached the node that it was asked to probe. */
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
          // Earlier measurements say nothing about the process, or the clock, that comes back.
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

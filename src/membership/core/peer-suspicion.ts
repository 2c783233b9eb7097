/**
 * The state machine for one monitored peer. It uses only direct observations and the results of indirect probes that this node
 * requested (SWIM, section 3.1).
 *
 *   UP       -> SUSPECT   phi reaches the first threshold, or both channels are broken
 *   SUSPECT  -> UP        a heartbeat response arrives
 *   SUSPECT  -> FAILED    phi reaches the second threshold or both channels are broken, and either
 *                         no indirect probe succeeds or the peer stays silent for `suspicionMs`
 *   FAILED   -> UP        consecutive heartbeat responses arrive: one, plus one per recovery in the last minute
 */

import { PhiAccrual, type PhiAccrualOptions } from './phi-accrual.ts';

/** `up`: responding. `suspect`: silent for a while, or hasn't responded yet. `failed`: considered down. */
export type PeerState = 'up' | 'suspect' | 'failed';

/** The channels that a node keeps open to every peer that it monitors. */
export type WatchedChannel = 'data' | 'control';

export interface SuspicionOptions extends Required<Omit<PhiAccrualOptions, 'deviationMsMax'>> {
  /** The phi at which a peer becomes suspect. */
  readonly suspectPhi: number;
  /** The phi at which a peer is declared failed, if indirect probes can't reach it either. */
  readonly failedPhi: number;
  /** How late a heartbeat response may be without raising suspicion. */
  readonly acceptablePauseMs: number;
  /** The timeout for an indirect probe. */
  readonly probeTimeoutMs: number;
  /**
   * If indirect probes reach a peer but this node can't, the peer stays suspect for this long before it is
   * declared failed.
   */
  readonly suspicionMs: number;
}

export interface WhyBroken {
  readonly reason: string;
  /** True if the peer responded but rejected the handshake. */
  readonly rejected: boolean;
}

export interface FoundState {
  readonly state: PeerState;
  readonly reason: string;
  readonly changedMs: number;
}

export interface CheckContext {
  /** The factor by which the acceptable pause and the probe timeout are extended. At least 1. */
  readonly timeoutFactor: number;
  /**
   * The round-trip time to the peer's region, which is added to the probe timeout. It is 0 or absent for a
   * peer in the local region.
   */
  readonly roundTripMs?: number;
  /** Returns the nodes to ask for an indirect probe, in order of preference. Called when a probe starts. */
  readonly probers: () => readonly string[];
}

export type SuspicionStep =
  | { readonly kind: 'nothing' }
  | { readonly kind: 'changed'; readonly from: PeerState }
  /** Request an indirect probe from these nodes. */
  | { readonly kind: 'probe'; readonly through: readonly string[] };

interface Probe {
  readonly untilMs: number;
  readonly through: readonly string[];
  readonly silent: Set<string>;
  reachedBy: string | undefined;
  /** True once the probe has timed out and `takeSilentProbers` has returned the probers that didn't respond. */
  over: boolean;
}

const nothing: SuspicionStep = { kind: 'nothing' };
/** How long a recovery counts as recent. */
const recoveryWindowMs = 60_000;
/** The upper limit on how many consecutive responses are required before a failed peer is considered up again. */
const recoveryResponsesMax = 5;
/** A peer that is silent for `pausesMax * acceptablePauseMs` is assumed to be failing, regardless of jitter or local health. */
const pausesMax = 4;

/** All times are monotonic milliseconds. */
export class PeerSuspicion {
  readonly #options: SuspicionOptions;
  readonly #phi: PhiAccrual;
  readonly #broken: Record<WatchedChannel, boolean> = { data: false, control: false };
  #brokenBecause = '';
  #rejects = false;
  #state: PeerState;
  #reason: string;
  #changedMs: number;
  #heardMs: number | undefined;
  /** The time at which phi or the broken channels began to indicate a failure. */
  #accusedMs: number | undefined;
  #probe: Probe | undefined;
  #responsesInRow = 0;
  #comebacks: number[] = [];

  /** `found` is the peer's state according to gossip, if this node already knew the peer but wasn't monitoring it. */
  constructor(options: SuspicionOptions, nowMs: number, found?: FoundState) {
    this.#options = options;
    this.#state = found?.state ?? 'suspect';
    this.#reason = found?.reason ?? 'it has not responded yet';
    this.#changedMs = found?.changedMs ?? nowMs;
    const deviationMsMax = options.acceptablePauseMs / 4;
    this.#phi = new PhiAccrual({ ...options, deviationMsMax }, nowMs);
  }

  get state(): PeerState {
    return this.#state;
  }

  /** A human-readable sentence that explains the state. */
  get reason(): string {
    return this.#reason;
  }

  get changedMs(): number {
    return this.#changedMs;
  }

  /** The time of the last heartbeat response, or `undefined` if there was none. */
  get heardMs(): number | undefined {
    return this.#heardMs;
  }

  /** True if the peer rejected this node's most recent handshake. */
  get rejects(): boolean {
    return this.#rejects;
  }

  /** True if heartbeats can be sent to the peer. */
  get controlOpen(): boolean {
    return !this.#broken.control && this.#heardMs !== undefined;
  }

  phi(nowMs: number, timeoutFactor: number): number {
    return this.#phi.phi(nowMs, this.#options.acceptablePauseMs * timeoutFactor);
  }

  /** Records a heartbeat response. `regular` is true for a periodic heartbeat. */
  answered(nowMs: number, regular: boolean, timeoutFactor: number): SuspicionStep {
    // Don't sample an interval that spans a real or suspected outage, because it isn't typical of the peer.
    if (this.phi(nowMs, timeoutFactor) >= this.#options.suspectPhi) {
      this.#phi.interrupt();
      this.#responsesInRow = 0;
    }
    this.#phi.heard(nowMs, regular);
    this.#broken.control = false;
    this.#rejects = false;
    this.#accusedMs = undefined;
    this.#probe = undefined;
    const known = this.#heardMs !== undefined;
    this.#heardMs = nowMs;
    if (this.#state === 'up') return nothing;
    if (this.#state === 'suspect') return this.#change('up', 'it responded to a heartbeat', nowMs);
    this.#responsesInRow++;
    this.#comebacks = this.#comebacks.filter((atMs) => nowMs - atMs < recoveryWindowMs);
    const asked = Math.min(recoveryResponsesMax, 1 + this.#comebacks.length);
    if (this.#responsesInRow < asked) {
      this.#reason = `it recovered ${this.#comebacks.length} times in the last minute, and has responded to ${this.#responsesInRow} of ${asked} heartbeats in a row`;
      return nothing;
    }
    // The first response from a peer that started after this node is not a recovery.
    if (known) this.#comebacks.push(nowMs);
    const reason =
      asked === 1 ? 'it responded to a heartbeat' : `it responded to ${asked} heartbeats in a row`;
    return this.#change('up', reason, nowMs);
  }

  /** Records that a channel is connected. This alone doesn't prove that the peer is up. */
  opened(channel: WatchedChannel): void {
    this.#broken[channel] = false;
  }

  /** Records a rejected or disconnected channel. If both channels are broken, the peer's process is dead or unreachable. */
  broke(channel: WatchedChannel, { reason, rejected }: WhyBroken): void {
    this.#broken[channel] = true;
    this.#brokenBecause = reason;
    if (channel === 'control') {
      this.#rejects = rejected;
      this.#phi.interrupt();
      this.#responsesInRow = 0;
    }
  }

  /** Restarts the silence measurement after this process has stalled. Silence during a local stall says nothing about the peer. */
  restart(nowMs: number): void {
    this.#phi.restart(nowMs);
    this.#accusedMs = undefined;
    this.#probe = undefined;
  }

  /** Returns true if a probe result from this prober is still pending. */
  awaits(prober: string): boolean {
    return this.#probe?.silent.has(prober) ?? false;
  }

  /** Records the result of an indirect probe. */
  probed(prober: string, reached: boolean, nowMs: number, timeoutFactor: number): SuspicionStep {
    const probe = this.#probe;
    if (probe === undefined || !probe.silent.delete(prober)) return nothing;
    if (reached) probe.reachedBy ??= prober;
    else if (probe.silent.size === 0 && probe.reachedBy === undefined)
      return this.#fail(nowMs, timeoutFactor);
    return nothing;
  }

  /** Records that the peer refuted the suspicion through gossip, which counts as a successful indirect probe. */
  refuted(): void {
    if (this.#probe !== undefined) this.#probe.reachedBy ??= 'gossip shows that another node';
  }

  /** Returns the probers that didn't respond before the probe timed out. Each timeout is reported once. */
  takeSilentProbers(nowMs: number): readonly string[] {
    const probe = this.#probe;
    if (probe === undefined || probe.over || nowMs < probe.untilMs) return [];
    probe.over = true;
    return [...probe.silent];
  }

  /** Reevaluates the state based on how long the peer has been silent. Must be called frequently. */
  look(nowMs: number, context: CheckContext): SuspicionStep {
    if (this.#state === 'failed') return nothing;
    const { suspectPhi, failedPhi, suspicionMs, acceptablePauseMs } = this.#options;
    const { timeoutFactor } = context;
    const broken = this.#bothBroken;
    const silentMs = this.#phi.silentMs(nowMs);
    // Fast path for the common case, in which phi is below 0.31.
    if (this.#state === 'up' && !broken && silentMs < acceptablePauseMs) return nothing;
    const tooLong = silentMs >= pausesMax * acceptablePauseMs;
    const phi = this.phi(nowMs, timeoutFactor);
    if (this.#state === 'up') {
      if (broken || tooLong || phi >= suspectPhi)
        return this.#change('suspect', this.#silence(nowMs, timeoutFactor), nowMs);
      return nothing;
    }
    if (!broken && !tooLong && phi < failedPhi) {
      this.#accusedMs = undefined;
      // The peer no longer appears to have failed, so discard any probe in progress.
      this.#probe = undefined;
      return nothing;
    }
    this.#accusedMs ??= nowMs;
    const probe = this.#probe;
    if (probe === undefined) return this.#startProbe(nowMs, context);
    if (probe.reachedBy === undefined) {
      return nowMs >= probe.untilMs ? this.#fail(nowMs, timeoutFactor) : nothing;
    }
    if (nowMs - this.#accusedMs >= suspicionMs) return this.#fail(nowMs, timeoutFactor);
    this.#reason = `${this.#silence(nowMs, timeoutFactor)}, but ${probe.reachedBy} reaches it`;
    return nowMs >= probe.untilMs ? this.#startProbe(nowMs, context) : nothing;
  }

  get #bothBroken(): boolean {
    return this.#broken.data && this.#broken.control;
  }

  #startProbe(nowMs: number, { probers, timeoutFactor, roundTripMs = 0 }: CheckContext): SuspicionStep {
    const through = probers();
    const untilMs = nowMs + this.#options.probeTimeoutMs * timeoutFactor + roundTripMs;
    const silent = new Set(through);
    this.#probe = { untilMs, through, silent, reachedBy: undefined, over: false };
    // Even if there are no probers, wait for the probe timeout, because a broken connection may recover in that time.
    return through.length === 0 ? nothing : { kind: 'probe', through };
  }

  #fail(nowMs: number, timeoutFactor: number): SuspicionStep {
    const { through: asked, silent, reachedBy } = this.#probe as Probe;
    // A prober that didn't respond may have failed too, as the shards of one machine often do.
    const through = asked.filter((prober) => !silent.has(prober));
    const silence = this.#silence(nowMs, timeoutFactor);
    const others =
      reachedBy !== undefined
        ? `${reachedBy} reaches it, but this node has been unable to for too long`
        : through.length === 0
          ? 'no other node was available to probe it'
          : through.length === 1
            ? `${through[0]} cannot reach it either`
            : `neither ${through.slice(0, -1).join(', ')} nor ${through.at(-1)} reaches it`;
    this.#probe = undefined;
    this.#accusedMs = undefined;
    this.#responsesInRow = 0;
    return this.#change('failed', `${silence}, and ${others}`, nowMs);
  }

  #silence(nowMs: number, timeoutFactor: number): string {
    if (this.#bothBroken) return `both channels are broken (${this.#brokenBecause})`;
    const phi = this.phi(nowMs, timeoutFactor).toFixed(1);
    return `no heartbeat response for ${Math.round(this.#phi.silentMs(nowMs))} ms (phi ${phi})`;
  }

  #change(to: PeerState, reason: string, nowMs: number): SuspicionStep {
    const from = this.#state;
    this.#state = to;
    this.#reason = reason;
    this.#changedMs = nowMs;
    return { kind: 'changed', from };
  }
}

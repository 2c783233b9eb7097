/**
 * Who is up, as one node sees it. A node listens to its peers itself (`peer-suspicion.ts`). In a large cluster it only listens to
 * its neighbours (`watched-subset.ts`), and for all others relies on what their own neighbours say (`verdict.ts`). It judges
 * nobody after it stood still itself, is more patient when it is slow, and refutes what others wrongly say of it.
 *
 * This decides about routing and hints, never about ownership: a mistake costs time, not data.
 */

import { assert } from '../assert.ts';
import { LocalHealth } from './local-health.ts';
import {
  type FoundState,
  type LookContext,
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
  /** This node. */
  readonly self: string;
  /** All other members. They may change: see `setPeers`. */
  readonly peers: readonly string[];
  /** In a cluster of more than twice this a node listens to so many others only. */
  readonly watchedMax: number;
  /** `look` is called this often. */
  readonly lookMs: number;
  /** If a look comes this much late, this process stood still. */
  readonly standstillMs: number;
}

/** What gossip knows. */
export interface Hearsay {
  /** The incarnation that a node has announced last; 0: none. */
  incarnationOf(node: string): number;
  /** What others than this node say of a node. */
  verdictsOn(node: string): Iterable<HeardVerdict>;
}

/** What the detector wants done, in this order. */
export type DetectorAction =
  | {
      readonly kind: 'changed';
      readonly node: string;
      readonly from: PeerState;
      readonly to: PeerState;
      /** One sentence for people. */
      readonly reason: string;
    }
  /** Ask each of the helpers to probe the node, and tell `probeEnded`. */
  | { readonly kind: 'probe'; readonly node: string; readonly through: readonly string[] }
  /** Tell everybody what this node found out about others, in place of what it said before. */
  | { readonly kind: 'publish'; readonly verdicts: readonly Verdict[] }
  /** Tell everybody that this node lives. */
  | { readonly kind: 'announce'; readonly incarnation: number };

/** One peer, as this node sees it. */
export interface PeerAssessment {
  readonly state: PeerState;
  /** Why, in one sentence. */
  readonly reason: string;
  /** Since when. */
  readonly changedMs: number;
  /** How suspicious its silence is: 0 to 1,000. 0 for one that this node does not listen to. */
  readonly phi: number;
  /** When it answered last. `undefined`: never, or this node does not listen to it. */
  readonly heardMs: number | undefined;
  /** What it has announced last. */
  readonly incarnation: number;
}

/** Probes by helpers. */
export interface ProbeCounts {
  /** The helper reached the peer. */
  readonly reached: number;
  /** It did not. */
  readonly unreached: number;
  /** The helper said nothing in time. */
  readonly unanswered: number;
}

interface Watched {
  readonly suspicion: PeerSuspicion;
  /** The incarnation that is accused while it is not up. */
  accusedIncarnation: number;
  accusedMs: number;
}

type Unwatched = { -readonly [K in keyof FoundState]: FoundState[K] };

/** What this node thinks of a peer that it does not listen to, until a verdict comes. */
const unaccused = { state: 'up', reason: 'nobody who listens to it complains' } as const;
/** Helpers asked at once. */
const probersMax = 2;
/** A timer of this node that is so much late is a bad sign. */
const timerLateMs = 250;
/** Hearsay is weighed again this often, because whoever said it may have failed since. */
const weighMs = 1_000;

/** Tells who is up. All times are monotonic milliseconds. */
export class FailureDetector {
  readonly #options: FailureDetectorOptions;
  readonly #hearsay: Hearsay;
  readonly #health: LocalHealth;
  #watchedNodes: ReadonlySet<string> = new Set();
  #watched = new Map<string, Watched>();
  #unwatched = new Map<string, Unwatched>();
  /** Who listens to a peer, where not everybody listens to everybody. */
  #listenersOf = new Map<string, ReadonlySet<string>>();
  #actions: DetectorAction[] = [];
  #lookedMs: number;
  #weighedMs: number;
  /** Nobody is judged before this. */
  #checkFromMs = 0;
  /** Where the next turn of helpers begins. Each node begins elsewhere, because all may notice the same failure at once. */
  #nextProber: number;
  readonly #probed = { reached: 0, unreached: 0, unanswered: 0 };
  #incarnation = 0;
  #verdictsChanged = false;
  #published = '';

  constructor(dependencies: { readonly hearsay: Hearsay }, options: FailureDetectorOptions, nowMs: number) {
    const { self, peers, suspectPhi, failedPhi } = options;
    assert(suspectPhi <= failedPhi, 'a peer is suspect before it is failed: suspectPhi <= failedPhi');
    this.#options = options;
    this.#hearsay = dependencies.hearsay;
    this.#health = new LocalHealth(nowMs);
    this.#lookedMs = nowMs;
    this.#weighedMs = nowMs;
    this.#nextProber = peers.filter((node) => node < self).length;
    this.#divide(peers, nowMs);
  }

  /**
   * These are all other members from now on. This node chooses anew whom it listens to. It keeps what it thinks of those who stay,
   * and forgets those who are gone.
   */
  setPeers(peers: readonly string[], nowMs: number): readonly DetectorAction[] {
    this.#divide(peers, nowMs);
    // Verdicts on a new member may have come before the member itself.
    for (const [node, unwatched] of this.#unwatched) {
      if (unwatched.state === 'up') this.#weigh(node, unwatched, nowMs);
    }
    this.#verdictsChanged = true;
    return this.#take();
  }

  /** Whom this node listens to itself. */
  get watched(): ReadonlySet<string> {
    return this.#watchedNodes;
  }

  /** What this node has announced. */
  get incarnation(): number {
    return this.#incarnation;
  }

  /** What became of the probes that helpers were asked for, since the start. */
  get probed(): ProbeCounts {
    return this.#probed;
  }

  /** How badly this node hears itself: 0 (well) to 7. */
  healthScore(nowMs: number): number {
    return this.#health.score(nowMs);
  }

  /** This node is always up; a node that is no member is failed. */
  state(node: string): PeerState {
    if (node === this.#options.self) return 'up';
    return this.#watched.get(node)?.suspicion.state ?? this.#unwatched.get(node)?.state ?? 'failed';
  }

  /** What is thought of a peer. `undefined` for this node and for strangers. */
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

  /** When a peer last answered a heartbeat. `undefined`: never, or it is not watched. */
  heardMs(node: string): number | undefined {
    return this.#watched.get(node)?.suspicion.heardMs;
  }

  /** Begins to count. Earlier silence counts against nobody. */
  start(nowMs: number): void {
    this.#lookedMs = nowMs;
    for (const { suspicion } of this.#watched.values()) suspicion.restart(nowMs);
  }

  /** A peer answered a heartbeat; `regular`: one that the clock sent. */
  answered(node: string, regular: boolean, nowMs: number): readonly DetectorAction[] {
    this.#noticeStandstill(nowMs);
    const peer = this.#watched.get(node);
    if (peer !== undefined) {
      this.#follow(node, peer, peer.suspicion.answered(nowMs, regular, this.#health.factor(nowMs)), nowMs);
    }
    return this.#take();
  }

  opened(node: string, channel: WatchedChannel): void {
    this.#watched.get(node)?.suspicion.opened(channel);
  }

  /** A channel to a peer was refused or broke. */
  broke(node: string, channel: WatchedChannel, why: WhyBroken, nowMs: number): readonly DetectorAction[] {
    this.#noticeStandstill(nowMs);
    const peer = this.#watched.get(node);
    if (peer !== undefined) {
      const { rejects } = peer.suspicion;
      peer.suspicion.broke(channel, why);
      if (peer.suspicion.rejects !== rejects) this.#verdictsChanged = true;
      this.#check(node, peer, nowMs);
    }
    return this.#take();
  }

  /** A helper tells what became of its probe. */
  probeEnded(node: string, prober: string, reached: boolean, nowMs: number): readonly DetectorAction[] {
    this.#noticeStandstill(nowMs);
    const peer = this.#watched.get(node);
    if (peer?.suspicion.awaits(prober) === true && nowMs >= this.#checkFromMs) {
      this.#probed[reached ? 'reached' : 'unreached']++;
      const step = peer.suspicion.probed(prober, reached, nowMs, this.#health.factor(nowMs));
      this.#follow(node, peer, step, nowMs);
    }
    return this.#take();
  }

  /** Gossip brought news about these nodes. */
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

  /** Judges everybody by the silence until now. */
  look(nowMs: number): readonly DetectorAction[] {
    const lateMs = nowMs - this.#lookedMs - this.#options.lookMs;
    if (!this.#noticeStandstill(nowMs) && lateMs >= timerLateMs) this.#health.badSign(nowMs);
    this.#lookedMs = nowMs;
    for (const [node, peer] of this.#watched) this.#check(node, peer, nowMs);
    if (nowMs - this.#weighedMs >= weighMs) {
      this.#weighedMs = nowMs;
      for (const [node, unwatched] of this.#unwatched) {
        if (unwatched.state !== 'up') this.#weigh(node, unwatched, nowMs);
      }
      for (const [node, peer] of this.#watched) this.#accuseAgain(node, peer, nowMs);
    }
    return this.#take();
  }

  /** Into those whom this node listens to itself, and those of whom it hears from others. */
  #divide(peers: readonly string[], nowMs: number): void {
    const { self, watchedMax } = this.#options;
    assert(!peers.includes(self), 'a node is no peer of itself');
    const members = [self, ...peers];
    const nodes = new Set(watchedSubset(self, members, watchedMax));
    const watched = new Map<string, Watched>();
    const unwatched = new Map<string, Unwatched>();
    const listenersOf = new Map<string, ReadonlySet<string>>();
    for (const node of peers) {
      const heard = this.#watched.get(node);
      const hearsay = this.#unwatched.get(node);
      if (nodes.has(node)) {
        const suspicion = heard?.suspicion ?? new PeerSuspicion(this.#options, nowMs, hearsay);
        watched.set(node, heard ?? { suspicion, accusedIncarnation: 0, accusedMs: 0 });
        // The circle looks the same from both sides: a node listens to exactly those that listen to it.
        if (nodes.size < peers.length) {
          listenersOf.set(node, new Set(watchedSubset(node, members, watchedMax)));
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
      // A helper that is down cannot answer. If one that is up stays silent, this node does not hear well.
      if (this.state(prober) === 'up') this.#health.badSign(nowMs);
    }
    const context: LookContext = {
      retryBudget: this.#health.factor(nowMs),
      probers: () => this.#probersFor(node),
    };
    const step = peer.suspicion.look(nowMs, context);
    this.#follow(node, peer, step, nowMs);
    // When both channels are broken, the look that suspects a peer also begins to ask helpers.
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

  /** Helpers are up, in reach, and listen to the node themselves. They take turns, so that a bad one is not asked each time. */
  #probersFor(node: string): readonly string[] {
    const listeners = this.#listenersOf.get(node);
    const able = [...this.#watched]
      .filter(
        ([prober, { suspicion }]) =>
          prober !== node &&
          suspicion.state === 'up' &&
          suspicion.controlOpen &&
          (listeners === undefined || listeners.has(prober)),
      )
      .map(([prober]) => prober);
    const first = this.#nextProber++;
    const asked = Math.min(probersMax, able.length);
    return Array.from({ length: asked }, (_, i) => able[(first + i) % able.length] as string);
  }

  /**
   * While this process stood still it could hear nothing, and what came meanwhile is still unread. So silence is counted anew,
   * and nobody is judged until fresh heartbeats could have been answered.
   */
  #noticeStandstill(nowMs: number): boolean {
    const { lookMs, standstillMs, acceptablePauseMs } = this.#options;
    if (nowMs - this.#lookedMs <= lookMs + standstillMs) return false;
    this.#lookedMs = nowMs;
    this.#checkFromMs = nowMs + acceptablePauseMs;
    this.#health.badSign(nowMs);
    for (const { suspicion } of this.#watched.values()) suspicion.restart(nowMs);
    return true;
  }

  #weigh(node: string, unwatched: Unwatched, nowMs: number): void {
    const hearsay = this.#hearsay;
    const credible = (by: string): boolean => this.state(by) !== 'failed';
    const { state, by } = stateByVerdicts(hearsay.verdictsOn(node), hearsay.incarnationOf(node), credible);
    if (state === unwatched.state) return;
    const named = by.length > 3 ? `${by.slice(0, 3).join(', ')} and ${by.length - 3} more` : by.join(', ');
    const from = unwatched.state;
    unwatched.state = state;
    unwatched.changedMs = nowMs;
    unwatched.reason =
      state === 'up' ? 'nobody who listens to it complains any more' : `${named} found it ${state}`;
    this.#actions.push({ kind: 'changed', node, from, to: state, reason: unwatched.reason });
  }

  #refute(nowMs: number): void {
    let accused = -1;
    for (const verdict of this.#hearsay.verdictsOn(this.#options.self)) {
      if (verdict.incarnation > accused) accused = verdict.incarnation;
    }
    if (accused < this.#incarnation) return;
    this.#incarnation = accused + 1;
    this.#health.badSign(nowMs);
    this.#actions.push({ kind: 'announce', incarnation: this.#incarnation });
  }

  /** Accuses a peer again that has refuted the accusation and is still silent here, but not more often than a suspicion takes. */
  #accuseAgain(node: string, peer: Watched, nowMs: number): void {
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
      if (state === 'up' || verdicts.length === verdictsMax) continue;
      // A peer that was not heard yet, only because this node is new, is not accused.
      if (state === 'suspect' && suspicion.heardMs === undefined) continue;
      // Neither is a peer that refuses this node: it lives, and may not know yet that this node is a member.
      if (suspicion.rejects) continue;
      verdicts.push({ node, state, incarnation: accusedIncarnation });
    }
    return verdicts;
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

/**
 * Runs a client's watch, which follows one replica of each partition (`watch-round.ts`). If a replica fails or loses the partition,
 * the watch fails over to other replicas' logs. If that is impossible, it reports a gap and restarts.
 *
 * A node serves tens of thousands of watches, so an idle watch consists of plain objects. It has no closure, promise or timer.
 */

import type { Strength } from '../core/consistency-level.ts';
import { OperationError } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import { sleep } from '../env/async.ts';
import { bytesOfName, nameOf } from '../env/key-name.ts';
import type { NameRange } from './core/range-index.ts';
import { isLater, type LogPlace, type ResumePoint } from './core/resume-point.ts';
import { nameRangeOf, type WatchedKeys } from './core/watched-keys.ts';
import type { FollowedPlan, FollowedPlans } from './followed-plan.ts';
import type { RoundEnd } from './replica-queries.ts';
import type { QueuedStart } from './start-queue.ts';
import type { WatchHub } from './watch-hub.ts';
import { type RunningWatch, WatchRound } from './watch-round.ts';
import type { Watcher, WatchRequest } from './watcher.ts';

const pauseMs = 100;
/** How long to skip a node that has rejected a request. The cause may pass. */
const unableMs = 10_000;

/** What a watch has learned about a replica that it couldn't follow. */
interface Setback {
  /** The monotonic time until which the node is skipped. */
  unableUntilMs: number;
  /** True to prefer other nodes, because an empty store can take hours to sync, and a bad disk would cause one gap after another. */
  isSkipped: boolean;
  /** The latest position that the node has reported as no longer available in its log. */
  lost: LogPlace | undefined;
}

export class WatchRun implements RunningWatch, QueuedStart, NameRange {
  readonly hub: WatchHub;
  readonly watcher: Watcher;
  readonly plans: FollowedPlans;
  readonly isCurrentWanted: boolean;
  readonly strength: Strength | undefined;
  /** The watched keys. A short string takes a sixth of the memory of a byte array. */
  readonly from: string;
  readonly to: string;
  readonly isKey: boolean;
  isCatchingUp: boolean;
  #round: WatchRound | undefined;
  /** Where the next `WatchRound` begins. Undefined during a `WatchRound`. */
  #point: ResumePoint | undefined;
  #isGap = false;
  #setbacks: Map<NodeId, Setback> | undefined;

  constructor(hub: WatchHub, { keys, isCurrentWanted, strength, resume }: WatchRequest, watcher: Watcher) {
    this.hub = hub;
    this.watcher = watcher;
    this.plans = hub.plansOf(keys);
    this.isCurrentWanted = isCurrentWanted;
    this.strength = strength;
    ({ from: this.from, to: this.to } = nameRangeOf(keys, nameOf));
    this.isKey = keys.kind === 'key';
    this.#point = resume;
    this.isCatchingUp = isCurrentWanted && resume !== undefined;
  }

  get connection(): object | undefined {
    return this.watcher.connection;
  }

  get keys(): WatchedKeys {
    const from = bytesOfName(this.from);
    if (this.isKey) return { kind: 'key', recordKey: from };
    return { kind: 'range', range: { from, to: bytesOfName(this.to) } };
  }

  /** The watcher fails with OperationError if the bucket is deleted or a partition is unavailable. */
  start(): void {
    this.hub.starts.add(this);
  }

  /** Call this once the watcher is no longer open. */
  stop(): void {
    this.hub.starts.delete(this);
    this.#round?.end({});
  }

  /** Reports a gap and starts over. The watcher calls this instead of sending a message that may take a key back in time. */
  restart(): void {
    this.#round?.end({ isBehind: true });
  }

  async begin(): Promise<void> {
    try {
      await this.#beginRound();
    } catch (error) {
      this.watcher.fail(error);
    }
  }

  /** A hung replica reports no changes, although writes succeed without it. It is followed only as a last resort. */
  isAvoided(node: NodeId): boolean {
    const { isHung } = this.hub.dependencies;
    return isHung?.(node) === true && this.#canAvoid(isHung);
  }

  roundEnded(round: WatchRound, why: RoundEnd): void {
    this.#round = undefined;
    if (this.watcher.isOpen()) this.#failOver(round, why).catch((error: unknown) => this.watcher.fail(error));
  }

  #beginRound(): Promise<void> {
    const { plans } = this;
    if (!plans.hasBucket)
      throw new OperationError({ kind: 'bucket-unknown', bucket: plans.bucket, endsWatch: true });
    const left = this.#point;
    // A client that requested the existing keys must start over if it has not received all of them.
    const isWhole = left?.isSynced === true || !this.isCurrentWanted;
    const moved = left && isWhole ? plans.goOn(left, (place) => this.#canResume(place)) : undefined;
    if (left !== undefined && moved === undefined) {
      this.#isGap = true;
      this.hub.dependencies.onGap();
    }
    const choose = (): FollowedPlan | undefined => plans.choose((node) => this.#canFollow(node));
    const plan = moved?.plan ?? choose() ?? (this.#forgetSkipped() ? choose() : undefined);
    if (plan === undefined) throw new OperationError({ kind: 'not-enough-replicas', required: 1, alive: 0 });
    this.#point = undefined;
    this.#round = new WatchRound(this, plan, moved?.point);
    return this.#round.run(moved === undefined, this.#isGap);
  }

  async #failOver(round: WatchRound, { unable, syncing, corrupt, isBehind, lost }: RoundEnd): Promise<void> {
    const { clock, timers } = this.hub.dependencies.env;
    if (unable !== undefined) this.#setbackOf(unable).unableUntilMs = clock.monotonicMs() + unableMs;
    const skipped = syncing ?? corrupt;
    if (skipped === undefined) this.#forgetSkipped();
    else this.#setbackOf(skipped).isSkipped = true;
    if (lost !== undefined) this.#setbackOf(lost.node).lost = lost;
    // Wait until the last message is delivered, because the first token of the next `WatchRound` resumes after that message.
    await round.told;
    if (round.hasBegun) this.#isGap = false;
    this.#point = round.hasBegun ? round.point : undefined;
    // The client may have a state that only the corrupt record or a previous replica held, and no log would correct it.
    if (corrupt !== undefined || isBehind === true) this.#point &&= { ...this.#point, places: [] };
    await sleep(timers, pauseMs);
    if (this.watcher.isOpen()) this.start();
  }

  #setbackOf(node: NodeId): Setback {
    const setback = this.#setbacks?.get(node) ?? { unableUntilMs: 0, isSkipped: false, lost: undefined };
    this.#setbacks ??= new Map();
    this.#setbacks.set(node, setback);
    return setback;
  }

  /** Returns true if a node was being skipped. */
  #forgetSkipped(): boolean {
    const skipped = [...(this.#setbacks?.values() ?? [])].filter(({ isSkipped }) => isSkipped);
    for (const setback of skipped) setback.isSkipped = false;
    return skipped.length > 0;
  }

  #isUsable(node: NodeId): boolean {
    const { isUp, env } = this.hub.dependencies;
    const setback = this.#setbacks?.get(node);
    if (setback === undefined) return isUp(node);
    return isUp(node) && setback.unableUntilMs <= env.clock.monotonicMs() && !setback.isSkipped;
  }

  #canAvoid(isHung: (node: NodeId) => boolean): boolean {
    return this.plans.choose((node) => this.#isUsable(node) && !isHung(node)) !== undefined;
  }

  #canFollow(node: NodeId): boolean {
    return this.#isUsable(node) && !this.isAvoided(node);
  }

  #canResume(place: LogPlace): boolean {
    const lost = this.#setbacks?.get(place.node)?.lost;
    return this.#canFollow(place.node) && (lost === undefined || isLater(place, lost));
  }
}

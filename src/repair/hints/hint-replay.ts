/**
 * Delivers hints to the replicas for which they were kept, as soon as those are up. A delivery is an ordinary merge, the oldest
 * hint first, and a hint is removed only when its target has confirmed it on stable storage (Dynamo, section 4.6). The rate and
 * the number of hints under way are limited for each target, because all peers deliver at the same time when a node comes back.
 *
 * If the target is no longer a home of the key, the hint goes to the homes. A hint that has waited too long is dropped, because
 * by then anti-entropy is safer: the store of the target may have collected deletions since. Hints that a client was told count
 * are not dropped, because they may be the only copy.
 */

import { coordinatingReplicasOf } from '../../core/causality/record.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { isSettled } from '../../core/cluster-map/settled-stores.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { Throttle } from '../../core/rate-limit/throttle.ts';
import { TokenBucket } from '../../core/rate-limit/token-bucket.ts';
import { hintReceivers, lostTargets } from '../../core/repair/hint.ts';
import { sleep } from '../../env/async.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import { crc32 } from '../../env/crc32.ts';
import type { Env } from '../../env/env.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { Logger } from '../../observe/log.ts';
import type { Metrics } from '../../observe/metrics.ts';
import { logFailure } from '../../storage/log-failure.ts';
import type { HintOrder } from '../../storage/stores/hint-format.ts';
import type { Hint, HintStore } from '../../storage/stores/hint-store.ts';
import type { DroppedHint, HintTargets } from './hint-keeper.ts';
import { MisplacedHints } from './misplaced-hints.ts';
import { RejectingTargets } from './rejecting-targets.ts';

/** A replica, local or remote, that hints are merged into. It rejects the merge unless its cluster map version is `placedBy`. */
export interface HintReceiver {
  merge(
    recordKey: Uint8Array,
    record: Uint8Array,
    options: { readonly origin: 'hint'; readonly sync: true; readonly receiverMark: number },
    timeoutMs: number,
    done: (response: MergeResponse) => void,
    placedBy: number,
  ): void;
}

type MergeResponse =
  | { readonly kind: 'merged'; readonly synced: boolean }
  | { readonly kind: 'failed'; readonly reason: string };

export interface HintReplayDependencies {
  readonly env: Env;
  readonly log: Logger;
  readonly metrics: Pick<Metrics, 'hintsReplayed' | 'hintsDropped'>;
  readonly layout: Pick<
    ClusterLayout,
    'self' | 'map' | 'version' | 'isMember' | 'ownersOfKey' | 'bucketOf' | 'onChange'
  >;
  readonly hints: HintStore;
  readonly peers: HintTargets;
  readonly clientOf: (node: NodeId) => HintReceiver;
  readonly throttle: Throttle;
  readonly coordinator: { repairLater(bucket: Bucket, recordKey: Uint8Array): void };
}

/**
 * The result of a delivery. `confirmed`: the record is on the target's stable storage. `refused`: the target takes other hints,
 * but its record of this key is damaged and waits for a repair. `outdated`: the target has collected deletions that may be newer.
 * `unreachable`: there was no answer.
 */
export type HintDelivery = 'confirmed' | 'refused' | 'outdated' | 'unreachable';

export interface HintReplayOptions {
  /** How often targets with hints are checked. */
  readonly intervalMs: number;
  /** The bytes a second that one target gets. */
  readonly bytesPerSecond: number;
  /** The most hints on their way to one target. */
  readonly inFlightMax: number;
  /** The maximum size of those hints. A single larger hint is still sent, alone. */
  readonly bytesInFlightMax: number;
  /** Hints that have waited longer than this are dropped, in milliseconds. */
  readonly ageMsMax: number;
  /** How long after a change of the cluster map a write that began before it may still leave a hint, in milliseconds. */
  readonly writesEndMs: number;
}

/** A disk may be slow. A hint that times out is sent again in the next run. */
const timeoutMs = 5_000;
/** The number of places in the order of age that are read at once. */
const pageSize = 128;
/** Hints that are too old are searched for this many times during the life of a hint. */
const sweepsPerLife = 20;
const sweepMsMin = 1_000;
const sweepMsMax = 60_000;
/** How often to report that hints were dropped which count. */
const tellMs = 60_000;

/** One target while it gets its hints. */
interface Run {
  inFlight: number;
  bytesInFlight: number;
  count: number;
  confirmed: number;
  refused: number;
  /** Begins nothing more, because the target has become unreachable or the replay is ending. */
  ended: boolean;
  /** Called whenever a hint is no longer on its way. */
  onLanded: () => void;
}

export class HintReplay implements BackgroundService {
  readonly #deps: HintReplayDependencies;
  readonly #options: HintReplayOptions;
  readonly #running = new Set<NodeId>();
  readonly #rates = new Map<NodeId, TokenBucket>();
  readonly #rejecting: RejectingTargets;
  readonly #strays: MisplacedHints;
  /** For each target, the place in the order of age up to which only hints are left that never become too old. */
  readonly #swept = new Map<NodeId, HintOrder>();
  /** Dropped hints that counted and have not been reported yet. */
  readonly #countedDropped = new Map<NodeId, number>();
  readonly #tasks: TaskGroup;
  #confirmed = 0;

  constructor(dependencies: HintReplayDependencies, options: HintReplayOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#tasks = new TaskGroup(dependencies.env.timers, logFailure(dependencies.log, 'hint replay'));
    this.#rejecting = new RejectingTargets(dependencies, options.intervalMs);
    this.#strays = new MisplacedHints(dependencies, options.writesEndMs);
  }

  start(): void {
    const { intervalMs, ageMsMax } = this.#options;
    const sweepMs = Math.min(sweepMsMax, Math.max(sweepMsMin, ageMsMax / sweepsPerLife));
    this.#tasks.every(intervalMs, () => this.#look());
    this.#tasks.every(sweepMs, () => this.#sweep());
    this.#tasks.every(tellMs, () => this.#tellCountedDropped());
  }

  /** Hints that their targets have confirmed, since the start. */
  get delivered(): number {
    return this.#confirmed;
  }

  /** How long none of a target's hints was taken while some were refused, in milliseconds. */
  rejectedMs(target: NodeId): number {
    return this.#rejecting.rejectedMs(target);
  }

  /** Begins nothing more. Resolves when the hints under way have been confirmed or given up. Then the store may be closed. */
  async stop(): Promise<void> {
    await this.#tasks.stop();
    this.#tellCountedDropped();
  }

  #look(): void {
    const { hints, peers, layout } = this.#deps;
    this.#rejecting.forgetAbsent();
    for (const target of hints.targets().keys()) {
      if (this.#running.has(target) || this.#rejecting.isPaused(target)) continue;
      const isUp = layout.isMember(target) && peers.isUp(target);
      if (isUp || this.#strays.begin(target)) void this.#tasks.run(() => this.#replay(target, isUp));
    }
  }

  /** `isUp`: delivers all hints. Otherwise only those that now belong to other nodes. */
  async #replay(target: NodeId, isUp: boolean): Promise<void> {
    const run: Run = {
      inFlight: 0,
      bytesInFlight: 0,
      count: 0,
      confirmed: 0,
      refused: 0,
      ended: false,
      onLanded: () => undefined,
    };
    this.#running.add(target);
    try {
      for await (const hint of this.#hintsOf(target)) {
        const replicas = this.#receiversOf(hint.recordKey);
        if (replicas === undefined) {
          await this.#drop(target, hint, 'no-bucket');
          continue;
        }
        if (replicas.includes(target) && !isUp) continue;
        await this.#admitted(target, hint, run);
        if (run.ended || this.#tasks.signal.aborted) break;
        this.#sendCurrent(target, hint.recordKey, isUp, run);
        // Rare path, safe: the rest is delivered at the next look.
        if (this.#deps.env.rarePath('hint-batch-of-one')) break;
      }
    } finally {
      await this.#landed(run, () => run.inFlight === 0);
      this.#running.delete(target);
      this.#rejecting.ended(target, { ...run, isUp });
      const { count } = run;
      if (count > 0) {
        this.#deps.metrics.hintsReplayed(target).add(count);
        this.#deps.log.info({ peer: target, count }, `replayed ${count} hints to ${target}`);
      }
    }
  }

  /** The nodes that may receive a hint for the key, or `undefined` if its bucket was deleted. */
  #receiversOf(recordKey: Uint8Array): readonly NodeId[] | undefined {
    const { layout } = this.#deps;
    const owners = layout.ownersOfKey(recordKey);
    return owners && hintReceivers(owners, lostTargets(layout.map, layout.self.id));
  }

  /** The hints of a target, oldest first: all of them, or those after a place. */
  async *#hintsOf(target: NodeId, from?: HintOrder): AsyncIterable<Hint> {
    const { hints } = this.#deps;
    let after = from;
    while (!this.#tasks.signal.aborted) {
      const places = await hints.oldest(target, after, pageSize);
      for (const place of places) {
        const hint = await hints.at(target, place);
        if (hint !== undefined) yield hint;
        if (this.#tasks.signal.aborted) return;
      }
      if (places.length < pageSize) return;
      after = places.at(-1);
    }
  }

  /** Resolves when the hint may be sent: the throttle has tokens for it, and not too many hints are under way. */
  async #admitted(target: NodeId, hint: Hint, run: Run): Promise<void> {
    const { env, throttle } = this.#deps;
    const { bytesPerSecond, inFlightMax, bytesInFlightMax } = this.#options;
    const bytes = bytesOf(hint);
    await this.#landed(
      run,
      () =>
        run.inFlight === 0 || (run.inFlight < inFlightMax && run.bytesInFlight + bytes <= bytesInFlightMax),
    );
    const nowMs = env.clock.monotonicMs();
    const rate = this.#rates.get(target) ?? new TokenBucket({ ratePerSecond: bytesPerSecond }, nowMs);
    this.#rates.set(target, rate);
    // Unlike with `RateLimiter`, a hint waits only for the hints before it, so that a large one isn't delayed by its own size.
    const waitMs = rate.waitMs(nowMs);
    rate.charge(bytes, nowMs);
    if (waitMs > 0) await sleep(env.timers, waitMs, this.#tasks.signal);
    await throttle.take(1, bytes);
  }

  /**
   * Sends a hint whose turn has come, as it is now. While it waited, its key may have got other owners. Or it was dropped with its
   * bucket, and there may be a new bucket of that name.
   */
  #sendCurrent(target: NodeId, recordKey: Uint8Array, isUp: boolean, run: Run): void {
    const hint = this.#deps.hints.get(target, recordKey);
    const replicas = this.#receiversOf(recordKey);
    if (hint === undefined || replicas === undefined) return;
    const isReplica = replicas.includes(target);
    if (isReplica && !isUp) return;
    this.#send(target, { ...hint, recordKey }, isReplica ? undefined : replicas, run);
  }

  /** `homes`: who gets the hint if the target is no longer a home of the key. */
  #send(target: NodeId, hint: Hint, replicas: readonly NodeId[] | undefined, run: Run): void {
    const bytes = bytesOf(hint);
    run.inFlight++;
    run.bytesInFlight += bytes;
    this.#deliver(target, hint, replicas)
      .then((delivery) => this.#delivered(target, hint, delivery, replicas === undefined, run))
      .catch((error: unknown) => {
        run.ended = true;
        logFailure(this.#deps.log, 'hint replay')(error);
      })
      .finally(() => {
        run.inFlight--;
        run.bytesInFlight -= bytes;
        run.onLanded();
      });
  }

  async #deliver(target: NodeId, hint: Hint, replicas: readonly NodeId[] | undefined): Promise<HintDelivery> {
    const { hints, peers, layout } = this.#deps;
    const { recordKey, record } = hint;
    // Read now, because there may be another map when the hint has been marked as sent.
    const mapNumber = layout.version;
    // If the map says that no hint contains one of these writes, this store was rolled back and has sent the hint before.
    const isUnsent =
      hint.unsent &&
      !coordinatingReplicasOf(decodeRecord(record, crc32)).some((actor) =>
        isSettled(layout.map.settled, actor),
      );
    // The hint has marks for its target only, so it should reach a home at the first attempt.
    if (isUnsent && replicas?.every((replica) => !peers.isUp(replica)) === true) return 'unreachable';
    // For a hint that was sent before, the mark is that of another store.
    const marked = replicas?.map((replica) => ({
      home: replica,
      receiverMark: isUnsent ? peers.storedMarkOf(replica) : 0,
    }));
    if (isUnsent) await this.#aboutToSend(target, hint);
    if (marked === undefined) {
      const { receiverMark } = hint.unsent ? (hints.get(target, recordKey) ?? { receiverMark: 0 }) : hint;
      return await this.#merge(target, { ...hint, receiverMark }, mapNumber);
    }
    const deliveries = await Promise.all(
      marked.map(({ home: replica, receiverMark }) =>
        this.#merge(replica, { ...hint, receiverMark }, mapNumber),
      ),
    );
    // If one home has taken the hint, nothing is lost.
    const order = ['unreachable', 'refused', 'confirmed', 'outdated'] as const;
    return order.find((kind) => deliveries.includes(kind)) ?? 'unreachable';
  }

  async #merge(
    node: NodeId,
    { recordKey, record, receiverMark }: Hint,
    mapNumber: number,
  ): Promise<HintDelivery> {
    const { layout, clientOf } = this.#deps;
    if (!layout.isMember(node)) return 'unreachable';
    const options = { origin: 'hint', sync: true, receiverMark } as const;
    const response = await new Promise<MergeResponse>((done) =>
      clientOf(node).merge(recordKey, record, options, timeoutMs, done, mapNumber),
    );
    if (response.kind === 'merged') return response.synced ? 'confirmed' : 'refused';
    const { reason } = response;
    if (reason === 'outdated') return 'outdated';
    return reason === 'refused' || reason === 'record-damaged' ? 'refused' : 'unreachable';
  }

  /**
   * A write that only this store knows cannot have been deleted by anybody, however long it has waited here. From now on it can
   * be. That applies to its hints for all targets, because the first receiver may pass it on.
   */
  async #aboutToSend(target: NodeId, { recordKey }: Hint): Promise<void> {
    const { hints, peers } = this.#deps;
    const targets = new Set([target, ...(this.#receiversOf(recordKey) ?? [])]);
    await Promise.all(
      [...targets].map((node) => hints.aboutToSend(node, recordKey, peers.storedMarkOf(node))),
    );
  }

  async #delivered(
    target: NodeId,
    hint: Hint,
    delivery: HintDelivery,
    isOwn: boolean,
    run: Run,
  ): Promise<void> {
    const { hints, env, layout, coordinator } = this.#deps;
    const { recordKey, record } = hint;
    switch (delivery) {
      case 'unreachable':
        // The homes of a stray hint may be unreachable one by one, and the other strays belong to other nodes.
        if (isOwn) run.ended = true;
        else this.#strays.leave(target);
        return;
      case 'refused': {
        // The hint stays, and does not hold back those after it.
        run.refused++;
        if (!isOwn) this.#strays.leave(target);
        // The target rejects the hint until the key is repaired, and no read may ever trigger that repair.
        const bucket = layout.bucketOf(recordKey);
        if (bucket !== undefined) coordinator.repairLater(bucket, recordKey);
        return;
      }
      case 'outdated':
        await this.#drop(target, hint, 'outdated');
        return;
      case 'confirmed':
        this.#confirmed++;
        run.confirmed++;
        // Rare path, safe: the hint is merged once more, as after a power failure before its removal is on the disk.
        if (env.rarePath('hint-delivered-twice')) return;
        // False means that something was merged into the hint. It is delivered again at the next look.
        if (await hints.remove(target, recordKey, record)) run.count++;
        else if (!isOwn) this.#strays.leave(target);
    }
  }

  /**
   * Drops hints that have waited too long. If the wall clock was set back they live longer, and if it was set forward they live
   * shorter.
   */
  async #sweep(): Promise<void> {
    const { hints, env } = this.#deps;
    const oldestMicros = env.clock.wallMicros() - this.#options.ageMsMax * 1_000;
    for (const target of this.#swept.keys()) if (!hints.targets().has(target)) this.#swept.delete(target);
    for (const target of [...hints.targets().keys()]) await this.#sweepTarget(target, oldestMicros);
  }

  /**
   * Places that were passed are not read again. Everything that is kept later comes after them, unless the clock was set back
   * that far.
   */
  async #sweepTarget(target: NodeId, oldestMicros: number): Promise<void> {
    let passed = this.#swept.get(target);
    if (passed !== undefined && passed.keptAtMicros >= oldestMicros) passed = undefined;
    let allGone = true;
    for await (const hint of this.#hintsOf(target, passed)) {
      if (hint.keptAtMicros >= oldestMicros) break;
      // If something was merged into the hint meanwhile, it stays where it is and is checked again.
      if (!hint.counted && !(await this.#drop(target, hint, 'too-old'))) allGone = false;
      if (allGone) passed = { keptAtMicros: hint.keptAtMicros, recordKey: hint.recordKey };
    }
    if (passed === undefined) this.#swept.delete(target);
    else this.#swept.set(target, passed);
  }

  /** False: the hint is gone, or something was merged into it and it stays. */
  async #drop(target: NodeId, { recordKey, record, counted }: Hint, why: DroppedHint): Promise<boolean> {
    const removed = await this.#deps.hints.remove(target, recordKey, record);
    if (!removed) return false;
    this.#deps.metrics.hintsDropped(target, why).add();
    if (counted) this.#countedDropped.set(target, (this.#countedDropped.get(target) ?? 0) + 1);
    return true;
  }

  #tellCountedDropped(): void {
    for (const [target, count] of this.#countedDropped) {
      this.#deps.log.warn(
        { peer: target, count },
        `${count} hints for ${target} that writes had counted were dropped: if no other node has these writes, they are lost`,
      );
    }
    this.#countedDropped.clear();
  }

  /** Resolves when the condition holds. It is checked whenever a hint is no longer under way. */
  async #landed(run: Run, condition: () => boolean): Promise<void> {
    while (!condition()) {
      await new Promise<void>((resolve) => {
        run.onLanded = resolve;
      });
    }
  }
}

function bytesOf({ recordKey, record }: Hint): number {
  return recordKey.length + record.length;
}

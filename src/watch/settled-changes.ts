/**
 * Makes a watch wait until this replica has synced the watched keys with its peers (range-sync.ts). A write from before the watch started
 * may have reached only this replica. A QUORUM read could miss that write, and the watch would never report it.
 *
 * Watches that start together share one sync, as long as it is cheap. Otherwise, they are split until each range has its own. A watch
 * therefore never waits long for keys that it doesn't watch.
 *
 * An unrepairable key delays the watch of a range only briefly. The key is then skipped, and the node logs that the watch may miss earlier
 * writes to it.
 */

import { compareBytes } from '../core/bytes.ts';
import type { Strength } from '../core/consistency-level.ts';
import type { RecordRange } from '../core/layout/key-range.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import { RenewedMap } from '../core/renewed-map.ts';
import { Semaphore, sleep, within, yieldToEventLoop } from '../env/async.ts';
import { nameOf } from '../env/key-name.ts';
import type { ChangeFeed, ChangesQuery } from './change-feed.ts';
import { rangeOf } from './core/watched-keys.ts';
import type { FollowedShare } from './followed-share.ts';
import { type RangeSyncDependencies, syncRanges } from './range-sync.ts';

export interface SettledChangesDependencies extends RangeSyncDependencies {
  readonly feed: Pick<ChangeFeed, 'logNamed'>;
}

/** One attempt to sync one range, for all of its watches. */
interface Attempt {
  readonly name: string;
  readonly range: RecordRange;
  readonly share: FollowedShare;
  readonly isKey: boolean;
  readonly ended: PromiseWithResolvers<void>;
  /** The attempt serves the watches that began at or before this log position. It is infinite until the attempt starts. */
  heldTo: number;
  isSynced: boolean | undefined;
  /** The monotonic time at which the last watch stopped waiting, or will stop. */
  awaitedUntilMs: number;
  /** True if a watch has timed out, and will ask for the result again. */
  isExpected: boolean;
  /** The monotonic time at which an attempt first found keys in this range that it couldn't repair. */
  unrepairableSinceMs: number | undefined;
}

/** Attempts that can share a sync. */
interface Line {
  readonly log: number;
  readonly version: number;
  readonly strength: Strength;
  readonly waiting: Attempt[];
}

const quorum: Strength = { kind: 'level', level: 'quorum' };
const retryMs = 250;
/** A caller that doesn't want to wait for retries still waits this long for its first attempt. */
const attemptMsMin = 1_000;
/** New attempts gather for the next sync while the previous one runs, but for at most this long. */
const gatherMs = 100;
/** How long an attempt keeps running while no watch is waiting for it. A later attempt needn't repeat its repairs. */
const abandonedMs = 1_000;
const largeRepairsMax = 4;
/** How long a result is kept for a watch that will ask again. */
const keepMs = 30_000;
/** How long to wait for an unrepairable key. A corrupt record is usually restored from other replicas within this time. */
const repairMs = 10_000;

export class SettledChanges {
  readonly #deps: SettledChangesDependencies;
  /** The latest attempt for each range. */
  readonly #attempts = new RenewedMap<string, Attempt>();
  readonly #lines = new RenewedMap<string, Line>();
  readonly #largeRepairs = new Semaphore(largeRepairsMax);

  constructor(dependencies: SettledChangesDependencies) {
    this.#deps = dependencies;
  }

  /**
   * Returns true once enough peers hold this replica's data of the watched keys. Retries until `untilMs` (monotonic), but gives up early
   * if the change log has been discarded. It also gives up if the cluster map changes, because the bucket may then have different
   * replicas. Rejects with EngineError.
   */
  async settle(query: ChangesQuery, untilMs: number, strength: Strength = quorum): Promise<boolean> {
    const { clock, timers } = this.#deps.env;
    const start = { log: query.log, version: this.#deps.layout.version, strength };
    const endMs = Math.max(untilMs, clock.monotonicMs() + attemptMsMin);
    while (this.#isCurrent(start)) {
      if (query.share.partitions.length === 0) return true;
      const attempt = this.#attemptFor(query, start);
      attempt.awaitedUntilMs = Math.max(attempt.awaitedUntilMs, endMs);
      if (!(await within(timers, endMs - clock.monotonicMs(), attempt.ended.promise))) {
        attempt.isExpected = true;
        return false;
      }
      if (attempt.heldTo < query.position) continue;
      if (attempt.isSynced === true) return true;
      if (clock.monotonicMs() >= untilMs) return false;
      await sleep(timers, retryMs);
    }
    return false;
  }

  /** The log needn't reach back to the watch's position, because the watch may have read past it. */
  #isCurrent({ log, version }: Pick<Line, 'log' | 'version'>): boolean {
    return this.#deps.feed.logNamed(log) !== undefined && this.#deps.layout.version === version;
  }

  /** A running attempt is returned even if it began before the watch, so that each range has only one at a time. */
  #attemptFor({ keys, share, position }: ChangesQuery, start: Omit<Line, 'waiting'>): Attempt {
    const isKey = keys.kind === 'key';
    const range = rangeOf(keys);
    const { from, to } = range;
    const lineName = `${start.log} ${start.version} ${JSON.stringify(start.strength)} ${share.name} ${bucketNameOf(from)}`;
    const name = `${lineName} ${isKey} ${from.length} ${nameOf(from)}${nameOf(to)}`;
    const last = this.#attempts.get(name);
    if (last !== undefined && (last.isSynced === undefined || (last.isSynced && last.heldTo >= position)))
      return last;
    const attempt: Attempt = {
      name,
      range,
      share,
      isKey,
      ended: Promise.withResolvers(),
      heldTo: Number.POSITIVE_INFINITY,
      isSynced: undefined,
      awaitedUntilMs: 0,
      isExpected: false,
      unrepairableSinceMs: last?.isSynced === false ? last.unrepairableSinceMs : undefined,
    };
    this.#attempts.set(name, attempt);
    const line = this.#lines.get(lineName);
    if (line === undefined) void this.#serve(lineName, { ...start, waiting: [attempt] });
    else line.waiting.push(attempt);
    return attempt;
  }

  async #serve(name: string, line: Line): Promise<void> {
    const { env, feed } = this.#deps;
    this.#lines.set(name, line);
    await yieldToEventLoop(env.timers);
    while (line.waiting.length > 0) {
      const attempts = line.waiting.splice(0).sort((a, b) => compareBytes(a.range.from, b.range.from));
      const heldTo = feed.logNamed(line.log)?.end ?? 0;
      for (const attempt of attempts) attempt.heldTo = heldTo;
      await within(env.timers, gatherMs, this.#sync(attempts, line));
    }
    this.#lines.delete(name);
  }

  /** Ends the attempts, which must be sorted. Never rejects. */
  async #sync(attempts: readonly Attempt[], line: Line): Promise<void> {
    const { clock } = this.#deps.env;
    const [first] = attempts as [Attempt];
    const isOver = (): boolean =>
      !this.#isCurrent(line) ||
      attempts.every(({ awaitedUntilMs }) => clock.monotonicMs() > awaitedUntilMs + abandonedMs);
    const waitedMs = clock.monotonicMs() - (first.unrepairableSinceMs ?? Number.POSITIVE_INFINITY);
    const mayLeaveKeys = attempts.length === 1 && !first.isKey && waitedMs >= repairMs;
    try {
      const request = {
        ranges: attempts,
        strength: line.strength,
        mayLeaveKeys,
        isOver,
        largeRepairs: this.#largeRepairs,
      };
      const outcome = isOver() ? 'failed' : await syncRanges(this.#deps, request);
      if (attempts.length > 1 && (outcome === 'costly' || outcome === 'unrepairable')) {
        const half = attempts.length >> 1;
        await Promise.all(
          [attempts.slice(0, half), attempts.slice(half)].map((part) => this.#sync(part, line)),
        );
        return;
      }
      if (outcome === 'unrepairable') first.unrepairableSinceMs ??= clock.monotonicMs();
      // The partitions or log positions may no longer apply if the map or the log was replaced.
      const isSynced = outcome === 'synced' && this.#isCurrent(line);
      for (const attempt of attempts) this.#end(attempt, isSynced);
    } catch (error) {
      for (const attempt of attempts) {
        attempt.ended.reject(error);
        this.#end(attempt, false);
      }
    }
  }

  #end(attempt: Attempt, isSynced: boolean): void {
    attempt.isSynced = isSynced;
    attempt.ended.resolve();
    const forget = (): void => {
      if (this.#attempts.get(attempt.name) === attempt) this.#attempts.delete(attempt.name);
    };
    if (isSynced ? attempt.isExpected : attempt.unrepairableSinceMs !== undefined)
      this.#deps.env.timers.after(keepMs, forget);
    else forget();
  }
}

/**
 * Checks one watcher's events against the watch guarantees (docs/reference/keys.md, "Watches"):
 *
 * - A watch reports every change or a gap, so once the replicas converge, the watcher knows the state of every key. After a gap, it
 *   starts over from the events up to `synced` or from its own reads.
 * - Between gaps, a key's states are in causal order: a version disappears only when superseded, and a superseded version never
 *   returns.
 * - A watch sends only the keys that it watches, even if it shares a subscription with other watches.
 *
 * A version with a TTL is checked, with its expiration time, until the fastest clock has reached that time, because expiry is not a
 * change. A value that looked expired to one node returns if a touch extends its life while it is still live for another node. That takes
 * a wrong clock that no majority overrules, or a touch that was still in flight when the value expired.
 */

import type { KeyName } from '../simulation/plan/seed-plan.ts';
import { isExempt } from './exemptions.ts';
import type { SeenContext, SeenVersion, Violation, WriteAttempt } from './history.ts';
import { seenCovers } from './history.ts';
import { endOf, mayReach } from './known-versions.ts';

/** A key's state in a read response or a watch event. */
export interface ToldState {
  readonly versions: readonly SeenVersion[];
  readonly context: SeenContext;
}

const name = 'watch-tells-all';
const nothing: ToldState = { versions: [], context: { clock: [], dots: [] } };

/** A snapshot of a watcher's state. */
export interface WatcherMemory {
  readonly known: ReadonlyMap<string, ToldState>;
  readonly told: ReadonlyMap<string, ToldState>;
}

/** A node holds only one message for a stalled client. */
const waitingMax = 1;

/** Tracks one watcher's view of the keys. */
export class WatchedKeys {
  readonly violations: Violation[] = [];
  readonly #watcher: string;
  readonly #latestMicros: () => number;
  /** The violations of causal order. */
  readonly #backwards = new Set<Violation>();
  /** The versions that returned in a causally newer state, by the violation that reports them. */
  readonly #returned = new Map<Violation, SeenVersion>();
  #known = new Map<string, ToldState>();
  /** The states received since the last gap. */
  #reported = new Map<string, ToldState>();
  /** True while `synced` is expected, which is after the start and after every gap. */
  #isSyncOpen = true;

  /** `latestMicros` returns the latest time that any node may have assumed so far. */
  constructor(watcher: string, latestMicros: () => number) {
    this.#latestMicros = latestMicros;
    this.#watcher = watcher;
  }

  /** Discards the watcher's state, which may be outdated. */
  gap(): void {
    this.#known.clear();
    this.#reported.clear();
    this.#isSyncOpen = true;
  }

  synced(bucket: string, atMs: number): void {
    if (!this.#isSyncOpen)
      this.#violate({ bucket, key: '' }, `${this.#watcher} was reset without a gap`, atMs);
    this.#isSyncOpen = false;
  }

  /** The watcher's state after `synced`. */
  get memory(): WatcherMemory {
    return { known: new Map(this.#known), told: new Map(this.#reported) };
  }

  /** Rolls the watcher back to a snapshot. */
  restore({ known, told: reported }: WatcherMemory): void {
    this.#known = new Map(known);
    this.#reported = new Map(reported);
    this.#isSyncOpen = false;
  }

  /** Checks how many messages were queued while the watcher was stalled. Changes should wait in the shared log instead. */
  awoke(bucket: string, waiting: number, atMs: number): void {
    if (waiting <= waitingMax) return;
    this.#violate(
      { bucket, key: '' },
      `${waiting} messages were queued for ${this.#watcher} while it was not reading`,
      atMs,
    );
  }

  /** Records a state from a watch event. */
  told(key: KeyName, state: ToldState, atMs: number): void {
    const before = this.#reported.get(pathOf(key));
    const latestMicros = this.#latestMicros();
    const problem = before && wentBack(before, state, latestMicros);
    if (before !== undefined && problem !== undefined) {
      const violation = this.#violate(key, `${this.#watcher} received an older state: ${problem}`, atMs);
      this.#backwards.add(violation);
      const back = returnedVersion(before, state, latestMicros);
      if (
        back !== undefined &&
        includes(state.context, before.context) &&
        !includes(before.context, state.context)
      )
        this.#returned.set(violation, back);
    }
    this.#reported.set(pathOf(key), state);
    this.read(key, state);
  }

  /** Records a state from a read, which may be older or newer than the known state. */
  read(key: KeyName, state: ToldState): void {
    const before = this.#known.get(pathOf(key));
    const isLastWriteWins = key.bucket === 'lww';
    this.#known.set(pathOf(key), before === undefined || isLastWriteWins ? state : joined(before, state));
  }

  /** Describes how the watcher's view of the key differs from `held`, or returns `undefined` if they match. */
  difference(key: KeyName, held: readonly SeenVersion[]): string | undefined {
    const { versions } = this.#known.get(pathOf(key)) ?? nothing;
    const latestMicros = this.#latestMicros();
    const liveOf = (all: readonly SeenVersion[]) => all.filter((version) => isLive(version, latestMicros));
    const [known, there] = [liveOf(versions), liveOf(held)];
    // Each attempt of a request has its own expiration time, and a reader may see the one that has expired.
    const isIn = (all: readonly SeenVersion[]) => (version: SeenVersion) =>
      all.some(
        (one) =>
          isSame(one, version) &&
          (one.dot !== version.dot || one.expiresAtMicros === version.expiresAtMicros),
      );
    if (known.every(isIn(held)) && there.every(isIn(versions))) return undefined;
    const textsOf = (all: readonly SeenVersion[]): string => all.map(textOf).sort().join(', ') || 'absent';
    return `${this.#watcher} sees ${pathOf(key)} as ${textsOf(known)}, but it is ${textsOf(there)}`;
  }

  unwatched(key: KeyName, atMs: number): void {
    this.#violate(key, `${this.#watcher} received a key that it does not watch`, atMs);
  }

  missed(key: KeyName, difference: string, atMs: number): void {
    this.#violate(key, `the watch missed a change without reporting a gap: ${difference}`, atMs);
  }

  /** Returns the violations that no touch explains. `errorMs` bounds the error of a node's time in a period. */
  proven(
    writes: readonly WriteAttempt[] = [],
    errorMs: (fromMs: number, untilMs: number) => number = () => 0,
  ): readonly Violation[] {
    const isExplained = (violation: Violation): boolean => {
      const back = this.#returned.get(violation);
      const own = writes.filter(
        (write) =>
          pathOf(write) === pathOf(violation) &&
          write.invokedMs <= violation.atMs &&
          write.outcome.kind !== 'not-applied',
      );
      const neededMs = back === undefined ? Number.POSITIVE_INFINITY : skewToReturn(back, own);
      const writtenMs = own.find(({ value }) => value === back?.value)?.invokedMs ?? 0;
      const hasUnknownTouch = own.some(
        ({ action, outcome }) => action === 'touch' && outcome.kind === 'unknown',
      );
      const skewMs = 2 * errorMs(writtenMs, violation.atMs);
      // A successful touch has finished before the expiry, so only a clock that was ahead can have found the value expired.
      return (
        isExempt('unknown-touch', hasUnknownTouch && neededMs <= 0) ||
        isExempt('wrong-clock', skewMs > 0 && neededMs <= skewMs)
      );
    };
    return this.violations.filter((violation) => !this.#backwards.has(violation) || !isExplained(violation));
  }

  #violate({ bucket, key }: KeyName, message: string, atMs: number): Violation {
    const violation = { checker: name, message, bucket, key, attempts: [], atMs };
    this.violations.push(violation);
    return violation;
  }
}

/**
 * Returns how far two clocks must differ for the version to expire on one of them while a touch extends its life on the other. It is
 * infinite if there is no such touch, and not positive if the touch may have been in flight when the version expired.
 */
function skewToReturn({ dot, value }: SeenVersion, writes: readonly WriteAttempt[]): number {
  const puts = writes.filter((write) => write.value === value);
  const touches = writes.filter(
    (write) => write.action === 'touch' && mayReach(write, dot, puts[0]?.invokedMs ?? 0),
  );
  const gapsMs = [...puts, ...touches].flatMap((write) => {
    const { invokedMs, ttlMs } = write;
    if (ttlMs === undefined) return [];
    return touches
      .filter((touch) => touch !== write)
      .map((touch) => Math.max(invokedMs + ttlMs - endOf(touch), touch.invokedMs - endOf(write) - ttlMs));
  });
  return Math.min(...gapsMs);
}

/** Describes how `after` is causally older than `before`, if it is. */
export function wentBack(before: ToldState, after: ToldState, latestMicros: number): string | undefined {
  const lost = before.versions.find(
    (version) =>
      isLive(version, latestMicros) && !has(after, version) && !seenCovers(after.context, version.dot),
  );
  if (lost !== undefined) return `${textOf(lost)} is missing, but was not superseded`;
  const back = returnedVersion(before, after, latestMicros);
  return back && `${textOf(back)} reappeared after it was superseded`;
}

function returnedVersion(before: ToldState, after: ToldState, latestMicros: number): SeenVersion | undefined {
  return after.versions.find(
    (version) =>
      isLive(version, latestMicros) && !has(before, version) && seenCovers(before.context, version.dot),
  );
}

function has(state: ToldState, version: SeenVersion): boolean {
  return state.versions.some((one) => isSame(one, version));
}

function includes(context: SeenContext, { clock, dots }: SeenContext): boolean {
  return [
    ...clock.map(([replica, epoch, counter]) => `${replica}/${epoch}/${counter}` as const),
    ...dots,
  ].every((dot) => seenCovers(context, dot));
}

/** Merges two states. */
function joined(a: ToldState, b: ToldState): ToldState {
  const left = (from: ToldState, other: ToldState): readonly SeenVersion[] =>
    from.versions.filter(
      ({ dot }) => other.versions.some((one) => one.dot === dot) || !seenCovers(other.context, dot),
    );
  // A touch changes a version's expiry but not its dot, so the newer state's copy must come last.
  const isStale = includes(a.context, b.context) && !includes(b.context, a.context);
  const kept = isStale ? [...left(b, a), ...left(a, b)] : [...left(a, b), ...left(b, a)];
  const versions = new Map(kept.map((version) => [version.dot, version]));
  // Both states may cover two attempts of one request, but show different ones.
  for (const version of b.versions) {
    const isSameOne = (one: SeenVersion): boolean => isSame(one, version);
    if (a.versions.some(isSameOne) && ![...versions.values()].some(isSameOne))
      versions.set(version.dot, version);
  }
  const clock = new Map<string, SeenContext['clock'][number]>();
  for (const entry of [...a.context.clock, ...b.context.clock]) {
    const actor = `${entry[0]}/${entry[1]}`;
    if ((clock.get(actor)?.[2] ?? 0) < entry[2]) clock.set(actor, entry);
  }
  const dots = [...new Set([...a.context.dots, ...b.context.dots])];
  return { versions: [...versions.values()], context: { clock: [...clock.values()], dots } };
}

/** Treats two attempts of one request as equal, because readers may see either. */
function isSame(a: SeenVersion, b: SeenVersion): boolean {
  return a.dot === b.dot || (a.value !== undefined && a.value === b.value);
}

function isLive(
  { value, expiresAtMicros = Number.POSITIVE_INFINITY }: SeenVersion,
  atMicros: number,
): boolean {
  return value !== undefined && expiresAtMicros > atMicros;
}

function textOf({ dot, value, expiresAtMicros }: SeenVersion): string {
  return `${value} (${dot}${expiresAtMicros === undefined ? '' : `, until ${expiresAtMicros}`})`;
}

function pathOf({ bucket, key }: KeyName): string {
  return `${bucket}/${key}`;
}

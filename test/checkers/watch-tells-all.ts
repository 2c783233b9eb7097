/**
 * What a watch promises (docs/develop/watches.md, "Guarantees"), kept against what one watcher was told:
 *
 * - Every change is in a state that was sent, or there was a gap. So once all replicas are equal, a watcher that has heard everything knows of each
 *   key what is there. After a gap it begins anew: with what it is sent until `synced`, or with what it reads then.
 * - Between two gaps the states of a key are in causal order: no state lacks what an earlier one had, unless it has seen that superseded, and none
 *   has again what an earlier one had seen superseded. A replica whose record was damaged is excused: others restore it from what they hold.
 *
 * Not checked: versions with a deadline, because expiry is no change, and each node goes by its own clock.
 */

import type { KeyName } from '../simulation/plan/seed-plan.ts';
import type { MemoryLoss, SeenContext, SeenVersion, Violation } from './history.ts';
import { seenCovers } from './history.ts';

/** A state of a key, as an answer or a message has it. */
export interface ToldState {
  readonly versions: readonly SeenVersion[];
  readonly context: SeenContext;
}

const name = 'watch-tells-all';
const nothing: ToldState = { versions: [], context: { clock: [], dots: [] } };

/** What a watcher knows at one moment. */
export interface WatcherMemory {
  readonly known: ReadonlyMap<string, ToldState>;
  readonly told: ReadonlyMap<string, ToldState>;
}

/** Messages that may wait for a client which has stopped reading, as `MessageSender` promises, and the one that is being sent. */
const waitingMax = 17;

/** All that one watcher knows. */
export class WatchedKeys {
  readonly violations: Violation[] = [];
  readonly #watcher: string;
  /** Those about states that go back. */
  readonly #backwards = new Set<Violation>();
  #known = new Map<string, ToldState>();
  /** Since the last gap. */
  #told = new Map<string, ToldState>();
  /** `synced` has to come: once after the beginning, and after every gap. */
  #isSyncOpen = true;

  constructor(watcher: string) {
    this.#watcher = watcher;
  }

  /** Whatever it knew may be outdated. */
  gap(): void {
    this.#known.clear();
    this.#told.clear();
    this.#isSyncOpen = true;
  }

  synced(bucket: string, atMs: number): void {
    if (!this.#isSyncOpen)
      this.#violate({ bucket, key: '' }, `${this.#watcher} was told to begin anew without a gap`, atMs);
    this.#isSyncOpen = false;
  }

  /** What it knows after `synced`. */
  get memory(): WatcherMemory {
    return { known: new Map(this.#known), told: new Map(this.#told) };
  }

  /** It has lost what it learned since. */
  restore({ known, told }: WatcherMemory): void {
    this.#known = new Map(known);
    this.#told = new Map(told);
    this.#isSyncOpen = false;
  }

  /** It has read nothing for a while, and so many messages waited. The changes wait in the log, which costs the same for any number of watchers. */
  awoke(bucket: string, waiting: number, atMs: number): void {
    if (waiting <= waitingMax) return;
    this.#violate(
      { bucket, key: '' },
      `${waiting} messages waited for ${this.#watcher} while it read nothing`,
      atMs,
    );
  }

  /** A message of the watch brought this state. `isReplayed`: it may be older than others. */
  told(key: KeyName, state: ToldState, atMs: number, isReplayed = false): void {
    const before = this.#told.get(pathOf(key));
    const problem = before && !isReplayed ? wentBack(before, state) : undefined;
    if (problem !== undefined)
      this.#backwards.add(
        this.#violate(key, `${this.#watcher} was told a state that goes back: ${problem}`, atMs),
      );
    this.#told.set(pathOf(key), isReplayed && before !== undefined ? joined(before, state) : state);
    this.read(key, state);
  }

  /** A read answered this state. Neither need be the newer one. */
  read(key: KeyName, state: ToldState): void {
    const before = this.#known.get(pathOf(key));
    const isLastWriteWins = key.bucket === 'lww';
    this.#known.set(pathOf(key), before === undefined || isLastWriteWins ? state : joined(before, state));
  }

  /** How what it knows of the key differs from what is there. `undefined`: not at all. */
  difference(key: KeyName, held: readonly SeenVersion[]): string | undefined {
    const { versions } = this.#known.get(pathOf(key)) ?? nothing;
    const [known, there] = [versions, held].map((all) => all.filter(isLasting)) as [
      SeenVersion[],
      SeenVersion[],
    ];
    const isIn = (all: readonly SeenVersion[]) => (version: SeenVersion) =>
      all.some((one) => isSame(one, version));
    if (known.every(isIn(there)) && there.every(isIn(known))) return undefined;
    const textsOf = (all: readonly SeenVersion[]): string => all.map(textOf).sort().join(', ') || 'absent';
    return `${this.#watcher} knows ${pathOf(key)} as ${textsOf(known)}, and it is ${textsOf(there)}`;
  }

  missed(key: KeyName, difference: string, atMs: number): void {
    this.#violate(key, `a change was never told, and there was no gap: ${difference}`, atMs);
  }

  /** The violations that no damaged record excuses. */
  proven(losses: readonly MemoryLoss[]): readonly Violation[] {
    const isExcused = ({ bucket, key, atMs }: Violation): boolean =>
      losses.some(
        (loss) =>
          loss.lost === 'records' && loss.atMs <= atMs && loss.keys?.has(pathOf({ bucket, key })) !== false,
      );
    return this.violations.filter((violation) => !this.#backwards.has(violation) || !isExcused(violation));
  }

  #violate({ bucket, key }: KeyName, message: string, atMs: number): Violation {
    const violation = { checker: name, message, bucket, key, attempts: [], atMs };
    this.violations.push(violation);
    return violation;
  }
}

/** How a later state lacks what an earlier one had. */
export function wentBack(before: ToldState, after: ToldState): string | undefined {
  const has = (state: ToldState, version: SeenVersion): boolean =>
    state.versions.some((one) => isSame(one, version));
  const lost = before.versions.find(
    (version) => isLasting(version) && !has(after, version) && !seenCovers(after.context, version.dot),
  );
  if (lost !== undefined) return `${textOf(lost)} is gone, and nothing has superseded it`;
  const back = after.versions.find(
    (version) => isLasting(version) && !has(before, version) && seenCovers(before.context, version.dot),
  );
  return back && `${textOf(back)} is there again, which had been superseded`;
}

/** All that both have seen. */
function joined(a: ToldState, b: ToldState): ToldState {
  const left = (from: ToldState, other: ToldState): readonly SeenVersion[] =>
    from.versions.filter(
      ({ dot }) => other.versions.some((one) => one.dot === dot) || !seenCovers(other.context, dot),
    );
  const versions = new Map([...left(a, b), ...left(b, a)].map((version) => [version.dot, version]));
  // Each has seen both attempts at one request, and shows another one.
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

/** Of two attempts at one request, which have the same value, readers are shown either. */
function isSame(a: SeenVersion, b: SeenVersion): boolean {
  return a.dot === b.dot || (a.value !== undefined && a.value === b.value);
}

function isLasting({ value, expiresAtMicros }: SeenVersion): boolean {
  return value !== undefined && expiresAtMicros === undefined;
}

function textOf({ dot, value }: SeenVersion): string {
  return `${value} (${dot})`;
}

function pathOf({ bucket, key }: KeyName): string {
  return `${bucket}/${key}`;
}

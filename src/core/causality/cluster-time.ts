/**
 * The time of every TTL and every read. It is the median of the machines' wall clocks, so one wrong clock changes nothing.
 *
 * Each heartbeat bounds a peer's wall clock relative to this node's monotonic clock. Those bounds stay valid when this node's wall
 * clock jumps, and while the peer is unreachable. A node uses its own clock unless a majority is provably ahead of it or behind it.
 */

interface Clocks {
  wallMicros(): number;
  monotonicMs(): number;
}

/** What a heartbeat shows about a machine's wall clock. Each field is a wall-clock time minus this node's monotonic time. */
export interface ClockSample {
  readonly earliestMicros: number;
  readonly latestMicros: number;
  /** This node's own wall clock when it sent the heartbeat. */
  readonly ownMicros: number;
}

interface Vote extends ClockSample {
  readonly atMs: number;
}

export interface Voters {
  /** The other machines that this node monitors. */
  readonly machines: ReadonlySet<string>;
  /** Returns true if any of them may be up. */
  readonly isAnyUp: () => boolean;
}

/** Two clocks drift apart by at most this much in each millisecond. */
const driftMicrosPerMs = 1;

export class ClusterTime {
  /**
   * True if no majority backs the latest result of `nowMicros`. That result is then the earliest plausible time, and calls that depend
   * on it must be rejected.
   */
  isInDoubt = false;
  readonly #clocks: Clocks;
  readonly #toleranceMicros: number;
  readonly #votes = new Map<string, Vote>();
  #voters: Voters = { machines: new Set(), isAnyUp: () => false };
  /** True if this process has run in a cluster of one or two machines, which must keep serving while it grows. */
  #wasSmall = false;
  #tally: Tally | undefined;
  #wallMicros = Number.NaN;
  #computedAtMs = 0;
  #nowMicros = 0;

  /** Clocks that no majority can decide between may differ by `toleranceMicros`. */
  constructor(clocks: Clocks, toleranceMicros: number = Number.POSITIVE_INFINITY) {
    this.#clocks = clocks;
    this.#toleranceMicros = toleranceMicros;
  }

  /** Returns microseconds since 1970. Like a wall clock, the result can go back. It is computed about once per millisecond. */
  nowMicros(): number {
    const wallMicros = this.#clocks.wallMicros();
    const nowMs = this.#clocks.monotonicMs();
    // A stopped wall clock must not stop the cluster's time.
    if (wallMicros !== this.#wallMicros || nowMs - this.#computedAtMs >= 1) this.#compute(wallMicros, nowMs);
    return this.#nowMicros;
  }

  /** Must be called whenever the members change. With fewer than two other machines, no majority can overrule this node's clock. */
  follow(voters: Voters): void {
    this.#voters = voters;
    this.#wasSmall ||= voters.machines.size < 2;
    for (const machine of this.#votes.keys()) if (!voters.machines.has(machine)) this.#votes.delete(machine);
    this.#invalidate();
  }

  /** The shards of a machine share one clock, so they have one vote. */
  heard(machine: string, sample: ClockSample): void {
    if (!this.#voters.machines.has(machine)) return;
    this.#votes.set(machine, narrowed(this.#votes.get(machine), sample, this.#clocks.monotonicMs()));
    this.#invalidate();
  }

  #invalidate(): void {
    this.#tally = undefined;
    this.#wallMicros = Number.NaN;
  }

  #compute(wallMicros: number, nowMs: number): void {
    this.#wallMicros = wallMicros;
    this.#computedAtMs = nowMs;
    if (this.#voters.machines.size < 2 || this.#votes.size === 0) {
      this.#nowMicros = wallMicros;
      // A node that has been alone since it started trusts its clock, so that it can still serve the weak levels.
      this.isInDoubt = !this.#wasSmall && this.#voters.isAnyUp();
      return;
    }
    this.#tally ??= tallyOf([...this.#votes.values()]);
    const { majority, half } = this.#tally;
    const baseMicros = nowMs * 1_000;
    const own = wallMicros - baseMicros;
    const tolerance = this.#toleranceMicros;
    const median = Math.min(Math.max(own, majority.earliestMicros), majority.latestMicros);
    const isSplit = median < half.earliestMicros - tolerance || median > half.latestMicros + tolerance;
    // Until the next heartbeat, a jump forward looks the same as a suspension, which stops only the monotonic clock.
    const mayHaveSlept = own > median + tolerance && own > majority.ownMicros + tolerance;
    const chosen = isSplit ? Math.min(median, half.latestMicros) : median;
    this.#nowMicros = chosen === own ? wallMicros : Math.floor((baseMicros + chosen) / 1_000) * 1_000;
    this.isInDoubt = isSplit || mayHaveSlept;
  }
}

/** Intersects the samples of a steady clock, so that one slow heartbeat doesn't blur the result. */
function narrowed(known: Vote | undefined, sample: ClockSample, atMs: number): Vote {
  if (known === undefined) return { ...sample, atMs };
  const driftMicros = (atMs - known.atMs) * driftMicrosPerMs;
  const earliestMicros = Math.max(sample.earliestMicros, known.earliestMicros - driftMicros);
  const latestMicros = Math.min(sample.latestMicros, known.latestMicros + driftMicros);
  return earliestMicros > latestMicros
    ? { ...sample, atMs }
    : { ...sample, earliestMicros, latestMicros, atMs };
}

interface Tally {
  /** A majority of the known clocks is ahead of any earlier time, or behind any later one. */
  readonly majority: ClockSample;
  /** The same bounds for half of the clocks. They differ only if the number of clocks is even. */
  readonly half: ClockSample;
}

function tallyOf(votes: readonly Vote[]): Tally {
  const earliest = votes.map(({ earliestMicros }) => earliestMicros).sort((a, b) => b - a);
  const latest = votes.map(({ latestMicros }) => latestMicros).sort((a, b) => a - b);
  const own = votes.map(({ ownMicros }) => ownMicros).sort((a, b) => b - a);
  const clocks = votes.length + 1;
  const boundsOf = (count: number): ClockSample => ({
    earliestMicros: earliest[count - 1] ?? Number.NEGATIVE_INFINITY,
    latestMicros: latest[count - 1] ?? Number.POSITIVE_INFINITY,
    // This node's own clock is one of the `count`.
    ownMicros: own[count - 2] ?? Number.POSITIVE_INFINITY,
  });
  return { majority: boundsOf(Math.floor(clocks / 2) + 1), half: boundsOf(Math.ceil(clocks / 2)) };
}

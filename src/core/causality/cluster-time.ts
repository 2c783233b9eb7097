/**
 * The time of every TTL and every read. It is the median of the machines' wall clocks, so one wrong clock changes nothing.
 *
 * Each heartbeat bounds a peer's wall clock relative to this node's monotonic clock. Those bounds stay valid when this node's wall
 * clock jumps, and while the peer is unreachable. A node uses its own clock unless a majority is provably ahead of it or behind it.
 * If half of the clocks are far from the other half, as with two machines, it can't tell which are right, and doubts its time.
 *
 * A pause that stops the monotonic clock too makes all bounds too early. Every response from a peer therefore carries `reachedMicros`.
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
  /** Replaces any earlier bound, because a peer has shown that this node was paused after `atMs`. */
  floorMicros: number;
}

export interface Voters {
  /** The other machines whose clocks this node measures. */
  readonly machines: ReadonlySet<string>;
  /** Returns true if the machine may be up. */
  readonly isUp: (machine: string) => boolean;
}

/** Two clocks drift apart by at most this much in each millisecond. */
export const driftMicrosPerMs = 1;
/** A shorter pause is left to the next heartbeats, because the measurements of two nodes always differ a little. */
const pauseMicrosMin = 50_000;
const noFloor = Number.NEGATIVE_INFINITY;

export class ClusterTime {
  /**
   * True if no majority backs the latest result of `nowMicros`. That result is then the earliest plausible time, and calls that depend
   * on it must be rejected.
   */
  isInDoubt = false;
  /** Counts the pauses that peers have revealed. If it changes, earlier results of `nowMicros` may have been too early. */
  pauses = 0;
  readonly #clocks: Clocks;
  readonly #toleranceMicros: number;
  readonly #votes = new Map<string, Vote>();
  #voters: Voters = { machines: new Set(), isUp: () => false };
  /** The other machines when this process started. A machine that joins later doesn't make this node wait for its clock. */
  #firstMachines: ReadonlySet<string> | undefined;
  /** This node's own clock when the others last confirmed it, as in `ClockSample`. */
  #confirmedMicros = Number.NaN;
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

  /** True if the cluster has other machines, but this node hasn't measured any of their clocks. */
  get isAlone(): boolean {
    return this.#votes.size === 0 && this.#voters.machines.size > 0;
  }

  /** Returns a time that most of the known clocks have provably reached, or `undefined` if this node knows only its own. */
  reachedMicros(): number | undefined {
    if (this.#votes.size === 0) return undefined;
    const baseMicros = this.#clocks.monotonicMs() * 1_000;
    this.#tally ??= tallyOf([...this.#votes.values()]);
    const [withoutOwn, withOwn] = this.#tally.reachedMicros;
    const own = this.#clocks.wallMicros() - baseMicros;
    return Math.max(0, Math.floor(baseMicros + Math.max(withoutOwn, Math.min(withOwn, own))));
  }

  /** Takes a peer's `reachedMicros`. If it is ahead, this node was paused, and its measurements are behind by as much. */
  peerReached(micros: number | undefined): void {
    if (micros === undefined || micros - this.nowMicros() < pauseMicrosMin || this.isInDoubt) return;
    const floorMicros = micros - this.#clocks.monotonicMs() * 1_000;
    const behind = [...this.#votes.values()].filter(
      (vote) => floorMicros - Math.max(vote.latestMicros, vote.floorMicros) >= pauseMicrosMin,
    );
    if (behind.length === 0) return;
    for (const vote of behind) vote.floorMicros = floorMicros;
    this.pauses++;
    this.#invalidate();
  }

  /** Must be called whenever the members change. */
  follow(voters: Voters): void {
    this.#voters = voters;
    this.#firstMachines ??= voters.machines;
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
    if (this.#votes.size === 0) {
      this.#nowMicros = wallMicros;
      // A node that has been alone since it started trusts its clock, so that it can still serve the weak levels.
      this.isInDoubt = this.#isAnyUp(this.#firstMachines);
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
    // A machine whose clock has jumped away must not take the others with it when it goes down. Its earlier vote counts again.
    const isInDoubt = isSplit && !(Math.abs(own - this.#confirmedMicros) <= tolerance && !this.#isAnyUp());
    if (!isSplit && Math.abs(own - median) <= tolerance) this.#confirmedMicros = own;
    const chosen = isInDoubt ? Math.min(median, half.latestMicros) : median;
    this.#nowMicros = chosen === own ? wallMicros : Math.floor((baseMicros + chosen) / 1_000) * 1_000;
    this.isInDoubt = isInDoubt || mayHaveSlept;
  }

  #isAnyUp(among = this.#voters.machines): boolean {
    const { machines, isUp } = this.#voters;
    for (const machine of machines) if (among.has(machine) && isUp(machine)) return true;
    return false;
  }
}

/** Intersects the samples of a steady clock, so that one slow heartbeat doesn't blur the result. */
function narrowed(known: Vote | undefined, sample: ClockSample, atMs: number): Vote {
  if (known === undefined) return { ...sample, atMs, floorMicros: noFloor };
  const driftMicros = (atMs - known.atMs) * driftMicrosPerMs;
  const earliestMicros = Math.max(sample.earliestMicros, known.earliestMicros - driftMicros);
  const latestMicros = Math.min(sample.latestMicros, known.latestMicros + driftMicros);
  return earliestMicros > latestMicros
    ? { ...sample, atMs, floorMicros: noFloor }
    : { ...sample, earliestMicros, latestMicros, atMs, floorMicros: noFloor };
}

interface Tally {
  /** A majority of the known clocks is ahead of any earlier time, or behind any later one. */
  readonly majority: ClockSample;
  /** The same bounds for half of the clocks. They differ only if the number of clocks is even. */
  readonly half: ClockSample;
  /**
   * What a majority has reached without this node's clock, and with it. It ignores the floors, or nodes would keep passing an outdated
   * time to each other after their clocks were corrected.
   */
  readonly reachedMicros: readonly [number, number];
}

function tallyOf(votes: readonly Vote[]): Tally {
  const measured = votes.map(({ earliestMicros }) => earliestMicros).sort((a, b) => b - a);
  const earliest = votes.map((vote) => Math.max(vote.earliestMicros, vote.floorMicros)).sort((a, b) => b - a);
  const latest = votes.map((vote) => Math.max(vote.latestMicros, vote.floorMicros)).sort((a, b) => a - b);
  const own = votes.map(({ ownMicros }) => ownMicros).sort((a, b) => b - a);
  const clocks = votes.length + 1;
  const boundsOf = (count: number): ClockSample => ({
    earliestMicros: earliest[count - 1] ?? Number.NEGATIVE_INFINITY,
    latestMicros: latest[count - 1] ?? Number.POSITIVE_INFINITY,
    // This node's own clock is one of the `count`.
    ownMicros: own[count - 2] ?? Number.POSITIVE_INFINITY,
  });
  const most = Math.floor(clocks / 2) + 1;
  return {
    majority: boundsOf(most),
    half: boundsOf(Math.ceil(clocks / 2)),
    reachedMicros: [measured[most - 1] ?? Number.NEGATIVE_INFINITY, measured[most - 2] as number],
  };
}

/**
 * The time that decides whether a write may discard expired data. A node whose wall clock is ahead sees live values as expired. That
 * only misleads its readers for a while, but a write that acts on it would erase those values on every replica.
 */

/** Smaller offsets are ignored, so that a value that reads as expired is also expired for the next write. */
const toleranceMicros = 1_000_000;

/**
 * Returns this node's wall-clock time, unless a majority of the members is well behind it. In that case, returns the latest time in
 * that majority. `offsetsMicros` says how far each other member's clock is ahead, or `undefined` if that is unknown.
 */
function clusterMicros(wallMicros: number, offsetsMicros: readonly (number | undefined)[]): number {
  const behind = offsetsMicros.map((offset) => offset ?? 0).filter((offset) => offset < -toleranceMicros);
  const members = offsetsMicros.length + 1;
  return wallMicros + (behind.sort((a, b) => a - b)[Math.floor(members / 2)] ?? 0);
}

/** Applies `clusterMicros` to the offsets that the heartbeats measure. */
export class ClusterTime {
  readonly #wallMicros: () => number;
  #offsetsMicros: () => readonly (number | undefined)[] = () => [];

  constructor(wallMicros: () => number) {
    this.#wallMicros = wallMicros;
  }

  /** Called once the other members are known. */
  follow(offsetsMicros: () => readonly (number | undefined)[]): void {
    this.#offsetsMicros = offsetsMicros;
  }

  get micros(): number {
    return clusterMicros(this.#wallMicros(), this.#offsetsMicros());
  }
}

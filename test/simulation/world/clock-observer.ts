/** Records when a node has too few measurements for a majority to overrule its clock (docs/reference/nodes.md, "The cluster's time"). */

import type { ClockMajority } from '../../checkers/history.ts';
import type { SimulatedProcess } from './simulated-process.ts';

interface Lapse {
  readonly process: SimulatedProcess;
  readonly fromMs: number;
  untilMs: number;
  /** Limits the error, if the node would doubt a time that is further off. */
  readonly errorMsMax: number;
}

/** The default of `clock.ahead_ms_max`. Two clocks that differ by more make a node doubt its time. */
const toleranceMs = 10_000;
const unlimited = Number.POSITIVE_INFINITY;

export class ClockObserver {
  readonly #nowMs: () => number;
  readonly #lapses: Lapse[] = [];
  readonly #open = new Map<SimulatedProcess, Lapse>();
  /** When each process last measured a peer's clock, and for how long its clocks had been stopped by then. */
  readonly #measured = new Map<SimulatedProcess, { readonly atMs: number; readonly frozenMicros: number }>();
  #tripMsMax = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Call this when a process starts serving. */
  serves(process: SimulatedProcess): void {
    this.#setLapse(process, undefined);
    this.#setLapse(process, unlimited, process.startedMs);
    const time = process.parts?.clusterTime;
    if (time === undefined) return;
    const [heard, follow] = [time.heard.bind(time), time.follow.bind(time)];
    const measured = new Set<string>();
    let machines: ReadonlySet<string> | undefined;
    const update = (): void => {
      for (const machine of measured) if (machines?.has(machine) === false) measured.delete(machine);
      this.#setLapse(process, [unlimited, toleranceMs][measured.size]);
    };
    time.heard = (machine, sample) => {
      heard(machine, sample);
      this.#tripMsMax = Math.max(this.#tripMsMax, (sample.latestMicros - sample.earliestMicros) / 1_000);
      measured.add(machine);
      this.#endPause(process);
      update();
    };
    time.follow = (voters) => {
      follow(voters);
      machines = voters.machines;
      update();
    };
  }

  /** Call this before the clocks forget their errors. */
  majority(processes: readonly SimulatedProcess[]): ClockMajority {
    // Clocks have millisecond resolution.
    const errorMsOf = ({ clock }: SimulatedProcess): number => clock.errorMicrosMax / 1_000 + 1;
    // Two wrong clocks can be a majority of those that a node has measured.
    const [, secondMs = 0] = processes.map(errorMsOf).sort((a, b) => b - a);
    // A measurement ages by at most a millisecond per second while its peer is unreachable.
    const driftMs = this.#nowMs() / 1_000;
    return {
      errorMs: secondMs + this.#tripMsMax + driftMs,
      lapses: [
        ...this.#lapses,
        ...processes.flatMap((process) => this.#pauseOf(process, unlimited) ?? []),
      ].map(({ process, fromMs, untilMs, errorMsMax }) => ({
        fromMs,
        untilMs,
        // The one peer that a node has measured can be wrong too.
        errorMs: Math.min(errorMsOf(process), errorMsMax + secondMs + this.#tripMsMax),
      })),
    };
  }

  /** A machine that was paused with its clocks stopped is behind until it hears from a peer. */
  #pauseOf(process: SimulatedProcess, untilMs: number): Lapse | undefined {
    const { atMs = 0, frozenMicros = 0 } = this.#measured.get(process) ?? {};
    if (process.clock.frozenMicros === frozenMicros) return undefined;
    return { process, fromMs: atMs, untilMs, errorMsMax: unlimited };
  }

  #endPause(process: SimulatedProcess): void {
    const pause = this.#pauseOf(process, this.#nowMs());
    if (pause !== undefined) this.#lapses.push(pause);
    this.#measured.set(process, { atMs: this.#nowMs(), frozenMicros: process.clock.frozenMicros });
  }

  /** Without `errorMsMax`, the process has no lapse from now on. */
  #setLapse(process: SimulatedProcess, errorMsMax: number | undefined, atMs = this.#nowMs()): void {
    const open = this.#open.get(process);
    if (open?.errorMsMax === errorMsMax) return;
    if (open !== undefined) open.untilMs = atMs;
    this.#open.delete(process);
    if (errorMsMax === undefined) return;
    const lapse = { process, fromMs: atMs, untilMs: unlimited, errorMsMax };
    this.#lapses.push(lapse);
    this.#open.set(process, lapse);
  }
}

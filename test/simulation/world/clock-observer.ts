/** Records when a node has too few measurements for a majority to overrule its clock (docs/reference/nodes.md, "The cluster's time"). */

import type { ClockMajority } from '../../checkers/history.ts';
import type { SimulatedProcess } from './simulated-process.ts';

interface Lapse {
  readonly process: SimulatedProcess;
  readonly fromMs: number;
  untilMs: number;
}

export class ClockObserver {
  readonly #nowMs: () => number;
  readonly #lapses: Lapse[] = [];
  readonly #open = new Map<SimulatedProcess, Lapse>();
  #tripMsMax = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Call this when a process starts serving. */
  serves(process: SimulatedProcess): void {
    this.#setLapse(process, false);
    this.#setLapse(process, true, process.startedMs);
    const time = process.parts?.clusterTime;
    if (time === undefined) return;
    const [heard, follow] = [time.heard.bind(time), time.follow.bind(time)];
    const measured = new Set<string>();
    let machines: ReadonlySet<string> | undefined;
    const update = (): void => {
      for (const machine of measured) if (machines?.has(machine) === false) measured.delete(machine);
      this.#setLapse(process, measured.size < 2);
    };
    time.heard = (machine, sample) => {
      heard(machine, sample);
      this.#tripMsMax = Math.max(this.#tripMsMax, (sample.latestMicros - sample.earliestMicros) / 1_000);
      measured.add(machine);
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
    const paused = processes.filter(({ clock }) => clock.frozenMicros > 0);
    return {
      errorMs: secondMs + this.#tripMsMax + driftMs,
      lapses: [
        ...this.#lapses,
        ...paused.map((process) => ({ process, fromMs: 0, untilMs: Number.POSITIVE_INFINITY })),
      ].map(({ process, fromMs, untilMs }) => ({ fromMs, untilMs, errorMs: errorMsOf(process) })),
    };
  }

  #setLapse(process: SimulatedProcess, hasLapse: boolean, atMs = this.#nowMs()): void {
    const open = this.#open.get(process);
    if (open !== undefined && !hasLapse) {
      open.untilMs = atMs;
      this.#open.delete(process);
    } else if (open === undefined && hasLapse) {
      const lapse = { process, fromMs: atMs, untilMs: Number.POSITIVE_INFINITY };
      this.#lapses.push(lapse);
      this.#open.set(process, lapse);
    }
  }
}

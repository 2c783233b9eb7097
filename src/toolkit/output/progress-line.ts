import { grouped } from '../../core/failure.ts';
import { formatDurationMs } from './duration-text.ts';
import { redrawLine, type Terminal } from './terminal.ts';

const everyMs = 200;

export class ProgressLine {
  readonly #terminal: Terminal;
  readonly #isShown: boolean;
  #shownMs = 0;

  /** `json` disables the progress line. */
  constructor(terminal: Terminal, json: boolean | undefined) {
    this.#terminal = terminal;
    this.#isShown = terminal.errIsTerminal && json !== true;
  }

  show(text: () => string): void {
    const nowMs = performance.now();
    if (!this.#isShown || nowMs - this.#shownMs < everyMs) return;
    this.#shownMs = nowMs;
    redrawLine(this.#terminal, text());
  }

  clear(): void {
    if (this.#isShown && this.#shownMs > 0) redrawLine(this.#terminal, '');
    this.#shownMs = 0;
  }
}

/** Estimates the remaining time of a task from its pace since this object was created. */
export class TimeLeft {
  readonly #nowMs: () => number;
  readonly #begunMs: number;

  constructor(nowMs: () => number = () => performance.now()) {
    this.#nowMs = nowMs;
    this.#begunMs = nowMs();
  }

  /** Returns a text such as `42%, 3m 10s left`. `first` is the fraction that was already done at the start. */
  text(fraction: number, first = 0): string {
    const elapsedMs = this.#nowMs() - this.#begunMs;
    const percent = `${Math.floor(Math.min(1, fraction || 0) * 100)}%`;
    if (elapsedMs < 2000 || !(fraction > first && fraction < 1)) return percent;
    const seconds = Math.ceil((elapsedMs * (1 - fraction)) / (fraction - first) / 1000);
    return `${percent}, ${formatDurationMs(seconds * 1000)} left`;
  }
}

/** Returns a callback that shows the progress of a backup. The remaining time is that of the current bucket. */
export function bucketProgress(
  line: ProgressLine,
): (bucket: string, fraction: number, records: number) => void {
  let current = { bucket: '', first: 0, last: 0, timeLeft: new TimeLeft() };
  return (bucket, fraction, records) => {
    if (bucket !== current.bucket || fraction < current.last)
      current = { bucket, first: fraction, last: fraction, timeLeft: new TimeLeft() };
    current.last = fraction;
    line.show(() => `${bucket}: ${current.timeLeft.text(fraction, current.first)}, ${recordsText(records)}`);
  };
}

export function recordsText(count: number): string {
  return `${grouped(count)} ${count === 1 ? 'record' : 'records'}`;
}

export function percentText(fraction: number): string {
  return `${Math.floor(fraction * 100)}%`.padStart(4);
}

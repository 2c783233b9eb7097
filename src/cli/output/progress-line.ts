import { grouped } from '../../core/failure.ts';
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

export function recordsText(count: number): string {
  return `${grouped(count)} ${count === 1 ? 'record' : 'records'}`;
}

export function percentText(fraction: number): string {
  return `${Math.floor(fraction * 100)}%`.padStart(4);
}

/**
 * Writes a log without ever waiting for whoever reads it. A full disk, a stuck reader or a closed pipe costs log lines, and
 * never the service: lines that cannot be written wait in memory, up to a bound, and lines beyond the bound are counted and lost.
 */

import sonicBoom from 'sonic-boom';
import { sleep } from '../env/async.ts';
import type { Timer, Timers } from '../env/env.ts';

/** Memory for lines that wait until the log can be written again. */
const waitingBytesMax = 1024 * 1024;
/** How often a log that could not be written is tried again. */
const retryMs = 100;
/** At the end of the process a slow reader gets this many times `retryMs` for the last lines. */
const lastRetriesMax = 10;

/** What the output needs, and whom it tells. */
export interface LogOutputDependencies {
  readonly timers: Timers;
  /** Called when the log can be written again, after this many lines were lost. */
  readonly onRecovered: (linesLost: number) => void;
}

type Outcome = 'written' | 'reader-is-slow' | 'failed' | 'lost';

/** One log on an open file descriptor. The descriptor of a pipe or terminal must not block: see `src/cli/server/serving-output.ts`. */
export class LogOutput {
  readonly #stream: sonicBoom.SonicBoom;
  readonly #deps: LogOutputDependencies;
  #linesLost = 0;
  /** Lines lost since `onRecovered` was last called. */
  #linesLostNow = 0;
  /** Set while lines wait. */
  #retry: Timer | undefined;
  /** What became of the last attempt to write. */
  #outcome: Outcome = 'written';

  constructor(dependencies: LogOutputDependencies, fd: number) {
    this.#deps = dependencies;
    this.#stream = new sonicBoom.SonicBoom({
      fd,
      // The line is written before `write` returns, so the last lines of a process that dies are not lost.
      sync: true,
      maxLength: waitingBytesMax,
      // By default sonic-boom blocks the thread until a stuck reader goes on.
      retryEAGAIN: () => false,
    });
    // sonic-boom keeps the text that it could not write, and begins with it at the next write.
    this.#stream.on('error', (error: NodeJS.ErrnoException) => {
      this.#outcome = error.code === 'EAGAIN' ? 'reader-is-slow' : 'failed';
    });
    this.#stream.on('drop', () => {
      this.#outcome = 'lost';
      this.#linesLost++;
      this.#linesLostNow++;
    });
  }

  /** How many lines were lost since the process began. */
  get linesLost(): number {
    return this.#linesLost;
  }

  /** Writes a line, with its line end, now or as soon as the log can be written. Returns false when the line is lost. */
  write(line: string): boolean {
    return this.#attempt(line) !== 'lost';
  }

  /** Resolves when no text is waiting for a slow reader. For output that must not be dropped. */
  async drained(): Promise<void> {
    while (this.#retry !== undefined && this.#outcome !== 'failed') await sleep(this.#deps.timers, retryMs);
  }

  /**
   * Gives the reader a last chance to take the lines that wait. Blocks the thread for a second at most, so this is only for the end
   * of the process. The flushSync of sonic-boom would try for ever when the disk is full or the reader is gone.
   */
  finish(): void {
    const pause = new Int32Array(new SharedArrayBuffer(4));
    for (let retries = 0; this.#retry !== undefined && retries < lastRetriesMax; retries++) {
      if (this.#attempt('') === 'failed') return;
      Atomics.wait(pause, 0, 0, retryMs);
    }
  }

  /** Writes what waits, and then `text`. */
  #attempt(text: string): Outcome {
    this.#outcome = 'written';
    this.#stream.write(text);
    // The listeners above may have changed the outcome by now.
    const outcome = this.#outcome as Outcome;
    if (outcome === 'written') this.#recovered();
    else this.#retry ??= this.#deps.timers.every(retryMs, () => this.#attempt(''));
    return outcome;
  }

  #recovered(): void {
    this.#retry?.cancel();
    this.#retry = undefined;
    const linesLost = this.#linesLostNow;
    if (linesLost === 0) return;
    this.#linesLostNow = 0;
    this.#deps.onRecovered(linesLost);
  }
}

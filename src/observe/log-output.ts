/**
 * A non-blocking log writer. If the disk is full, the reader is stuck or the pipe is closed, log lines may be lost, but the node
 * never stalls. Unwritten lines are buffered up to a limit. Further lines are counted and dropped.
 */

import sonicBoom from 'sonic-boom';
import { sleep } from '../env/async.ts';
import type { Timer, Timers } from '../env/env.ts';

const waitingBytesMax = 1024 * 1024;
const retryMs = 100;
/** The number of times to retry writing the last lines at exit, if the reader is slow. */
const lastRetriesMax = 10;

export interface LogOutputDependencies {
  readonly timers: Timers;
  /** Called when writes succeed again after lines were lost. */
  readonly onRecovered: (linesLost: number) => void;
}

type Outcome = 'written' | 'reader-is-slow' | 'failed' | 'lost';

/** If `fd` is a pipe or terminal, it must be non-blocking. See `src/server/serving-output.ts`. */
export class LogOutput {
  readonly #stream: sonicBoom.SonicBoom;
  readonly #deps: LogOutputDependencies;
  #linesLost = 0;
  /** Lines lost since `onRecovered` was last called. */
  #linesLostNow = 0;
  /** Set while lines are buffered. */
  #retry: Timer | undefined;
  /** The outcome of the last write. */
  #outcome: Outcome = 'written';

  constructor(dependencies: LogOutputDependencies, fd: number) {
    this.#deps = dependencies;
    this.#stream = new sonicBoom.SonicBoom({
      fd,
      // Write synchronously, so that a crash doesn't lose the last lines.
      sync: true,
      maxLength: waitingBytesMax,
      // By default, sonic-boom blocks the thread until a stuck reader resumes.
      retryEAGAIN: () => false,
    });
    // sonic-boom keeps the unwritten text and retries it on the next write.
    this.#stream.on('error', (error: NodeJS.ErrnoException) => {
      this.#outcome = error.code === 'EAGAIN' ? 'reader-is-slow' : 'failed';
    });
    this.#stream.on('drop', () => {
      this.#outcome = 'lost';
      this.#linesLost++;
      this.#linesLostNow++;
    });
  }

  /** The number of log lines lost since the process started. */
  get linesLost(): number {
    return this.#linesLost;
  }

  /** Writes or buffers a line, which must include its newline. Returns false if the line was dropped. */
  write(line: string): boolean {
    return this.#attempt(line) !== 'lost';
  }

  /** Resolves when no text is waiting for a slow reader. Use this for output that must not be dropped. */
  async drained(): Promise<void> {
    while (this.#retry !== undefined && this.#outcome !== 'failed') await sleep(this.#deps.timers, retryMs);
  }

  /**
   * Tries to flush the buffer at process exit, blocking for at most one second. sonic-boom's flushSync would retry forever if the
   * disk is full or the reader is gone.
   */
  finish(): void {
    const pause = new Int32Array(new SharedArrayBuffer(4));
    for (let retries = 0; this.#retry !== undefined && retries < lastRetriesMax; retries++) {
      if (this.#attempt('') === 'failed') return;
      Atomics.wait(pause, 0, 0, retryMs);
    }
  }

  /** Writes the buffered lines, then `text`. */
  #attempt(text: string): Outcome {
    this.#outcome = 'written';
    this.#stream.write(text);
    // The stream's listeners may have changed `#outcome` during the write.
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

import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const stepMs = 120_000;

/** Drives an interactive process line by line, for the examples in the docs. Supports one reader at a time. */
export class Conversation {
  readonly process: ChildProcess;
  readonly lines: string[] = [];
  /** Lines can still arrive after the process has exited. */
  #isClosed = false;
  #wake: () => void = () => undefined;

  constructor(command: string, args: readonly string[], environment: NodeJS.ProcessEnv) {
    this.process = spawn(command, args, {
      cwd: root,
      env: { ...process.env, ...environment },
      stdio: ['pipe', 'pipe', 'pipe'],
    });
    for (const stream of [this.process.stdout, this.process.stderr]) {
      if (stream === null) continue;
      createInterface({ input: stream }).on('line', (line) => {
        this.lines.push(line);
        this.#wake();
      });
    }
    this.process.once('close', () => {
      this.#isClosed = true;
      this.#wake();
    });
  }

  say(line: string): void {
    this.process.stdin?.write(`${line}\n`);
  }

  /** Waits for a line at or after `from` that satisfies `isLast`, and returns the lines before it. */
  async until(
    isLast: (line: string) => boolean,
    from: number,
    timeoutMs: number = stepMs,
  ): Promise<readonly string[]> {
    const deadline = AbortSignal.timeout(timeoutMs);
    for (let index = from; ; ) {
      while (index < this.lines.length) {
        if (isLast(this.lines[index] as string)) return this.lines.slice(from, index);
        index++;
      }
      const printed = this.lines.slice(from).join('\n');
      if (deadline.aborted) throw new Error(`timed out after ${timeoutMs} ms; output so far:\n${printed}`);
      if (this.#isClosed) throw new Error(`the process exited; output:\n${printed}`);
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        deadline.addEventListener('abort', () => resolve(), { once: true });
      });
    }
  }

  async end(signal: NodeJS.Signals): Promise<void> {
    if (this.process.exitCode !== null || this.process.signalCode !== null) return;
    const closed = new Promise((resolve) => this.process.once('close', resolve));
    this.process.kill(signal);
    await closed;
  }
}

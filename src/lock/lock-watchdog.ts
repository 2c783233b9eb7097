/**
 * Starts and controls the watchdog of `kindred lock`. The watchdog is a second process. If `kindred lock` is killed, crashes or is
 * suspended, the watchdog stops the job before the lease expires. Its code is in `lock-watchdog-process.ts`.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { extname } from 'node:path';
import { fileURLToPath } from 'node:url';

/** An instruction to the watchdog, sent as one line of JSON on its standard input. Each instruction replaces the previous one. */
export interface WatchdogOrder {
  /** The job's first process, while it is running. */
  readonly pid?: number | undefined;
  /** When to send SIGTERM, on the {@link systemMonotonicMs} clock. */
  readonly terminateAtMs: number;
  /** When to send SIGKILL. */
  readonly killAtMs: number;
}

/** Unlike `performance.now()`, this clock has the same origin in all processes. */
export function systemMonotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** The path of the watchdog program: a source file in a checkout, or a bundle entry point in the published package. */
const program = fileURLToPath(new URL(`lock-watchdog-process${extname(import.meta.url)}`, import.meta.url));

export class Watchdog {
  /** The name of the environment variable that marks the job's processes. */
  readonly marker: string;
  #process: ChildProcess | undefined;
  #order: WatchdogOrder | undefined;
  #isClosed = false;

  constructor(marker: string) {
    this.marker = marker;
  }

  /** Resolves when the watchdog is running. */
  async start(): Promise<void> {
    const child = this.#spawn();
    const isReady = await Promise.race([
      once(child.stdout as NodeJS.ReadableStream, 'data').then(() => true),
      once(child, 'exit').then(() => false),
    ]);
    if (!isReady) throw new Error('the lock watchdog exited during startup');
  }

  /** Sets the deadlines, which are on the `performance.now()` clock. */
  arm({ pid, terminateAtMs, killAtMs }: WatchdogOrder): void {
    // Read the clocks in this order, so that a pause between the two readings makes the deadlines earlier rather than later.
    const offsetMs = systemMonotonicMs() - performance.now();
    this.#order = { pid, terminateAtMs: terminateAtMs + offsetMs, killAtMs: killAtMs + offsetMs };
    this.#send();
  }

  /** True if the deadline has passed, in which case the watchdog may have signaled the job. */
  get hasExpired(): boolean {
    return this.#order !== undefined && systemMonotonicMs() >= this.#order.terminateAtMs;
  }

  /** Ends the watchdog after the job has ended. */
  disarm(): void {
    this.#isClosed = true;
    this.#process?.kill('SIGKILL');
  }

  /** Ends the watchdog. Unless it was disarmed, the watchdog stops the job before it exits. */
  close(): void {
    this.#isClosed = true;
    this.#process?.stdin?.end();
  }

  #spawn(): ChildProcess {
    // The watchdog runs in its own session, so it doesn't receive signals that are sent to this process group, such as Ctrl-Z.
    const child = spawn(process.execPath, [program, String(process.pid), this.marker], {
      detached: true,
      stdio: ['pipe', 'pipe', 'inherit'],
      env: { ...process.env, NODE_OPTIONS: '' },
    });
    // Ignore write errors. They occur only if the watchdog has exited, which the `exit` listener below handles.
    child.stdin.on('error', () => {});
    child.stdout.once('data', () =>
      child.once('exit', (_code, signal) => {
        if (signal !== null && !this.#isClosed) this.#spawn();
      }),
    );
    this.#process = child;
    this.#send();
    return child;
  }

  #send(): void {
    if (this.#order !== undefined) this.#process?.stdin?.write(`${JSON.stringify(this.#order)}\n`);
  }
}

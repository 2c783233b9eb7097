/**
 * Runs a server under test as a child process, with its output in a file. No server outlives this process, except for third-party
 * servers after a SIGKILL.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { endWithThisProcess } from './child-processes.ts';

export interface ServerCommand {
  /** The name to use in messages, such as `kindred n1`. */
  readonly name: string;
  readonly program: string;
  readonly args: readonly string[];
  /** The file that receives stdout and stderr. */
  readonly logPath: string;
  /** Additional environment variables. */
  readonly environment?: Readonly<Record<string, string>> | undefined;
  /** Opens an IPC channel, so that the server can exit when its parent does. */
  readonly ipc: boolean;
}

const readyPollMs = 50;
/** Generous, because three nodes start slowly on a busy machine. */
const readyMsMax = 300_000;
const stopMsMax = 15_000;
const logTailBytes = 2_000;
/** Linux always reports CPU time in /proc at 100 ticks per second. */
const ticksPerSecond = 100;

/** A process's current resident memory. */
export interface Memory {
  readonly residentBytes: number;
  /** The anonymous part. */
  readonly ownBytes: number;
  /** The file-backed part. This is page cache, which the kernel can reclaim. */
  readonly mappedBytes: number;
}

/** What a benchmark needs from a running server. */
export type Server = Pick<ServerProcess, 'cpuMicros' | 'memory' | 'assertRunning' | 'signal' | 'stop'>;

export class ServerProcess {
  readonly #command: ServerCommand;
  readonly #child: ChildProcess;
  readonly #ended: Promise<string>;
  #end: string | undefined;

  constructor(command: ServerCommand) {
    this.#command = command;
    const log = openSync(command.logPath, 'w');
    const child = spawn(command.program, command.args, {
      stdio: command.ipc ? ['ignore', log, log, 'ipc'] : ['ignore', log, log],
      env: { ...environment(), ...command.environment },
    });
    closeSync(log);
    this.#child = child;
    endWithThisProcess(child);
    this.#ended = new Promise((resolve) => {
      const end = (how: string): void => {
        this.#end ??= how;
        resolve(how);
      };
      child.once('error', (error) => end(`could not be started: ${error.message}`));
      child.once('exit', (code, signal) => end(signal === null ? `exit code ${code}` : `signal ${signal}`));
    });
  }

  /** Returns the CPU time of all threads in microseconds, or `undefined` if /proc is unavailable. */
  cpuMicros(): number | undefined {
    this.assertRunning();
    return cpuMicrosOf(this.#child.pid);
  }

  /** Returns `undefined` if /proc is unavailable. */
  memory(): Memory | undefined {
    this.assertRunning();
    return memoryOf(this.#child.pid);
  }

  /** Throws an error with the last lines of the log if the process has exited. */
  assertRunning(): void {
    if (this.#end === undefined) return;
    const { name, logPath } = this.#command;
    throw new Error(`${name}: ${this.#end}; last lines of ${logPath}:\n${this.#logTail()}`);
  }

  /** Polls until the server is ready. Rejects if it exits or times out. */
  async untilReady(ready: () => Promise<boolean>): Promise<void> {
    const giveUpAt = performance.now() + readyMsMax;
    while (!(await ready())) {
      this.assertRunning();
      if (performance.now() > giveUpAt) {
        const { name, logPath } = this.#command;
        throw new Error(
          `${name}: not ready after ${readyMsMax / 1000} s; last lines of ${logPath}:\n${this.#logTail()}`,
        );
      }
      await sleep(readyPollMs);
    }
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Stops the process, and kills it if it doesn't exit in time. */
  async stop(): Promise<void> {
    if (this.#end !== undefined) return;
    this.#child.kill('SIGTERM');
    const timer = setTimeout(() => this.#child.kill('SIGKILL'), stopMsMax);
    await this.#ended;
    clearTimeout(timer);
  }

  #logTail(): string {
    return readFileSync(this.#command.logPath, 'utf8').slice(-logTailBytes);
  }
}

export function cpuMicrosOf(pid: number | undefined): number | undefined {
  let stat: string;
  try {
    stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  } catch {
    return undefined;
  }
  // The program name in parentheses can contain any character. utime and stime are fields 14 and 15.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return ((Number(fields[11]) + Number(fields[12])) * 1_000_000) / ticksPerSecond;
}

export function memoryOf(pid: number | undefined): Memory | undefined {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    const bytes = (field: string): number =>
      Number(new RegExp(`^${field}:\\s+(\\d+) kB`, 'm').exec(status)?.[1]) * 1024;
    return { residentBytes: bytes('VmRSS'), ownBytes: bytes('RssAnon'), mappedBytes: bytes('RssFile') };
  } catch {
    return undefined;
  }
}

/** Returns the environment without the user's Kindred settings. */
function environment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(KINDRED|ETCD)_/.test(name)));
}

/** Returns true if the port accepts TCP connections. */
export function accepts(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, host);
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });
}

/** Returns true if a GET of `url` returns 200 and `accept` approves the body. */
export async function responds(
  url: string,
  accept: (body: string) => boolean = () => true,
): Promise<boolean> {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(1_000) });
    const body = await response.text();
    return response.ok && accept(body);
  } catch {
    // The server is not listening yet.
    return false;
  }
}

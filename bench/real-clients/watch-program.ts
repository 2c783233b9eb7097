/** Runs watchers through the Go client of Kindred or etcd, in their own process. See go/watches.go. */

import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { endWithThisProcess } from '../targets/child-processes.ts';
import type { CommandLine } from './install.ts';

export type WatchJob =
  /**
   * Opens `count` watches, spread over `prefixes` prefixes. With `current`, they also list the keys and report expiry. With
   * `leaseSeconds`, each watcher first attaches a key under its prefix to a lease.
   */
  | {
      readonly step: 'open';
      readonly bucket: string;
      readonly prefix: string;
      readonly prefixes: number;
      readonly count: number;
      readonly current?: boolean;
      readonly leaseSeconds?: number;
    }
  /** Writes to the watched prefixes `count` times within `seconds`. */
  | { readonly step: 'events'; readonly count: number; readonly seconds: number }
  /** Writes to every watched prefix, and waits up to `seconds` for all watchers to receive that write. */
  | { readonly step: 'reach'; readonly seconds: number }
  /** Overwrites a key under the first prefix `count` times, without retries. */
  | {
      readonly step: 'puts';
      readonly bucket: string;
      readonly prefix: string;
      readonly count: number;
      readonly valueBytes: number;
    };

export interface WatchResult {
  readonly seconds: number;
  /** For `reach`, the watchers that missed the write. */
  readonly behind: number;
  /** The events received during the step. Their delays count from the start of the put. */
  readonly events: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** `gaps` and `lostLeases` count from the start of the program. */
  readonly gaps: number;
  readonly lostLeases: number;
  /** The watches and writes that failed during the step. */
  readonly failures: number;
  readonly firstError: string;
}

/** etcd's client has no default deadline. */
const overtimeMsMax = 180_000;

export class WatchProgram {
  readonly #child: ChildProcessByStdio<Writable, Readable, Readable>;
  readonly #lines: AsyncIterator<string>;
  #errors = '';

  constructor([program, ...args]: CommandLine, store: 'kindred' | 'etcd', endpoints: readonly string[]) {
    this.#child = spawn(program, [...args, store, endpoints.join(','), 'watches']);
    endWithThisProcess(this.#child);
    const record = (text: unknown): void => {
      this.#errors = `${this.#errors}${text}`.slice(-2_000);
    };
    this.#child.stderr.on('data', record);
    this.#child.stdin.on('error', record);
    this.#child.on('error', record);
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  async run(job: WatchJob): Promise<WatchResult> {
    const limitMs = ('seconds' in job ? job.seconds * 1000 : 0) + overtimeMsMax;
    const timer = setTimeout(() => this.signal('SIGKILL'), limitMs);
    this.#child.stdin.write(`${JSON.stringify(job)}\n`);
    const line = await this.#lines.next();
    clearTimeout(timer);
    if (line.done === true) throw new Error(`the watchers stopped or hung in "${job.step}"\n${this.#errors}`);
    return JSON.parse(line.value);
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  [Symbol.dispose](): void {
    this.signal('SIGKILL');
  }
}

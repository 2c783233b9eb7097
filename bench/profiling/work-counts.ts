/** Counts the peer calls, frames and disk writes of a cluster. Unlike rates, these counts hardly depend on the machine's speed. */

import { mkdirSync, readdirSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { root } from '../../tools/command.ts';

/** `frames` includes replies, and `records` counts each replica's write. Only RocksDB's fsyncs are counted. */
export const workNames = ['peerCalls', 'frames', 'records', 'fsyncs'] as const;
export type WorkCounts = Record<(typeof workNames)[number], number>;

export class WorkProbes {
  /** The Node.js flag that makes a member report its work. */
  readonly nodeFlag: string;
  readonly #directory: string;

  /** `directory` is the cluster's directory, and `checkout` must be the previous release or later. */
  constructor(directory: string, checkout: string = root) {
    this.#directory = join(directory, 'probes');
    mkdirSync(this.#directory, { recursive: true });
    const probe = new URL('work-probe.ts', import.meta.url);
    probe.search = String(new URLSearchParams({ in: this.#directory, checkout }));
    this.nodeFlag = `--import=${probe.href}`;
  }

  /** The process IDs of the members that have started. */
  get pids(): number[] {
    return readdirSync(this.#directory).map(Number);
  }

  /** Returns the totals of all members since they started. Rejects if a member has exited. */
  async counts(): Promise<WorkCounts> {
    const total = { peerCalls: 0, frames: 0, records: 0, fsyncs: 0 };
    for (const pid of this.pids) {
      const counts = (await json(connect(join(this.#directory, String(pid))))) as WorkCounts;
      for (const name of workNames) total[name] += counts[name];
    }
    return total;
  }
}

/** Divides the work between two readings by a number of calls or seconds. */
export function workPer(divisor: number, before: WorkCounts, after: WorkCounts): WorkCounts {
  const entries = workNames.map((name) => [name, (after[name] - before[name]) / divisor]);
  return Object.fromEntries(entries) as WorkCounts;
}

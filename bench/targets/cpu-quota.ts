/** Limits the CPU time of a process with a Linux control group, so that a share of a core can emulate a machine. */

import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const isVersion2 = existsSync('/sys/fs/cgroup/cgroup.controllers');
const root = isVersion2 ? '/sys/fs/cgroup' : '/sys/fs/cgroup/cpu';
/** A short period keeps the pauses short. The kernel grants at least 1 ms per period. */
const periodMicros = 10_000;
export const quotaPercentMin = 10;

const unreleased = new Set<CpuQuota>();
let created = 0;
// A control group outlives its processes. Empty it before they are killed, because a process that is exiting can't be moved.
process.prependListener('exit', () => {
  for (const quota of unreleased) quota[Symbol.dispose]();
});

export class CpuQuota {
  readonly #path = join(root, `kindred-bench-${process.pid}-${++created}`);

  /** Creates a group without a limit. Throws if this process isn't allowed to. */
  constructor() {
    try {
      mkdirSync(this.#path);
    } catch (cause) {
      const advice = 'run this benchmark as root on Linux, with the cpu controller of cgroups enabled';
      throw new Error(`cannot create ${this.#path}: ${advice}`, { cause });
    }
    unreleased.add(this);
  }

  /** Runs the command that follows it in this group. */
  get commandPrefix(): readonly string[] {
    return ['sh', '-c', 'echo $$ >"$0" && exec "$@"', join(this.#path, 'cgroup.procs')];
  }

  add(pid: number): void {
    this.#write('cgroup.procs', pid);
  }

  limit(percent: number): void {
    const quotaMicros = (percent * periodMicros) / 100;
    if (isVersion2) this.#write('cpu.max', `${quotaMicros} ${periodMicros}`);
    else {
      this.#write('cpu.cfs_period_us', periodMicros);
      this.#write('cpu.cfs_quota_us', quotaMicros);
    }
  }

  /** Moves any remaining process out of the group, and removes the group. */
  [Symbol.dispose](): void {
    if (!unreleased.delete(this)) return;
    for (const pid of readFileSync(join(this.#path, 'cgroup.procs'), 'utf8').match(/\d+/g) ?? [])
      writeFileSync(join(root, 'cgroup.procs'), pid);
    rmdirSync(this.#path);
  }

  #write(file: string, value: number | string): void {
    writeFileSync(join(this.#path, file), String(value));
  }
}

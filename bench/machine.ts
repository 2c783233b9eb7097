/** Describes the environment that affects the results: the machine, its disk and its other load. */

import { closeSync, fdatasyncSync, openSync, readFileSync, writeSync } from 'node:fs';
import { rm, statfs } from 'node:fs/promises';
import { availableParallelism, cpus, totalmem } from 'node:os';
import { join } from 'node:path';
import { setTimeout as after } from 'node:timers/promises';

export interface Machine {
  readonly cpu: string;
  readonly cores: number;
  readonly memoryGiB: number;
  readonly kernel: string;
  readonly node: string;
  /** The number of cores that other processes used in the second before the benchmark started. */
  readonly coresBusyBefore: number;
  /** The median time for a 4 KiB write and fdatasync. */
  readonly syncMicros: number;
  /** Set if fsync is meaningless in the data directory. */
  readonly diskWarning: string | undefined;
}

const probes = 101;
const blockBytes = 4096;
// statfs(2): TMPFS_MAGIC.
const tmpfsType = 0x01021994;

/** Inspects the machine and the disk that holds `directory`. */
export async function inspectMachine(directory: string): Promise<Machine> {
  const [first] = cpus();
  return {
    cpu: first?.model.trim() ?? 'unknown',
    cores: availableParallelism(),
    memoryGiB: Math.round(totalmem() / 1024 ** 3),
    kernel: kernel(),
    node: process.version,
    coresBusyBefore: await coresBusy(),
    syncMicros: await syncMicros(join(directory, 'sync-probe')),
    diskWarning:
      (await statfs(directory)).type === tmpfsType
        ? `${directory} is on tmpfs, where fsync is free; use --directory to choose a directory on a disk`
        : undefined,
  };
}

const coresBusyMs = 1_000;

/** Samples CPU usage directly, because the load average reflects finished work, such as another benchmark, for minutes. */
export async function coresBusy(overMs: number = coresBusyMs): Promise<number> {
  const before = cpuMs();
  await after(overMs);
  return (cpuMs() - before) / overMs;
}

/** Returns the CPU time of all processes since boot. */
function cpuMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
}

async function syncMicros(path: string): Promise<number> {
  const file = openSync(path, 'w');
  const block = Buffer.alloc(blockBytes, 1);
  const took: number[] = [];
  for (let probe = 0; probe < probes; probe++) {
    const started = performance.now();
    writeSync(file, block);
    fdatasyncSync(file);
    took.push((performance.now() - started) * 1000);
  }
  closeSync(file);
  await rm(path);
  return Math.round(took.sort((a, b) => a - b)[(probes - 1) / 2] as number);
}

function kernel(): string {
  try {
    return `Linux ${readFileSync('/proc/sys/kernel/osrelease', 'utf8').trim()}`;
  } catch {
    return process.platform;
  }
}

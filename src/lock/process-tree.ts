/**
 * Finds and signals a process and its descendants. A process group would be simpler, but a job in its own group can't read from the
 * terminal and doesn't receive Ctrl-C.
 */

import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { closeSync, openSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { setTimeout as after } from 'node:timers/promises';

interface ProcessEntry {
  readonly pid: number;
  readonly parent: number;
  readonly session: string;
  /** Distinguishes processes that had the same ID at different times. */
  readonly startTime: number;
}

const POLL_MS_FIRST = 10;
const POLL_MS_MAX = 500;
/** Ends a search for processes on a machine that never stops creating them. */
const LISTINGS_MAX = 100;
/** Shells, `make` and service managers give no meaning to this file descriptor. */
const MARKER_FD = 97;

/**
 * Starts the root of a tree, whose environment must have the marker. A process loses that marker if it clears its environment or
 * sets a long title, so on Linux the root also inherits a file that identifies this process.
 */
export function spawnRoot(command: string, args: readonly string[], env: NodeJS.ProcessEnv): ChildProcess {
  const stdio = ['inherit', 'inherit', 'inherit'] as const;
  if (process.platform !== 'linux') return spawn(command, args, { stdio: [...stdio], env });
  const file = openSync(`/proc/${process.pid}/comm`, 'r');
  try {
    const unused = Array.from({ length: MARKER_FD - stdio.length }, () => 'ignore' as const);
    return spawn(command, args, { stdio: [...stdio, ...unused, file], env });
  } finally {
    closeSync(file);
  }
}

export class ProcessTree {
  readonly #marker: string;
  readonly #spawner: ProcessEntry | undefined;
  /** The start time of each known process in the tree, by PID. A process stays in the tree after its parent exits. */
  readonly #members = new Map<number, number>();
  readonly #signaled = new Set<number>();

  /**
   * `spawnerPid` is the process that spawns the root of the tree. It must set the environment variable `marker` in the root process.
   * On Linux, that variable and the file from {@link spawnRoot} identify descendants whose parent has already exited.
   */
  constructor(spawnerPid: number, marker: string) {
    this.#marker = `${marker}=`;
    this.#spawner = runningProcess(spawnerPid);
  }

  addRoot(pid: number): void {
    const root = runningProcess(pid);
    if (root !== undefined) this.#members.set(pid, root.startTime);
  }

  /** Records new descendants, and returns the running processes of the tree. */
  refresh(): readonly ProcessEntry[] {
    const running = new Map<number, ProcessEntry>();
    const tree = new Set<ProcessEntry>();
    // Inspect each process as soon as it is listed. If it has already exited, a later listing has its children.
    for (const entry of runningProcesses()) {
      running.set(entry.pid, entry);
      if (this.#members.get(entry.pid) === entry.startTime || this.#hasMarker(entry)) tree.add(entry);
    }
    for (const [pid, startTime] of this.#members) {
      if (running.get(pid)?.startTime === startTime) continue;
      this.#members.delete(pid);
      this.#signaled.delete(pid);
    }
    const all = [...running.values()];
    for (const { pid, startTime } of tree) {
      this.#members.set(pid, startTime);
      for (const entry of all) if (entry.parent === pid) tree.add(entry);
    }
    return [...tree];
  }

  signal(signal: NodeJS.Signals): void {
    for (const { pid } of this.refresh()) this.#send(pid, signal);
  }

  /** Sends SIGKILL to every process in the tree, including any that are forked while this method runs. */
  kill(): void {
    const killed = new Set<number>();
    for (let count = -1; count < killed.size; ) {
      count = killed.size;
      for (const { pid } of this.refresh()) {
        killed.add(pid);
        this.#send(pid, 'SIGKILL');
      }
    }
  }

  /**
   * Returns the PIDs of the running processes in the tree. Excludes daemons (processes in another session), unless they have
   * already been sent a signal.
   */
  remaining(): readonly number[] {
    return this.refresh()
      .filter(({ pid, session }) => session === this.#spawner?.session || this.#signaled.has(pid))
      .map(({ pid }) => pid);
  }

  /** Waits until {@link remaining} returns no processes, but no longer than `waitMs`. */
  async ended(waitMs: number = Number.POSITIVE_INFINITY): Promise<void> {
    const untilMs = performance.now() + waitMs;
    for (let pollMs = POLL_MS_FIRST; this.remaining().length > 0; pollMs *= 2) {
      const leftMs = untilMs - performance.now();
      if (leftMs <= 0) return;
      await after(Math.min(pollMs, POLL_MS_MAX, leftMs));
    }
  }

  #send(pid: number, signal: NodeJS.Signals): void {
    this.#signaled.add(pid);
    try {
      process.kill(pid, signal);
    } catch {
      // The process has just exited, or belongs to another user.
    }
  }

  #hasMarker({ pid, startTime }: ProcessEntry): boolean {
    if (process.platform !== 'linux' || startTime < (this.#spawner?.startTime ?? 0)) return false;
    if (readProc(pid, 'environ')?.includes(this.#marker) === true) return true;
    return markerFileOf(pid)?.startsWith(`/proc/${this.#spawner?.pid}/comm`) === true;
  }
}

/**
 * Lists the running processes. Zombies are omitted, because they stay listed forever in a container whose PID 1 doesn't reap them.
 */
function runningProcesses(): Iterable<ProcessEntry> {
  return process.platform === 'linux' ? entriesOfProc() : entriesOfPs();
}

function runningProcess(pid: number): ProcessEntry | undefined {
  for (const entry of runningProcesses()) if (entry.pid === pid) return entry;
  return undefined;
}

/**
 * Reads the processes from /proc, because small container images don't have ps. A process can fork and exit between the listing and
 * its inspection, so /proc is listed again until it has no new process.
 */
function* entriesOfProc(): Generator<ProcessEntry, void> {
  const listed = new Set<string>();
  for (let listings = 0; listings < LISTINGS_MAX; listings++) {
    const names = readdirSync('/proc').filter((name) => /^\d+$/.test(name) && !listed.has(name));
    if (names.length === 0) return;
    for (const name of names) {
      listed.add(name);
      const pid = Number(name);
      // These fields follow the program's name, which can contain any character. See proc_pid_stat(5).
      const fields = readProc(pid, 'stat')?.split(') ').at(-1)?.split(' ');
      if (fields === undefined || fields[0] === 'Z') continue;
      yield { pid, parent: Number(fields[1]), session: fields[3] ?? '', startTime: Number(fields[19]) };
    }
  }
}

function readProc(pid: number, file: string): string | undefined {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'latin1');
  } catch {
    return undefined; // The process has just exited, or belongs to another user.
  }
}

function markerFileOf(pid: number): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/fd/${MARKER_FD}`);
  } catch {
    return undefined; // The process has no such file, has just exited, or belongs to another user.
  }
}

/** Reads the processes from ps. On macOS, ps doesn't report the session, so the process group is used instead. */
function entriesOfPs(): readonly ProcessEntry[] {
  const columns = ['pid=', 'state=', 'ppid=', 'pgid=', 'lstart='].flatMap((column) => ['-o', column]);
  const env = { PATH: '/bin:/usr/bin', LC_ALL: 'C', TZ: 'UTC' };
  return execFileSync('ps', ['-A', ...columns], { encoding: 'utf8', env })
    .trim()
    .split('\n')
    .flatMap((line) => {
      const [pid, state, parent, session = '', ...started] = line.trim().split(/\s+/);
      if (state?.startsWith('Z')) return [];
      const startTime = Date.parse(`${started.join(' ')} UTC`) || 0;
      return [{ pid: Number(pid), parent: Number(parent), session, startTime }];
    });
}

/** Whether Ctrl-C in a terminal reaches this process and its children. */
export function isInForeground(): boolean {
  if (process.platform !== 'linux') return true;
  const fields = readProc(process.pid, 'stat')?.split(') ').at(-1)?.split(' ');
  return fields?.[2] === fields?.[5];
}

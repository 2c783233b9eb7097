/**
 * Tracks and removes a campaign's processes, namespaces, mounts and files. Every name starts with the run's ID, and every process
 * is recorded in the run's directory, so a later run can clean up after one that was killed.
 */

import { randomInt } from 'node:crypto';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { runProgram, succeeds } from '../chaos/program.ts';

const prefix = 'kindred-chaos-';
const ownerFile = 'owner';
const processesFile = 'processes';
const removeWithinMs = 10_000;

export class RunDirectory {
  /** The prefix for network device names, which are limited to 15 characters. */
  readonly id: string;
  readonly path: string;
  /** Two bytes of an IP address that no concurrent run uses. */
  readonly subnet: readonly [number, number];
  #removed = false;

  constructor() {
    for (;;) {
      this.subnet = [randomInt(130, 250), randomInt(0, 256)];
      this.id = `kc${this.subnet.map((byte) => byte.toString(16).padStart(2, '0')).join('')}`;
      this.path = join(tmpdir(), `${prefix}${this.id}`);
      if (existsSync(this.path)) continue;
      mkdirSync(this.path);
      break;
    }
    writeFileSync(join(this.path, processesFile), '');
    const owner = identityOf(process.pid);
    // Without /proc, another run can't tell whether this one is alive, and must leave it alone.
    if (owner !== undefined) writeFileSync(join(this.path, ownerFile), owner);
  }

  /** Returns a subdirectory, and creates it if necessary. */
  below(...names: readonly string[]): string {
    const path = join(this.path, ...names);
    mkdirSync(path, { recursive: true });
    return path;
  }

  /** Registers a process to be killed when the run ends. */
  note(pid: number | undefined): void {
    const identity = pid === undefined ? undefined : identityOf(pid);
    if (identity === undefined) return;
    if (this.#removed) process.kill(Number(identity.split(' ')[0]), 'SIGKILL');
    else appendFileSync(join(this.path, processesFile), `${identity}\n`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#removed) return;
    this.#removed = true;
    await removeRun(this.path);
  }
}

/** Cleans up after runs whose process has died, and returns their IDs. */
export async function removeDeadRuns(): Promise<readonly string[]> {
  const dead = readdirSync(tmpdir())
    .filter((name) => name.startsWith(prefix))
    .map((name) => join(tmpdir(), name))
    .filter((path) => existsSync(join(path, ownerFile)) && !isRunning(read(path, ownerFile)));
  for (const path of dead) await removeRun(path);
  return dead.map((path) => basename(path).slice(prefix.length));
}

async function removeRun(path: string): Promise<void> {
  const id = basename(path).slice(prefix.length);
  const processes = read(path, processesFile)
    .split('\n')
    .filter((line) => line !== '');
  const deadline = performance.now() + removeWithinMs;
  for (;;) {
    const running = processes.filter(isRunning);
    for (const identity of running) killIfThere(Number(identity.split(' ')[0]));
    if (running.length === 0 || performance.now() > deadline) break;
    await sleep(20);
  }
  for (;;) {
    const left = await removeMountsAndNetwork(path, id);
    if (left.length === 0) break;
    if (performance.now() > deadline) throw new Error(`could not remove: ${left.join(', ')}`);
    await sleep(50);
  }
  rmSync(path, { recursive: true, force: true });
}

/** Returns the resources that could not be removed yet. */
async function removeMountsAndNetwork(path: string, id: string): Promise<readonly string[]> {
  const left: string[] = [];
  // Unmount in reverse order, because mounts can be nested.
  for (const mount of mountsBelow(path).reverse()) {
    if (!(await succeeds('umount', mount))) left.push(mount);
  }
  for (const namespace of namespacesOf(id)) {
    if (!(await succeeds('ip', 'netns', 'del', namespace))) left.push(namespace);
  }
  if (existsSync(`/sys/class/net/${id}`)) await runProgram('ip', 'link', 'del', id);
  return left;
}

/** Returns the mount points at or under the path, in mount order. */
export function mountsBelow(path: string): string[] {
  return read('/proc/self', 'mounts')
    .split('\n')
    .map((line) => line.split(' ')[1] ?? '')
    .filter((mount) => mount === path || mount.startsWith(`${path}/`));
}

function namespacesOf(id: string): readonly string[] {
  const directory = '/run/netns';
  return existsSync(directory) ? readdirSync(directory).filter((name) => name.startsWith(`${id}-`)) : [];
}

/** Returns the PID and start time, because PIDs are reused. Returns `undefined` if the process doesn't exist. */
function identityOf(pid: number): string | undefined {
  try {
    const status = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // Skip the program name, which is in parentheses and can contain any character.
    const fields = status.slice(status.lastIndexOf(')') + 2).split(' ');
    return fields[0] === 'Z' ? undefined : `${pid} ${fields[19]}`;
  } catch {
    return undefined;
  }
}

function isRunning(identity: string): boolean {
  const line = identity.trim();
  return line !== '' && identityOf(Number(line.split(' ')[0])) === line;
}

function killIfThere(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

function read(path: string, name: string): string {
  return existsSync(join(path, name)) ? readFileSync(join(path, name), 'utf8') : '';
}

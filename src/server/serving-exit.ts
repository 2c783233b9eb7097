/**
 * The exit of a process that runs or supervises nodes. An ordinary exit flushes RocksDB and joins the threads of RocksDB, libuv and V8.
 * A hung disk, a silent DNS server or a waiting compiler can block that forever, and no timer or signal handler runs by then. These
 * processes skip that work, which is safe because the storage engines survive a crash.
 */

import { existsSync } from 'node:fs';

const steps: (() => void)[] = [];

/**
 * Runs `step` when the process exits. From the first call on, every exit runs only these steps, and then ends all threads. The process's
 * `exit` listeners no longer run.
 */
export function beforeExit(step: () => void): void {
  if (steps.push(step) > 1) return;
  process.prependOnceListener('exit', (code) => {
    for (const each of steps) each();
    // An ordinary exit does this too, because the next program may use the same pipes.
    for (const stream of [process.stdin, process.stdout, process.stderr]) setBlocking(stream, true);
    endAllThreads(code);
  });
}

/** Node.js has no public API for this. Files have no handle, and never return EAGAIN. */
export function setBlocking(stream: NodeJS.ReadStream | NodeJS.WriteStream, isBlocking: boolean): void {
  const { _handle } = stream as { _handle?: { setBlocking?(isBlocking: boolean): void } };
  _handle?.setBlocking?.(isBlocking);
}

/**
 * Node.js has no `_exit`, but `execve` also ends all threads. An image may have no shell, and an upgrade may have deleted this Node.js.
 * If both are missing, or on Windows, the ordinary exit continues.
 */
function endAllThreads(code: number): void {
  if (process.platform === 'win32') return;
  const commands = [
    ['/bin/sh', '-c', `exit ${code}`],
    [process.execPath, '--eval', `process.exitCode = ${code}`],
  ] as const;
  // If `execve` fails, Node.js aborts the process.
  const command = commands.find(([program]) => existsSync(program));
  if (command !== undefined) process.execve?.(command[0], command, {});
}

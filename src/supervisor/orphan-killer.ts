/**
 * Kills the nodes of a host as soon as their supervisor dies, so that `kill -9` ends a machine as it ends a single node. A node also
 * stops when its IPC channel closes, but it holds its store and its ports while it drains, and a node that hangs never notices.
 * Node.js can't ask the kernel for this (PR_SET_PDEATHSIG), so a shell waits for the end of a pipe that only the supervisor writes to.
 */

import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';

/**
 * Each line lists all live processes, so an ID that the system has reused is never killed. The loop runs in the background, so the
 * supervisor's only children are its nodes. It reads descriptor 3, because Node.js closes a child's standard input when the child exits.
 */
const script = `trap '' HUP INT TERM; { while read -r line; do pids=$line; done; kill -s KILL $pids; } <&3 &`;

export class OrphanKiller {
  readonly #pipe: Socket | undefined;

  /** `onFailure` is called if the shell can't be started or has been killed. */
  constructor(onFailure: (error: Error) => void) {
    // When the first process of a container exits, the kernel kills all others. Such an image may have no shell.
    if (process.platform === 'win32' || process.pid === 1) return;
    const shell = spawn('/bin/sh', ['-c', script], {
      detached: true,
      stdio: ['ignore', 'ignore', 'ignore', 'pipe'],
    });
    shell.on('error', onFailure).unref();
    if (shell.pid === undefined) return;
    this.#pipe = shell.stdio[3] as Socket;
    // The `close` event follows every error.
    this.#pipe.on('error', () => {});
    this.#pipe.on('close', () => onFailure(new Error('the process that would kill it has exited'))).unref();
  }

  /** Replaces the list of processes to kill. */
  watch(pids: readonly number[]): void {
    this.#pipe?.write(`${pids.join(' ')}\n`);
  }
}

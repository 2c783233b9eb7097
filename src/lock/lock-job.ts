/** Runs the job of `kindred lock`, and makes sure that none of its processes outlives the lock. */

import type { ChildProcess } from 'node:child_process';
import { constants } from 'node:os';
import type { Lease } from '../../clients/typescript/src/lease.ts';
import { CLIENT_EXIT } from '../toolkit/exit-code.ts';
import type { Terminal } from '../toolkit/output/terminal.ts';
import { GRACE, type LockKey } from './lock-key.ts';
import type { Watchdog } from './lock-watchdog.ts';
import { isInForeground, ProcessTree, spawnRoot } from './process-tree.ts';

const TOKEN_VARIABLE = 'KINDRED_LOCK_TOKEN';
/** The exit codes that shells use for a command that they can't run or can't find. */
const NOT_RUN_EXIT = 126;
const NOT_FOUND_EXIT = 127;
/** If background processes are still running this long after the command exits, tell the user that the lock is waiting for them. */
const QUIET_WAIT_MS = 1000;
const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'] as const;
const USER_SIGNALS = ['SIGUSR1', 'SIGUSR2'] as const;

/** Runs the command until it exits or the lock is lost. Returns the exit code. */
export async function runWhileHeld(
  lock: LockKey,
  lease: Lease,
  watchdog: Watchdog,
  words: readonly string[],
  terminal: Terminal,
): Promise<number> {
  const [command = '', ...args] = words;
  const env = { ...terminal.environment, [TOKEN_VARIABLE]: String(lock.token), [watchdog.marker]: '1' };
  const graceMs = lease.ttlMs * GRACE;
  const tree = new ProcessTree(process.pid, watchdog.marker);
  let pid: number | undefined;
  // The watchdog is only a fallback, so it sends SIGTERM `graceMs / 2` after this process would. Both send SIGKILL at `killAtMs`.
  const arm = (killAtMs = lease.expiresAtMs - graceMs): void =>
    watchdog.arm({ pid, terminateAtMs: killAtMs - graceMs / 2, killAtMs });

  arm();
  // Install the handlers first, because a signal may arrive as soon as the job starts.
  const signals = forwardSignals(() => child, tree);
  const child: ChildProcess = spawnRoot(command, args, env);
  pid = child.pid;
  arm();
  if (child.pid !== undefined) tree.addRoot(child.pid);

  const ended = new AbortController();
  let isOverdue = false;
  const onRenewed = (): void => {
    isOverdue ||= watchdog.hasExpired;
    arm();
    tree.refresh();
  };
  // Treat the lease as lost `2 * graceMs` before it expires, to leave time to stop the job.
  const isLost = lease.keep(ended.signal, 2 * graceMs, onRenewed).then(async () => {
    if (ended.signal.aborted) return false;
    const killAtMs = Math.min(performance.now() + graceMs, lease.expiresAtMs - graceMs);
    arm(killAtMs);
    tree.signal('SIGTERM');
    terminal.err(`error: the lock was lost; stopping ${command}\n`);
    await tree.ended(killAtMs - performance.now());
    tree.kill();
    return true;
  });

  const code = await exitCodeOf(child, command, terminal);
  pid = undefined;
  // A shell script's background processes ignore SIGINT and SIGQUIT, so send them SIGTERM instead.
  if (signals.last() === 'SIGINT' || signals.last() === 'SIGQUIT') tree.signal('SIGTERM');
  await waitForBackground(tree, command, terminal);
  isOverdue ||= watchdog.hasExpired;
  ended.abort();
  signals.stop();
  const wasStopped = await isLost;
  watchdog.disarm();
  if (!wasStopped) {
    const released = await lock.release();
    if (!isOverdue && released !== 'refused') {
      if (released !== 'done')
        terminal.err(
          `warning: the lock could not be released, and expires within ${lease.ttlMs} ms: ${released.message}\n`,
        );
      return code;
    }
    terminal.err(`error: the lock was lost before ${command} exited\n`);
  }
  return code === CLIENT_EXIT.ok ? CLIENT_EXIT.failed : code;
}

function exitCodeOf(child: ChildProcess, command: string, terminal: Terminal): Promise<number> {
  return new Promise((resolve) => {
    child.once('exit', (code, signal) => resolve(code ?? 128 + constants.signals[signal ?? 'SIGKILL']));
    child.on('error', (error: NodeJS.ErrnoException) => {
      // If the child has a PID, it did start, and the error means that a signal couldn't be sent to it.
      if (child.pid !== undefined)
        return terminal.err(`warning: cannot signal ${command}: ${error.message}\n`);
      terminal.err(`error: cannot run ${command}: ${error.message}\n`);
      resolve(error.code === 'ENOENT' ? NOT_FOUND_EXIT : NOT_RUN_EXIT);
    });
  });
}

/** Like flock(1), keeps the lock until the processes that the command left behind have exited. */
async function waitForBackground(tree: ProcessTree, command: string, terminal: Terminal): Promise<void> {
  await tree.ended(QUIET_WAIT_MS);
  const pids = tree.remaining();
  if (pids.length === 0) return;
  terminal.err(
    `${command} has exited; holding the lock until its background processes exit (PID ${pids.join(', ')}). ` +
      'To leave a daemon running without the lock, start it with setsid.\n',
  );
  await tree.ended();
}

/** Forwards signals to the job. A fatal signal that isn't forwarded ends this process, and the watchdog then stops the job. */
function forwardSignals(
  child: () => ChildProcess,
  tree: ProcessTree,
): { last(): NodeJS.Signals | undefined; stop(): void } {
  let last: NodeJS.Signals | undefined;
  const toTree = (signal: NodeJS.Signals): void => {
    last = signal;
    const hasExited = child().exitCode !== null || child().signalCode !== null;
    if (hasExited && (signal === 'SIGINT' || signal === 'SIGQUIT')) tree.signal('SIGTERM');
    // The terminal has already sent Ctrl-C to the job, and many programs treat a second one as "exit without cleanup".
    else if (signal !== 'SIGINT' || !isInForeground()) tree.signal(signal);
  };
  const toCommand = (signal: NodeJS.Signals): void => void child().kill(signal);
  for (const signal of STOP_SIGNALS) process.on(signal, toTree);
  for (const signal of USER_SIGNALS) process.on(signal, toCommand);
  return {
    last: () => last,
    stop: () => {
      for (const signal of STOP_SIGNALS) process.off(signal, toTree);
      for (const signal of USER_SIGNALS) process.off(signal, toCommand);
    },
  };
}

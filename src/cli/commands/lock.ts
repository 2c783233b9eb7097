/**
 * `kindred lock`: runs a command while this process holds a lock, so that only one of several such commands runs at a time. The
 * lock is a key of a linearizable bucket, and expires when its holder is gone (docs/develop/linearizable.md).
 */

import { randomBytes } from 'node:crypto';
import { setTimeout as after } from 'node:timers/promises';
import type { Command } from 'commander';
import { CallFailure } from '../client/failure.ts';
import { addConnectionOptions, type ConnectionFlags, keyOf } from '../client/request-options.ts';
import { runWhileHeld } from '../lock/lock-job.ts';
import { Lock } from '../lock/lock-lease.ts';
import { Watchdog } from '../lock/lock-watchdog.ts';
import { parseDurationMs } from '../output/duration-text.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { type Terminal, UsageError } from '../output/terminal.ts';
import { type CommandContext, runClientCommand } from '../run-command.ts';

interface LockFlags extends ConnectionFlags {
  readonly bucket: string;
  readonly ttl: string;
  readonly wait?: string;
}

/** A shorter time is over before a busy machine has touched the key. */
const TTL_MS_MIN = 1000;
const TRY_AGAIN_MS_MAX = 1000;
/** The failures that a node restart, a leader change or an overload can cause. */
const TRANSIENT_CODES: ReadonlySet<string> = new Set(['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'ABORTED']);
const TRANSIENT_REASONS: ReadonlySet<string> = new Set(['NODE_OVERLOADED', 'DISK_FULL', 'STORAGE_FAILED']);

/** Adds the command to `program`. */
export function addLockCommand(program: Command, context: CommandContext): void {
  addConnectionOptions(
    program
      .command('lock <name> <command...>')
      .description('run a command while holding a lock')
      .addHelpText(
        'after',
        '\nThe lock is held until the command and its background processes have exited. If the lock is lost, or if\n' +
          'kindred is killed or suspended, they are stopped before the lock expires. Waiting continues through node restarts.\n\n' +
          'The command receives the fencing token in $KINDRED_LOCK_TOKEN. The exit code is that of the command, or 1\n' +
          'if the lock was lost.\n\n' +
          'Examples:\n  kindred lock reports -- make-reports --all',
      )
      .option('-b, --bucket <name>', 'linearizable bucket that stores the lock', 'locks')
      .option('--ttl <duration>', 'time until the lock expires if this process dies', '10s')
      .option('--wait <duration>', 'how long to wait for the lock (default: no limit)'),
  ).action(async (name: string, words: string[], flags: LockFlags) => {
    const whenUnknown = `run it again: if the lock was taken, it frees itself after ${flags.ttl}`;
    await runClientCommand(
      context,
      flags,
      async (client) => {
        const lock = new Lock(client, keyOf(name, flags), ttlMsOf(flags));
        // The name is unique so that a job under nested locks has the marker of each.
        const watchdog = new Watchdog(`KINDRED_LOCK_JOB_${randomBytes(8).toString('hex')}`);
        try {
          await watchdog.start();
          await takeLock(lock, name, flags, context.terminal);
          return { exit: await runWhileHeld(lock, watchdog, words, context.terminal) };
        } finally {
          watchdog.close();
          lock.close();
        }
      },
      { whenUnknown },
    );
  });
}

function ttlMsOf({ ttl }: LockFlags): number {
  const ttlMs = parseDurationMs(ttl, '--ttl');
  if (ttlMs < TTL_MS_MIN) throw new UsageError(`--ttl is "${ttl}", but must be at least 1s`);
  return ttlMs;
}

/** Waits until the lock is free and acquires it. Transient failures don't end the wait. */
async function takeLock(lock: Lock, name: string, flags: LockFlags, terminal: Terminal): Promise<void> {
  const waitMs = flags.wait === undefined ? Number.POSITIVE_INFINITY : parseDurationMs(flags.wait, '--wait');
  const waitUntilMs = performance.now() + waitMs;
  let wasFailing = false;
  for (let tries = 0; ; tries++) {
    let failure: CallFailure | undefined;
    let holder: string | undefined;
    try {
      holder = await lock.take();
      if (holder === undefined) return;
    } catch (error) {
      if (!(error instanceof CallFailure && isWorthWaiting(error, tries === 0)))
        throw explained(error as Error, flags);
      failure = error;
    }
    const leftMs = waitUntilMs - performance.now();
    if (leftMs <= 0) throw failure ?? heldBy(name, holder as string);
    if (failure !== undefined && !wasFailing)
      terminal.err(`warning: still waiting for the lock ${name} after an error: ${failure.message}\n`);
    wasFailing = failure !== undefined;
    await after(Math.min(leftMs, Math.min(TRY_AGAIN_MS_MAX, 25 * 2 ** tries) * Math.random()));
  }
}

function isWorthWaiting({ code, reason, outcome }: CallFailure, isFirstTry: boolean): boolean {
  // If the first try reaches no node, the address or the TLS settings are probably wrong.
  if (isFirstTry && reason === 'CONNECTION' && outcome === 'not-applied') return false;
  const wasReset = reason === '' && (code === 'INTERNAL' || code === 'CANCELLED');
  return TRANSIENT_CODES.has(code) || TRANSIENT_REASONS.has(reason) || wasReset;
}

function heldBy(name: string, holder: string): CallFailure {
  return new CallFailure({
    message: `the lock ${name} is held by ${holder}`,
    code: 'FAILED_PRECONDITION',
    reason: '',
    outcome: 'not-applied',
    endpoint: '',
  });
}

/** The same error, or one that says how to make a bucket for locks. */
function explained(error: Error, flags: LockFlags): Error {
  if (!(error instanceof CallFailure)) return error;
  const { bucket } = flags;
  const create = (name: string): string =>
    clusterCommand(flags, 'bucket', 'create', name, '--set', 'conflict_policy=linearizable');
  if (error.reason === 'BUCKET_UNKNOWN')
    return new UsageError(`there is no bucket ${bucket}. To create it: ${create(bucket)}`);
  if (error.detail?.field === 'condition')
    return new UsageError(
      `bucket ${bucket} cannot have locks, because it is not linearizable. To create one that can: ${create('NAME')}`,
    );
  return error;
}

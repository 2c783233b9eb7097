/**
 * `kindred lock` stores the lock as a key in a linearizable bucket. The key expires if its holder dies. See
 * docs/develop/leases.md.
 */

import { randomBytes } from 'node:crypto';
import { type Command, Option } from 'commander';
import { acquireLease, Lease } from '../../../clients/typescript/src/lease.ts';
import { AttachedKeys } from '../../lock/attached-keys.ts';
import { runWhileHeld } from '../../lock/lock-job.ts';
import { GRACE, LockKey } from '../../lock/lock-key.ts';
import { Watchdog } from '../../lock/lock-watchdog.ts';
import { acceptBucketGroup } from '../../toolkit/client/bucket-group.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import {
  addConnectionOptions,
  type ConnectionFlags,
  collect,
  keyOf,
} from '../../toolkit/client/request-options.ts';
import { parseDurationMs } from '../../toolkit/output/duration-text.ts';
import { clusterCommand } from '../../toolkit/output/suggested-command.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

interface LockFlags extends ConnectionFlags {
  readonly bucket: string;
  readonly ttl: string;
  readonly wait?: string;
  readonly attach: readonly string[];
}

/** The minimum for `--ttl`. On a busy machine, a shorter lease could expire before it is renewed. */
const TTL_MS_MIN = 1000;

export function addLockCommand(program: Command, context: CommandContext): void {
  addConnectionOptions(
    acceptBucketGroup(program.command('lock <name> <command...>'))
      .description('run a command while holding a lock')
      .addHelpText(
        'after',
        '\nThe lock is held until the command and its background processes have exited. If the lock is lost, or if\n' +
          'kindred is killed or suspended, they are stopped before the lock expires. Waiting continues through node restarts.\n\n' +
          'The command receives the fencing token in $KINDRED_LOCK_TOKEN. The exit code is that of the command, or 1\n' +
          'if the lock was lost.',
      )
      .option('-b, --bucket <name>', 'linearizable bucket that stores the lock, or BUCKET/GROUP', 'locks')
      .option('--ttl <duration>', 'time until the lock expires if this process dies', '10s')
      .addOption(
        new Option('--attach <key=value>', 'store a key that vanishes together with the lock; repeatable')
          .argParser(collect)
          .default([], 'none'),
      )
      .option('--wait <duration>', 'how long to wait for the lock; 0 tries once (default: no limit)'),
  ).action(clientAction(context, runLock));
}

async function runLock(run: CommandRun<LockFlags>, name: string, words: string[]): Promise<number> {
  const { client, flags, terminal } = run;
  if (process.platform === 'win32')
    throw new UsageError(
      "this command can't stop a job's processes on Windows; use WSL, or the locks of a client library",
    );
  run.whenUnknown = `run the command again; if the lock was acquired, it expires after ${flags.ttl}`;
  const ttlMs = ttlMsOf(flags);
  const waitMs = waitMsOf(flags);
  const attached =
    flags.attach.length === 0 ? undefined : new AttachedKeys(client, name, flags.attach, flags);
  const key = keyOf(name, flags);
  const lock = new LockKey(client, key, ttlMs);
  // This environment variable marks the job's processes. Its name is unique, so that nested locks don't overwrite each other's
  // marker.
  const watchdog = new Watchdog(`KINDRED_LOCK_JOB_${randomBytes(8).toString('hex')}`);
  const onFailing = ({ message }: CallFailure): void =>
    terminal.err(`warning: still waiting for the lock ${name} after an error: ${message}\n`);
  const onHeld = (): void => {
    if (terminal.errIsTerminal)
      terminal.err(`waiting for the lock ${name}, which is held by ${lock.holder}\n`);
  };
  try {
    await watchdog.start();
    const lease = await acquireLease(lock, { ttlMs, waitMs, renewsSlowPut: true, onFailing, onHeld }).catch(
      (error: Error) => {
        throw explained(error, flags);
      },
    );
    if (!(lease instanceof Lease))
      throw lease.failure ?? notHeld(`the lock ${name} is held by ${lock.holder}`);
    if (attached !== undefined)
      await whileRenewing(lock, lease, attached.store({ key, revision: lock.token }));
    const code = await runWhileHeld(lock, lease, watchdog, words, terminal);
    await attached?.read(terminal);
    return code;
  } finally {
    watchdog.close();
    lock.close();
  }
}

/** Renews the lease until the attached keys are stored. If that fails, releases the lock and throws CallFailure. */
async function whileRenewing(lock: LockKey, lease: Lease, storing: Promise<boolean>): Promise<void> {
  const stored = new AbortController();
  const isKept = lease.keep(stored.signal, 2 * GRACE * lease.ttlMs).then(() => stored.signal.aborted);
  try {
    if (!(await storing.finally(() => stored.abort())) || !(await isKept))
      throw notHeld('the lock was lost before the command started');
  } catch (error) {
    await lock.release();
    throw error;
  }
}

function ttlMsOf({ ttl }: LockFlags): number {
  const ttlMs = parseDurationMs(ttl, '--ttl');
  if (ttlMs < TTL_MS_MIN) throw new UsageError(`--ttl is "${ttl}", but must be at least 1s`);
  return ttlMs;
}

function waitMsOf({ wait }: LockFlags): number {
  if (wait === undefined) return Number.POSITIVE_INFINITY;
  return /^0(ms|s)?$/.test(wait) ? 0 : parseDurationMs(wait, '--wait');
}

function notHeld(message: string): CallFailure {
  return new CallFailure({ message, code: 'FAILED_PRECONDITION', outcome: 'not-applied' });
}

/** Replaces an error about the bucket with instructions for creating a suitable one. */
function explained(error: Error, flags: LockFlags): Error {
  if (!(error instanceof CallFailure)) return error;
  const { bucket } = flags;
  const create = (name: string): string =>
    clusterCommand(flags, 'bucket', 'create', name, '--set', 'conflict_policy=linearizable');
  if (error.reason === 'BUCKET_UNKNOWN')
    return new UsageError(`bucket ${bucket} does not exist. To create it: ${create(bucket)}`);
  if (error.detail?.field === 'condition')
    return new UsageError(
      `bucket ${bucket} cannot store locks, because it is not linearizable. To create a linearizable bucket: ${create('NAME')}`,
    );
  return error;
}

/** Makes a backup whenever the newest one in the repository is older than the interval. Any number of schedulers may run at once. */

import { CallFailure } from '../../cli/client/failure.ts';
import { formatDurationMs } from '../../cli/output/duration-text.ts';
import { CommandError, UsageError } from '../../cli/output/terminal.ts';
import { sleep } from '../../env/async.ts';
import { type ListedBackup, plausibleBackups } from '../core/chains.ts';
import {
  type BackupDependencies,
  type BackupOptions,
  type MadeBackup,
  makeBackup,
  nowMs,
} from './make-backup.ts';
import { pruneAfter } from './prune.ts';
import { repositoryBackup } from './repository-backup.ts';

export interface ScheduleOptions extends BackupOptions {
  readonly everyMs: number;
  /** If it is `undefined`, nothing is pruned. */
  readonly keepMs: number | undefined;
  readonly onBackup: (backup: MadeBackup) => void;
}

export interface ScheduleStatus {
  /** When the newest proven backup finished. It is 0 if there is none, and `undefined` until the repository has been listed. */
  lastSuccessMs: number | undefined;
  failures: number;
  /** True if the most recently closed chain failed its check. */
  hasCheckFailed: boolean;
}

/** How often an idle scheduler lists the repository, to notice other backups, lost ones and clock changes. */
const pollMs = 300_000;
/** The delay after a failure. It doubles after each further one, up to the interval. */
const firstRetryMs = 30_000;

export class Scheduler {
  readonly status: ScheduleStatus = { lastSuccessMs: undefined, failures: 0, hasCheckFailed: false };
  readonly #dependencies: BackupDependencies;
  readonly #options: ScheduleOptions;
  /** The start of this scheduler's last backup, which a stale listing may lack. */
  #lastBegunMs = Number.NEGATIVE_INFINITY;
  /** The start of the newest backup that this scheduler has checked. */
  #checkedMs = Number.NEGATIVE_INFINITY;

  constructor(dependencies: BackupDependencies, options: ScheduleOptions) {
    this.#dependencies = dependencies;
    this.#options = options;
  }

  /** Resolves when the signal is aborted. Failures of the cluster or the storage are reported and retried. */
  async run(): Promise<void> {
    const { everyMs, signal, note } = this.#options;
    let retryMs = firstRetryMs;
    while (!signal.aborted) {
      let waitMs: number;
      try {
        waitMs = await this.#step();
        retryMs = firstRetryMs;
      } catch (error) {
        if (signal.aborted) return;
        if (![CallFailure, CommandError, UsageError].some((type) => error instanceof type)) throw error;
        this.status.failures++;
        waitMs = Math.min(retryMs, everyMs);
        retryMs = 2 * waitMs;
        note(`error: ${(error as Error).message}. The scheduler continues in ${formatDurationMs(waitMs)}`);
      }
      await sleep(this.#dependencies.env.timers, waitMs, signal);
    }
  }

  /** Makes a backup if one is due, checks the most recently closed chain once, and returns how long to wait. */
  async #step(): Promise<number> {
    const { env, repository } = this.#dependencies;
    const backups = plausibleBackups(await repository.backups(), nowMs(env));
    this.status.lastSuccessMs = backups.find(({ isProven }) => isProven)?.finishedMs ?? 0;
    // The clock may have been set back since the last backup.
    if (this.#lastBegunMs > nowMs(env)) this.#lastBegunMs = Number.NEGATIVE_INFINITY;
    const begunMs = Math.max(backups[0]?.begunMs ?? Number.NEGATIVE_INFINITY, this.#lastBegunMs);
    const dueMs = begunMs + this.#options.everyMs;
    if (nowMs(env) >= dueMs) backups.unshift(await this.#backUp());
    const closed = backups.find(({ chain }) => chain.name !== backups[0]?.chain.name);
    if (closed !== undefined && closed.begunMs > this.#checkedMs) await this.#check(closed);
    return Math.max(0, Math.min(dueMs - nowMs(env), pollMs));
  }

  async #backUp(): Promise<ListedBackup> {
    const { repository } = this.#dependencies;
    const { keepMs, onBackup } = this.#options;
    // After a rotation, the operator eventually discards the old key, so new backups must not use it.
    await repository.reloadKey();
    const made = await makeBackup(this.#dependencies, this.#options);
    const { listed } = made;
    this.#lastBegunMs = listed.begunMs;
    if (listed.isProven) this.status.lastSuccessMs = listed.finishedMs;
    onBackup(made);
    if (keepMs !== undefined) await pruneAfter(repository.store, made, keepMs, this.#options);
    return listed;
  }

  /** Reads back the last backup of a closed chain, which covers the layers of the backups that it builds on. */
  async #check(listed: ListedBackup): Promise<void> {
    const { signal, note } = this.#options;
    let problems: readonly string[];
    try {
      const backup = await repositoryBackup(this.#dependencies.repository, listed, signal);
      const names = backup.buckets.map(({ name }) => name);
      problems = await backup.problems(names, { isThorough: true, onProgress: () => {} });
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
      problems = [error.message];
    }
    this.#checkedMs = listed.begunMs;
    this.status.hasCheckFailed = problems.length > 0;
    const subject = `the backup that finished at ${new Date(listed.finishedMs).toISOString()}`;
    note(
      problems.length === 0
        ? `${subject} passed its check`
        : `error: ${subject} is corrupt: ${problems.join('; ')}`,
    );
  }
}

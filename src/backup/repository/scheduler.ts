/** Makes a backup whenever the newest one in the repository is older than the interval. Any number of schedulers may run at once. */

import { sleep } from '../../env/async.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { formatDurationMs } from '../../toolkit/output/duration-text.ts';
import { CommandError, UsageError } from '../../toolkit/output/terminal.ts';
import type { ListedBackup } from '../core/chains.ts';
import { hasMostlyNewStores } from '../core/cluster-identity.ts';
import type { BackupDependencies } from './backup-options.ts';
import { nowMs } from './checked-time.ts';
import { backupText, intactSuccesses } from './object-check.ts';
import { backUpAndPrune, type RetentionOptions } from './prune.ts';
import { repositoryBackup } from './repository-backup.ts';
import { type Claim, claimRepository, ForeignRepository } from './repository-claim.ts';

export interface ScheduleOptions extends RetentionOptions {
  readonly everyMs: number;
}

export interface ScheduleStatus {
  /** When this cluster's newest intact success finished. It is 0 if there is none, and `undefined` until that is known. */
  lastSuccessMs: number | undefined;
  failures: number;
  /** True if the most recently closed chain failed its check, or if the storage keeps interrupting that check. */
  hasCheckFailed: boolean;
}

/** How often an idle scheduler lists the repository, to notice other backups, lost ones and clock changes. */
const pollMs = 300_000;
/** The delay after a failure. It doubles after each further one, up to the interval. */
const firstRetryMs = 30_000;
/** A check counts as failed once the storage has interrupted it this often in a row. */
const interruptedChecksMax = 3;

export class Scheduler {
  readonly status: ScheduleStatus = { lastSuccessMs: undefined, failures: 0, hasCheckFailed: false };
  readonly #dependencies: BackupDependencies;
  readonly #options: ScheduleOptions;
  /** This scheduler's last complete backup, which a stale listing may lack. */
  #lastMade: ListedBackup | undefined;
  #hasListedBackups = false;
  /** The start of the newest backup that this scheduler has checked. */
  #checkedMs = Number.NEGATIVE_INFINITY;
  #interruptedChecks = 0;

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
        // An operator who has resolved the conflict shouldn't wait a whole interval for the alert to end.
        waitMs = Math.min(retryMs, everyMs, error instanceof ForeignRepository ? pollMs : everyMs);
        retryMs = 2 * waitMs;
        const node = error instanceof CallFailure ? `node ${error.endpoint}: ` : '';
        note(
          `error: ${node}${(error as Error).message}. The scheduler continues in ${formatDurationMs(waitMs)}`,
        );
      }
      await sleep(this.#dependencies.env.timers, waitMs, signal);
    }
  }

  /** Makes a backup if one is due, checks the most recently closed chain once, and returns how long to wait. */
  async #step(): Promise<number> {
    const { env, repository } = this.#dependencies;
    // After a rotation, the operator eventually discards the old key, so new backups must not use it.
    await repository.reloadKey();
    const claim = await this.#claim();
    const { value: success } = await intactSuccesses(repository, claim.backups, this.#options).next();
    this.status.lastSuccessMs = success?.listed.finishedMs ?? 0;
    const dueMs = this.#dueMs(claim, success?.listed);
    const made = nowMs(env) >= dueMs ? [await this.#backUp()] : [];
    const backups = [...made, ...claim.backups];
    const closed = backups.find(({ chain }) => chain.name !== backups[0]?.chain.name);
    if (closed !== undefined && closed.begunMs > this.#checkedMs) await this.#check(closed);
    if (made[0]?.isComplete === false) throw new CommandError('the backup is incomplete');
    return Math.max(0, Math.min(dueMs - nowMs(env), pollMs));
  }

  async #claim(): Promise<Claim> {
    const { repository } = this.#dependencies;
    const listed = await repository.backups();
    if (listed.length === 0 && (await this.#hasVanished())) {
      this.status.lastSuccessMs = 0;
      throw new CommandError(
        `${repository.location} had backups, but now lists none. Check that its storage is mounted and that nothing deletes its objects. To start a new repository there, restart the scheduler`,
      );
    }
    this.#hasListedBackups ||= listed.length > 0;
    return await claimRepository(this.#dependencies, listed, this.#options).catch((error) => {
      if (error instanceof ForeignRepository) this.status.lastSuccessMs = 0;
      throw error;
    });
  }

  /** Tells an emptied repository from a new one, and from a listing that doesn't show the first backup yet. */
  async #hasVanished(): Promise<boolean> {
    const { store } = this.#dependencies.repository;
    if (this.#hasListedBackups) return true;
    return this.#lastMade !== undefined && (await store.get(this.#lastMade.name)) === undefined;
  }

  #dueMs({ backups, newest, nodes }: Claim, success: ListedBackup | undefined): number {
    const { everyMs } = this.#options;
    const never = Number.NEGATIVE_INFINITY;
    const lastMs = this.#lastMade?.begunMs ?? never;
    // The clock may have been set back since the last backup.
    const madeMs = lastMs > nowMs(this.#dependencies.env) ? never : lastMs;
    const latest = backups.find(({ isComplete }) => isComplete);
    const isUrgent =
      (latest?.isProven === true && latest !== success) ||
      hasMostlyNewStores(newest?.manifest.identity.nodes ?? {}, nodes);
    // Even an urgent backup waits a little after the last one, in case the storage loses every backup at once.
    if (isUrgent) return madeMs + Math.min(everyMs, pollMs);
    return Math.max(latest?.begunMs ?? never, madeMs) + everyMs;
  }

  async #backUp(): Promise<ListedBackup> {
    const made = await backUpAndPrune(this.#dependencies, {
      ...this.#options,
      onBackup: (backup) => {
        const { listed } = backup;
        if (listed.isComplete) this.#lastMade = listed;
        if (listed.isProven) this.status.lastSuccessMs = listed.finishedMs;
        this.#options.onBackup(backup);
      },
    });
    return made.listed;
  }

  /** Reads back the last backup of a closed chain, which covers the layers of the backups that it builds on. */
  async #check(listed: ListedBackup): Promise<void> {
    const { memory, signal, note } = this.#options;
    let problems: readonly string[];
    try {
      const backup = await repositoryBackup(this.#dependencies.repository, listed, signal);
      const names = backup.buckets.map(({ name }) => name);
      problems = await backup.problems(names, { isThorough: true, onProgress: () => {} });
    } catch (error) {
      if (!(error instanceof UsageError)) {
        if (++this.#interruptedChecks >= interruptedChecksMax) this.status.hasCheckFailed = true;
        throw error;
      }
      problems = [error.message];
    }
    this.#checkedMs = listed.begunMs;
    this.#interruptedChecks = 0;
    this.status.hasCheckFailed = problems.length > 0;
    if (problems.length > 0) memory.corruptChains.add(listed.chain.name);
    note(
      problems.length === 0
        ? `${backupText(listed)} passed its check`
        : `error: ${backupText(listed)} is corrupt: ${problems.join('; ')}`,
    );
  }
}

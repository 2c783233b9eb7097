/** Tells the operator about a migration. */

import { baseFormat } from '../../core/format-numbers.ts';
import type { Env } from '../../env/env.ts';
import type { Logger } from '../../observe/log.ts';
import type { DataStore } from '../data-store.ts';
import type { MigrationProgress } from './migrate-store.ts';

const progressEveryMs = 5_000;

export function progressLogger(log: Logger, clock: Env['clock']): (progress: MigrationProgress) => void {
  let loggedMs = 0;
  return (progress) => {
    const { step, entries, entriesTotal } = progress;
    if (entries > 0 && clock.monotonicMs() < loggedMs + progressEveryMs) return;
    loggedMs = clock.monotonicMs();
    const done = entriesTotal ? `${Math.floor((100 * entries) / entriesTotal)}%` : `${entries} entries`;
    log.info({ ...progress }, `migrating the data directory: ${step}, ${done} done`);
  };
}

export function logMigration(
  log: Logger,
  { wasMigrated, levelDbMigration }: Pick<DataStore, 'wasMigrated' | 'levelDbMigration'>,
  offlineUpgrade: boolean,
): void {
  if (levelDbMigration !== undefined)
    log.info({ entries: levelDbMigration.entries }, 'copied the data directory from LevelDB to RocksDB');
  if (wasMigrated) log.info(`migrated the data directory to storage format ${baseFormat}`);
  else if (offlineUpgrade)
    log.warn(
      'remove storage.offline_upgrade: the data directory is migrated, and the setting turns off a safety check',
    );
  if (levelDbMigration?.mayHaveHadStaleReads === true) {
    log.warn(
      'releases before 0.4.0 could read an overwritten value from this store, so its replicas may differ. Run kindred repair --watch ' +
        'after you have upgraded every node',
    );
  }
}

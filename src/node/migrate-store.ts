/** Runs the migration that `storage.migrate` asks for, and reports it in the log. */

import { planMemory } from '../config/memory-budget.ts';
import { measureSpace } from '../storage/data-directory/disk-space.ts';
import { type MigrationProgress, migrateToRocksDb } from '../storage/migration/migration.ts';
import type { Foundation } from './foundation.ts';

const progressEveryMs = 5_000;

/** A failed copy is only logged, so that the node can serve from LevelDB. Rejects with EngineError, or with the signal's reason. */
export async function migrateStore(
  { config, env, log }: Foundation,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { path, reserveBytes } = config.storage;
  let loggedMs = 0;
  const onProgress = (progress: MigrationProgress): void => {
    const { step, entries, entriesTotal } = progress;
    if (entries > 0 && env.clock.monotonicMs() < loggedMs + progressEveryMs) return;
    loggedMs = env.clock.monotonicMs();
    const done = entriesTotal ? `${Math.floor((100 * entries) / entriesTotal)}%` : `${entries} entries`;
    log.info({ ...progress }, `migrating to RocksDB: ${step}, ${done} done`);
  };
  log.info({ path }, "migrating to RocksDB: checking LevelDB's files");
  const outcome = await migrateToRocksDb({
    path,
    memory: planMemory(config.memory.budgetBytes),
    measureSpace: () => measureSpace(path),
    reserveBytes,
    onProgress,
    signal,
  });
  if (outcome.kind === 'migrated')
    log.info(
      { entries: outcome.entries },
      'migrated to RocksDB; releases before 0.4.0 can no longer open this data directory',
    );
  else if (signal?.aborted === true)
    log.info('the migration was interrupted, so the store still uses LevelDB');
  signal?.throwIfAborted();
  if (outcome.kind === 'failed')
    log.error(
      `the node keeps using LevelDB, because the migration to RocksDB failed: ${outcome.error.message}`,
    );
}

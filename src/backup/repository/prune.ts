/** Deletes expired chains, but only after reading back a newer backup. */

import { forEachConcurrently } from '../../env/async.ts';
import { CommandError, UsageError } from '../../toolkit/output/terminal.ts';
import {
  backupsIn,
  chainsKept,
  clockSkewMsMax,
  dataFolder,
  expiredChains,
  type ListedBackup,
  manifestsFolder,
  plausibleBackups,
} from '../core/chains.ts';
import type { BackupDependencies, BackupOptions } from './backup-options.ts';
import { nowMs } from './checked-time.ts';
import { deletionsMax } from './layer-writer.ts';
import { makeBackup } from './make-backup.ts';
import { objectsOf, type StoredBackup } from './manifest.ts';
import { backupText, intactSuccesses, readBack } from './object-check.ts';
import { CorruptBackup, type Repository } from './repository.ts';
import { claimRepository } from './repository-claim.ts';

export interface RetentionOptions extends BackupOptions {
  /** If it is `undefined`, nothing is pruned. */
  readonly keepMs: number | undefined;
  /** Called for each stored backup, before anything is pruned. */
  readonly onBackup: (backup: StoredBackup) => void;
}

/** Makes a backup, and prunes the repository even if that fails, because the storage may be full. Throws like `makeBackup`. */
export async function backUpAndPrune(
  dependencies: BackupDependencies,
  options: RetentionOptions,
): Promise<StoredBackup> {
  const { keepMs, memory, note, onBackup, signal } = options;
  const pruneNow = async (): Promise<readonly string[]> =>
    keepMs === undefined || signal.aborted ? [] : await prune(dependencies, keepMs, options);
  let made = await makeBackup(dependencies, options).catch(async (error) => {
    if (!(error instanceof CommandError)) throw error;
    const pruned = await pruneNow().catch((failure) => {
      if (!(failure instanceof CommandError || failure instanceof UsageError)) throw failure;
      note(`pruning failed too: ${failure.message}`);
      return [];
    });
    if (pruned.length === 0) throw error;
    note(`the backup starts over now that there is more space. It had failed with: ${error.message}`);
    return await makeBackup(dependencies, options);
  });
  onBackup(made);
  await pruneNow().catch((error) => {
    // The backup is finished, and the next run prunes the rest.
    if (error !== signal.reason) throw error;
  });
  if (memory.corruptChains.has(made.listed.chain.name)) {
    made = await makeBackup(dependencies, options);
    onBackup(made);
  }
  return made;
}

/**
 * Deletes the chains that have expired, and returns their names. If the signal is aborted, it stops early or throws its reason, and
 * the next call deletes the rest. Throws ForeignRepository, CommandError and CallFailure.
 */
export async function prune(
  dependencies: BackupDependencies,
  keepMs: number,
  options: BackupOptions,
): Promise<string[]> {
  const { env, repository, source } = dependencies;
  const { store } = repository;
  const { note, signal } = options;
  const objects = [...(await store.list(dataFolder)), ...(await store.list(manifestsFolder))];
  const names = objects.map(({ name }) => name);
  const listed = backupsIn(names);
  if (expiredChains(names, keepMs, plausibleBackups(listed, nowMs(env))).length === 0) return [];
  const clusterMs = await source.clockMs();
  if (clusterMs === undefined || Math.abs(clusterMs - nowMs(env)) > clockSkewMsMax) {
    note(
      'nothing was pruned, because the cluster did not confirm the time. Check that all nodes are up, and that their clocks agree',
    );
    return [];
  }
  const { backups } = await claimRepository(dependencies, listed, options);
  const expired = expiredChains(names, keepMs, await goodBackups(repository, backups, options));
  const pruned: string[] = [];
  for (const { name, manifests, data } of expired) {
    await forEachConcurrently(manifests, 1, (object) => store.delete(object), signal);
    await forEachConcurrently(data, deletionsMax, (object) => store.delete(object), signal);
    if (signal.aborted) break;
    note(`pruned the chain ${name}`);
    pruned.push(name);
  }
  return pruned;
}

/** Returns enough intact successes to expire older chains, or none. The first has been read back in full. */
async function goodBackups(
  repository: Repository,
  backups: readonly ListedBackup[],
  options: BackupOptions,
): Promise<ListedBackup[]> {
  const { memory, note, signal } = options;
  const good: StoredBackup[] = [];
  for await (const backup of intactSuccesses(repository, backups, options)) {
    if (good.push(backup) < chainsKept) continue;
    const { listed, manifest } = good[0] as StoredBackup;
    try {
      await readBack(repository, objectsOf(manifest.buckets), signal);
      return good.map((one) => one.listed);
    } catch (error) {
      if (!(error instanceof CorruptBackup)) throw error;
      note(`error: ${backupText(listed)} cannot be restored: ${error.message}`);
      memory.corruptChains.add(listed.chain.name);
      good.shift();
    }
  }
  return [];
}

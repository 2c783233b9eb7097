/** Makes sure that only one cluster adds to a repository, prunes it and counts its backups. See cluster-identity.ts for the rule. */

import { shellWord } from '../../core/shell-words.ts';
import { recordsText } from '../../toolkit/output/progress-line.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { type ListedBackup, plausibleBackups } from '../core/chains.ts';
import {
  areDisjoint,
  clusterLabel,
  identitiesIn,
  type NodeIdentities,
  originOf,
} from '../core/cluster-identity.ts';
import type { BackupDependencies, BackupOptions } from './backup-options.ts';
import type { Description } from './backup-source.ts';
import { nowMs } from './checked-time.ts';
import type { RepositoryManifest, StoredBackup } from './manifest.ts';
import { CorruptBackup, type Repository, UnreadableBackup } from './repository.ts';

/** A repository, as seen by the cluster that may use it. */
export interface Claim {
  readonly description: Description;
  readonly nodes: NodeIdentities;
  /** The cluster's newest backup with an intact manifest. */
  readonly newest: StoredBackup | undefined;
  /** The cluster's backups, newest first, without those that are dated in the future. */
  readonly backups: readonly ListedBackup[];
  /** The label of the cluster from which the next backup takes the repository over. */
  readonly takenFrom: string | undefined;
  /** The number of records in that cluster's newest backup. */
  readonly takenRecords?: number;
}

export class ForeignRepository extends UsageError {}

/**
 * Compares the cluster with the newest of the `listed` backups. List them first, so that no backup has a newer map than the cluster
 * reports. Throws ForeignRepository, UsageError if the key is wrong, CommandError and CallFailure.
 */
export async function claimRepository(
  { env, repository, source }: BackupDependencies,
  listed: readonly ListedBackup[],
  { takeOver, memory, note }: BackupOptions,
): Promise<Claim> {
  const plausible = plausibleBackups(listed, nowMs(env));
  // A wrong clock must not make a repository look unused.
  const misdated = listed.filter((backup) => !plausible.includes(backup));
  const last = await firstReadable(repository, [...plausible, ...misdated], note);
  const description = await source.describe();
  const nodes = await source.nodeIdentities(description.cluster);
  const current = identitiesIn(nodes);
  if (areDisjoint(current, [...memory.identities])) memory.identities.clear();
  for (const identity of current) memory.identities.add(identity);
  const claim = { description, nodes, newest: undefined, backups: [], takenFrom: undefined };
  if (last === undefined) return claim;

  const { manifest } = last;
  const origin = originOf(manifest, {
    ...description,
    // A lone node may have missed the latest maps.
    mapNumber: description.incomplete === undefined ? description.mapNumber : undefined,
    identities: current.length > 0 ? [...memory.identities] : [],
  });
  if (origin.kind === 'same') {
    const { since } = manifest.identity;
    const backups = plausible.filter(({ begunMs }) => since === undefined || begunMs >= Date.parse(since));
    return { ...claim, newest: last, backups };
  }
  const label = clusterLabel(manifest);
  if (takeOver === label) return { ...claim, takenFrom: label, takenRecords: recordsIn(manifest) };
  const flag = `--take-over ${shellWord(label)}`;
  const problem =
    origin.kind === 'other'
      ? `${origin.reason}. Give each cluster its own repository. If this cluster replaces that one, restore the backup first, and then back up with ${flag}`
      : `they don't identify its nodes. If this is that cluster, or was restored from it, back up once with ${flag}. Otherwise, use another repository`;
  const mismatch =
    takeOver === undefined ? '' : `--take-over names ${takeOver}, which doesn't own the repository. `;
  throw new ForeignRepository(
    `${mismatch}${repository.location} has backups of the cluster ${label}, but ${problem}`,
  );
}

/** Throws ForeignRepository if a takeover would make an empty backup the newest, because the next restore would then choose it. */
export function checkTakeover(
  { takenFrom, takenRecords = 0 }: Claim,
  manifest: RepositoryManifest,
  note: (text: string) => void,
): void {
  const records = recordsIn(manifest);
  if (2 * records >= takenRecords) return;
  const before = `the last backup of ${takenFrom} has ${recordsText(takenRecords)}`;
  if (records === 0)
    throw new ForeignRepository(
      `this backup was discarded, because the cluster is empty, but ${before}. Restore that backup before you take over the repository`,
    );
  note(
    `warning: this backup has only ${recordsText(records)}, but ${before}. If you haven't restored that one, select it with --at`,
  );
}

function recordsIn({ buckets }: RepositoryManifest): number {
  return buckets.reduce((sum, { records }) => sum + records, 0);
}

/**
 * Throws ForeignRepository if another cluster's backup has become the newest since `claim` was made. The repository would otherwise
 * change hands without an operator's consent, or a takeover would have no effect.
 */
export async function rejectRival(
  repository: Repository,
  { description, nodes, newest, takenFrom }: Claim,
  begunMs: number,
  backups: readonly ListedBackup[],
): Promise<void> {
  if (backups[0]?.name === newest?.listed.name) return;
  // claimRepository has reported the corrupt manifests.
  const last = await firstReadable(repository, backups, () => {});
  if (last === undefined || last.listed.name === newest?.listed.name) return;
  const label = clusterLabel(last.manifest);
  const live = { ...description, mapNumber: undefined, identities: identitiesIn(nodes) };
  if (label === takenFrom ? last.listed.begunMs >= begunMs : originOf(last.manifest, live).kind === 'other')
    throw new ForeignRepository(
      `this backup was discarded, because the cluster ${label} is also backing up to ${repository.location}. Give each cluster its own repository, or stop the backups of that cluster`,
    );
}

/** Skips corrupt manifests. If the storage withholds all the others, it throws, because they may belong to another cluster. */
async function firstReadable(
  repository: Repository,
  backups: readonly ListedBackup[],
  note: (text: string) => void,
): Promise<StoredBackup | undefined> {
  let withheld: UnreadableBackup | undefined;
  for (const listed of backups) {
    try {
      return { listed, manifest: await repository.readManifest(listed) };
    } catch (error) {
      if (!(error instanceof CorruptBackup)) throw error;
      if (withheld === undefined) note(error.message);
      if (error instanceof UnreadableBackup) withheld ??= error;
    }
  }
  if (withheld === undefined) return undefined;
  throw new UsageError(
    `no backup in ${repository.location} can be read, so it is unknown which cluster they belong to. Make the newest manifest readable, or use another repository`,
    { cause: withheld },
  );
}

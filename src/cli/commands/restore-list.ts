/** `kindred restore --list` and `kindred restore --settings`, which describe backups without a cluster. */

import { clusterLabel } from '../../backup/core/cluster-identity.ts';
import type { RepositoryManifest } from '../../backup/repository/manifest.ts';
import { ObjectCheck } from '../../backup/repository/object-check.ts';
import { CorruptBackup } from '../../backup/repository/repository.ts';
import { savedAccess } from '../../backup/restore-access.ts';
import { grouped } from '../../core/failure.ts';
import { forEachConcurrently } from '../../env/async.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { roundBytesText } from '../../toolkit/output/bytes-text.ts';
import { formatDurationMs } from '../../toolkit/output/duration-text.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import { lineColumns, printData, UsageError } from '../../toolkit/output/terminal.ts';
import type { CommandRun } from '../../toolkit/run-command.ts';
import { finishedText, type SourceFlags, selectBackup, sourceRepository } from '../backup-source.ts';

interface Contents {
  readonly full: boolean;
  readonly records: number;
  readonly uploadedBytes: number;
  readonly cluster: string;
  /** The value for `--take-over`. */
  readonly clusterLabel: string;
  readonly buckets: readonly { readonly name: string; readonly records: number; readonly done: boolean }[];
  readonly publicKey: string | null;
  /** Null if the backup was made without the permission to read them. */
  readonly access: { readonly roles: number; readonly identities: number; readonly quotas: number } | null;
}

const downloadsMax = 8;
const bucketsShownMax = 4;
/** The prefix `age1`, and enough characters to find the key in a key file. */
const keyCharactersShown = 12;
const contentColumns = ['type', 'records', 'uploaded', 'cluster', 'key', 'roles', 'buckets'];

export async function listBackups(
  run: CommandRun<SourceFlags>,
  directory: string | undefined,
): Promise<number> {
  const { repo } = run.flags;
  if (repo === undefined || directory !== undefined)
    throw new UsageError('--list requires --repo instead of a directory');
  const repository = await sourceRepository(run, repo);
  const all = (await repository.backups()).reverse();
  const check = new ObjectCheck(repository);
  const contents = new Map<string, Contents>();
  const problems = new Map<string, UsageError>();
  await forEachConcurrently(all, downloadsMax, async (listed) => {
    try {
      const manifest = await repository.readManifest(listed);
      contents.set(listed.name, contentsOf(manifest));
      await check.require({ listed, manifest });
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
      problems.set(listed.name, error);
    }
  });
  // A wrong key affects every backup, so report it once.
  const keyProblem = [...problems.values()].find((error) => !(error instanceof CorruptBackup));
  if (contents.size === 0 && keyProblem !== undefined) throw keyProblem;
  const backups = all.map((backup) => ({
    begun: new Date(backup.begunMs).toISOString(),
    finished: finishedText(backup),
    proven: backup.isProven,
    complete: backup.isComplete,
    manifest: backup.name,
    ...contents.get(backup.name),
    problem: problems.get(backup.name)?.message,
  }));
  const rows = all.map((backup) => {
    const found = contents.get(backup.name);
    const flaw = backup.isComplete ? 'unproven' : 'incomplete';
    const damage = found === undefined ? 'unreadable' : 'corrupt';
    return [
      finishedText(backup),
      formatDurationMs(backup.finishedMs - backup.begunMs),
      ...(found === undefined ? contentColumns.map(() => '') : cellsOf(found)),
      problems.has(backup.name) ? damage : backup.isProven ? 'ok' : flaw,
    ];
  });
  run.print(
    { backups },
    rows.length === 0
      ? `${repo} has no backups, or is not a repository\n`
      : plainTable(['finished', 'took', ...contentColumns, 'state'], rows, lineColumns(run.terminal)),
  );
  for (const text of new Set([...problems.values()].map(({ message }) => message))) run.note(text);
  return problems.size === 0 ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

/** Prints what `kindred cluster export` printed when the backup started. */
export async function printSettings(
  run: CommandRun<SourceFlags>,
  directory: string | undefined,
): Promise<number> {
  const { configuration } = (await selectBackup(run, directory)).backup.manifest;
  // Loaded on demand, because it is slow to load.
  const { stringify } = await import('yaml');
  run.print(configuration, () => printData(run.terminal, stringify(configuration)));
  return CLIENT_EXIT.ok;
}

function contentsOf(manifest: RepositoryManifest): Contents {
  const { cluster, parent, buckets, missing = [], recipient, uploadedBytes } = manifest;
  const changes = savedAccess(manifest);
  const count = (kind: string): number => changes?.filter(({ change }) => change?.$case === kind).length ?? 0;
  return {
    full: parent === null,
    records: buckets.reduce((sum, { records }) => sum + records, 0),
    uploadedBytes,
    cluster,
    clusterLabel: clusterLabel(manifest),
    buckets: [
      ...buckets.map(({ name, records }) => ({ name, records, done: true })),
      ...missing.map(({ name }) => ({ name, records: 0, done: false })),
    ],
    publicKey: recipient,
    access: changes
      ? { roles: count('role'), identities: count('identity'), quotas: count('bucketQuota') }
      : null,
  };
}

function cellsOf({
  full,
  records,
  uploadedBytes,
  clusterLabel,
  buckets,
  publicKey,
  access,
}: Contents): string[] {
  // Show the missing buckets first, and then the largest.
  const shown = buckets
    .toSorted((a, b) => Number(a.done) - Number(b.done) || b.records - a.records)
    .slice(0, bucketsShownMax)
    .map((bucket) => `${bucket.name}=${bucket.done ? grouped(bucket.records) : 'missing'}`);
  if (buckets.length > shown.length) shown.push(`and ${buckets.length - shown.length} more`);
  return [
    full ? 'full' : 'incremental',
    grouped(records),
    roundBytesText(uploadedBytes),
    clusterLabel,
    publicKey?.slice(0, keyCharactersShown) ?? 'none',
    access === null ? 'omitted' : grouped(access.roles),
    shown.join(' '),
  ];
}

/** The arguments that select a backup, for the commands that read one. */

import { type Command, InvalidArgumentError } from 'commander';
import { type ListedBackup, plausibleBackups } from '../backup/core/chains.ts';
import { openRepository } from '../backup/repository/open-repository.ts';
import { CorruptBackup, type Repository } from '../backup/repository/repository.ts';
import { repositoryBackup } from '../backup/repository/repository-backup.ts';
import { folderBackup, type SavedBackup, type SavedBucket } from '../backup/saved-backup.ts';
import type { ConnectionFlags } from '../toolkit/client/request-options.ts';
import { TimeLeft } from '../toolkit/output/progress-line.ts';
import { clusterCommand } from '../toolkit/output/suggested-command.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { CommandRun } from '../toolkit/run-command.ts';
import { parseBackupTime } from './past-time.ts';

export interface SourceFlags extends ConnectionFlags {
  readonly repo?: string;
  /** Milliseconds since 1970. */
  readonly at?: number;
  readonly allowUnproven?: boolean;
  /** Set by `kindred restore --check`, which decodes every record, and accepts an unproven backup. */
  readonly check?: boolean;
}

export function addSourceOptions(command: Command): Command {
  return command
    .argument('[directory]', 'directory that "kindred backup" created, instead of --repo')
    .option(
      '--repo <repository>',
      'read from this folder or s3://BUCKET/PATH, with the key in the file $KINDRED_BACKUP_KEY_FILE',
    )
    .option(
      '--at <time>',
      'use the newest backup in --repo that finished by this time or age, such as 2027-03-02T09:00Z or 2h (default: the newest)',
      parseBackupTime,
    )
    .option('--allow-unproven', "accept an earlier release's backup that may hold part of a transaction");
}

/** Parses an option that selects data. If it were repeated, Commander would silently ignore all values but the last. */
export function singleValue(value: string, previous: string | undefined): string {
  if (previous === undefined || previous === value) return value;
  throw new InvalidArgumentError('The option takes only one value. Run the command once for each.');
}

/** Whether a command accepts a backup that lacks data. `optional` means that it would with `--allow-incomplete`. */
export type Incomplete = 'allowed' | 'optional' | 'rejected';

interface Selected {
  readonly backup: SavedBackup;
  /** The newest success up to the selected backup. */
  readonly provenBefore?: ListedBackup | undefined;
}

const earlierAdvice = 'To use another backup, find it with "kindred restore --list", and select it with --at';
const allowAdvice = '\n  To restore everything that the backup does have, add --allow-incomplete';

/**
 * Opens a backup and verifies `bucket`, or all buckets. The `warnings` of the buckets are for the caller to print. Throws UsageError
 * if the backup is incomplete, corrupt or unproven, and CommandError if its storage fails.
 */
export async function openSource(
  run: CommandRun<SourceFlags>,
  directory: string | undefined,
  bucket: string | undefined,
  incomplete: Incomplete = 'rejected',
): Promise<{ readonly backup: SavedBackup; readonly buckets: readonly SavedBucket[] }> {
  const { flags, progress } = run;
  const { backup, provenBefore } = await selectBackup(run, directory);
  const buckets = backup.buckets.filter(({ name }) => bucket === undefined || name === bucket);
  if (buckets.length === 0) {
    const names = backup.buckets.map(({ name }) => name).join(', ');
    throw new UsageError(`the backup has no bucket ${bucket}; its buckets are ${names}`);
  }
  const advice = incomplete === 'optional' ? allowAdvice : '';
  const gaps = incomplete === 'allowed' ? undefined : gapsText(flags, { backup, provenBefore }, buckets);
  if (gaps !== undefined) throw new UsageError(`${gaps}${advice}`);
  const unproven = buckets.filter(({ isUnproven }) => isUnproven).flatMap(({ warnings }) => warnings);
  const isAccepted =
    flags.allowUnproven === true || flags.check === true || backup.manifest.incomplete !== undefined;
  if (unproven.length > 0 && !isAccepted) {
    const earlier =
      provenBefore && `\n  To use an earlier, proven backup: --at ${finishedText(provenBefore)}`;
    throw new UsageError(
      `the backup is unproven: ${unproven.join('; ')}\n  To use it anyway, add --allow-unproven${earlier ?? ''}`,
    );
  }
  const words = flags.allowUnproven === true ? [...backup.words, '--allow-unproven'] : backup.words;
  // Such a restore verifies each object as it reads it.
  if (incomplete === 'allowed') return { backup: { ...backup, words }, buckets };
  const timeLeft = new TimeLeft();
  const problems = await backup.problems(
    buckets.map(({ name }) => name),
    {
      isThorough: flags.check === true,
      onProgress: (fraction) => progress.show(() => `checking the backup: ${timeLeft.text(fraction)}`),
    },
  );
  progress.clear();
  if (problems.length === 0) return { backup: { ...backup, words }, buckets };
  const earlier = flags.repo === undefined ? '' : `\n  ${earlierAdvice}`;
  throw new UsageError(
    `the backup is corrupt, so nothing was restored:\n  ${problems.join('\n  ')}${earlier}${advice}`,
  );
}

/** Says what the backup is known to lack, and how to get around that. */
function gapsText(
  flags: SourceFlags,
  { backup, provenBefore }: Selected,
  buckets: readonly SavedBucket[],
): string | undefined {
  const { begun, finished, incomplete } = backup.manifest;
  const earlier = provenBefore
    ? `\n  To use an earlier, complete backup: --at ${finishedText(provenBefore)}`
    : '';
  const open = buckets.filter(({ unfinished }) => unfinished !== undefined);
  if (open.length === 0)
    return incomplete === undefined || flags.check === true
      ? undefined
      : `the backup may be incomplete, because ${incomplete}${earlier}`;
  const others =
    open.length < buckets.length ? '\n  To restore one of the other buckets, add --bucket NAME' : '';
  if (flags.repo !== undefined) {
    const reasons = open.map(({ name, unfinished }) => `bucket ${name}, because ${unfinished}`);
    return `the backup that finished at ${finished} lacks ${reasons.join(', and ')}${earlier}${others}`;
  }
  const again = clusterCommand(flags, 'backup', ...backup.words);
  const advice =
    incomplete === undefined ? `To finish it: ${again}` : `The rest may be incomplete, because ${incomplete}`;
  return `the backup from ${begun} was interrupted, and is missing records of ${open.map(({ name }) => name).join(', ')}. ${advice}${others}`;
}

/** Opens a repository for reading. Throws UsageError. */
export function sourceRepository(run: CommandRun, location: string): Promise<Repository> {
  const { environment } = run.terminal;
  return openRepository(location, { environment, signal: run.interrupted, note: (text) => run.note(text) });
}

export function finishedText({ finishedMs }: ListedBackup): string {
  return new Date(finishedMs).toISOString();
}

/** Reads the manifest of the backup that the arguments select, without verifying its data. Throws UsageError and CommandError. */
export async function selectBackup(
  run: CommandRun<SourceFlags>,
  directory: string | undefined,
): Promise<Selected> {
  const { repo, at } = run.flags;
  if (repo === undefined) {
    if (directory === undefined) throw new UsageError("specify a backup's directory, or --repo");
    if (at !== undefined)
      throw new UsageError('--at requires --repo, because a directory has only one backup');
    if (directory.startsWith('s3://'))
      throw new UsageError(`${directory} is a repository: put --repo before it`);
    return { backup: await folderBackup(directory) };
  }
  if (directory !== undefined) throw new UsageError('specify either a directory or --repo, but not both');
  const repository = await sourceRepository(run, repo);
  const all = await repository.backups();
  const oldest = all.at(-1);
  if (oldest === undefined) throw new UsageError(`${repo} has no backups, or is not a repository`);
  const backups =
    at === undefined ? withoutMisdated(run, all) : all.filter(({ finishedMs }) => finishedMs <= at);
  // If two backups overlapped, a time from --list must still select the backup that it belongs to.
  const listed = backups.find(({ finishedMs }) => finishedMs === at) ?? backups[0];
  if (listed === undefined)
    throw new UsageError(
      `no backup in ${repo} had finished by then. The oldest finished at ${finishedText(oldest)}`,
    );
  const provenBefore = backups.find(({ isProven }) => isProven);
  const backup = await repositoryBackup(repository, listed).catch((cause) => {
    throw cause instanceof CorruptBackup
      ? new UsageError(`${cause.message}\n  ${earlierAdvice}`, { cause })
      : cause;
  });
  return { backup, provenBefore };
}

/** A backup that a wrong clock has dated in the future would otherwise hide every later one. */
function withoutMisdated(
  run: CommandRun<SourceFlags>,
  all: readonly ListedBackup[],
): readonly ListedBackup[] {
  const plausible = plausibleBackups(all, Date.now());
  const misdated = all.find((backup) => !plausible.includes(backup));
  if (misdated === undefined || plausible.length === 0) return all;
  run.note(
    `ignoring backups that are dated in the future. If this machine's clock is wrong, add --at ${finishedText(misdated)}`,
  );
  return plausible;
}

import type { Command } from 'commander';
import { runBackup, withBackup } from '../../backup/backup-run.ts';
import { keyFileVariable } from '../../backup/repository/backup-key.ts';
import { addConnectionOptions, localOption } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { bucketProgress, recordsText } from '../../toolkit/output/progress-line.ts';
import { clusterCommand, optionWords } from '../../toolkit/output/suggested-command.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import {
  addRepositoryOptions,
  type BackupFlags,
  backUpToRepository,
  createKey,
  rejectRepositoryOptions,
} from './backup-repository.ts';

export function addBackupCommand(program: Command, context: CommandContext): void {
  addRepositoryOptions(
    addConnectionOptions(
      program
        .command('backup')
        .description('back up all buckets to a directory or a repository')
        .addHelpText(
          'after',
          '\nThe backup includes what "kindred restore" needs to fill a new cluster. A directory holds one full\n' +
            'backup. To resume an interrupted one, run the command again with the same directory. A repository\n' +
            'holds many backups, which are incremental and encrypted.',
        )
        .argument('[directory]', 'new or empty directory, instead of --repo'),
    )
      .addOption(localOption())
      .option(
        '--allow-incomplete',
        'after a disaster, save what the nodes that are up have, even without a quorum or whole transactions; the backup is marked as possibly incomplete, and the exit code is 1',
      ),
  ).action(clientAction(context, backUp));
}

async function backUp(run: CommandRun<BackupFlags>, directory: string | undefined): Promise<number> {
  const { repo, newKey } = run.flags;
  if ([directory, repo, newKey].filter((value) => value !== undefined).length !== 1)
    throw new UsageError('specify exactly one of a directory, --repo and --new-key');
  const repeating = (['every', 'keep'] as const).find((name) => run.flags[name] !== undefined);
  if (run.flags.allowIncomplete === true && repeating !== undefined)
    throw new UsageError(
      `--allow-incomplete can't be combined with --${repeating}, because such a backup never counts as a success`,
    );
  if (repo !== undefined) return await backUpToRepository(run, repo);
  rejectRepositoryOptions(run.flags);
  if (directory?.startsWith('s3://') === true)
    throw new UsageError(`${directory} is a repository: put --repo before it`);
  if (directory !== undefined && /^s3:|:\/\//i.test(directory))
    throw new UsageError(
      `${directory} is a URL, but a backup directory must be a local path. For object storage, use --repo s3://BUCKET/PATH`,
    );
  return directory === undefined
    ? await createKey(run, newKey as string)
    : await backUpToDirectory(run, directory);
}

async function backUpToDirectory(run: CommandRun<BackupFlags>, directory: string): Promise<number> {
  const { client, flags, terminal } = run;
  if (flags.encryption && terminal.environment[keyFileVariable])
    throw new UsageError(
      `${keyFileVariable} is set, but only a repository is encrypted. Put --repo before ${directory}, or add --no-encryption`,
    );
  const notes: string[] = [];
  const note = (text: string): void => {
    notes.push(text);
    run.note(text);
  };
  const onCheck = (name: string): void => run.progress.show(() => `checking ${name}`);
  const reach = { local: flags.local, allowIncomplete: flags.allowIncomplete };
  const options = { ...reach, note, onCheck };
  const { manifest, failures } = await withBackup(client, directory, options, (work, opened, clock) => {
    for (const { name, isLocal } of opened.buckets)
      if (isLocal === true && flags.local !== true)
        note(
          `bucket ${name} was read with --local before the interruption, so it may lack writes from other regions`,
        );
    return runBackup(client, work, opened, {
      signal: run.catchInterrupt(),
      ...reach,
      clock,
      note,
      onProgress: bucketProgress(run.progress),
    });
  });
  const { cluster, begun, finished, access, incomplete } = manifest;
  const buckets = manifest.buckets.map(({ name, files, isDone }) => ({
    name,
    records: files.reduce((sum, file) => sum + file.records, 0),
    done: isDone,
  }));
  const lines = buckets.map(
    ({ name, records, done }) => `${name}: ${recordsText(records)}${done ? '' : ', not finished'}\n`,
  );
  if (access === null)
    note(
      'the backup omits roles, identities and quotas, which require the administer permission on all buckets',
    );
  if (incomplete !== undefined)
    note(`the backup may be incomplete, because ${incomplete}. Restoring it requires --allow-incomplete`);
  for (const [name, { message }] of failures) note(`bucket ${name} could not be saved: ${message}`);
  const result = { cluster, directory, begun, finished, incomplete, buckets, notes };
  const [failure] = failures.values();
  // With --json, the report of the failure includes the result.
  run.soFar = () => result;
  if (failure === undefined || flags.json !== true) run.print(result, lines.join(''));
  if (finished === null)
    run.note(
      `${failure === undefined ? 'interrupted' : 'the backup is incomplete'}. To resume: ${clusterCommand(flags, 'backup', directory, ...optionWords(flags, 'local', 'allowIncomplete'), ...(flags.encryption ? [] : ['--no-encryption']))}`,
    );
  if (failure !== undefined) throw failure;
  return finished === null || incomplete !== undefined ? CLIENT_EXIT.failed : CLIENT_EXIT.ok;
}

import type { Command } from 'commander';
import { addConnectionOptions, type ConnectionFlags, localOption } from '../client/request-options.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { openBackup, runBackup } from '../export/backup-run.ts';
import { recordsText } from '../output/progress-line.ts';
import { clusterCommand, optionWords } from '../output/suggested-command.ts';
import { type CommandContext, type CommandRun, clientAction } from '../run-command.ts';

export function addBackupCommand(program: Command, context: CommandContext): void {
  addConnectionOptions(
    program
      .command('backup')
      .description('back up all buckets to a directory')
      .addHelpText(
        'after',
        '\nThe backup includes what "kindred restore" needs to fill a new cluster. To resume an interrupted\n' +
          'backup, run the command again with the same directory.',
      )
      .argument('<directory>', 'new or empty directory'),
  )
    .addOption(localOption())
    .action(clientAction(context, backUp));
}

async function backUp(
  run: CommandRun<ConnectionFlags & { readonly local?: boolean }>,
  directory: string,
): Promise<number> {
  const { client, flags } = run;
  const notes: string[] = [];
  const note = (text: string): void => {
    notes.push(text);
    run.note(text);
  };
  const opened = await openBackup(client, directory, note);
  const manifest = await runBackup(client, directory, opened, {
    signal: run.catchInterrupt(),
    local: flags.local,
    note,
    onProgress: (bucket, fraction, records) =>
      run.progress.show(() => `${bucket}: ${Math.floor(fraction * 100)}%, ${recordsText(records)}`),
  });
  const { cluster, begun, finished, access } = manifest;
  const buckets = manifest.buckets.map(({ name, files, isDone }) => ({
    name,
    records: files.reduce((sum, file) => sum + file.records, 0),
    done: isDone,
  }));
  const lines = buckets.map(
    ({ name, records, done }) => `${name}: ${recordsText(records)}${done ? '' : ', not finished'}\n`,
  );
  run.print({ cluster, directory, begun, finished, buckets, notes }, lines.join(''));
  if (access === null)
    run.note('the backup omits roles and identities, which require the administer permission on all buckets');
  if (finished === null)
    run.note(
      `interrupted. To resume: ${clusterCommand(flags, 'backup', directory, ...optionWords(flags, 'local'))}`,
    );
  return finished === null ? CLIENT_EXIT.failed : CLIENT_EXIT.ok;
}

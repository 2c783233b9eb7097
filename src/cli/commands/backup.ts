/** `kindred backup`: writes all buckets of a cluster, and what a new one needs besides, into a directory. */

import type { Command } from 'commander';
import type { ClusterClient } from '../client/client.ts';
import { addConnectionOptions, type ConnectionFlags } from '../client/request-options.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import type { BackupManifest } from '../export/backup-folder.ts';
import { openBackup, runBackup } from '../export/backup-run.ts';
import { Interrupt } from '../interrupt.ts';
import { ProgressLine, recordsText } from '../output/progress-line.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import type { Terminal } from '../output/terminal.ts';
import { type CommandContext, runClientCommand } from '../run-command.ts';

/** Adds the command to `program`. */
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
  ).action(async (directory: string, flags: ConnectionFlags) => {
    await runClientCommand(context, flags, async (client) => ({
      exit: await backUp(client, directory, flags, context.terminal),
    }));
  });
}

async function backUp(
  client: ClusterClient,
  directory: string,
  flags: ConnectionFlags,
  terminal: Terminal,
): Promise<number> {
  const progress = new ProgressLine(terminal, flags.json);
  const notes: string[] = [];
  const note = (text: string): void => {
    notes.push(text);
    progress.clear();
    if (flags.json !== true) terminal.err(`${text}\n`);
  };
  const begun = await openBackup(client, directory, note);
  const interrupt = new Interrupt();
  let manifest = begun;
  try {
    manifest = await runBackup(client, directory, begun, {
      signal: interrupt.signal,
      note,
      onProgress: (bucket, fraction, records) =>
        progress.show(() => `${bucket}: ${Math.floor(fraction * 100)} %, ${recordsText(records)}`),
    });
  } finally {
    interrupt.release();
    progress.clear();
  }
  tellEnd({ ...manifest, notes }, directory, flags, terminal);
  return manifest.finished === null ? CLIENT_EXIT.failed : CLIENT_EXIT.ok;
}

function tellEnd(
  {
    cluster,
    begun,
    finished,
    access,
    buckets,
    notes,
  }: BackupManifest & { readonly notes: readonly string[] },
  directory: string,
  flags: ConnectionFlags,
  terminal: Terminal,
): void {
  const counted = buckets.map(({ name, files, isDone }) => ({
    name,
    records: files.reduce((sum, file) => sum + file.records, 0),
    done: isDone,
  }));
  if (flags.json === true) {
    terminal.out(`${JSON.stringify({ cluster, directory, begun, finished, buckets: counted, notes })}\n`);
    return;
  }
  for (const { name, records, done } of counted)
    terminal.out(`${name}: ${recordsText(records)}${done ? '' : ', not finished'}\n`);
  if (access === null)
    terminal.err('without roles and identities: this takes the permission administer for all buckets\n');
  if (finished === null)
    terminal.err(`broken off. To go on: ${clusterCommand(flags, 'backup', directory)}\n`);
}

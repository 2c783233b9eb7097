import { existsSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Command } from 'commander';
import { shellWord } from '../../core/shell-words.ts';
import { isKindredExport } from '../../importer/input-format.ts';
import { type Input, openFile } from '../../importer/input-text.ts';
import { openPipe } from '../../importer/piped-input.ts';
import { type ImportFlags, rowArguments, rowOptionGroups } from '../../importer/row-options.ts';
import { acceptBucketGroup } from '../../toolkit/client/bucket-group.ts';
import { addConnectionOptions, parseCount } from '../../toolkit/client/request-options.ts';
import { clusterCommand } from '../../toolkit/output/suggested-command.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { listUnder } from '../help.ts';

export function addImportCommand(program: Command, context: CommandContext): void {
  const command: Command = program
    .command('import')
    .description('load CSV, TSV, JSON, JSON Lines, or an export of etcd, Consul, DynamoDB or Kindred')
    .argument('[files...]', 'files to read, optionally compressed with gzip (default: standard input)')
    .option(
      '-b, --bucket <name>',
      'bucket to write to, or BUCKET/GROUP (default: "default", or the bucket of a Kindred export)',
    )
    .option('--group <group>', 'key group to write all keys to')
    .option('--dry-run', 'read and check the input, but write nothing');
  for (const [heading, options] of Object.entries(rowOptionGroups())) {
    for (const option of options) command.addOption(option.conflicts('incomplete'));
    listUnder(
      command,
      heading,
      options.map(({ long }) => long),
    );
  }
  acceptBucketGroup(addConnectionOptions(command))
    .option('--skip <count>', 'skip this many rows or records, to resume an import', parseCount)
    .option('--incomplete', 'accept a Kindred export that was truncated or edited')
    .hook('preAction', () => {
      const flags = command.opts<ImportFlags>();
      if (
        flags.key !== undefined &&
        flags.cert === undefined &&
        /^[\w -]+$/.test(flags.key) &&
        !existsSync(flags.key)
      )
        command.error(
          `error: --key specifies a TLS private key. To choose the key column, use --key-field ${shellWord(flags.key)}`,
        );
    })
    .action(clientAction(context, runImport));
}

async function runImport(run: CommandRun<ImportFlags>, names: readonly string[]): Promise<number> {
  const { flags } = run;
  const files = names.length === 1 && names[0] === '-' ? [] : names;
  run.whenUnknown = 'resume the import, or run it again';
  run.explainInterrupt('\ninterrupted: nothing was imported\n');
  if (flags.group === '') throw new UsageError('--group is empty: omit it for keys without a group');
  if (flags.group !== undefined && flags.groupField !== undefined)
    throw new UsageError(
      '--group-field takes the group from each row, so omit --group, or the group in --bucket',
    );
  for (const file of files) await requireFile(file, flags);
  // A partial export may lack its header, so skip format detection with --incomplete.
  const opened = flags.incomplete === true ? undefined : await openFirst(run, files);
  try {
    if (opened !== undefined && !isKindredExport(opened.first.head)) {
      const { importRows } = await import('../../importer/import-rows.ts');
      return await importRows(run, { files, ...opened });
    }
    const [option] = rowArguments(flags);
    if (option !== undefined)
      throw new UsageError(
        `${opened?.first.name} holds the full records of "kindred export", so ${option} doesn't apply. Import it without that option`,
      );
    const { importRecords } = await import('../../importer/import-records.ts');
    const piped = files.length === 0 ? opened?.first : undefined;
    return await importRecords(run, files, piped);
  } finally {
    opened?.first.close();
  }
}

/** Opens the first nonempty input. Its content determines whether to import plain rows or the full records of a Kindred export. */
async function openFirst(
  run: CommandRun<ImportFlags>,
  files: readonly string[],
): Promise<{ readonly first: Input; readonly firstIndex: number }> {
  const { encoding } = run.flags;
  if (files.length === 0 && run.terminal.stdin.isTTY === true)
    throw new UsageError('specify a file to import, or pipe the data to this command');
  for (let index = 0; ; index++) {
    const file = files[index];
    const input = await (file === undefined ? openPipe(run, encoding) : openFile(file, encoding));
    if (!input.isComplete || input.head.trim() !== '') return { first: input, firstIndex: index };
    if (index + 1 >= files.length)
      throw new UsageError(files.length > 1 ? 'all files are empty' : `${input.name} is empty`);
  }
}

/** Checks every path before anything is written, so that a typo in the last one doesn't leave a partial import. */
async function requireFile(path: string, flags: ImportFlags): Promise<void> {
  const found = await stat(path).catch((error: Error) => {
    throw new UsageError(`${path} cannot be read: ${error.message}`, { cause: error });
  });
  if (!found.isDirectory()) return;
  if (existsSync(join(path, 'backup.json')))
    throw new UsageError(`${path} is a backup. To restore it: ${clusterCommand(flags, 'restore', path)}`);
  if (existsSync(join(path, 'manifest-summary.json')))
    throw new UsageError(
      `${path} is a DynamoDB export. Specify its data files: ${shellWord(join(path, 'data'))}/*.json.gz`,
    );
  throw new UsageError(
    `${path} is a directory. Specify the files to import, such as ${shellWord(join(path, '/'))}*.csv`,
  );
}

import { type Command, Option } from 'commander';
import { grouped } from '../../core/failure.ts';
import { ScanRequest, ScanRequest_Content, type ScanRow } from '../../gen/kindred/v1/kv.ts';
import { ReadOptions } from '../../gen/kindred/v1/types.ts';
import {
  addKeyOptions,
  encodingOf,
  levelOption,
  parseCount,
  type RangeFlags,
  READ_LEVEL_NAMES,
  rangeOf,
  replicasOption,
  type StrengthFlags,
  strengthOf,
} from '../../toolkit/client/request-options.ts';
import { resumedScan } from '../../toolkit/client/resumed-stream.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import {
  decodeText,
  formatBytes,
  isPlainText,
  parseBase64,
  parseBytes,
  previewBytes,
  toBase64Url,
} from '../../toolkit/output/bytes-text.ts';
import { percentText } from '../../toolkit/output/progress-line.ts';
import { bodyPreview, keyJson, stateJson } from '../../toolkit/output/response-text.ts';
import { bucketWords, clusterCommand, optionWords } from '../../toolkit/output/suggested-command.ts';
import { CommandError, lineColumns, UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { listUnder } from '../help.ts';

interface ScanFlags extends RangeFlags, StrengthFlags {
  readonly resume?: string;
  readonly values?: boolean;
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly delimiter?: string;
  readonly groups?: boolean;
  readonly conflicts?: boolean;
}

const noBytes = new Uint8Array(0);

export function addScanCommands(program: Command, context: CommandContext): void {
  addListOptions(
    program
      .command('scan')
      .description('list the keys in a bucket or a range')
      .addHelpText(
        'after',
        '\nKeys are listed in byte order. If the scan stops at --limit or you press Ctrl-C, you can\ncontinue it with --resume.',
      ),
  ).action(clientAction(context, (run: CommandRun<ScanFlags>) => scan(run, 'scan', run.flags)));
  addListOptions(
    program
      .command('ls')
      .description('list the keys and folders directly under a folder')
      .argument('[folder]', 'prefix of the keys, such as prod/, or an empty string for the top level')
      .addHelpText(
        'after',
        '\nThe delimiter is / by default. Without FOLDER, this command is the same as "kindred scan".',
      ),
  ).action(
    clientAction(context, (run: CommandRun<ScanFlags>, folder: string | undefined) =>
      scan(run, 'scan', folder === undefined ? run.flags : folderFlags(folder, run.flags)),
    ),
  );
  addRangeOptions(program.command('count').description('count the keys in a bucket or a range')).action(
    clientAction(context, (run: CommandRun<ScanFlags>) => scan(run, 'count', run.flags)),
  );
}

function folderFlags(prefix: string, flags: ScanFlags): ScanFlags {
  if (flags.prefix !== undefined) throw new UsageError('FOLDER is the prefix, so omit --prefix');
  const encoding = encodingOf(flags);
  const slash = encoding === 'text' ? '/' : formatBytes(Buffer.from('/'), encoding);
  return { ...flags, prefix, delimiter: flags.delimiter ?? slash };
}

function addListOptions(command: Command): Command {
  return addRangeOptions(command)
    .option('--values', 'also print the values')
    .option('--reverse', 'list the keys in descending order')
    .addOption(new Option('--limit <count>', 'stop after this many keys').argParser(parseCount))
    .addOption(
      new Option(
        '--delimiter <text>',
        'list one level: keys that are the same up to the next delimiter after the prefix form one folder',
      ).conflicts('conflicts'),
    )
    .addOption(
      new Option('--groups', 'list the key groups instead of the keys').conflicts([
        'group',
        'prefix',
        'start',
        'end',
        'values',
        'reverse',
        'conflicts',
        'delimiter',
      ]),
    );
}

function addRangeOptions(command: Command): Command {
  addKeyOptions(command)
    .option('--conflicts', 'include only keys that have siblings')
    .option('--prefix <prefix>', 'include only keys that start with this prefix')
    .option('--start <key>', 'first key of the range (inclusive)')
    .option('--end <key>', 'end of the range (exclusive)')
    .addOption(levelOption("consistency level of the read (default: the bucket's setting)", READ_LEVEL_NAMES))
    .addOption(replicasOption())
    .option('--resume <token>', 'continue from the resume token that the same command printed');
  listUnder(command, 'Range options:', ['--prefix', '--start', '--end']);
  return command;
}

async function scan(run: CommandRun<ScanFlags>, name: 'scan' | 'count', flags: ScanFlags): Promise<number> {
  const { client, terminal } = run;
  const request = requestOf(name, flags);
  let quoted = 0;
  const lineOf = (row: ScanRow): string =>
    flags.json === true ? jsonLine(row) : textLine(run, row, () => quoted++);
  // No progress line is needed if the keys are printed to the terminal.
  const showsProgress = name === 'count' || !terminal.outIsTerminal;
  const interrupted = run.catchInterrupt();
  let keys = 0;
  let groups = 0;
  let done = false;
  for await (const message of resumedScan(client, request, interrupted)) {
    const { fraction = 0, rows = 0 } = message.progress ?? {};
    done = message.done;
    if (message.rows.some((row) => isBelowFolder(row, request)))
      throw new CommandError(
        'the node ignored the delimiter; listing one level requires a release after 0.8.0',
      );
    groups += message.rows.filter(
      ({ folder, key }) => folder && key?.group?.length && !key.groupKey?.length,
    ).length;
    // For a resumed `count`, the server's total already includes the keys that the earlier run counted.
    keys = name === 'count' ? rows : keys + message.rows.length;
    if (message.rows.length > 0) terminal.out(message.rows.map((row) => `${lineOf(row)}\n`).join(''));
    if (showsProgress) run.progress.show(() => `${percentText(fraction)}  ${grouped(rows)} keys`);
    await terminal.outTaken?.();
  }
  const resumeToken = toBase64Url(request.resumeToken);
  run.print({ done, keys, resumeToken }, () => {
    if (name === 'count' && done) terminal.out(`${keys}\n`);
    else if (name === 'count') run.note(`${grouped(keys)} keys so far`);
    if (quoted > 0)
      run.note(
        `${grouped(quoted)} ${quoted === 1 ? 'key is' : 'keys are'} quoted or shown as 0x... instead of as plain text. Use --hex to print all keys in one format`,
      );
    if (groups > 0)
      run.note(
        `${grouped(groups)} of these ${groups === 1 ? 'is a key group' : 'are key groups'}. To list a group, add --group GROUP`,
      );
    if (!done && resumeToken !== '') run.note(`To resume: ${resumeCommand(name, flags, resumeToken)}`);
  });
  return done || keys === flags.limit ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

function requestOf(name: 'scan' | 'count', flags: ScanFlags): ScanRequest {
  if (flags.delimiter === '')
    throw new UsageError('--delimiter is empty: specify a value or omit the option');
  return ScanRequest.create({
    range: rangeOf(flags),
    content: contentOf(name, flags),
    options: ReadOptions.create({ strength: strengthOf(flags) }),
    resumeToken: parseBase64(flags.resume ?? '', '--resume'),
    limit: flags.limit ?? 0,
    reverse: flags.reverse === true,
    conflictsOnly: flags.conflicts,
    delimiter:
      flags.delimiter === undefined
        ? undefined
        : parseBytes(flags.delimiter, encodingOf(flags), '--delimiter'),
  });
}

/** Returns true for a key that a folder should have replaced. */
function isBelowFolder({ key, folder }: ScanRow, { range, delimiter }: ScanRequest): boolean {
  if (delimiter === undefined || folder === true || key === undefined) return false;
  const name = key.group?.length ? (key.groupKey ?? noBytes) : key.key;
  return Buffer.from(name).includes(Buffer.from(delimiter), range?.prefix.length);
}

function contentOf(name: 'scan' | 'count', { values, groups }: ScanFlags): ScanRequest_Content {
  if (name === 'count') return ScanRequest_Content.CONTENT_COUNT;
  if (groups === true) return ScanRequest_Content.CONTENT_GROUPS;
  return values === true ? ScanRequest_Content.CONTENT_VERSIONS : ScanRequest_Content.CONTENT_KEYS;
}

function resumeCommand(name: string, flags: ScanFlags, token: string): string {
  const range = [...bucketWords(flags), ...optionWords(flags, 'prefix', 'start', 'end')];
  const others = optionWords(
    flags,
    'level',
    'replicas',
    'limit',
    'values',
    'reverse',
    'delimiter',
    'groups',
    'conflicts',
    'base64',
    'hex',
  );
  return clusterCommand(flags, name, ...range, ...others, '--resume', token);
}

/** Calls `onQuoted` if the key had to be quoted. */
function textLine(
  { flags, terminal }: CommandRun<ScanFlags>,
  { key, result }: ScanRow,
  onQuoted: () => void,
): string {
  const { group = noBytes, groupKey = noBytes, key: plainKey = noBytes } = key ?? {};
  // Without --group, prefix each grouped key with its group, so that it can't be mistaken for an ungrouped key.
  const names =
    flags.groups === true
      ? [group]
      : group.length === 0
        ? [plainKey]
        : flags.group === undefined
          ? [group, groupKey]
          : [groupKey];
  const encoding = encodingOf(flags);
  if (result !== undefined) {
    const length = lineColumns(terminal);
    const values = result.versions.map((version) => bodyPreview(version, length)).join(' | ');
    const shown = names.map((bytes) =>
      encoding === 'text' ? previewBytes(bytes) : formatBytes(bytes, encoding),
    );
    return `${shown.join(' ')}: ${values}`;
  }
  // A tab is a safe separator, because names that contain one are quoted.
  if (encoding !== 'text') return names.map((bytes) => formatBytes(bytes, encoding)).join('\t');
  const texts = names.map(plainTextOf);
  if (texts.includes(undefined)) onQuoted();
  return names.map((bytes, at) => texts[at] ?? previewBytes(bytes)).join('\t');
}

/** Returns undefined if the bytes can't be printed as one field of a tab-separated line. */
function plainTextOf(bytes: Uint8Array): string | undefined {
  const text = decodeText(bytes);
  return text !== undefined && isPlainText(text) && !/[\n\t]/.test(text) ? text : undefined;
}

function jsonLine({ key, result, folder }: ScanRow): string {
  const state = result && stateJson(result);
  return JSON.stringify({
    key: key === undefined ? null : keyJson(key),
    folder: folder || undefined,
    ...state,
  });
}
